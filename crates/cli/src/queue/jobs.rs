//! `flotilla queue jobs`, `job` and `retry`: records with their state in a queue group.

use super::name::{QueueArgs, Target, address_of};
use super::selection::SelectorArgs;
use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Shape, timestamp};
use crate::session::Session;
use crate::warnings::warn;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use flotilla_client::queue::admin::{Job, JobAddress, JobQuery, JobState};
use flotilla_input::position::{Address, address};
use flotilla_types::plural::counted;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// The default length of a table on a terminal.
const TERMINAL_ROWS: usize = 100;

/// `flotilla queue jobs`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  flotilla queue jobs reminders --state running,retrying
  flotilla queue jobs reminders --message-id reminder-7 -o json
  flotilla queue jobs reminders -g mail --where 'headers.tenant == \"acme\"' -n 1000")]
pub struct ListArguments {
    #[command(flatten)]
    selector: SelectorArgs,
    /// List only the jobs in these states (comma-separated)
    #[arg(long = "state", value_name = "STATE", value_parser = state(), ignore_case = true, value_delimiter = ',')]
    states: Vec<JobState>,
    /// Maximum number of jobs to list [default: all, or 100 in a table on a terminal]
    #[arg(short = 'n', long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    num: Option<u32>,
    #[command(flatten)]
    output: OutputArgument,
}

/// `flotilla queue job`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  flotilla queue job emails/0@3
  flotilla queue job orders/2@17 -g billing -o json")]
pub struct GetArguments {
    #[command(flatten)]
    queue: QueueArgs,
    /// Address of the job, such as emails/0@3, or PARTITION:OFFSET. NAME can be omitted before an address
    #[arg(value_parser = address)]
    address: Option<Address>,
    #[command(flatten)]
    output: OutputArgument,
}

/// `flotilla queue retry`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  flotilla queue retry emails emails/0@3 emails/0@4
  flotilla queue retry orders/2@17 -g billing
  # Retry all dead jobs
  flotilla dead-letter replay emails")]
pub struct RetryArguments {
    #[command(flatten)]
    queue: QueueArgs,
    /// Addresses of the jobs, such as emails/0@3, or PARTITION:OFFSET. NAME can be omitted before an address
    #[arg(value_name = "ADDRESS", value_parser = address)]
    addresses: Vec<Address>,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const RETRIED: Shape = Shape {
    what: "a job that is now due",
    columns: &[
        Column::new("address", "address of the job"),
        Column::new("previous_state", "DEAD, RETRYING, DELAYED or WAITING"),
    ],
};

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
        Column::new("address", "address of the job, such as emails/0@3"),
        Column::wide("stack", "start of the stack or the stderr of the last failed attempt"),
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
    let printer = arguments.output.printer(&JOB)?;
    let limit = printer.limit(arguments.num.map(|num| num as usize), TERMINAL_ROWS);
    let selection = arguments.selector.selection()?;
    let mut query = JobQuery::default();
    query.states.clone_from(&arguments.states);
    let admin = session.client().await?.admin();
    let (mut jobs, mut is_cut) = (Vec::new(), false);
    for (topic, selector) in selection.resolve(&admin).await? {
        if jobs.len() >= limit {
            is_cut = true;
            break;
        }
        query.selector = selector;
        let mut page = admin.list_jobs(selection.group(), &topic, &query, limit - jobs.len()).await?;
        page.jobs.sort_by_key(|job| (job.partition, job.offset));
        is_cut |= page.next_page_token.is_some();
        jobs.extend(page.jobs);
    }
    printer.list(jobs.iter().map(row).collect())?;
    let is_verbose = session.shows_progress() && !printer.format.is_json();
    if is_cut && (is_verbose || arguments.num.is_none()) {
        eprintln!("stopped after {}; increase --num to search for more", counted(limit, "job"));
    }
    Ok(())
}

pub(super) async fn get(session: &Session, arguments: &GetArguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&JOB)?;
    let target = addressed(&arguments.queue, arguments.address.as_slice())?;
    if target.addresses.len() > 1 {
        return Err(Failed::Usage("specify one address; `flotilla queue jobs` accepts several".to_owned()));
    }
    let admin = session.client().await?.admin();
    let JobAddress { topic, partition, offset } = target.jobs(&admin).await?.remove(0);
    let job = admin.get_job(&target.group, &topic, partition, offset).await?;
    printer.details(row(&job), "stack")?;
    if job.state == JobState::Unknown {
        return Err(Failed::NotFound(format!(
            "partition {topic}/{partition} has no record at offset {offset}"
        )));
    }
    Ok(())
}

/// Tries every job, and fails with the first error.
pub(super) async fn retry(session: &Session, arguments: &RetryArguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&RETRIED)?;
    let target = addressed(&arguments.queue, &arguments.addresses)?;
    let admin = session.client().await?.admin();
    let (mut rows, mut first_error, mut seen) = (Vec::new(), None, BTreeSet::new());
    for JobAddress { topic, partition, offset } in target.jobs(&admin).await? {
        let address = address_of(&topic, partition, offset);
        if !seen.insert(address.clone()) {
            continue;
        }
        match admin.retry_job(&target.group, &topic, partition, offset).await {
            Ok(state) => rows.push(json!({ "address": address, "previous_state": state.name() })),
            Err(error) if first_error.is_some() => warn(&format!("{address}: {error}")),
            Err(error) => first_error = Some(error),
        }
    }
    if !rows.is_empty() {
        printer.list(rows)?;
    }
    first_error.map_or(Ok(()), |error| Err(error.into()))
}

fn addressed(queue: &QueueArgs, addresses: &[Address]) -> Result<Target, Failed> {
    let target = queue.target(addresses)?;
    if target.addresses.is_empty() { Err(no_address()) } else { Ok(target) }
}

pub(super) fn no_address() -> Failed {
    Failed::Usage("no job is specified; add its address, such as emails/0@3".to_owned())
        .hinted("`flotilla queue jobs NAME` lists the jobs with their addresses".to_owned())
}

pub(super) fn row(job: &Job) -> Value {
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
        "address": address_of(&job.topic, job.partition, job.offset),
        "stack": job.stack,
    })
}
