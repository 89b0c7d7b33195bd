//! The groups that workers have recently pulled from through this node. If such a group is missing, it was deleted, and a pull
//! must not create it again: the new group would have no filter, and deliver the whole topic. A deletion also notifies all
//! nodes, so that `implicit` can refuse the other workers and the senders.

use crate::forward::{Wire, declare_request};
use crate::queue::QueueManager;
use flotilla_types::{GroupId, TopicId, TopicName};
use std::collections::BTreeSet;
use std::time::Duration;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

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
