//! The groups that workers have recently pulled from through this node. If such a group is missing, it was deleted, and a pull
//! must not create it again: the new group would have no filter, and deliver the whole topic.

use flotilla_types::{GroupId, Monotonic, TopicId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long after its last pull a deleted group is remembered.
pub(in crate::queue) const REMEMBERED_FOR: Duration = Duration::from_secs(60);

/// The time of the last pull. It has at most twice as many entries as groups were pulled from in that time.
#[derive(Debug, Default)]
pub(in crate::queue) struct RecentPulls(Mutex<BTreeMap<(TopicId, GroupId), Monotonic>>);

impl RecentPulls {
    /// Returns whether the group was pulled from recently, and if so, extends that.
    pub fn renew(&self, key: &(TopicId, GroupId), now: Monotonic) -> bool {
        let mut pulls = self.0.lock();
        pulls.get_mut(key).filter(|last| now.since(**last) < REMEMBERED_FOR).map(|last| *last = now).is_some()
    }

    pub fn insert(&self, key: (TopicId, GroupId), now: Monotonic) {
        let mut pulls = self.0.lock();
        if pulls.len().is_power_of_two() {
            pulls.retain(|_, last| now.since(*last) < REMEMBERED_FOR);
        }
        pulls.insert(key, now);
    }
}
