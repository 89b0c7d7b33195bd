//! `flotilla queue receive --exec`: runs a job for each record.
//!
//! Only the worker signals a job, and all processes of a job have exited before its record is settled.

mod job;
pub(super) mod options;
mod processes;
mod runner;
mod shutdown;
mod status;
mod stderr_tail;
mod watchdog;

use super::receive::Arguments;
use super::worker::{
    CLOSE_TIMEOUT, POLL_INTERVAL, has_failed, print_hints, print_notices, start, unconfirmed,
};
use crate::exit::Failed;
use crate::hints::Hints;
use crate::record_writer::Writer;
use crate::session::Session;
use crate::signals::{RunnerSignals, Signals};
use crate::stop::{IdleTimer, check_count, check_readable};
use flotilla_client::queue::{LeasedRecord, QueueHandle, SettlementCounts};
use flotilla_client::{Admin, QueueOptions};
use flotilla_types::plural::counted;
use runner::Runner;
use shutdown::Stage;
use std::sync::Arc;
use std::time::Duration;

/// Runs the command for each record.
pub(super) async fn run(
    session: &Session,
    arguments: &Arguments,
    command: &str,
    writer: Writer,
) -> Result<(), Failed> {
    let mut signals = Signals::new()?;
    let options = QueueOptions {
        concurrency: usize::from(arguments.jobs.concurrency),
        lease: arguments.lease_duration.unwrap_or_default(),
        // Cancelling a handler would release its record while the job is still running.
        close_timeout: Duration::MAX,
        breaker: arguments.jobs.breaker()?,
        ..QueueOptions::default()
    };
    let tracks_idle = arguments.idle_timeout.is_some();
    let (mut consumer, admin) = tokio::select! {
        started = start(session, &arguments.membership, &arguments.topics, options, tracks_idle) => started?,
        () = signals.any() => return Err(Failed::Interrupted),
    };
    let signals = RunnerSignals::new(signals)?;
    let clock = Arc::clone(&session.clock);
    let runner =
        Arc::new(Runner::start(command, writer, admin.clone(), &arguments.jobs, arguments.num, clock)?);
    let shared = Arc::clone(&runner);
    let handler = move |record: LeasedRecord| {
        let runner = Arc::clone(&shared);
        async move { runner.handle(record).await }
    };
    let report = |stage: Stage| report_shutdown(session, stage, runner.state().running);
    let handle = consumer.handle();
    let idle = IdleTimer::start(session, arguments.idle_timeout)?;
    // Only the first branch completes.
    let ended = tokio::select! {
        ended = consumer.run_until(runner.stopped(&handle, idle), handler) => ended.map_err(Failed::from),
        () = runner.shutdown.handle_signals(signals, &runner.supervisor, report) => Ok(()),
        () = runner.shutdown.enforce_timeout(arguments.jobs.shutdown_timeout) => Ok(()),
        () = runner.reap_orphans() => Ok(()),
        () = runner.watch_stdout() => Ok(()),
        () = report_status(session, arguments, &handle, &admin, &runner) => Ok(()),
    };
    // After a timeout, the pending settlements are counted as unknown.
    let closed = tokio::time::timeout(CLOSE_TIMEOUT, consumer.close()).await;
    print_notices(&handle);
    crate::warnings::of_dropped(&admin, &arguments.membership.group, &arguments.topics).await;
    let mut state = runner.state();
    if session.shows_progress() && (state.started > 0 || !has_failed(&ended)) {
        eprintln!("{}", summary(&handle.settlements()));
    }
    if let Some(why) = &state.unusable {
        return Err(Failed::Usage(format!("--exec {command:?}: {why}")));
    }
    state.schema_error.take().map_or(ended, Err)?;
    closed.unwrap_or(Ok(()))?;
    if runner.shutdown.has_started() {
        return Err(Failed::Interrupted);
    }
    handle.settlement_error().map_or(Ok(()), |error| Err(Failed::from(error)))?;
    if state.is_output_closed || arguments.num == Some(state.started) {
        return Ok(());
    }
    check_readable(&state.unreadable)?;
    check_count(state.started, arguments.num, arguments.idle_timeout)
}

/// What the cluster has accepted, which can differ from what the commands returned.
fn summary(counts: &SettlementCounts) -> String {
    let SettlementCounts { acknowledged, retried, exhausted, rejected, released, .. } = *counts;
    let released = if released > 0 { format!(", {released} released") } else { String::new() };
    format!(
        "processed {}: {acknowledged} acknowledged, {} to be retried, {} dead-lettered{released}{}",
        counted(counts.total(), "record"),
        retried - exhausted,
        rejected + exhausted,
        unconfirmed(counts)
    )
}

fn report_shutdown(session: &Session, stage: Stage, running: u64) {
    if running == 0 || !session.shows_progress() {
        return;
    }
    let (jobs, them) = (counted(running, "job"), if running == 1 { "it" } else { "them" });
    match stage {
        Stage::Draining => eprintln!("waiting for {jobs}; interrupt again to terminate {them}"),
        Stage::Terminating => eprintln!("terminating {jobs}; interrupt again to kill {them}"),
        Stage::Running | Stage::Killing => {}
    }
}

/// Prints notices, and hints while no job is running, for as long as it is polled.
async fn report_status(
    session: &Session,
    arguments: &Arguments,
    worker: &QueueHandle,
    admin: &Admin,
    runner: &Runner,
) {
    let mut hints = Hints::new(session);
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        print_notices(worker);
        let is_idle = runner.state().running == 0;
        if is_idle {
            print_hints(&mut hints, session, worker, admin, &arguments.topics).await;
        }
    }
}
