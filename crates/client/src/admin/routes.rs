//! The client's cached metadata of a topic, which follows a change with a short delay.

use super::{Admin, Topic};
use crate::error::Result;
use crate::routes::Routes;
use std::sync::Arc;
use std::time::Duration;

/// The limit of the wait for metadata that includes a change.
const METADATA_WAIT: Duration = Duration::from_secs(2);

impl Admin {
    /// Returns a topic's partition count from the cached metadata. Waits briefly for a topic that was just created.
    pub async fn cached_partition_count(&self, topic: &str) -> Result<u32> {
        Ok(self.client.metadata.topic(topic).await?.partitions.len() as u32)
    }

    /// Waits for at most 2 s until the cached metadata of a topic is not older than `current`, which is `None` after a
    /// deletion. This client's producers and consumers can then use new partitions or a recreated topic.
    pub async fn await_metadata(&self, topic: &str, current: Option<&Topic>) {
        let is_current = |routes: &Arc<Routes>| {
            routes.topic(topic).is_none_or(|route| {
                current.is_some_and(|current| {
                    route.topic_id == current.topic_id
                        && route.partitions.len() >= current.partition_count as usize
                })
            })
        };
        let mut routes = self.client.metadata.watch();
        if !is_current(&routes.borrow()) {
            self.client.metadata.refresh();
            let _ = tokio::time::timeout(METADATA_WAIT, routes.wait_for(is_current)).await;
        }
    }
}
