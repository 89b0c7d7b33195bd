//! The probes that this node has sent to leaders whose responses are slow. `delivery/silence` describes their use.

use flotilla_types::{Monotonic, NodeId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A probe is overdue after this time, or after this many times the duration of the previous one if that is longer.
const OVERDUE_MIN: Duration = Duration::from_millis(200);
const ROUND_TRIPS: u32 = 4;
/// The duration of a probe counts for this long.
const REMEMBERED_FOR: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default)]
pub(in crate::queue) struct Probes(Arc<Mutex<BTreeMap<NodeId, Probe>>>);

#[derive(Clone, Copy, Debug, Default)]
struct Probe {
    /// When the one in flight is overdue.
    overdue_at: Option<Monotonic>,
    /// When the last response arrived, and how long it took.
    answered: (Monotonic, Duration),
}

impl Probes {
    pub fn is_overdue(&self, node: NodeId, now: Monotonic) -> bool {
        self.0.lock().get(&node).and_then(|probe| probe.overdue_at).is_some_and(|at| at <= now)
    }

    /// Returns `false` if a probe is already in flight.
    pub fn start(&self, node: NodeId, now: Monotonic) -> bool {
        let mut all = self.0.lock();
        all.retain(|_, probe| probe.overdue_at.is_some() || now.since(probe.answered.0) < REMEMBERED_FOR);
        let probe = all.entry(node).or_default();
        let is_new = probe.overdue_at.is_none();
        probe.overdue_at.get_or_insert(now.plus(OVERDUE_MIN.max(probe.answered.1 * ROUND_TRIPS)));
        is_new
    }

    pub fn end(&self, node: NodeId, now: Monotonic, duration: Duration) {
        self.0.lock().insert(node, Probe { overdue_at: None, answered: (now, duration) });
    }
}
