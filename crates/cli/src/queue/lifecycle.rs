//! `flotilla queue pause`, `resume`, `purge` and `delete`.

use super::name::GroupArgs;
use crate::args::{OutputArgument, positive_duration};
use crate::confirm::{confirm, confirm_unchanged, outdated, visible, will_prompt};
use crate::exit::{Failed, is_not_found};
use crate::output::{Column, Shape, pause_end};
use crate::session::Session;
use clap::Args;
use flotilla_client::Admin;
use flotilla_client::queue::admin::{DeleteOptions, DeletedQueue};
use flotilla_types::plural::counted;
use serde_json::{Value, json};
use std::time::Duration;

/// `flotilla queue pause`.
#[derive(Debug, Args)]
pub struct PauseArguments {
    #[command(flatten)]
    queue: GroupArgs,
    /// Resume the queue after this time, such as 10m [default: until it is resumed]
    #[arg(long = "for", value_parser = positive_duration, value_name = "TIME")]
    duration: Option<Duration>,
}

/// `flotilla queue resume`.
#[derive(Debug, Args)]
pub struct ResumeArguments {
    #[command(flatten)]
    queue: GroupArgs,
}

/// `flotilla queue purge`.
#[derive(Debug, Args)]
pub struct PurgeArguments {
    #[command(flatten)]
    queue: GroupArgs,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    /// Count the jobs without removing them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgument,
}

/// `flotilla queue delete`.
#[derive(Debug, Args)]
pub struct DeleteArguments {
    #[command(flatten)]
    queue: GroupArgs,
    /// Delete the queue even if it has workers or running jobs, or its topic has schedules
    #[arg(long)]
    force: bool,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    /// Do not fail if the queue does not exist
    #[arg(long)]
    if_exists: bool,
    /// Print what would be deleted and kept, without deleting anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const PURGED: Shape = Shape {
    what: "the result of a purge",
    columns: &[
        Column::new("name", "queue name"),
        Column::new("purged", "depth of the queue immediately before the purge"),
    ],
};

pub(crate) const DELETED: Shape = Shape {
    what: "the queue's group, or one of its topics",
    columns: &[
        Column::new("kind", "group or topic"),
        Column::new("name", "its name"),
        Column::new("result", "DELETED or KEPT, also in a dry run"),
        Column::new("reason", "why the topic is kept"),
    ],
};

pub(super) async fn pause(session: &Session, arguments: &PauseArguments) -> Result<(), Failed> {
    let name = arguments.queue.group();
    let until = session.client().await?.admin().pause_queue(name, arguments.duration).await?;
    if session.shows_progress() {
        eprintln!("queue {name} is paused {}", pause_end(until));
    }
    Ok(())
}

pub(super) async fn resume(session: &Session, arguments: &ResumeArguments) -> Result<(), Failed> {
    Ok(session.client().await?.admin().resume_queue(arguments.queue.group()).await?)
}

pub(super) async fn purge(session: &Session, arguments: &PurgeArguments) -> Result<(), Failed> {
    let (printer, name) = (arguments.output.printer(&PURGED)?, arguments.queue.group());
    let admin = session.client().await?.admin();
    admin.queue_group(name).await?;
    let mut purged = depth(&admin, name).await?;
    if !arguments.dry_run {
        let action = format!("remove all jobs from queue {name}, which now has {}", counted(purged, "job"));
        let ids = || async { topic_ids(&admin, &admin.queue_group(name).await?.topics).await };
        confirm_unchanged(&action, arguments.yes, &format!("the topics of queue {name} changed"), ids)
            .await?;
        if will_prompt(arguments.yes) {
            purged = depth(&admin, name).await?;
        }
        admin.purge_queue(name).await?;
    }
    printer.one(json!({ "name": name, "purged": purged }))
}

async fn depth(admin: &Admin, name: &str) -> flotilla_client::Result<u64> {
    admin.queue_stats(name, None).await?.into_iter().map(|stats| Ok(stats.depth?.total())).sum()
}

/// A recreated topic has another id.
async fn topic_ids(admin: &Admin, topics: &[String]) -> flotilla_client::Result<Vec<String>> {
    let mut ids = Vec::new();
    for topic in topics {
        ids.push(admin.topic(topic).await?.topic_id);
    }
    Ok(ids)
}

pub(super) async fn delete(session: &Session, arguments: &DeleteArguments) -> Result<(), Failed> {
    let (printer, name) = (arguments.output.printer(&DELETED)?, arguments.queue.group());
    let admin = session.client().await?.admin();
    match confirm_and_delete(&admin, arguments).await {
        Err(Failed::Cluster(error)) if arguments.if_exists && is_not_found(&error) => {
            printer.list(Vec::new())
        }
        result => printer.list(rows(name, &result?)),
    }
}

async fn confirm_and_delete(admin: &Admin, arguments: &DeleteArguments) -> Result<DeletedQueue, Failed> {
    let name = arguments.queue.group();
    let delete = |dry_run: bool| {
        let mut options = DeleteOptions::default();
        (options.force, options.dry_run) = (arguments.force, dry_run);
        admin.delete_queue(name, options)
    };
    if !arguments.yes && !arguments.dry_run {
        let topics = delete(true).await?.deleted_topics;
        let ids = visible(topic_ids(admin, &topics).await)?;
        let records = if topics.is_empty() {
            "but none of its topics".to_owned()
        } else {
            format!("and {} with all records ({})", counted(topics.len(), "topic"), topics.join(", "))
        };
        confirm(&format!("delete queue {name} with its jobs, {records}"), false)?;
        if delete(true).await?.deleted_topics != topics || visible(topic_ids(admin, &topics).await)? != ids {
            return Err(outdated("the topics to delete changed"));
        }
    }
    Ok(delete(arguments.dry_run).await?)
}

fn rows(name: &str, result: &DeletedQueue) -> Vec<Value> {
    let row = |kind: &str, name: &str, reason: Option<&String>| {
        let result = if reason.is_some() { "KEPT" } else { "DELETED" };
        json!({ "kind": kind, "name": name, "result": result, "reason": reason })
    };
    let deleted = result.deleted_topics.iter().map(|topic| row("topic", topic, None));
    let kept = result.kept_topics.iter().map(|(topic, reason)| row("topic", topic, Some(reason)));
    [row("group", name, None)].into_iter().chain(deleted).chain(kept).collect()
}
