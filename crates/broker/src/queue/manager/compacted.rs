//! Keeps queue groups and dead letters out of compacted topics, where a record can be removed before it is settled.

use crate::queue::QueueManager;
use crate::queue::types::error::Error;
use flotilla_types::TopicName;

impl QueueManager {
    pub(super) fn is_compacted(&self, topic: &TopicName) -> bool {
        self.routes().topics.get(topic).is_some_and(|route| route.resolved.cleanup.is_compacted())
    }

    /// Fails if the topic is compacted, or if one of its replicas on this node still has compacted records.
    pub(in crate::queue) fn check_uncompacted(&self, topic: &TopicName) -> Result<(), Error> {
        if self.is_compacted(topic) {
            return Err(Error::Compacted(topic.clone()));
        }
        let routes = self.routes();
        let Some(route) = routes.topics.get(topic) else { return Ok(()) };
        for (partition, placed) in route.partitions.iter().enumerate() {
            let Some(shard) = self.shard(placed.shard) else { continue };
            let progress = shard.progress();
            if progress.compacted_end > progress.log_start {
                return Err(Error::HasChunks {
                    topic: topic.clone(),
                    partition,
                    end: progress.compacted_end,
                });
            }
        }
        Ok(())
    }
}
