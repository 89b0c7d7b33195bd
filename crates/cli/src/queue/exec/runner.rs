//! The handler of `--exec`: runs a record's job, enforces its limits and determines the settlement.

use super::job::Supervisor;
use super::options::JobOptions;
use super::shutdown::{Shutdown, Stage};
use super::status::{Meaning, is_signalled, meaning};
use super::stderr_tail::StderrTail;
use crate::exit::Failed;
use crate::queue::worker::write;
use crate::record_writer::Writer;
use crate::stdout::{self, is_closed};
use crate::stop::{IdleTimer, PartitionError};
use flotilla_client::queue::{HandlerError, LeasedRecord, QueueHandle};
use flotilla_client::{Admin, ROUTING_KEY};
use flotilla_types::trace::CORRELATION_ID;
use flotilla_types::{Clock, duration};
use std::io;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// A service manager that signals all processes can end a job before the worker has handled its own signal. The worker
/// waits this long for it.
const SIGNAL_DELAY: Duration = Duration::from_millis(250);
/// The interval at which the stop conditions are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The interval at which adopted processes are reaped while jobs are running.
const REAP_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Runner {
    pub(super) supervisor: Supervisor,
    pub(super) shutdown: Shutdown,
    command: String,
    writer: Writer,
    admin: Admin,
    job_timeout: Option<Duration>,
    terminates_cancelled: bool,
    grace_period: Duration,
    /// The maximum number of jobs to start.
    jobs_max: Option<u64>,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    /// Wakes [`Runner::stopped`] when a record is released because no more jobs may start. Until the worker stops, that
    /// record is redelivered in a loop.
    declined: Notify,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) started: u64,
    pub(super) running: u64,
    /// Why the command cannot run for any record.
    pub(super) unusable: Option<String>,
    /// Why the schema of a record could not be fetched.
    pub(super) schema_error: Option<Failed>,
    /// The worker's stdout has no reader, or a job failed while its stderr had none.
    pub(super) is_output_closed: bool,
    /// The partitions that were unavailable when the idle timeout expired.
    pub(super) unreadable: Vec<PartitionError>,
    /// Restarted when a job ends.
    idle: IdleTimer,
}

/// What ended a job.
#[derive(Clone, Copy, Debug)]
enum End {
    /// Its last process has exited. The status is that of the shell.
    Exited(ExitStatus),
    TimedOut(Duration),
    LeaseLost,
    Cancelled,
    Shutdown,
    NotStarted,
}

impl Runner {
    pub(super) fn start(
        command: &str,
        writer: Writer,
        admin: Admin,
        options: &JobOptions,
        jobs_max: Option<u64>,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Self> {
        let supervisor = Supervisor::start(Arc::clone(&clock))
            .map_err(|error| io::Error::new(error.kind(), format!("--exec cannot start sh: {error}")))?;
        Ok(Self {
            supervisor,
            shutdown: Shutdown::new(),
            command: command.to_owned(),
            writer,
            admin,
            job_timeout: options.job_timeout,
            terminates_cancelled: options.terminate_cancelled,
            grace_period: options.grace_period,
            jobs_max,
            state: Mutex::default(),
            clock,
            declined: Notify::new(),
        })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn may_start(&self, state: &State) -> bool {
        let is_broken = state.unusable.is_some() || state.schema_error.is_some() || state.is_output_closed;
        !is_broken && !self.shutdown.has_started() && self.jobs_max.is_none_or(|max| state.started < max)
    }

    /// Waits until no more jobs may start, or the worker is idle and `idle` expires.
    pub(super) async fn stopped(&self, worker: &QueueHandle, idle: IdleTimer) {
        self.state().idle = idle;
        loop {
            {
                let mut state = self.state();
                if !self.may_start(&state) {
                    return;
                }
                // A record is in flight before its job starts, and until it is settled.
                let is_idle = || worker.in_work() == 0 && worker.is_idle();
                if state.running == 0
                    && let Some(errors) =
                        state.idle.poll(self.clock.monotonic(), is_idle, || worker.trouble())
                {
                    state.unreadable = errors;
                    return;
                }
            }
            let _ = timeout(CHECK_INTERVAL, self.declined.notified()).await;
        }
    }

    /// Stops starting jobs when stdout is closed. Never completes.
    pub(super) async fn watch_stdout(&self) {
        stdout::closed().await;
        if !std::mem::replace(&mut self.state().is_output_closed, true) {
            eprintln!("stopping: stdout was closed");
        }
        std::future::pending::<()>().await;
    }

    /// Reaps the orphans of long-running jobs for as long as it is polled.
    pub(super) async fn reap_orphans(&self) {
        loop {
            sleep(REAP_INTERVAL).await;
            let has_jobs = self.state().running > 0;
            if has_jobs {
                self.supervisor.scan().await;
            }
        }
    }

    pub(super) async fn handle(&self, record: LeasedRecord) -> Result<(), HandlerError> {
        {
            let mut state = self.state();
            if !self.may_start(&state) {
                self.declined.notify_one();
                return Err(HandlerError::release_unprocessed());
            }
            state.started += 1;
            state.running += 1;
        }
        // A job that the worker terminated has not completed, whatever its exit code is.
        let mut stack = String::new();
        let result = match self.run_job(&record, &mut stack).await {
            Ok(End::NotStarted) => Err(HandlerError::release_unprocessed()),
            Ok(End::Exited(status)) => self.result_of(status, &stack).await,
            Ok(End::TimedOut(limit)) => Err(HandlerError::timed_out(limit).with_stack(stack)),
            Ok(End::LeaseLost | End::Cancelled | End::Shutdown) => Err(HandlerError::release()),
            Err(error) => Err(self.stop_as_unusable(error.to_string())),
        };
        let mut state = self.state();
        state.running -= 1;
        state.idle.restart(self.clock.monotonic());
        result
    }

    /// Returns after all processes of the job have exited, with the last lines of their stderr in `stack`.
    async fn run_job(&self, record: &LeasedRecord, stack: &mut String) -> io::Result<End> {
        let prepared = tokio::select! {
            biased;
            () = record.cancelled() => return Ok(End::NotStarted),
            prepared = self.writer.prepare(&self.admin, record) => prepared,
            () = record.lost() => return Ok(End::LeaseLost),
            () = self.shutdown.reached(Stage::Draining) => return Ok(End::NotStarted),
        };
        if let Err(failed) = prepared {
            self.state().schema_error = Some(failed);
            return Ok(End::NotStarted);
        }
        let mut input = Vec::new();
        write(&self.writer, record, &mut input);
        let environment = vec![
            ("RECORD_TOPIC", record.topic.to_string()),
            ("RECORD_PARTITION", record.partition.to_string()),
            ("RECORD_OFFSET", record.offset.to_string()),
            ("RECORD_ATTEMPT", record.attempt().to_string()),
            ("RECORD_ROUTING_KEY", header_variable(record, ROUTING_KEY)),
            ("RECORD_CORRELATION_ID", header_variable(record, CORRELATION_ID)),
        ];
        let (mut stderr, pipe) = StderrTail::start(io::stderr())?;
        let (mut job, mut stdin) = self.supervisor.spawn(&self.command, environment, pipe)?;
        let limit = self.job_timeout.unwrap_or_default();
        let end = tokio::select! {
            biased;
            status = job.wait(&mut stdin, &input) => End::Exited(status?),
            () = record.lost() => End::LeaseLost,
            () = record.cancelled(), if self.terminates_cancelled => End::Cancelled,
            () = sleep(limit), if self.job_timeout.is_some() => End::TimedOut(limit),
            () = self.shutdown.reached(Stage::Terminating) => End::Shutdown,
        };
        let grace = async {
            let _ = timeout(self.grace_period, self.shutdown.reached(Stage::Killing)).await;
        };
        // Reported afterwards, because a full stderr pipe must not delay the termination.
        let signal = job.terminate(grace).await;
        tokio::select! {
            () = stderr.flush() => {}
            () = self.shutdown.reached(Stage::Killing) => {}
        }
        *stack = stderr.last_lines();
        report(record, end, signal);
        Ok(end)
    }

    async fn result_of(&self, status: ExitStatus, stack: &str) -> Result<(), HandlerError> {
        let is_stopping = is_signalled(status)
            && timeout(SIGNAL_DELAY, self.shutdown.reached(Stage::Draining)).await.is_ok();
        match meaning(status, is_stopping) {
            Meaning::Done => Ok(()),
            Meaning::Dead(why) => Err(HandlerError::reject(why).with_stack(stack)),
            Meaning::Stopped => Err(HandlerError::release()),
            Meaning::Unusable(why) => Err(self.stop_as_unusable(why)),
            Meaning::Again(why) => {
                // Every further job would fail on its first write, until all records are dead-lettered.
                if is_closed(io::stdout()).await || is_closed(io::stderr()).await {
                    self.state().is_output_closed = true;
                    eprintln!("stopping: a job failed ({why}) after the worker's output was closed");
                    return Err(HandlerError::release());
                }
                Err(HandlerError::retry(why).with_stack(stack))
            }
        }
    }

    fn stop_as_unusable(&self, why: String) -> HandlerError {
        self.state().unusable = Some(why);
        HandlerError::release()
    }
}

/// Reports a job that did not end by itself. `signal` is the last one that it was sent.
fn report(record: &LeasedRecord, end: End, signal: Option<&str>) {
    let cause = match end {
        End::NotStarted | End::Exited(_) => return,
        End::TimedOut(limit) => format!("timed out after {}", duration::format(limit)),
        End::LeaseLost => "lost its lease".to_owned(),
        End::Cancelled => "was cancelled".to_owned(),
        End::Shutdown => "was interrupted by the shutdown".to_owned(),
    };
    let action = signal.map(|signal| format!("; terminated with {signal}")).unwrap_or_default();
    eprintln!("warning: the job for {}/{}@{} {cause}{action}", record.topic, record.partition, record.offset);
}

/// Empty if the header is missing, or if its value could prevent the job from starting.
fn header_variable(record: &LeasedRecord, name: &str) -> String {
    const MAX_BYTES: usize = 4096;
    let text = record.last_header(name).and_then(|value| str::from_utf8(value).ok());
    text.filter(|text| text.len() <= MAX_BYTES && !text.contains('\0')).unwrap_or_default().to_owned()
}
