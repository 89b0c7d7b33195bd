//! The groups that workers have recently pulled from through this node. If such a group is missing, it was deleted, and a pull
//! must not create it again: the new group would have no filter, and deliver the whole topic. A deletion also notifies all
//! nodes, so that `implicit` can refuse the other workers and the senders.

use crate::forward::{Wire, declare_request};
use crate::queue::QueueManager;
use flotilla_types::{GroupId, Monotonic, TopicId, TopicName};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long after its last pull a deleted group is remembered.
pub(in crate::queue) const REMEMBERED_FOR: Duration = Duration::from_secs(60);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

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

declare_request! {
    /// Announces the deletion of a group. If it has workers, this counts as a pull from each topic.
    struct RememberPulls {
        group: GroupId,
        topics: Vec<TopicId>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_unused: bool,
    }
    wire: Wire::queue("RememberPulls", "Done"),
    handle: |request, queues: &QueueManager| -> () {
        let (local, now) = (&queues.local, queues.clock.monotonic());
        for topic in request.topics {
            let key = (topic, request.group.clone());
            if !request.is_unused {
                local.recent_pulls.insert(key.clone(), now);
                local.deleted_in_use.insert(key.clone(), now);
            }
            local.deleted.insert(key, now);
        }
        Ok(())
    }
}

impl QueueManager {
    /// Prepares all nodes for the deletion of a group, because its clients may use any.
    pub(in crate::queue) async fn announce_deletion(
        &self,
        group: &GroupId,
        topics: &BTreeSet<TopicName>,
        is_unused: bool,
    ) {
        let routes = self.routes();
        let topics = topics.iter().filter_map(|name| Some(routes.topics.get(name)?.id)).collect();
        let request = RememberPulls { group: group.clone(), topics, is_unused };
        // An offline node must not prevent the deletion.
        drop(self.gather_all(self, RESPONSE_TIMEOUT, request).await);
    }
}
