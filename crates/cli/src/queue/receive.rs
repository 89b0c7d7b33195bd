//! `flotilla queue receive`: records as a worker gets them.
//!
//! | Asked with | A record |
//! | --- | --- |
//! | nothing | is shown, and given back when the command ends: that was no attempt, and creates no group |
//! | `--ack` | is done once its line is written and flushed |
//! | `--reject REASON` | becomes a dead letter then |
//! | `--exec COMMAND` | ends as the command's exit code says |
//!
//! After a stop signal, or when stdout is closed, unprocessed records are released to other workers.

use super::exec::options::{JobOptions, duration_in};
use super::name::take_group;
use super::worker::{
    CLOSE_TIMEOUT, Membership, POLL_INTERVAL, has_failed, print_hints, print_notices, start, unconfirmed,
    write,
};
use super::{exec, preview};
use crate::exit::Failed;
use crate::hints::Hints;
use crate::record_writer::{Destination, Printing, Writer};
use crate::session::Session;
use crate::signals::Signals;
use crate::stdout::print_records;
use crate::stop::{IdleTimer, check_count, check_readable, requested};
use clap::Args;
use flotilla_client::queue::{BreakerOptions, LeasedRecord, QueueConsumer};
use flotilla_client::{Admin, QueueOptions};
use flotilla_types::Reason;
use flotilla_types::plural::counted;
use std::time::Duration;

const EXAMPLES: &str = "Without --ack, --reject or --exec, the command previews records: it prints them and \
releases them to the queue.

A filter belongs to the group. --route and --where set it if the worker creates the group, and must otherwise be \
the same as the group's. Without them, the worker uses the group's filter.

With --exec, the shell command receives the value on stdin, or the record as formatted by --format or \
--output json. Its environment contains RECORD_TOPIC, RECORD_PARTITION, RECORD_OFFSET, RECORD_ATTEMPT, \
RECORD_ROUTING_KEY, RECORD_CORRELATION_ID and RECORD_JOB_ID. Its stderr is copied to the worker's, and \
the last lines are stored with a failed attempt, where `flotilla queue job` shows them.

A job is the shell command with all its descendants, and ends with the last of them. It is terminated if it \
exceeds --job-timeout or loses its lease. On the first SIGINT or SIGTERM, the worker waits for running jobs. The \
second terminates them, and the third kills them.

Exit codes of the shell command:
  0             acknowledge the record
  65            dead-letter the record
  126, 127      release the record and stop, because the shell cannot run the command
  75 or other   retry the record after a backoff

Examples:
  # Run a command for each job of a queue
  flotilla queue receive emails --exec ./send
  # Preview up to 10 records, which stay in the queue
  flotilla queue receive orders -g billing
  # Print and acknowledge records until interrupted
  flotilla queue receive orders -g billing --ack --output jsonl
  # Run a command for each record, eight at a time
  flotilla queue receive orders -g billing --exec ./charge -c 8
  # Fail an attempt that takes longer than five minutes
  flotilla queue receive orders -g billing --exec ./charge --job-timeout 5m
  # Process a single record
  flotilla queue receive orders -g billing --exec 'jq -e .amount' -n 1";

/// `flotilla queue receive`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, mut_arg("output", |output| output.short('o')))]
pub struct Arguments {
    /// Queue name, or with --group the topics to receive records from
    #[arg(value_name = "NAME", required_unless_present = "group", add = crate::completion::queues_and_topics())]
    pub(super) topics: Vec<String>,
    #[command(flatten)]
    pub(super) membership: Membership,
    /// Acknowledge each record after printing it
    #[arg(long, group = "ending")]
    ack: bool,
    /// Dead-letter each record with this reason after printing it
    #[arg(long, value_name = "REASON", group = "ending")]
    reject: Option<String>,
    /// Run a shell command for each record. Its exit code determines how the record is settled; see below
    #[arg(long, value_name = "COMMAND", value_parser = crate::args::non_blank, group = "ending")]
    pub(super) exec: Option<String>,
    /// Stop after this many records [default: 10 when previewing]
    #[arg(short = 'n', long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) num: Option<u64>,
    /// Stop if no record arrives for this long. If this option is set and --num was not reached, the exit code is 6
    /// [default: 2s when previewing]
    #[arg(long, value_parser = crate::args::positive_duration, value_name = "TIME")]
    pub(super) idle_timeout: Option<Duration>,
    /// Lease duration, from 1s to 12h. If the worker crashes, its records are redelivered after this time [default: the
    /// group's lease duration]
    #[arg(long, visible_alias = "lease", value_parser = lease, value_name = "TIME", allow_hyphen_values = true)]
    pub(super) lease_duration: Option<Duration>,
    #[command(flatten)]
    pub(super) jobs: JobOptions,
    #[command(flatten)]
    printing: Printing,
}

fn lease(text: &str) -> Result<Duration, String> {
    duration_in(text, QueueOptions::LEASE)
}

/// Records that are shown and given back, unless told otherwise.
const LOOK_RECORDS: u64 = 10;
/// Most that can be held at once.
const LOOK_RECORDS_MAX: u64 = 10_000;
/// Records written between two flushes.
const MOST_AT_ONCE: usize = 1_000;

/// The start of the summary.
fn summary(count: u64, is_preview: bool) -> String {
    let received = format!("received {}", counted(count, "record"));
    if !is_preview {
        return received;
    }
    let them = if count == 1 { "it" } else { "them" };
    format!("{received} and left {them} in the queue (use --ack to acknowledge {them})")
}

/// What becomes of a record that was printed.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Ending {
    GiveBack,
    Ack,
    Reject(String),
}

/// Runs the command.
pub(super) async fn run(session: &Session, mut arguments: Arguments) -> Result<(), Failed> {
    let destination = if arguments.exec.is_some() { Destination::Job } else { Destination::stdout() };
    let writer = arguments.printing.writer_to(destination)?;
    if let Some(letter) = writer.uses(&['e', 'x', 'y']) {
        return Err(Failed::Usage(format!(
            "--format %{letter}: queue deliveries do not include the producer or leader epoch; use `flotilla consume`"
        )));
    }
    // Refuses a mistaken filter before the command connects.
    arguments.membership.filter.filter()?;
    let group = take_group(&mut arguments.topics, arguments.membership.specified_group.as_deref())?;
    if arguments.topics.is_empty() {
        arguments.topics = session.client().await?.admin().resolve_queue(&group).await?.topics;
    }
    arguments.membership.group = group;
    let arguments = &arguments;
    if let Some(command) = &arguments.exec {
        return exec::run(session, arguments, command, writer).await;
    }
    let ending = match (&arguments.reject, arguments.ack) {
        (Some(reason), _) => Ending::Reject(reason.clone()),
        (None, true) => Ending::Ack,
        (None, false) => Ending::GiveBack,
    };
    let left = match ending {
        Ending::GiveBack => Some(arguments.num.unwrap_or(LOOK_RECORDS)),
        _ => arguments.num,
    };
    if ending == Ending::GiveBack && left > Some(LOOK_RECORDS_MAX) {
        let message = format!(
            "--num exceeds {LOOK_RECORDS_MAX}, the limit for a preview, which holds all records until it ends; lower --num or use --ack"
        );
        return Err(Failed::Usage(message));
    }
    let mut signals = Signals::new()?;
    let (previewed, topics) = match (&ending, left) {
        (Ending::GiveBack, Some(most)) => {
            let idle = arguments.idle_timeout;
            tokio::select! {
                previewed = preview::run(session, &arguments.membership, &arguments.topics, &writer, (most, idle)) => previewed?,
                stopped = requested(&mut signals) => return Err(stopped),
            }
        }
        _ => (0, arguments.topics.clone()),
    };
    let left = left.map(|left| left.saturating_sub(previewed));
    if topics.is_empty() || left == Some(0) {
        if session.shows_progress() {
            eprintln!("{}", summary(previewed, previewed > 0));
        }
        return check_count(previewed, arguments.num, arguments.idle_timeout);
    }
    let options = QueueOptions {
        // No more than are to be shown are kept from other workers.
        concurrency: left.map_or(MOST_AT_ONCE, |left| left.min(LOOK_RECORDS_MAX) as usize),
        prefetch: if left.is_some() { 0 } else { QueueOptions::default().prefetch },
        lease: arguments.lease_duration.unwrap_or_default(),
        close_timeout: CLOSE_TIMEOUT,
        // An operator must be able to inspect and settle jobs while the queue's circuit breaker is open.
        breaker: BreakerOptions { failures: 0, ..BreakerOptions::default() },
        ..QueueOptions::default()
    };
    let tracks_idle = ending == Ending::GiveBack || arguments.idle_timeout.is_some();
    let started = start(session, &arguments.membership, &topics, options, tracks_idle);
    let (mut consumer, admin) = tokio::select! {
        started = started => started?,
        () = signals.any() => return Err(Failed::Interrupted),
    };
    let mut received =
        Received { writer, ending, left, pending: Vec::new(), shown: Vec::new(), records: previewed };
    let ended = tokio::select! {
        ended = follow(session, &mut consumer, &admin, arguments, &mut received) => ended,
        stopped = requested(&mut signals) => Err(stopped),
    };
    let given_back = received.shown.len();
    received
        .shown
        .drain(..)
        .chain(received.pending.drain(..))
        .for_each(|record| drop(record.release_unprocessed()));
    let worker = consumer.handle();
    let closed = consumer.close().await;
    print_notices(&worker);
    let count = received.records;
    if session.shows_progress() && (count > 0 || !has_failed(&ended)) {
        let what = summary(count, given_back > 0);
        let how = if matches!(ended, Err(Failed::Interrupted)) { ", then interrupted" } else { "" };
        eprintln!("{what}{}{how}", unconfirmed(&worker.settlements()));
    }
    crate::warnings::of_dropped(&admin, &arguments.membership.group, &arguments.topics).await;
    ended.and(worker.settlement_error().map_or(closed, Err).map_err(Failed::from))?;
    check_count(count, arguments.num, arguments.idle_timeout)
}

/// What was received so far.
struct Received {
    writer: Writer,
    ending: Ending,
    /// Records that may still be printed.
    left: Option<u64>,
    /// Records that wait for their schemas. They are released if the command ends first.
    pending: Vec<LeasedRecord>,
    /// Records that are given back at the end.
    shown: Vec<LeasedRecord>,
    records: u64,
}

async fn follow(
    session: &Session,
    consumer: &mut QueueConsumer,
    admin: &Admin,
    arguments: &Arguments,
    received: &mut Received,
) -> Result<(), Failed> {
    let idle = match received.ending {
        Ending::GiveBack => Some(arguments.idle_timeout.unwrap_or(preview::IDLE_TIMEOUT)),
        _ => arguments.idle_timeout,
    };
    let mut timer = IdleTimer::start(session, idle)?;
    let mut hints = Hints::new(session);
    while received.left != Some(0) {
        let most = received.left.map_or(MOST_AT_ONCE, |left| left.min(MOST_AT_ONCE as u64) as usize);
        let records = consumer.receive_up_to(most, idle.unwrap_or(POLL_INTERVAL).min(POLL_INTERVAL)).await?;
        print_notices(consumer);
        let now = session.clock.monotonic();
        if records.is_empty() {
            if let Some(errors) = timer.poll(now, || consumer.is_idle(), || consumer.trouble()) {
                return check_readable(&errors);
            }
            print_hints(&mut hints, session, consumer, admin, &arguments.topics).await;
            continue;
        }
        timer.restart(now);
        received.take(admin, records).await?;
    }
    Ok(())
}

impl Received {
    /// Prints records, and says what becomes of them once they are written.
    async fn take(&mut self, admin: &Admin, records: Vec<LeasedRecord>) -> Result<(), Failed> {
        self.pending = records;
        for record in &self.pending {
            self.writer.prepare(admin, record).await?;
        }
        let records = std::mem::take(&mut self.pending);
        let mut out = Vec::with_capacity(1 << 16);
        let processing: Vec<_> = records.iter().map(LeasedRecord::process).collect();
        records.iter().for_each(|record| write(&self.writer, record, &mut out));
        let count = records.len() as u64;
        if let Err(error) = print_records(&out) {
            // Nothing has seen them.
            records.into_iter().for_each(|record| drop(record.release_unprocessed()));
            return Err(error);
        }
        drop(processing); // what is shown is processed
        self.records += count;
        self.left = self.left.map(|left| left.saturating_sub(count));
        let mut settling = Vec::new();
        for record in records {
            match &self.ending {
                Ending::GiveBack => self.shown.push(record),
                Ending::Ack => settling.push(record.ack()),
                Ending::Reject(reason) => settling.push(record.reject(reason.as_str())),
            }
        }
        // A leader change can leave a settlement unconfirmed, and a seek revokes leases. The summary counts both, and
        // a revoked lease fails the command when it ends.
        for error in futures::future::join_all(settling).await.into_iter().filter_map(Result::err) {
            if error.is_settlement_unconfirmed() {
                continue;
            }
            if !matches!(error.reason(), Some(Reason::LeaseExpired | Reason::InvalidRecordState)) {
                return Err(error.into());
            }
        }
        Ok(())
    }
}
