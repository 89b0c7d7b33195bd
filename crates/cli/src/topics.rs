//! `flotilla topic`.

pub(crate) mod compaction;
mod settings;

use crate::archive::restore;
use crate::args::{OutputArgument, pair, partition_count, replication_factor};
use crate::confirm::{ChangeArgs, EFFECT, or_missing};
use crate::exit::Failed;
use crate::move_progress;
use crate::output::{Column, Output, Shape};
use crate::partitions::{PARTITION, described_rows, remote_note};
use crate::schema::default_message;
use crate::session::Session;
use crate::warnings;
use clap::{Args, Subcommand};
use flotilla_client::admin::{Change, MoveScope, Topic, TopicDescription};
use flotilla_client::{Admin, Isolation, NewTopic, OffsetQuery, TopicUpdate};
use flotilla_types::plural::counted;
use flotilla_types::position::Point;
use flotilla_types::topic::SETTINGS;
use flotilla_types::{Offset, PartitionId};
use serde_json::{Value, json};
use settings::Settings;

/// `flotilla topic`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List topics
    List {
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Describe a topic
    Describe {
        /// Topic name
        #[arg(add = crate::completion::topics())]
        topic: String,
        /// List the topic's partitions instead of its settings
        #[arg(short = 'p', long)]
        partitions: bool,
        /// List the compaction status of each partition instead of the settings
        #[arg(long, conflicts_with = "partitions")]
        compaction: bool,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Create a topic
    Create(CreateArguments),
    /// Update a topic's settings, labels, partition count or replication factor
    Update(UpdateArguments),
    /// Delete a topic and all of its records
    Delete {
        /// Topic name
        #[arg(add = crate::completion::topics())]
        topic: String,
        /// Do not fail if the topic does not exist
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        options: ChangeArgs,
    },
    /// Show the start and end offsets of each partition, or look up offsets by time
    Offsets {
        /// Topic name
        #[arg(add = crate::completion::topics())]
        topic: String,
        /// Also show the offset of the first record appended at or after this time, such as 2026-11-01T10:00Z or -1h
        #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
        at: Option<String>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Delete the records before an offset
    Trim {
        /// Topic name
        #[arg(add = crate::completion::topics())]
        topic: String,
        /// First offset to keep: end, N, +N (N records after the start), -N (N records before the end, unless the
        /// topic is compacted) or @TIME
        #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
        before: String,
        /// Trim only these partitions (comma-separated)
        #[arg(short = 'p', long = "partition", value_delimiter = ',', value_name = "N")]
        partitions: Vec<u32>,
        #[command(flatten)]
        options: ChangeArgs,
    },
    /// Start the compaction of a compacted topic now
    Compact(compaction::Arguments),
    /// Create a topic from a restore point in the archive, and wait until it is readable
    Restore(restore::TopicArguments),
}

/// `flotilla topic create`.
#[derive(Debug, Args)]
pub struct CreateArguments {
    /// Topic name: 1 to 249 characters from A-Z, a-z, 0-9, '.', '_' and '-'
    topic: String,
    /// Number of partitions [default: the cluster's default]
    #[arg(short = 'p', long, value_parser = partition_count())]
    partitions: Option<u32>,
    /// Number of replicas per partition [default: the cluster's default]
    #[arg(short = 'r', long, value_parser = replication_factor())]
    replication_factor: Option<u32>,
    #[command(flatten)]
    settings: Settings,
    /// Label to set on the topic. Can be repeated
    #[arg(long = "label", value_parser = pair, value_name = "KEY=VALUE")]
    labels: Vec<(String, String)>,
    /// Do not fail if the topic already exists. It is unchanged, and each setting that differs causes a warning
    #[arg(long)]
    if_not_exists: bool,
    /// Validate the request without creating the topic
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgument,
}

/// `flotilla topic update`.
#[derive(Debug, Args)]
pub struct UpdateArguments {
    /// Topic name
    #[arg(add = crate::completion::topics())]
    topic: String,
    /// New number of partitions. The count can only increase, and increasing it maps keys to different partitions
    #[arg(short = 'p', long, value_parser = partition_count())]
    partitions: Option<u32>,
    /// New number of replicas per partition. The command waits until the replicas have been added or removed
    #[arg(short = 'r', long, value_parser = replication_factor(), value_name = "N")]
    pub(crate) replication_factor: Option<u32>,
    /// Return when the change of the replication factor has started
    #[arg(long, requires = "replication_factor")]
    no_wait: bool,
    #[command(flatten)]
    settings: Settings,
    /// Label to set. Can be repeated. Other labels are kept, unless you add --unset labels
    #[arg(long = "label", value_parser = pair, value_name = "KEY=VALUE")]
    labels: Vec<(String, String)>,
    #[arg(long, value_delimiter = ',', value_name = "SETTING", help = settings::unset_help(), add = settings::names())]
    unset: Vec<String>,
    #[command(flatten)]
    options: ChangeArgs,
}

pub(crate) const TOPIC: Shape = Shape { what: "a topic", columns: &TOPIC_COLUMNS };

/// Further settings follow the released columns, so that those keep their positions in CSV output.
const TOPIC_COLUMNS: [Column; 6 + SETTINGS.len()] = {
    let mut columns = [const { Column::new("", "") }; 6 + SETTINGS.len()];
    columns[0] = Column::new("topic", "topic name");
    columns[1] = Column::new("partition_count", "number of partitions");
    columns[2] = Column::new("replication_factor", "configured number of replicas per partition");
    columns[7] = Column::wide("labels", "user-defined labels");
    columns[8] = Column::wide("topic_id", "unique id, which changes if the topic is recreated");
    columns[9] = Column::new("create_time", "creation time");
    let mut index = 0;
    while index < SETTINGS.len() {
        let (field, about) = (SETTINGS[index].path, SETTINGS[index].summary);
        let position = if index < 4 { 3 + index } else { 6 + index };
        // The default table shows only the two retention settings.
        columns[position] = Column { field, about, wide: index >= 2 };
        index += 1;
    }
    columns
};

pub(crate) const OFFSETS: Shape = Shape {
    what: "a partition's offsets",
    columns: &[
        Column::new("topic", "topic name"),
        Column::new("partition", "partition number"),
        Column::new("log_start_offset", "earliest retained offset"),
        Column::new("high_watermark", "end offset of the records that consumers can read"),
        Column::new("records", "number of retained records; an upper bound if the topic is compacted"),
        Column::new(
            "offset_at",
            "offset of the first record appended at or after --at; empty if there is none",
        ),
    ],
};

pub(crate) const TRIMMED: Shape = Shape {
    what: "the result for one partition",
    columns: &[
        Column::new("topic", "topic name"),
        Column::new("partition", "partition number"),
        Column::new("before_offset", "first offset to keep"),
        Column::new("error", "error message if the partition was not trimmed"),
    ],
};

fn topic_row(described: &TopicDescription) -> Value {
    let topic = &described.topic;
    json!({
        "topic": topic.topic,
        "topic_id": topic.topic_id,
        "partition_count": topic.partition_count,
        "replication_factor": topic.replication_factor,
        "config": settings::to_json(&described.settings),
        "labels": topic.labels,
        "create_time": time(topic.create_time),
    })
}

fn time(ms: i64) -> Value {
    match jiff::Timestamp::from_millisecond(ms) {
        Ok(time) if ms > 0 => json!(time.to_string()),
        _ => Value::Null,
    }
}

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::List { output } => {
            let printer = output.printer(&TOPIC)?;
            let topics = session.client().await?.admin().describe_topics().await?;
            printer.list(topics.iter().map(topic_row).collect())
        }
        Command::Describe { topic, compaction: true, output, .. } => {
            let printer = output.printer(&compaction::STATUS)?;
            let described = session.client().await?.admin().describe_topic(&topic).await?;
            printer.list(compaction::rows(&described))
        }
        Command::Describe { topic, partitions, output, .. } => {
            let printer = output.printer(if partitions { &PARTITION } else { &TOPIC })?;
            let described = session.client().await?.admin().describe_topic(&topic).await?;
            let rows = described_rows(&described);
            if printer.format == Output::Table
                && let Some(note) = remote_note(&described)
            {
                eprintln!("{note}");
            }
            if partitions {
                return printer.list(rows);
            }
            crate::warnings::warn_all(described.warnings.clone().unwrap_or_default());
            let mut row = topic_row(&described);
            row["partitions"] = rows.into();
            printer.one(row)
        }
        Command::Compact(arguments) => compaction::run(session, arguments).await,
        Command::Restore(arguments) => restore::topic(session, arguments).await,
        Command::Create(arguments) => create(session, arguments).await,
        Command::Update(arguments) => update(session, arguments).await,
        Command::Delete { topic, if_exists, options } => {
            let (printer, admin) = (options.output.printer(&EFFECT)?, session.client().await?.admin());
            printer.effects(
                &or_missing(options.apply(&admin, &Change::DeleteTopic { topic }).await, if_exists)?.effects,
            )
        }
        Command::Offsets { topic, at, output } => offsets(session, output, &topic, at.as_deref()).await,
        Command::Trim { topic, before, partitions, options } => {
            let (printer, admin) = (options.output.printer(&TRIMMED)?, session.client().await?.admin());
            let trims = trims(session, &admin, &topic, &before, &partitions).await?;
            let changed =
                options.apply(&admin, &Change::Trim { topic: topic.clone(), before: trims.clone() }).await?;
            let failed = changed.trim_errors;
            let rows = trims.iter().map(|(partition, before)| {
                let error = failed.iter().find(|(p, _)| p == partition).map(|(_, error)| error.to_string());
                json!({ "topic": topic, "partition": partition, "before_offset": before, "error": error })
            });
            printer.changed_list(rows.collect(), &changed.effects)?;
            failed.into_iter().next().map_or(Ok(()), |(_, error)| Err(error.into()))
        }
    }
}

async fn create(session: &Session, arguments: CreateArguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&TOPIC)?;
    let new = NewTopic {
        labels: arguments.labels.into_iter().collect(),
        ..NewTopic::new(
            arguments.topic,
            arguments.partitions.unwrap_or(0),
            arguments.replication_factor.unwrap_or(0),
        )
    };
    let admin = session.client().await?.admin();
    let made = match admin.create_topic_with(&new, &arguments.settings.config(), arguments.dry_run).await {
        Err(error) if arguments.if_not_exists && Failed::from(error.clone()).code() == 5 => {
            let existing = admin.describe_topic(&new.topic).await?;
            for flag in arguments.settings.flags_unlike(&existing.settings) {
                warnings::warn(&format!(
                    "--{flag} has no effect: topic {} already exists with another value",
                    new.topic
                ));
            }
            for (key, value) in &new.labels {
                if existing.topic.labels.get(key) != Some(value) {
                    warnings::warn(&format!(
                        "--label {key}={value} has no effect: topic {} already exists without it",
                        new.topic
                    ));
                }
            }
            existing
        }
        made => made?,
    };
    warnings::of_topic_counts(&made.topic, arguments.partitions, arguments.replication_factor);
    warnings::warn_all(made.warnings.clone().unwrap_or_default());
    default_message::check_topic(&admin, &made.settings).await;
    printer.one(topic_row(&made))
}

async fn update(session: &Session, arguments: UpdateArguments) -> Result<(), Failed> {
    let UpdateArguments { ref topic, replication_factor, options, .. } = arguments;
    let printer = options.output.printer(&TOPIC)?;
    let path = |name: &String| match name.split('.').next() {
        Some("labels") => name.clone(),
        _ => format!("config.{}", name.replace('-', "_")),
    };
    let mut mask: Vec<String> = arguments.unset.iter().map(path).collect();
    let overridden = arguments.settings.flags_among(&mask);
    mask.extend(arguments.settings.mask());
    mask.extend(arguments.partitions.map(|_| "partition_count".to_owned()));
    mask.extend(arguments.labels.iter().map(|(key, _)| format!("labels.{key}")));
    if mask.is_empty() && arguments.replication_factor.is_none() {
        return Err(Failed::Usage(
            "nothing to update: specify a setting, --partitions, --replication-factor, --label or --unset"
                .to_owned(),
        ));
    }
    let update = TopicUpdate {
        mask,
        partition_count: arguments.partitions.unwrap_or(0),
        labels: arguments.labels.into_iter().collect(),
        ..TopicUpdate::default()
    };
    let (admin, settings) = (session.client().await?.admin(), arguments.settings.config());
    let sets_subject = settings.schema_subject.is_some();
    let change = Change::UpdateTopic { topic: topic.clone(), update, settings, replication_factor };
    let changed = options.apply(&admin, &change).await?;
    let updated = changed.topic.ok_or_else(Failed::no_result)?;
    for flag in &overridden {
        warnings::of_ignored_unset(flag);
    }
    warnings::warn_all(updated.warnings.clone().unwrap_or_default());
    if sets_subject {
        default_message::check_topic(&admin, &updated.settings).await;
    }
    match replication_factor {
        Some(factor) if options.dry_run => report_factor_change(&admin.topic(topic).await?, factor),
        Some(_) if !arguments.no_wait => {
            let moves = admin.watch_moves(MoveScope::Topic(topic.to_owned())).await;
            let activity = format!("changing the replication factor of {topic}");
            move_progress::follow(session, &activity, moves.map_err(move_progress::unfinished)?).await?;
        }
        _ => {}
    }
    printer.changed(topic_row(&updated), &changed.effects)
}

/// Prints what a change of the replication factor would move.
fn report_factor_change(topic: &Topic, factor: u32) {
    let changed = || topic.partitions.iter().filter(|partition| partition.replicas.len() != factor as usize);
    let size = flotilla_types::format::size(changed().map(|partition| partition.size_bytes).sum());
    eprintln!(
        "the replicas of {} of {} would change ({size})",
        changed().count(),
        counted(topic.partition_count, "partition")
    );
}

async fn offsets(
    session: &Session,
    output: OutputArgument,
    topic: &str,
    at: Option<&str>,
) -> Result<(), Failed> {
    let printer = output.printer(&OFFSETS)?;
    let time = at
        .map(|text| flotilla_types::position::time(text, session.clock.wall()))
        .transpose()
        .map_err(|why| Failed::Usage(format!("--at: {why}")))?;
    let admin = session.client().await?.admin();
    let seen = Isolation::ReadUncommitted;
    let starts = admin.offsets(topic, OffsetQuery::Earliest, seen).await?;
    let ends = admin.offsets_with_gaps(topic, OffsetQuery::Latest, seen).await?;
    let then = match time {
        Some(time) => Some(admin.offsets(topic, OffsetQuery::At(time), seen).await?),
        None => None,
    };
    let rows = starts.iter().zip(&ends).enumerate().map(|(place, (start, (end, skipped)))| {
        json!({
            "topic": topic,
            "partition": start.partition,
            "log_start_offset": start.offset,
            "high_watermark": end.offset,
            "records": skipped.count_between(start.offset.get(), end.offset.get()),
            "offset_at": then.as_ref().and_then(|then| then.get(place)).filter(|at| at.found).map(|at| at.offset),
        })
    });
    printer.list(rows.collect())
}

async fn trims(
    session: &Session,
    admin: &Admin,
    topic: &str,
    before: &str,
    only: &[u32],
) -> Result<Vec<(PartitionId, Offset)>, Failed> {
    let point = Point::parse(before, session.clock.wall())
        .map_err(|why| Failed::Usage(format!("--before: {why}")))?;
    if matches!(point, Point::BeforeEnd(1..)) {
        let described = admin.describe_topic(topic).await?;
        if described.settings.is_compacted() || !described.compaction.is_empty() {
            let message = format!(
                "--before {before} could keep fewer records than that, because topic {topic} is compacted and has gaps in its offsets"
            );
            return Err(
                Failed::Usage(message).hinted("specify the first offset to keep, or @TIME".to_owned())
            );
        }
    }
    let found = crate::offset::resolve(admin, topic, point, Isolation::ReadUncommitted).await?;
    if let Some(missing) = only.iter().find(|p| **p as usize >= found.len()) {
        return Err(Failed::NotFound(format!("partition {topic}/{missing} does not exist")));
    }
    Ok(found.into_iter().filter(|(p, _)| only.is_empty() || only.contains(&p.get())).collect())
}
