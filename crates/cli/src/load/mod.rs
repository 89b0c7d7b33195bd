//! `flotilla bench`: load on time, whatever the answers do, and a check of every record.
//!
//! Load is open loop: each record has a time when it is due, whether or not earlier ones were answered, and
//! latency counts from that time. A cluster that stalls for a second therefore shows a second, not one
//! slow request. Pacing is exact to a tenth of a millisecond or so on a machine with a core to spare.

pub mod check;
pub mod consumers;
pub mod failover;
pub mod gaps;
pub mod mark;
pub mod measure;
pub mod plan;
pub mod producers;
pub mod report;
pub mod workers;

use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::session::Session;
use crate::signals::Signals;
use crate::stop;
use crate::warnings::{self, warn};
use check::Checks;
use clap::Subcommand;
use flotilla_client::Client;
use measure::Measure;
use plan::{ConsumeArguments, FailoverArguments, Plan, ProduceArguments, QueueArguments};
use producers::{Ends, Windows};
use report::{REPORT, Report};
use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;
use workers::Workers;

/// `flotilla bench`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Measure produce throughput and the latency from scheduled send to acknowledgement
    #[command(after_help = PRODUCE_EXAMPLES)]
    Produce(ProduceArguments),
    /// Measure consume throughput and verify the records from `bench produce`
    #[command(after_help = CONSUME_EXAMPLES)]
    Consume(ConsumeArguments),
    /// Measure end-to-end latency from scheduled send to consumption
    #[command(after_help = E2E_EXAMPLES)]
    E2e(ProduceArguments),
    /// Kill nodes under load, measure the gaps in acknowledgements and verify all records
    #[command(after_help = FAILOVER_EXAMPLES)]
    Failover(FailoverArguments),
    /// Measure queue latency from scheduled send to acknowledgement by a worker
    #[command(after_help = QUEUE_EXAMPLES)]
    Queue(QueueArguments),
}

const PRODUCE_EXAMPLES: &str =
    "A write is acknowledged after a majority of the replicas has synced it to disk. \
There is no weaker setting.

Examples:
  flotilla bench produce load --partitions 12 --rate 1000 --duration 30s --warm-up 5s
  # Measure maximum throughput
  flotilla bench produce load --rate 0 --window 1000 -o json
  # Send one record at a time
  flotilla bench produce load --rate 0 --window 1
  # Produce in transactions
  flotilla bench produce load --rate 0 --transactional-id bench --commit-every 100ms
  # Compare with at-least-once delivery
  flotilla bench produce load --rate 0 --no-idempotence";

const CONSUME_EXAMPLES: &str = "Examples:
  # Consume and verify the whole topic
  flotilla bench consume load
  # Consume 100,000 records, starting one hour ago
  flotilla bench consume load --from @-1h -n 100000 -o json";

const E2E_EXAMPLES: &str = "Examples:
  flotilla bench e2e load --partitions 1 --rate 1000 --duration 30s --warm-up 5s -o json";

const FAILOVER_EXAMPLES: &str = "Examples:
  flotilla bench failover load --rate 200 --duration 20s --kill 'kill -KILL $(cat node-2.pid)'
  flotilla bench failover load --rate 1000 --duration 10m --kills 50 --kill-at 5s \\
    --kill-every 11s --kill ./kill-leader --restore ./start-again --max-gap 300ms -o json";

const QUEUE_EXAMPLES: &str = "Examples:
  flotilla bench queue load --partitions 12 --rate 1000 --duration 30s --warm-up 5s
  # Measure maximum throughput with 50 workers
  flotilla bench queue load --rate 0 --window 1000 --workers 50 -o json";

impl Command {
    fn output(&self) -> OutputArgument {
        match self {
            Self::Produce(load)
            | Self::E2e(load)
            | Self::Failover(FailoverArguments { load, .. })
            | Self::Queue(QueueArguments { load, .. }) => load.output,
            Self::Consume(arguments) => arguments.output,
        }
    }
}

/// How long a reader waits for the last records after the last acknowledgement.
const LAST_RECORDS_WAIT: Duration = Duration::from_secs(10);

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    let printer = command.output().printer(&REPORT)?;
    let mut max_gap = None;
    let (report, ended) = match command {
        Command::Produce(arguments) => produce(session, &arguments).await?,
        Command::E2e(arguments) => {
            plain_only("e2e", &arguments)?;
            both(session, &arguments, None).await?
        }
        Command::Consume(arguments) => consume(session, &arguments).await?,
        Command::Failover(arguments) => {
            plain_only("failover", &arguments.load)?;
            failover::check(&arguments)?;
            max_gap = arguments.max_gap;
            both(session, &arguments.load, Some(&arguments)).await?
        }
        Command::Queue(arguments) => {
            plain_only("queue", &arguments.load)?;
            queue(session, &arguments).await?
        }
    };
    printer.one(report.to_json())?;
    match ended {
        Ended::Interrupted => return Err(Failed::Interrupted),
        Ended::OutputClosed => report.integrity()?,
        Ended::Complete => report.verdict()?,
    }
    report.gap_within(max_gap)
}

/// How a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ended {
    Complete,
    /// The report is of what was done until then.
    Interrupted,
    OutputClosed,
}

async fn stopped(signals: &mut Signals) -> Ended {
    match stop::requested(signals).await {
        Failed::Interrupted => Ended::Interrupted,
        _ => Ended::OutputClosed,
    }
}

/// What is read back is held to what was acknowledged. A transaction's records are acknowledged before it is
/// decided, so one that is aborted would be taken for a loss; and without sequences repeats are no fault.
fn plain_only(mode: &str, arguments: &ProduceArguments) -> Result<(), Failed> {
    let flag = match arguments {
        ProduceArguments { transactional_id: Some(_), .. } => "--transactional-id",
        ProduceArguments { no_idempotence: true, .. } => "--no-idempotence",
        _ => return Ok(()),
    };
    Err(Failed::Usage(format!(
        "{flag} is supported only by bench produce: bench {mode} verifies that each acknowledged record is read once"
    )))
}

async fn connect(session: &Session) -> Result<Client, Failed> {
    let client = session.client().await?;
    warnings::of_unoptimized_builds(&client.admin()).await;
    Ok(client)
}

fn measure(session: &Session, warm_up: Duration) -> Measure {
    Measure::new(Arc::clone(&session.clock), warm_up, session.shows_progress())
}

async fn produce(session: &Session, arguments: &ProduceArguments) -> Result<(Report, Ended), Failed> {
    let client = connect(session).await?;
    let plan = Plan::new(arguments, &client).await?;
    let mut sources = producers::connect(session, &client, &plan).await?;
    let mut signals = Signals::new()?;
    let checks = Checks::default();
    let measure = measure(session, arguments.warm_up);
    let ended = tokio::select! {
        sent = producers::run(&mut sources, &plan, &measure, &checks, Ends::Stored) => sent.map(|()| Ended::Complete),
        () = measure.lines(arguments.rate) => Ok(Ended::Complete),
        ended = stopped(&mut signals) => Ok(ended),
    };
    if plan.transactions.is_some() {
        measure.set_committed(producers::end_transactions(&mut sources).await, plan.size);
    }
    Ok((Report::new("produce", &plan, &measure, &checks, false), ended?))
}

/// Sends and reads back at once, with kills or without.
async fn both(
    session: &Session,
    arguments: &ProduceArguments,
    kills: Option<&FailoverArguments>,
) -> Result<(Report, Ended), Failed> {
    let client = connect(session).await?;
    let plan = Plan::new(arguments, &client).await?;
    let mut sources = producers::connect(session, &client, &plan).await?;
    let mut consumer = consumers::at_the_end(&client, &arguments.topic).await?;
    let mut signals = Signals::new()?;
    let checks = Checks::default();
    let measure = measure(session, arguments.warm_up);
    let time_acks = kills.is_some();
    let reading = consumers::run(&mut consumer, plan.run, &measure, &checks, !time_acks);
    let ends = if time_acks { Ends::Stored } else { Ends::Read };
    let sending = producers::run(&mut sources, &plan, &measure, &checks, ends);
    let is_down = Cell::new(false);
    let killing = async {
        match kills {
            Some(kills) => failover::kill(kills, &measure, &is_down, session.shows_progress()).await,
            None => std::future::pending().await,
        }
    };
    let ended = tokio::select! {
        ended = read_back(sending, reading, killing, &checks) => ended.map(|()| Ended::Complete),
        () = measure.lines(arguments.rate) => Ok(Ended::Complete),
        ended = stopped(&mut signals) => Ok(ended),
    };
    let mode = if kills.is_some() { "failover" } else { "e2e" };
    // What was on its way when a signal came is not lost.
    let report = Report::new(mode, &plan, &measure, &checks, matches!(ended, Ok(Ended::Complete)));
    if let Some(kills) = kills
        && let Err(failed) = failover::restore(kills, &is_down).await
    {
        warn(&failed.to_string());
    }
    Ok((report, ended?))
}

/// Sends to workers of a queue.
async fn queue(session: &Session, arguments: &QueueArguments) -> Result<(Report, Ended), Failed> {
    let client = connect(session).await?;
    let plan = Plan::new(&arguments.load, &client).await?;
    let mut sources = producers::connect(session, &client, &plan).await?;
    let mut workers = Workers::start(session, arguments).await?;
    let mut signals = Signals::new()?;
    let checks = Checks::default();
    let measure = measure(session, arguments.load.warm_up);
    let windows = Windows::new(&plan);
    let working = workers.run(plan.run, &measure, &checks, &windows);
    let sending = producers::run(&mut sources, &plan, &measure, &checks, Ends::Worked(&windows));
    // If the workers receive no more records, the producers' windows stay full: the run ends nevertheless.
    let most = plan.duration + plan.options.delivery_timeout;
    let sending = async { tokio::time::timeout(most, sending).await.unwrap_or(Ok(())) };
    let ended = tokio::select! {
        ended = read_back(sending, working, std::future::pending(), &checks) => ended.map(|()| Ended::Complete)?,
        () = measure.lines(arguments.load.rate) => Ended::Complete,
        ended = stopped(&mut signals) => ended,
    };
    let report = Report::new("queue", &plan, &measure, &checks, ended == Ended::Complete);
    workers.close().await?;
    Ok((report, ended))
}

/// Sends all there is, and waits until what was acknowledged has been read.
async fn read_back(
    sending: impl Future<Output = Result<(), Failed>>,
    reading: impl Future<Output = Result<(), Failed>>,
    killing: impl Future<Output = Result<(), Failed>>,
    checks: &Checks,
) -> Result<(), Failed> {
    tokio::pin!(reading, killing);
    tokio::select! {
        sent = sending => sent?,
        ended = &mut reading => return ended,
        ended = &mut killing => return ended,
    }
    let complete = async {
        while !checks.all_seen() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        _ = tokio::time::timeout(LAST_RECORDS_WAIT, complete) => Ok(()),
        ended = &mut reading => ended,
    }
}

async fn consume(session: &Session, arguments: &ConsumeArguments) -> Result<(Report, Ended), Failed> {
    let client = connect(session).await?;
    let measure = measure(session, Duration::ZERO);
    let mut signals = Signals::new()?;
    let checks = Checks::default();
    let now = session.clock.wall();
    let reading = consumers::run_bounded(&client, arguments, now, &measure, &checks);
    let ended = tokio::select! {
        ended = reading => ended.map(|()| Ended::Complete)?,
        () = measure.lines(0.0) => Ended::Complete,
        ended = stopped(&mut signals) => ended,
    };
    Ok((Report::read_only(&arguments.topic, &measure, &checks, arguments.records), ended))
}
