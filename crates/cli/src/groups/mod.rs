//! `flotilla group`.

pub(crate) mod lag;
mod offsets_file;
pub(crate) mod seek;
mod seek_prompt;
mod update;

use crate::args::{OutputArgument, partition_number};
use crate::confirm::{ChangeArgs, EFFECT, or_missing};
use crate::existence::require_topics;
use crate::exit::Failed;
use crate::filter::{self, CountCondition};
use crate::output::{Column, Output, Printer, Shape, timestamp};
use crate::session::Session;
use crate::stdout::print_result;
use clap::{Subcommand, ValueEnum};
use flotilla_client::admin::Change;
use flotilla_client::groups::TopicPartition;
use flotilla_client::groups::admin::{Finding, Group, GroupDescription, GroupType, Member};
use flotilla_types::plural::counted;
use flotilla_types::{PartitionId, Reason, duration as durations};
use lag::{filter_note, report_filter};
use serde_json::{Value, json};

/// `flotilla group`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List consumer groups and queue groups
    List {
        /// List only groups of this type
        #[arg(long = "type", value_enum, ignore_case = true, value_name = "TYPE")]
        group_type: Option<Type>,
        /// List only groups in this state: empty, assigning, reconciling or stable
        #[arg(long, value_name = "STATE")]
        state: Option<String>,
        /// List only groups that consume this topic
        #[arg(long, add = crate::completion::topics())]
        topic: Option<String>,
        /// List only groups whose lag in records matches a condition, such as '>1000', '>=1' or '=0'
        #[arg(long, value_parser = CountCondition::parse, value_name = "'>N'")]
        lag: Option<CountCondition>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Describe a group
    Describe {
        /// Group id
        #[arg(add = crate::completion::groups())]
        group: String,
        /// List the group's members instead of its state
        #[arg(short = 'm', long)]
        members: bool,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Show the lag of groups in records and in time
    Lag(lag::Arguments),
    /// Reset a group's committed offsets or queue position, even while it is consuming
    ///
    /// A queue group skips all unsettled records before the new position. Unless the position is end or +N, it also
    /// receives all records from there on again, including those that it has settled.
    Seek(seek::Arguments),
    /// Pause or resume a group, or change its filter, rate limit or canary share
    ///
    /// --route and --where replace the whole filter. The change applies from the group's current position. Use
    /// `flotilla group seek` to receive records that were skipped. A dry run prints the effects, and the group as it is.
    Update(update::Arguments),
    /// Delete a group and its committed offsets or queue state
    Delete {
        /// Group id
        #[arg(add = crate::completion::groups())]
        group: String,
        /// Delete the group even if it is active. Members lose their partitions, and workers can no longer settle their
        /// leased records
        #[arg(long)]
        force: bool,
        /// Do not fail if the group does not exist
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        options: ChangeArgs,
    },
    /// Detach a group from a topic that it no longer reads, by deleting its offsets or queue state
    DeleteOffsets {
        /// Group id
        #[arg(add = crate::completion::groups())]
        group: String,
        /// Topic whose offsets to delete
        #[arg(long, value_name = "TOPIC", add = crate::completion::topics())]
        topic: String,
        /// Delete only the offsets of these partitions (comma-separated)
        #[arg(short = 'p', long = "partition", value_delimiter = ',', value_parser = partition_number(), value_name = "N")]
        partitions: Vec<u32>,
        #[command(flatten)]
        options: ChangeArgs,
    },
    /// Explain why a group is not making progress
    Explain {
        /// Group id
        #[arg(add = crate::completion::groups())]
        group: String,
        #[command(flatten)]
        output: OutputArgument,
    },
}

/// How a group shares partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Type {
    /// Consumer group: each partition is assigned to one member, which commits offsets
    Consumer,
    /// Queue group: workers share partitions and lease individual records
    Queue,
}

impl From<Type> for GroupType {
    fn from(wanted: Type) -> Self {
        match wanted {
            Type::Consumer => Self::Consumer,
            Type::Queue => Self::Queue,
        }
    }
}

pub(crate) const GROUP: Shape = Shape {
    what: "a group",
    columns: &[
        Column::new("group_id", "group id"),
        Column::new("group_type", "CONSUMER or QUEUE"),
        Column::new("state", "EMPTY, ASSIGNING, RECONCILING or STABLE"),
        Column::new("member_count", "number of members"),
        Column::new("topics", "subscribed topics"),
        Column::new("lag", "number of unconsumed or unsettled records; empty if not computed"),
        Column::wide("time_lag", "age of the oldest unconsumed or unsettled record; empty if not computed"),
        Column::new("group_epoch", "epoch of the group, which increases with every change"),
        Column::wide("assignment_epoch", "group epoch of the current target assignment"),
        Column::wide("assignor", "partition assignment strategy"),
        Column::wide("topic_regex", "regular expression that the members subscribe to"),
        Column::new("coordinator_node_id", "node id of the group coordinator"),
        Column::wide("paused_until", "time when the paused group resumes"),
        Column::wide("filter", "filter expression; not reported by `group list`"),
        Column::wide("max_rate", "rate limit of a queue group; not reported by `group list`"),
        Column::wide("canary_percent", "canary share of a queue group; not reported by `group list`"),
    ],
};

pub(crate) const MEMBER: Shape = Shape {
    what: "a member",
    columns: &[
        Column::new("member_id", "member id"),
        Column::new("instance_id", "instance id of a static member"),
        Column::new("client_id", "client id that the member reports"),
        Column::new("peer_address", "network address of the member"),
        Column::new("state", "STABLE, UNREVOKED_PARTITIONS or UNRELEASED_PARTITIONS"),
        Column::new("member_epoch", "current epoch of the member"),
        Column::new("assigned", "currently assigned partitions"),
        Column::wide("target", "partitions in the target assignment"),
        Column::wide("topics", "subscribed topics"),
        Column::wide("rack_id", "rack of the member"),
        Column::wide("last_heartbeat", "time of the last heartbeat"),
    ],
};

pub(crate) const FINDING: Shape = Shape {
    what: "a reason why the group is not making progress",
    columns: &[
        Column::new("topic", "topic name; empty if the cause affects the whole group"),
        Column::new("partition", "partition number"),
        Column::new("cause", "cause code, such as NO_MEMBERS, UNREVOKED or NO_LEADER"),
        Column::new("detail", "human-readable explanation"),
        Column::new("since", "time when the condition started"),
    ],
};

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::List { group_type, state, topic, lag, output } => {
            let printer = output.printer(&GROUP)?;
            let filter = filter::expression(state.as_deref(), topic.as_deref(), "lag", lag);
            let admin = session.client().await?.admin();
            let groups = admin.groups(&filter).await?;
            if groups.is_empty() {
                require_topics(&admin, &topic).await?;
            }
            let is_wanted =
                |group: &&Group| group_type.is_none_or(|of| group.group_type == GroupType::from(of));
            printer.list(groups.iter().filter(is_wanted).map(group_row).collect())
        }
        Command::Describe { group, members, output } => {
            let printer = output.printer(if members { &MEMBER } else { &GROUP })?;
            let described = session.client().await?.admin().describe_group(&group).await?;
            let group = &described.group;
            if members {
                if group.group_type == GroupType::Queue && session.shows_progress() {
                    eprintln!(
                        "a queue group has no members; `flotilla group explain` reports if it has no workers"
                    );
                }
                return printer.list(group.members.iter().map(member_row).collect());
            }
            let mut row = group_row(group);
            row["members"] = group.members.iter().map(member_row).collect();
            row["positions"] =
                group.positions.iter().map(|p| lag::position_row(&group.group_id, p)).collect();
            print_group(printer, row, &described)
        }
        Command::Lag(arguments) => lag::run(session, &arguments).await,
        Command::Seek(arguments) => seek::run(session, &arguments).await,
        Command::Update(arguments) => update::run(session, &arguments).await,
        Command::Delete { group, force, if_exists, options } => {
            let (printer, admin) = (options.output.printer(&EFFECT)?, session.client().await?.admin());
            let result = options.apply(&admin, &Change::DeleteGroup { group, force }).await;
            printer.effects(&or_missing(result, if_exists)?.effects)
        }
        Command::DeleteOffsets { group, topic, partitions, options } => {
            let (printer, admin) = (options.output.printer(&EFFECT)?, session.client().await?.admin());
            let partitions = partitions.into_iter().map(PartitionId).collect();
            let changed = options
                .apply(&admin, &Change::DeleteOffsets { group, topic, partitions })
                .await
                .map_err(in_use)?;
            if session.shows_progress() && !options.dry_run {
                eprintln!("deleted {}", counted(changed.deleted_offsets, "offset"));
            }
            printer.effects(&changed.effects)
        }
        Command::Explain { group, output } => {
            let printer = output.printer(&FINDING)?;
            let admin = session.client().await?.admin();
            let (findings, described) =
                tokio::join!(admin.explain_group(&group), admin.describe_group(&group));
            let findings = findings?;
            if let Ok(described) = &described {
                report_filter(session, described);
            }
            // Another kind of group has no such warnings.
            let conflicts = admin.queue_warnings(&group).await.unwrap_or_default();
            conflicts.iter().for_each(|conflict| crate::warnings::warn(&conflict.message));
            if findings.is_empty() && conflicts.is_empty() && session.shows_progress() {
                eprintln!("group {group}: no problems found");
            }
            printer.list(findings.iter().map(finding_row).collect())
        }
    }
}

/// Prints a group's row with its settings. The default table has no room for them, so they are printed below.
fn print_group(printer: Printer, mut row: Value, described: &GroupDescription) -> Result<(), Failed> {
    row["filter"] = json!(described.filter);
    row["max_rate"] = json!(described.max_rate);
    row["canary_percent"] = json!(described.canary.map(flotilla_types::Share::percent));
    printer.one(row)?;
    let notes = [
        filter_note(described),
        described.max_rate.map(|rate| format!("deliveries are limited to {rate}")),
        described.canary.map(|share| format!("canary workers receive {share} of the records")),
    ];
    let notes: Vec<String> = notes.into_iter().flatten().collect();
    if notes.is_empty() || printer.format != Output::Table {
        return Ok(());
    }
    print_result(&format!("\n{}\n", notes.join("\n")))
}

/// Offsets that members use are not deleted, and there is no way to force it.
fn in_use(failed: Failed) -> Failed {
    if !matches!(&failed, Failed::Cluster(error) if error.reason() == Some(Reason::NonEmptyGroup)) {
        return failed;
    }
    failed.hinted(
        "stop the members that use these offsets before you delete them, or reset the offsets with `flotilla group seek`".to_owned(),
    )
}

fn named(partitions: &[TopicPartition]) -> Vec<String> {
    partitions.iter().map(ToString::to_string).collect()
}

fn group_row(group: &Group) -> Value {
    let is_described = !group.positions.is_empty();
    let counted = is_described.then(|| lag::sum(&group.positions)).flatten();
    let waited = is_described.then(|| lag::longest(&group.positions)).flatten();
    json!({
        "group_id": group.group_id,
        "group_type": group.group_type.name(),
        "state": group.state.name(),
        "member_count": group.member_count,
        "topics": group.topics,
        "topic_regex": group.topic_regex,
        "lag": group.lag.or(counted),
        "time_lag": waited.map(durations::format_age),
        "group_epoch": group.group_epoch,
        "assignment_epoch": group.assignment_epoch,
        "assignor": group.assignor,
        "coordinator_node_id": group.coordinator,
        "paused_until": timestamp(group.paused_until),
        "filter": null,
        "max_rate": null,
        "canary_percent": null,
    })
}

fn member_row(member: &Member) -> Value {
    json!({
        "member_id": member.member_id,
        "instance_id": member.instance_id,
        "client_id": member.client_id,
        "peer_address": member.peer_address,
        "rack_id": member.rack_id,
        "state": member.state.name(),
        "member_epoch": member.member_epoch,
        "assigned": named(&member.assigned),
        "target": named(&member.target),
        "topics": member.topics,
        "last_heartbeat": timestamp(member.last_heartbeat),
    })
}

fn finding_row(finding: &Finding) -> Value {
    json!({
        "topic": finding.topic,
        "partition": finding.partition,
        "cause": finding.cause,
        "detail": finding.detail,
        "since": timestamp(finding.since),
    })
}
