//! `flotilla topic restore` and `flotilla archive finish`.

use super::{POLL_INTERVAL, Reporter, parse_at, point_row};
use crate::args::OutputArgument;
use crate::confirm::confirm;
use crate::exit::Failed;
use crate::output::{Column, Shape, timestamp};
use crate::session::Session;
use crate::warnings::warn;
use clap::Args;
use flotilla_client::Admin;
use flotilla_client::admin::{ExpiringTopic, RestoreStatus, TopicRestore};
use flotilla_types::format::rfc3339;
use flotilla_types::plural::counted;
use flotilla_types::shell;
use serde_json::{Value, json};

/// `flotilla topic restore`.
#[derive(Debug, Args)]
pub struct TopicArguments {
    /// Name of the topic in the archive, which may have been deleted
    #[arg(add = crate::completion::topics())]
    topic: String,
    /// Use the last restore point at or before this time, such as 2026-11-01T10:00Z or -1h [default: the last point that
    /// has the topic]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    at: Option<String>,
    /// Name of the new topic, which must not exist [default: the same name]
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// Also restore the committed offsets of consumer groups
    #[arg(long)]
    with_offsets: bool,
    /// Also use a restore point in which partitions or coordinators are outdated or absent, and skip missing or corrupt objects
    #[arg(long)]
    accept_data_loss: bool,
    /// Show the selected restore point and its losses without creating the topic
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgument,
}

/// `flotilla archive finish`.
#[derive(Debug, Args)]
pub struct FinishArguments {
    /// Finish the restore of this topic instead of the cluster's
    #[arg(long, add = crate::completion::topics())]
    topic: Option<String>,
    /// Do not wait until the partitions have their replication factors
    #[arg(long)]
    force: bool,
    /// Show the progress and what will expire without finishing the restore
    #[arg(long)]
    dry_run: bool,
    /// Do not prompt for confirmation if all restored records of a topic would expire
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const TOPIC: Shape = Shape {
    what: "a restored topic",
    columns: &[
        Column::new("topic", "name of the new topic"),
        Column::wide("topic_id", "its id; empty with --dry-run"),
        Column::new("partition_count", "number of partitions"),
        Column::new("replication_factor", "number of replicas that each partition will have"),
        Column::new("point.number", "number of the restore point"),
        Column::new("point.time", "time of the restore point"),
        Column::new("group_ids", "consumer groups whose offsets are restored"),
        Column::wide(
            "warnings",
            "losses, groups whose offsets were not restored, and an earlier topic of this name",
        ),
    ],
};

pub(crate) const FINISHED: Shape = Shape {
    what: "a restore",
    columns: &[
        Column::new("topic", "restored topic; empty for the whole cluster"),
        Column::wide("source_cluster_id", "cluster that wrote the restore point"),
        Column::new("point", "number of the restore point"),
        Column::new("time", "time of the restore point"),
        Column::new("partition_count", "number of restored partitions"),
        Column::wide("readable_partitions", "number of those that can be read"),
        Column::new("replicated_partitions", "number of those that have their replication factor"),
        Column::new("finished", "whether the data is writable now"),
        Column::wide("expiring", "at most 100 topics in which retention may delete restored records"),
    ],
};

pub(crate) async fn topic(session: &Session, arguments: TopicArguments) -> Result<(), Failed> {
    let TopicArguments { topic, at, new_name, with_offsets, accept_data_loss, dry_run, output } = arguments;
    let (printer, at) = (output.printer(&TOPIC)?, parse_at(session, at.as_deref())?);
    let admin = session.client().await?.admin();
    let request = TopicRestore { topic, new_name, at, with_offsets, accept_data_loss };
    let restored = admin.restore_topic(&request, dry_run).await?;
    restored.warnings.iter().for_each(|warning| warn(warning));
    if !dry_run {
        let hint = "the topic was created; `flotilla archive status` shows the progress of its restore";
        let readable = wait_until_readable(session, &admin, &restored.topic).await;
        readable.map_err(|failed| failed.hinted(hint.to_owned()))?;
    }
    printer.one(json!({
        "topic": restored.topic,
        "topic_id": restored.topic_id,
        "partition_count": restored.partition_count,
        "replication_factor": restored.replication_factor,
        "point": point_row(&restored.point),
        "group_ids": restored.group_ids,
        "warnings": restored.warnings,
    }))?;
    if !dry_run {
        eprintln!("{}", read_only(Some(restored.topic.as_str())));
    }
    Ok(())
}

async fn wait_until_readable(session: &Session, admin: &Admin, topic: &str) -> Result<(), Failed> {
    let mut reporter = Reporter::new(session);
    loop {
        let status = admin.archive_status().await?;
        let Some(restore) = status.restores.iter().find(|restore| restore.topic.as_deref() == Some(topic))
        else {
            // Another client has finished the restore, or deleted the topic.
            admin.topic(topic).await?;
            return Ok(());
        };
        if restore.readable_partitions == restore.partition_count {
            return Ok(());
        }
        reporter.report(&progress(restore), &status.problems);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn finish(session: &Session, arguments: FinishArguments) -> Result<(), Failed> {
    let FinishArguments { topic, force, dry_run, yes, output } = arguments;
    let (printer, topic) = (output.printer(&FINISHED)?, topic.as_deref());
    let admin = session.client().await?.admin();
    let mut report = admin.finish_restore(topic, force, true).await?;
    report.expiring.iter().for_each(|expiring| warn(&expiry_warning(expiring)));
    if !dry_run {
        if let Some(first) = report.expiring.iter().find(|expiring| expiring.all_records) {
            confirm(&format!("let retention delete all restored records of topic {}", first.topic), yes)?;
        }
        let mut reporter = Reporter::new(session);
        let remedy = if force { "" } else { "; add nodes if there are too few, or pass --force" };
        loop {
            report = admin.finish_restore(topic, force, false).await?;
            if report.is_finished {
                break;
            }
            let problems = admin.archive_status().await?.problems;
            reporter.report(&format!("{}{remedy}", progress(&report.restore)), &problems);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    let expiring = report.expiring.iter().map(|expiring| {
        json!({ "topic": expiring.topic, "before": timestamp(Some(expiring.before)), "all_records": expiring.all_records })
    });
    let mut row = status_row(&report.restore);
    row["finished"] = json!(report.is_finished);
    row["expiring"] = expiring.collect();
    printer.one(row)
}

fn expiry_warning(expiring: &ExpiringTopic) -> String {
    let which = if expiring.all_records {
        "all restored records".to_owned()
    } else {
        format!("any records from before {}", rfc3339(expiring.before))
    };
    format!(
        "when the restore is finished, the retention of topic {} deletes {which}, unless a queue group holds them",
        expiring.topic
    )
}

pub(super) fn status_row(restore: &RestoreStatus) -> Value {
    json!({
        "topic": restore.topic,
        "source_cluster_id": restore.source_cluster_id,
        "point": restore.point,
        "time": timestamp(Some(restore.time)),
        "partition_count": restore.partition_count,
        "readable_partitions": restore.readable_partitions,
        "replicated_partitions": restore.replicated_partitions,
    })
}

pub(super) fn progress(restore: &RestoreStatus) -> String {
    let all = counted(restore.partition_count, "partition");
    format!("{} of {all} readable, {} replicated", restore.readable_partitions, restore.replicated_partitions)
}

pub(super) fn read_only(topic: Option<&str>) -> String {
    match topic {
        Some(topic) => {
            let finish = shell::command("archive finish", &[], &[("--topic", Some(topic))]);
            format!("topic {topic} is read-only until you run `{finish}`")
        }
        None => "the restored topics are read-only until you run `flotilla archive finish`".to_owned(),
    }
}
