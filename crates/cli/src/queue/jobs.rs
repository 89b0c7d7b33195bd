//! `flotilla queue jobs` and `job`: records with their state in a queue group.

use super::selection::{QueueArgs, SelectorArgs};
use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Output, Shape, timestamp};
use crate::session::Session;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use flotilla_client::queue::admin::{Job, JobQuery, JobState};
use flotilla_input::position::partition_offset;
use flotilla_types::plural::counted;
use flotilla_types::{Offset, PartitionId};
use serde_json::{Value, json};
use std::sync::LazyLock;

/// `flotilla queue jobs`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  flotilla queue jobs reminders -g mail --state running,retrying
  flotilla queue jobs reminders -g mail --message-id reminder-7 -o json
  flotilla queue jobs reminders -g mail --where 'headers.tenant == \"acme\"' -n 1000")]
pub struct ListArguments {
    #[command(flatten)]
    queue: QueueArgs,
    #[command(flatten)]
    selector: SelectorArgs,
    /// List only the jobs in these states (comma-separated)
    #[arg(long = "state", value_name = "STATE", value_parser = state(), ignore_case = true, value_delimiter = ',')]
    states: Vec<JobState>,
    /// Maximum number of jobs to list
    #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    num: u32,
    #[command(flatten)]
    output: OutputArgument,
}

/// `flotilla queue job`.
#[derive(Debug, Args)]
pub struct GetArguments {
    #[command(flatten)]
    queue: QueueArgs,
    /// Position of the record, such as 3:1042
    #[arg(value_name = "PARTITION:OFFSET", value_parser = partition_offset)]
    position: (PartitionId, Offset),
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const JOB: Shape = Shape {
    what: "a record with its state in a queue group",
    columns: &[
        Column::wide("topic", "topic of the record"),
        Column::new("partition", "partition of the record"),
        Column::new("offset", "offset of the record"),
        Column::new("state", "one of the states of `flotilla queue jobs --state`, in uppercase"),
        Column::new(
            "attempts",
            "number of failed attempts, plus the running one; 0 once it is finished or cancelled",
        ),
        Column::new("due", "time when a waiting, delayed or retrying job became or becomes due"),
        Column::new("key", "first 1024 bytes of the record key"),
        Column::new("message_id", "message id of the record"),
        Column::new("last_error", "first 256 bytes of the reason of the last failed attempt"),
        Column::wide(
            "worker",
            "member id or address of the worker that holds it, or else of the last one that failed",
        ),
        Column::wide("lease_expires", "end of a running job's lease"),
        Column::wide(
            "cancel_requested",
            "whether it was cancelled while running, so that this attempt is its last",
        ),
        Column::wide("enqueued", "time when the record was stored"),
        Column::wide("trace_id", "id of the trace in which the record was produced"),
    ],
};

fn state() -> impl TypedValueParser<Value = JobState> {
    // clap requires static names.
    static NAMES: LazyLock<Vec<String>> =
        LazyLock::new(|| JobState::ALL.iter().map(|state| state.name().to_lowercase()).collect());
    PossibleValuesParser::new(NAMES.iter().map(String::as_str)).try_map(|text: String| {
        JobState::ALL
            .iter()
            .copied()
            .find(|state| state.name().eq_ignore_ascii_case(&text))
            .ok_or("unknown state")
    })
}

pub(super) async fn list(session: &Session, arguments: &ListArguments) -> Result<(), Failed> {
    let ListArguments { queue: QueueArgs { topic, group }, num, .. } = arguments;
    let printer = arguments.output.printer(&JOB)?;
    let mut query = JobQuery::default();
    query.selector = arguments.selector.selector()?;
    query.states.clone_from(&arguments.states);
    let mut page = session.client().await?.admin().list_jobs(group, topic, &query, *num as usize).await?;
    page.jobs.sort_by_key(|job| (job.partition, job.offset));
    printer.list(page.jobs.iter().map(row).collect())?;
    if page.next_page_token.is_some() && session.shows_progress() && !printer.format.is_json() {
        eprintln!("stopped after {}; increase --num to search for more", counted(*num, "job"));
    }
    Ok(())
}

pub(super) async fn get(session: &Session, arguments: &GetArguments) -> Result<(), Failed> {
    let (QueueArgs { topic, group }, (partition, offset)) = (&arguments.queue, arguments.position);
    let mut printer = arguments.output.printer(&JOB)?;
    // A single job is shown with all of its columns.
    if printer.format == Output::Table {
        printer.format = Output::Wide;
    }
    let job = session.client().await?.admin().get_job(group, topic, partition, offset).await?;
    printer.one(row(&job))?;
    if job.state == JobState::Unknown {
        return Err(Failed::NotFound(format!(
            "partition {topic}/{partition} has no record at offset {offset}"
        )));
    }
    Ok(())
}

fn row(job: &Job) -> Value {
    json!({
        "topic": job.topic,
        "partition": job.partition,
        "offset": job.offset,
        "state": job.state.name(),
        "attempts": job.attempts,
        "due": timestamp(job.due),
        "key": crate::json::inline(job.key.as_deref()),
        "message_id": job.message_id,
        "last_error": job.last_error,
        "worker": job.worker,
        "lease_expires": timestamp(job.lease_expires),
        "cancel_requested": job.cancel_requested,
        "enqueued": timestamp(job.enqueued),
        "trace_id": job.trace_id,
    })
}
