//! The stages of a worker's shutdown, and the signals that advance them.

use super::job::Supervisor;
use super::processes::signal_groups;
use crate::signals::{Request, RunnerSignals};
use rustix::process::Signal;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// After a suspension, jobs stay stopped for this long, so that those with an expired lease are terminated first.
const RESUME_DELAY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Running,
    /// No job starts, and running jobs may finish.
    Draining,
    /// Running jobs receive SIGTERM.
    Terminating,
    /// Running jobs receive SIGKILL without a grace period.
    Killing,
}

#[derive(Debug)]
pub(super) struct Shutdown(watch::Sender<Stage>);

impl Shutdown {
    pub(super) fn new() -> Self {
        Self(watch::Sender::new(Stage::Running))
    }

    pub(super) fn has_started(&self) -> bool {
        self.stage() > Stage::Running
    }

    /// Waits for this stage or a later one.
    pub(super) async fn reached(&self, stage: Stage) {
        let _ = self.0.subscribe().wait_for(|current| *current >= stage).await; // the sender lives in `self`
    }

    fn stage(&self) -> Stage {
        *self.0.borrow()
    }

    fn advance(&self, stage: Stage) {
        self.0.send_modify(|current| *current = stage.max(*current));
    }

    /// Handles signals for as long as it is polled. `report` is called with the stage after each stop signal.
    pub(super) async fn handle_signals(
        &self,
        mut signals: RunnerSignals,
        supervisor: &Supervisor,
        report: impl Fn(Stage),
    ) {
        loop {
            let request = signals.next().await;
            let stage = match (request, self.stage()) {
                (Request::Suspend, _) => {
                    let groups = supervisor.suspend();
                    sleep(RESUME_DELAY).await;
                    signal_groups(&groups, Signal::CONT);
                    continue;
                }
                (Request::Hangup, _) | (Request::Stop, Stage::Running) => Stage::Draining,
                (Request::Stop, Stage::Draining) => Stage::Terminating,
                (Request::Stop | Request::Quit, _) => Stage::Killing,
            };
            self.advance(stage);
            signals.skip_duplicates().await;
            report(self.stage());
        }
    }

    /// Limits how long the worker drains. Never completes.
    pub(super) async fn enforce_timeout(&self, timeout: Option<Duration>) {
        if let Some(timeout) = timeout {
            self.reached(Stage::Draining).await;
            sleep(timeout).await;
            self.advance(Stage::Terminating);
        }
        std::future::pending::<()>().await;
    }
}
