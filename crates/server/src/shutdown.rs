//! When to stop: the first SIGTERM or SIGINT asks, the second one ends the process at once.

use flotilla_broker::store::Store;
use std::sync::Weak;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

/// A stopping node waits this long for one disk operation. Its leaders have moved by then, and a supervisor would kill it
/// before `store.sync_timeout`.
pub const DISK_TIMEOUT: Duration = Duration::from_secs(10);
/// The checks are counted instead of the time, so that a pause of the process is not taken for a hung disk.
const DISK_CHECKS: u32 = 20;

/// How far the node is on its way from start to end. Only ever moves forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Parts are being started; not ready.
    Starting,
    /// Serving.
    Serving,
    /// Asked to stop: not ready, no new calls, those under way end, leadership goes to others.
    Draining,
    /// Connections are closed.
    Closing,
}

/// Tells every part how far the node is.
#[derive(Clone, Debug)]
pub struct Phases(watch::Sender<Phase>);

impl Default for Phases {
    fn default() -> Self {
        Self(watch::Sender::new(Phase::Starting))
    }
}

impl Phases {
    /// Moves forward; a move back is ignored.
    pub fn reach(&self, phase: Phase) {
        self.0.send_if_modified(|now| {
            let forward = phase > *now;
            *now = phase.max(*now);
            forward
        });
    }

    /// Where the node is.
    pub fn now(&self) -> Phase {
        *self.0.borrow()
    }

    /// Returns once `phase` is reached or passed.
    pub async fn reached(&self, phase: Phase) {
        // The sender lives in self, so the wait cannot fail.
        self.0.subscribe().wait_for(|now| *now >= phase).await.ok();
    }
}

/// The signals that ask a node to stop.
#[derive(Debug)]
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    /// From here on the signals do not end the process by themselves.
    pub fn listen() -> std::io::Result<Self> {
        Ok(Self { terminate: signal(SignalKind::terminate())?, interrupt: signal(SignalKind::interrupt())? })
    }

    /// The next one's name.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}

/// Returns once one disk operation has run for [`DISK_TIMEOUT`] since the call.
pub async fn disk_hangs(store: Option<Weak<dyn Store>>) {
    let (mut oldest, mut checks) = (None, 0);
    while checks < DISK_CHECKS {
        tokio::time::sleep(DISK_TIMEOUT / DISK_CHECKS).await;
        let found = store.as_ref().and_then(Weak::upgrade).and_then(|store| store.load().oldest_operation);
        checks = if found.is_some() && found == oldest { checks + 1 } else { 0 };
        oldest = found;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_broker::store::{Identity, MemoryStore};
    use flotilla_types::{ClusterId, NodeId};
    use std::sync::Arc;

    #[tokio::test(start_paused = true)]
    async fn only_a_disk_that_hangs_ends_a_shutdown() {
        for (hang_seconds, is_ended) in [(0, false), (9, false), (11, true)] {
            let memory = MemoryStore::new(Identity::new(ClusterId::from_number(1), NodeId(1)));
            let store: Arc<dyn Store> = Arc::new(memory.clone());
            let hang = async {
                memory.set_hanging(true);
                tokio::time::sleep(Duration::from_secs(hang_seconds)).await;
                memory.set_hanging(false);
            };
            let watch = tokio::time::timeout(10 * DISK_TIMEOUT, disk_hangs(Some(Arc::downgrade(&store))));
            assert_eq!(tokio::join!(hang, watch).1.is_ok(), is_ended, "{hang_seconds} s");
        }
    }

    #[tokio::test]
    async fn phases_only_move_forward() {
        let phases = Phases::default();
        phases.reach(Phase::Draining);
        phases.reach(Phase::Serving);
        assert_eq!(phases.now(), Phase::Draining);
        phases.reached(Phase::Serving).await;
        let waiting = phases.clone();
        let closed = async move { waiting.reached(Phase::Closing).await };
        let close = async { phases.reach(Phase::Closing) };
        tokio::join!(closed, close);
    }
}
