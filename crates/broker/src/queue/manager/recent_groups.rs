//! A set of groups, each in one topic, that forgets those without recent requests.

use flotilla_types::{GroupId, Monotonic, TopicId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long after its last request a group is remembered.
pub(super) const REMEMBERED_FOR: Duration = Duration::from_secs(60);

/// The time of the last request. It has at most twice as many entries as groups were requested in that time.
#[derive(Debug, Default)]
pub(in crate::queue) struct RecentGroups(Mutex<BTreeMap<(TopicId, GroupId), Monotonic>>);

impl RecentGroups {
    /// Returns whether the group was requested recently, and if so, extends that.
    pub fn renew(&self, key: &(TopicId, GroupId), now: Monotonic) -> bool {
        let mut groups = self.0.lock();
        groups
            .get_mut(key)
            .filter(|last| now.since(**last) < REMEMBERED_FOR)
            .map(|last| *last = now)
            .is_some()
    }

    pub fn insert(&self, key: (TopicId, GroupId), now: Monotonic) {
        let mut groups = self.0.lock();
        if groups.len().is_power_of_two() {
            groups.retain(|_, last| now.since(*last) < REMEMBERED_FOR);
        }
        groups.insert(key, now);
    }
}
