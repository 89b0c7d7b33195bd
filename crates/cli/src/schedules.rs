//! `flotilla schedule`: records that the cluster produces at recurring times.

use crate::args::{OutputArgument, duration, non_blank, pair, partition_number};
use crate::completion;
use crate::confirm::{ChangeArgs, EFFECT};
use crate::existence::require_topics;
use crate::exit::Failed;
use crate::output::{Column, Shape, timestamp};
use crate::session::Session;
use clap::{ArgGroup, Args, Subcommand};
use flotilla_client::Header;
use flotilla_client::admin::Change;
use flotilla_client::queue::admin::{Recurrence, Schedule, ScheduleSpec};
use flotilla_types::{PartitionId, duration as durations};
use serde_json::{Value, json};
use std::time::Duration;

/// `flotilla schedule`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a schedule, and print its next three times
    ///
    /// The schedule produces with your permissions. After an outage, one record replaces all missed times.
    Create(CreateArguments),
    /// List schedules with their next times and errors
    List {
        /// List only the schedules of this topic
        #[arg(long, add = completion::topics())]
        topic: Option<String>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Stop a schedule from producing records
    Pause(Named),
    /// Resume a paused schedule, skipping the times that have passed
    Resume(Named),
    /// Produce a schedule's record now, in addition to its regular times
    Run(Named),
    /// Delete a schedule. Its records remain
    Delete {
        /// Schedule name
        #[arg(add = completion::schedules())]
        name: String,
        #[command(flatten)]
        options: ChangeArgs,
    },
}

/// `flotilla schedule create`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("rule").required(true).args(["cron", "every"])))]
#[command(after_help = "Examples:
  flotilla schedule create nightly --topic jobs --cron '0 3 * * *' --zone Europe/Berlin --value run
  flotilla schedule create refresh --topic jobs --every 5m --key cache -H priority=9
  # Declare a schedule at every deployment, and let its records expire while no worker runs
  flotilla schedule create refresh --topic jobs --every 5m --expire-after 5m --replace")]
pub struct CreateArguments {
    /// Name of the new schedule, unique in the cluster
    name: String,
    /// Topic to produce to
    #[arg(long, add = completion::topics())]
    topic: String,
    /// Cron expression with minute, hour, day of month, month and day of week, such as '0 3 * * *'
    #[arg(long, value_name = "EXPRESSION", value_parser = non_blank)]
    cron: Option<String>,
    /// IANA time zone of the cron expression, such as Europe/Berlin [default: UTC]
    #[arg(long, conflicts_with = "every", value_parser = non_blank)]
    zone: Option<String>,
    /// Fixed interval, from 1s to 366d
    #[arg(long, value_name = "TIME", value_parser = interval)]
    every: Option<Duration>,
    /// Key of the records
    #[arg(short = 'k', long, allow_hyphen_values = true)]
    key: Option<String>,
    /// Value of the records
    #[arg(long, allow_hyphen_values = true)]
    value: Option<String>,
    /// Header to add to every record. Can be repeated
    #[arg(short = 'H', long = "header", value_parser = pair, value_name = "KEY=VALUE", allow_hyphen_values = true)]
    headers: Vec<(String, String)>,
    /// Partition to produce to [default: chosen by the key, or else by the name]
    #[arg(short = 'p', long, value_parser = partition_number())]
    partition: Option<u32>,
    /// Dead-letter a record that is not delivered to a worker within this time, from 1s to 366d
    #[arg(long, value_name = "TIME", value_parser = interval)]
    expire_after: Option<Duration>,
    /// Replace the definition of an existing schedule. It keeps its pause, and its next time unless the rule changes
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    options: ChangeArgs,
}

/// The arguments of a command for one schedule.
#[derive(Debug, Args)]
pub struct Named {
    /// Schedule name
    #[arg(add = completion::schedules())]
    name: String,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const SCHEDULE: Shape = Shape {
    what: "a recurring schedule",
    columns: &[
        Column::new("name", "schedule name"),
        Column::new("topic", "topic of its records"),
        Column::wide("partition", "partition of its records"),
        Column::new("cron", "cron expression; empty for a fixed interval"),
        Column::new("zone", "time zone of the cron expression"),
        Column::new("every", "fixed interval; empty for a cron expression"),
        Column::new("state", "ACTIVE, PAUSED or FAILING"),
        Column::new("next_times", "next three times at which it is due, in UTC"),
        Column::new("last_run", "when it last produced a record that was due"),
        Column::new("last_error", "why the record that is due has not been produced"),
        Column::wide("creator", "principal whose permissions and quota apply to each run"),
        Column::wide("key", "key of its records; visible to the creator and to readers of the topic"),
        Column::wide("value", "value of its records"),
        Column::wide("headers", "headers of its records, besides schedule.name and schedule.time"),
        Column::wide("expire_after", "time after which each of its records expires; empty if they do not"),
    ],
};

pub(crate) const RUN: Shape = Shape {
    what: "the position of the produced record",
    columns: &[Column::new("partition", "partition number"), Column::new("offset", "offset of the record")],
};

fn interval(text: &str) -> Result<Duration, String> {
    duration(text)
        .and_then(|time| if time.is_zero() { Err("expected 1s to 366d".to_owned()) } else { Ok(time) })
}

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    let admin = async || Ok::<_, Failed>(session.client().await?.admin());
    match command {
        Command::Create(arguments) => {
            let (options, replace) = (arguments.options, arguments.replace);
            let (printer, admin, spec) =
                (options.output.printer(&SCHEDULE)?, admin().await?, spec(arguments));
            if !replace {
                return printer.changed(row(&admin.create_schedule(&spec, options.dry_run).await?), &[]);
            }
            let changed = options.apply(&admin, &Change::PutSchedule { spec, kept: Vec::new() }).await?;
            printer.changed(row(&changed.schedule.ok_or_else(Failed::no_result)?), &changed.effects)
        }
        Command::List { topic, output } => {
            let (printer, admin) = (output.printer(&SCHEDULE)?, admin().await?);
            let schedules = admin.list_schedules(topic.as_deref()).await?;
            require_topics(&admin, topic.iter().filter(|_| schedules.is_empty())).await?;
            printer.list(schedules.iter().map(row).collect())
        }
        Command::Pause(Named { name, output }) => {
            output.printer(&SCHEDULE)?.one(row(&admin().await?.pause_schedule(&name).await?))
        }
        Command::Resume(Named { name, output }) => {
            output.printer(&SCHEDULE)?.one(row(&admin().await?.resume_schedule(&name).await?))
        }
        Command::Run(Named { name, output }) => {
            let printer = output.printer(&RUN)?;
            let (partition, offset) = admin().await?.run_schedule(&name).await?;
            printer.one(json!({ "partition": partition, "offset": offset }))
        }
        Command::Delete { name, options } => {
            let printer = options.output.printer(&EFFECT)?;
            printer.effects(&options.apply(&admin().await?, &Change::DeleteSchedule { name }).await?.effects)
        }
    }
}

fn spec(arguments: CreateArguments) -> ScheduleSpec {
    let CreateArguments { name, topic, cron, zone, every, .. } = arguments;
    let cron = Recurrence::Cron {
        expression: cron.unwrap_or_default(),
        zone: zone.unwrap_or_else(|| "UTC".to_owned()),
    };
    let mut spec = ScheduleSpec::new(name, topic, every.map_or(cron, Recurrence::Every));
    spec.partition = arguments.partition.map(PartitionId);
    spec.expire_after = arguments.expire_after;
    spec.key = arguments.key.map(Into::into);
    spec.value = arguments.value.map(Into::into);
    spec.headers =
        arguments.headers.into_iter().map(|(key, value)| Header { key, value: value.into() }).collect();
    spec
}

fn row(schedule: &Schedule) -> Value {
    let spec = &schedule.spec;
    let (cron, zone, every) = match &spec.recurrence {
        Recurrence::Every(interval) => (None, None, Some(durations::format(*interval))),
        Recurrence::Cron { expression, zone } => (Some(expression), Some(zone), None),
    };
    let state = match (schedule.paused, &schedule.last_error) {
        (true, _) => "PAUSED",
        (false, Some(_)) => "FAILING",
        (false, None) => "ACTIVE",
    };
    json!({
        "name": spec.name,
        "topic": spec.topic,
        "partition": spec.partition,
        "cron": cron,
        "zone": zone,
        "every": every,
        "state": state,
        "next_times": schedule.next_times.iter().map(|time| timestamp(Some(*time))).collect::<Vec<_>>(),
        "last_run": timestamp(schedule.last_run),
        "last_error": schedule.last_error,
        "creator": schedule.creator,
        "key": crate::json::inline(spec.key.as_deref()),
        "value": crate::json::inline(spec.value.as_deref()),
        "headers": crate::json::headers(&spec.headers),
        "expire_after": spec.expire_after.map(durations::format),
    })
}
