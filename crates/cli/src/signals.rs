//! Signal handling for commands that shut down gracefully.

use crate::exit::Failed;
use rustix::process::Signal as Number;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Stop signals within this time count as one. `timeout` signals both its child and its process group, and other wrappers
/// forward a Ctrl-C that the terminal has already delivered.
const DUPLICATE_WINDOW: Duration = Duration::from_millis(100);

/// SIGINT and SIGTERM.
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// From now on they do not end the process.
    pub(crate) fn new() -> Result<Self, Failed> {
        Ok(Self { interrupt: signal(SignalKind::interrupt())?, terminate: signal(SignalKind::terminate())? })
    }

    /// Waits for either.
    pub(crate) async fn any(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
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
    hangup: Option<Signal>,
    suspend: Option<Signal>,
}

impl RunnerSignals {
    /// Replaces the default actions. SIGHUP and SIGTSTP stay ignored if the parent process ignored them, as `nohup` does.
    pub(crate) fn new(stop: Signals) -> Result<Self, Failed> {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        let ignored = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
        let unless_ignored = |number: Number| {
            let is_ignored = (ignored >> (number.as_raw() - 1)) & 1 == 1;
            (!is_ignored).then(|| signal(SignalKind::from_raw(number.as_raw()))).transpose()
        };
        let (hangup, suspend) = (unless_ignored(Number::HUP)?, unless_ignored(Number::TSTP)?);
        Ok(Self { stop, quit: signal(SignalKind::quit())?, hangup, suspend })
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) -> Request {
        tokio::select! {
            () = self.stop.any() => Request::Stop,
            _ = self.quit.recv() => Request::Quit,
            Some(()) = async { self.hangup.as_mut()?.recv().await } => Request::Hangup,
            Some(()) = async { self.suspend.as_mut()?.recv().await } => Request::Suspend,
        }
    }

    /// Discards the stop signals that arrive within [`DUPLICATE_WINDOW`].
    pub(crate) async fn skip_duplicates(&mut self) {
        let mut window = std::pin::pin!(tokio::time::sleep(DUPLICATE_WINDOW));
        loop {
            tokio::select! {
                () = &mut window => return,
                () = self.stop.any() => {}
            }
        }
    }
}
