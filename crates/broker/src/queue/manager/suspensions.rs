//! The workers that receive no ordinary jobs from this node, because they drain for an isolated job or run one.

use crate::queue::table::Holder;
use flotilla_types::{GroupId, Monotonic};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// A worker that crashes leaves its suspension behind. Beyond this number, the oldest is removed.
const SUSPENSIONS_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(in crate::queue) struct Suspensions(Mutex<BTreeMap<(Holder, GroupId), Suspension>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) struct Suspension {
    /// Distinguishes it from a later one of the same worker.
    pub number: u64,
    /// When the worker's load is next queried.
    pub poll_at: Monotonic,
}

impl Suspensions {
    pub fn get(&self, group: &GroupId, holder: Holder) -> Option<Suspension> {
        self.0.lock().get(&(holder, group.clone())).copied()
    }

    pub fn insert(&self, group: &GroupId, holder: Holder, suspension: Suspension) {
        let mut all = self.0.lock();
        all.insert((holder, group.clone()), suspension);
        if all.len() > SUSPENSIONS_MAX {
            let oldest = all.values().min_by_key(|one| one.poll_at).copied();
            all.retain(|_, one| Some(*one) != oldest);
        }
    }

    /// Extends or ends a suspension, unless it has been replaced. Returns whether the worker remains suspended.
    pub fn update(&self, group: &GroupId, holder: Holder, number: u64, poll_at: Option<Monotonic>) -> bool {
        let (key, mut all) = ((holder, group.clone()), self.0.lock());
        if let Some(current) = all.get_mut(&key).filter(|current| current.number == number) {
            match poll_at {
                Some(poll_at) => current.poll_at = poll_at,
                None => _ = all.remove(&key),
            }
        }
        all.contains_key(&key)
    }
}
