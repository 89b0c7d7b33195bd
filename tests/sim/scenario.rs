//! A fault with several steps. It runs in its own task, so that the nemesis continues, and is aborted when the faults end.

use crate::calls::Caller;
use crate::cluster::Cluster;
use crate::record::Record;
use flotilla_tests::history::{Operation, Stage};
use std::sync::Arc;
use std::time::Duration;

/// One running fault.
pub struct Scenario {
    /// The nodes.
    pub cluster: Arc<Cluster>,
    /// Its source of randomness.
    pub caller: Caller,
    /// The history.
    pub record: Arc<Record>,
    /// One of [`crate::nemesis::kinds`], or the name of a scenario that runs without the nemesis.
    pub kind: &'static str,
}

impl Scenario {
    /// Adds a step to the history.
    pub fn report(&self, what: &str) {
        self.cluster.trace.fault(self.kind);
        self.record.add(u32::MAX, Stage::Ok, Operation::Fault { what: format!("{}: {what}", self.kind) });
    }

    /// A random item, or `None` if there are no items.
    pub fn choose<T: Copy>(&self, items: &[T]) -> Option<T> {
        items.get(self.caller.below(items.len() as u64) as usize).copied()
    }

    /// Waits for a random time. Short delays are more likely, because most steps of a move take milliseconds.
    pub async fn short_delay(&self) {
        let most = self.choose(&[5, 50, 300, 1500]).unwrap_or_default();
        self.caller.pause(Duration::from_millis(most)).await;
    }

    /// Waits for as long as a fault of this seed lasts.
    pub async fn fault_delay(&self) {
        self.caller.pause(Duration::from_millis(self.cluster.params.fault_ms)).await;
    }
}
