//! `flotilla queue receive --exec`: a shell command for each record.
//!
//! | Exit code | The record |
//! | --- | --- |
//! | 0 | is done |
//! | 65 | becomes a dead letter |
//! | 126, 127 | is given back, and the worker stops: the shell cannot run the command for any record |
//! | 130, 143, or ended by SIGINT or SIGTERM | is released if the worker was interrupted too; otherwise it comes again later |
//! | any other | comes again later |
//!
//! The first signal lets running commands end, a second one kills them.

use super::receive::Arguments;
use super::worker::{
    CLOSE_TIMEOUT, POLL_INTERVAL, has_failed, print_hints, print_notices, start, unconfirmed, write,
};
use crate::exit::Failed;
use crate::hints::Hints;
use crate::record_writer::Writer;
use crate::session::Session;
use crate::signals::Signals;
use flotilla_client::queue::{HandlerError, LeasedRecord, QueueHandle, SettlementCounts};
use flotilla_client::{Admin, QueueOptions};
use flotilla_types::{Clock, Monotonic};
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::{Notify, watch};

/// Commands that run when the worker stops may take as long as they do.
const COMMAND_MAX: Duration = Duration::from_secs(24 * 3_600);
/// A signal to the process group can end a command before the worker has handled it. The worker waits this long for it.
const SIGNAL_GRACE: Duration = Duration::from_millis(250);

/// Runs the command for each record.
pub(super) async fn run(
    session: &Session,
    arguments: &Arguments,
    command: &str,
    writer: Writer,
) -> Result<(), Failed> {
    let (mut first, mut both) = (Signals::new()?, Signals::new()?);
    let concurrency = usize::from(arguments.concurrency);
    let options = QueueOptions { concurrency, close_timeout: COMMAND_MAX, ..QueueOptions::default() };
    let (mut consumer, admin) = tokio::select! {
        started = start(session, &arguments.group, &arguments.topics, options) => started?,
        () = first.any() => return Err(Failed::Interrupted),
    };
    let clock = Arc::clone(&session.clock);
    let counts = Mutex::new(Counts { last: clock.monotonic(), ..Counts::default() });
    let work = Arc::new(Work {
        command: command.to_owned(),
        writer,
        most: arguments.num,
        clock,
        counts,
        begun_enough: Notify::new(),
        is_interrupted: watch::Sender::new(false),
    });
    let worker = Arc::clone(&work);
    let handler = move |record: LeasedRecord| {
        let work = Arc::clone(&worker);
        async move { work.handle(record).await }
    };
    let mut is_interrupted = false;
    let stop = async {
        tokio::select! {
            () = work.is_over(arguments.idle_timeout) => {}
            () = first.any() => is_interrupted = true,
        }
        let running = work.counts().running;
        if running > 0 && session.shows_progress() {
            eprintln!("waiting for {running} commands; interrupt again to kill them");
        }
    };
    let killed = async {
        both.any().await;
        work.is_interrupted.send_replace(true);
        both.any().await;
    };
    let handle = consumer.handle();
    let ended = tokio::select! {
        ended = consumer.run_until(stop, handler) => ended.map_err(Failed::from),
        () = killed => Err(Failed::Interrupted),
        () = say_why_idle(session, arguments, &handle, &admin, &work) => Ok(()),
    };
    let closed = tokio::time::timeout(CLOSE_TIMEOUT, consumer.close()).await;
    print_notices(&handle);
    crate::warnings::of_dropped(&admin, &arguments.group, &arguments.topics).await;
    let counts = work.counts();
    if session.shows_progress() && (counts.begun > 0 || !has_failed(&ended)) {
        eprintln!("{}", summary(&handle.settlements()));
    }
    if let Some(why) = &counts.unusable {
        return Err(Failed::Usage(format!("--exec {command:?}: {why}")));
    }
    let interrupted = if is_interrupted { Err(Failed::Interrupted) } else { Ok(()) };
    let closed = closed.unwrap_or(Ok(())).map_err(Failed::from);
    ended.and(closed).and(interrupted)
}

/// What the cluster has accepted, which can differ from what the commands returned.
fn summary(counts: &SettlementCounts) -> String {
    let SettlementCounts { acknowledged, retried, rejected, released, .. } = *counts;
    let released = if released > 0 { format!(", {released} released") } else { String::new() };
    format!(
        "processed {} records: {acknowledged} acknowledged, {retried} to be retried, {rejected} dead-lettered{released}{}",
        counts.total(),
        unconfirmed(counts)
    )
}

/// What the commands share.
struct Work {
    command: String,
    writer: Writer,
    /// Records that are begun, at most.
    most: Option<u64>,
    clock: Arc<dyn Clock>,
    counts: Mutex<Counts>,
    /// Wakes `is_over` when a record is released because no more are to be begun: until the worker stops, the record
    /// is delivered again and again.
    begun_enough: Notify,
    /// The worker has received SIGINT or SIGTERM.
    is_interrupted: watch::Sender<bool>,
}

#[derive(Debug, Default)]
struct Counts {
    begun: u64,
    running: u64,
    /// When the last command ended.
    last: Monotonic,
    /// Why the command cannot run for any record.
    unusable: Option<String>,
}

impl Work {
    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until no more records are to be begun.
    async fn is_over(&self, idle: Option<Duration>) {
        loop {
            {
                let counts = self.counts();
                let is_idle = idle.is_some_and(|idle| self.clock.monotonic().since(counts.last) >= idle);
                let is_enough = self.most.is_some_and(|most| counts.begun >= most);
                if counts.unusable.is_some() || is_enough || (counts.running == 0 && is_idle) {
                    return;
                }
            }
            let _ = tokio::time::timeout(POLL_INTERVAL / 10, self.begun_enough.notified()).await;
        }
    }

    async fn handle(&self, record: LeasedRecord) -> Result<(), HandlerError> {
        {
            let mut counts = self.counts();
            if counts.unusable.is_some() || self.most.is_some_and(|most| counts.begun >= most) {
                self.begun_enough.notify_one();
                return Err(HandlerError::release_unprocessed());
            }
            counts.begun += 1;
            counts.running += 1;
        }
        let ended = match self.execute(&record).await {
            Ok(status) => meaning(status, is_signalled(status) && self.is_stopping().await),
            Err(error) => Meaning::Unusable(error.to_string()),
        };
        let mut counts = self.counts();
        counts.running -= 1;
        counts.last = self.clock.monotonic();
        match ended {
            Meaning::Done => Ok(()),
            Meaning::Again(why) => Err(HandlerError::retry(why)),
            Meaning::Dead(why) => Err(HandlerError::reject(why)),
            Meaning::Stopped => Err(HandlerError::release()),
            Meaning::Unusable(why) => {
                counts.unusable = Some(why);
                Err(HandlerError::release())
            }
        }
    }

    /// Whether the worker was interrupted, or is within [`SIGNAL_GRACE`].
    async fn is_stopping(&self) -> bool {
        let mut interrupted = self.is_interrupted.subscribe();
        let signal = async { interrupted.wait_for(|is_interrupted| *is_interrupted).await.is_ok() };
        tokio::time::timeout(SIGNAL_GRACE, signal).await.unwrap_or(false)
    }

    async fn execute(&self, record: &LeasedRecord) -> std::io::Result<ExitStatus> {
        let mut input = Vec::new();
        write(&self.writer, record, &mut input);
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &self.command])
            .env("RECORD_TOPIC", record.topic.as_str())
            .env("RECORD_PARTITION", record.partition.to_string())
            .env("RECORD_OFFSET", record.offset.to_string())
            .env("RECORD_ATTEMPT", record.attempt().to_string())
            .stdin(Stdio::piped())
            .kill_on_drop(true);
        let mut child = shell.spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            let _ = stdin.write_all(&input).await; // a command need not read it
        }
        child.wait().await
    }
}

/// What an exit code says of the record.
#[derive(Debug, PartialEq, Eq)]
enum Meaning {
    Done,
    Again(String),
    Dead(String),
    Stopped,
    Unusable(String),
}

/// Whether SIGINT or SIGTERM ended the command.
fn is_signalled(status: ExitStatus) -> bool {
    const SIGINT: i32 = 2;
    const SIGTERM: i32 = 15;
    matches!((status.code(), status.signal()), (Some(130 | 143), _) | (None, Some(SIGINT | SIGTERM)))
}

/// `is_stopping`: the worker itself was interrupted.
fn meaning(status: ExitStatus, is_stopping: bool) -> Meaning {
    match (status.code(), status.signal()) {
        (Some(0), _) => Meaning::Done,
        (Some(65), _) => Meaning::Dead("exit code 65".to_owned()),
        (Some(code @ (126 | 127)), _) => {
            Meaning::Unusable(format!("the shell cannot run the command (exit code {code})"))
        }
        _ if is_stopping && is_signalled(status) => Meaning::Stopped,
        (Some(code), _) => Meaning::Again(format!("exit code {code}")),
        (None, signal) => Meaning::Again(format!("ended by signal {}", signal.unwrap_or_default())),
    }
}

/// Says on stderr why no command runs, for as long as it is polled.
async fn say_why_idle(
    session: &Session,
    arguments: &Arguments,
    worker: &QueueHandle,
    admin: &Admin,
    work: &Work,
) {
    let mut hints = Hints::new(session);
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        print_notices(worker);
        let is_idle = work.counts().running == 0;
        if is_idle {
            print_hints(&mut hints, session, worker, admin, &arguments.topics).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_codes_mean_what_the_page_says() {
        let exited = |code: i32| meaning(ExitStatus::from_raw(code << 8), false);
        assert_eq!(exited(0), Meaning::Done);
        assert_eq!(exited(65), Meaning::Dead("exit code 65".to_owned()));
        for code in [1, 2, 75, 130, 143, 255] {
            assert_eq!(exited(code), Meaning::Again(format!("exit code {code}")));
        }
        assert!(matches!(exited(127), Meaning::Unusable(why) if why.contains("127")));
    }

    #[test]
    fn a_signal_counts_no_attempt_only_while_the_worker_stops() {
        for (raw, reason, is_stop_signal) in [
            (130 << 8, "exit code 130", true),
            (143 << 8, "exit code 143", true),
            (2, "ended by signal 2", true),
            (15, "ended by signal 15", true),
            (9, "ended by signal 9", false),
            (1 << 8, "exit code 1", false),
        ] {
            let (status, again) = (ExitStatus::from_raw(raw), || Meaning::Again(reason.to_owned()));
            assert_eq!(meaning(status, false), again());
            assert_eq!(meaning(status, true), if is_stop_signal { Meaning::Stopped } else { again() });
        }
    }
}
