//! Signal handling. A stop signal ends the process immediately, until the command creates [`Signals`] to shut down
//! gracefully. A second signal or a timeout ends that shutdown, even if the command is blocked.

use crate::exit::Failed;
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock, Monotonic};
use rustix::process::Signal as Number;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Stop signals within this time count as one. `timeout` signals both its child and its process group, and other wrappers
/// forward a Ctrl-C that the terminal has already delivered.
const DUPLICATE_WINDOW: Duration = Duration::from_millis(100);
/// Time limit of a graceful shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for printing a summary before a forced exit.
const EXIT_DELAY: Duration = Duration::from_millis(500);

/// The command has created [`Signals`].
static IS_GRACEFUL: AtomicBool = AtomicBool::new(false);
/// The command has created [`RunnerSignals`], and limits its own shutdown.
static RUNS_JOBS: AtomicBool = AtomicBool::new(false);
static IS_STOPPING: AtomicBool = AtomicBool::new(false);

/// Gives SIGTERM and SIGHUP the exit code of an interruption. SIGINT keeps its default action, which shells report with
/// the same code, and which makes them stop an enclosing loop.
pub(crate) fn exit_on_termination() -> Result<(), Failed> {
    for mut stream in
        [Some(signal(SignalKind::terminate())?), unless_ignored(Number::HUP)?].into_iter().flatten()
    {
        spawn(async move {
            if stream.recv().await.is_some() && !IS_GRACEFUL.load(Ordering::SeqCst) {
                exit();
            }
        });
    }
    Ok(())
}

/// Whether a signal has started a graceful shutdown.
pub(crate) fn is_stopping() -> bool {
    IS_STOPPING.load(Ordering::SeqCst)
}

/// SIGINT, SIGTERM and SIGHUP.
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Option<Signal>,
    clock: SystemClock,
    /// When [`Self::any`] last returned.
    received_at: Option<Monotonic>,
}

impl Signals {
    /// From now on, the command must wait for [`Self::any`] wherever it can block.
    pub(crate) fn new() -> Result<Self, Failed> {
        let signals = Self::listen()?;
        if !IS_GRACEFUL.swap(true, Ordering::SeqCst) {
            spawn(Self::listen()?.limit_shutdown());
        }
        Ok(signals)
    }

    fn listen() -> Result<Self, Failed> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: unless_ignored(Number::HUP)?,
            clock: SystemClock::new(),
            received_at: None,
        })
    }

    /// Waits for a signal that is not a duplicate of the previous one.
    pub(crate) async fn any(&mut self) {
        loop {
            self.next().await;
            let now = self.clock.monotonic();
            if self.received_at.is_none_or(|at| now.since(at) >= DUPLICATE_WINDOW) {
                self.received_at = Some(now);
                return;
            }
        }
    }

    async fn next(&mut self) -> Request {
        tokio::select! {
            _ = self.interrupt.recv() => Request::Stop,
            _ = self.terminate.recv() => Request::Stop,
            Some(()) = async { self.hangup.as_mut()?.recv().await } => Request::Hangup,
        }
    }

    async fn limit_shutdown(mut self) {
        self.any().await;
        IS_STOPPING.store(true, Ordering::SeqCst);
        let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, self.any()).await;
        tokio::time::sleep(EXIT_DELAY).await;
        if !RUNS_JOBS.load(Ordering::SeqCst) {
            exit();
        }
    }
}

/// What a signal requests from a command that runs jobs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Request {
    /// SIGINT or SIGTERM.
    Stop,
    /// SIGHUP.
    Hangup,
    /// SIGQUIT.
    Quit,
    /// SIGTSTP.
    Suspend,
}

/// All signals that a terminal or a service manager sends to a command that runs jobs.
#[derive(Debug)]
pub(crate) struct RunnerSignals {
    stop: Signals,
    quit: Signal,
    suspend: Option<Signal>,
}

impl RunnerSignals {
    /// Replaces the default actions.
    pub(crate) fn new(stop: Signals) -> Result<Self, Failed> {
        RUNS_JOBS.store(true, Ordering::SeqCst);
        Ok(Self { stop, quit: signal(SignalKind::quit())?, suspend: unless_ignored(Number::TSTP)? })
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) -> Request {
        tokio::select! {
            request = self.stop.next() => request,
            _ = self.quit.recv() => Request::Quit,
            Some(()) = async { self.suspend.as_mut()?.recv().await } => Request::Suspend,
        }
    }

    /// Discards the stop signals that arrive within [`DUPLICATE_WINDOW`].
    pub(crate) async fn skip_duplicates(&mut self) {
        let mut window = std::pin::pin!(tokio::time::sleep(DUPLICATE_WINDOW));
        loop {
            tokio::select! {
                () = &mut window => return,
                _ = self.stop.next() => {}
            }
        }
    }
}

/// Listens for a signal, unless the parent process ignored it, as `nohup` does.
fn unless_ignored(number: Number) -> std::io::Result<Option<Signal>> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    let is_ignored = (ignored >> (number.as_raw() - 1)) & 1 == 1;
    (!is_ignored).then(|| signal(SignalKind::from_raw(number.as_raw()))).transpose()
}

#[expect(
    clippy::disallowed_methods,
    reason = "must run while the command's thread is blocked, until the process exits"
)]
fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(task);
}

fn exit() -> ! {
    crate::secret_prompt::restore_terminal();
    std::process::exit(Failed::Interrupted.code().into())
}
