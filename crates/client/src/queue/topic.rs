//! Keeps a stream to each partition of a topic, also to those that it gets later.

use super::partition;
use super::shared::Shared;
use crate::error::Class;
use crate::task::Owned;
use flotilla_types::{PartitionId, TopicName};
use std::sync::Arc;

/// Runs for as long as the consumer lives. A topic that does not exist is told of, and read once it does.
pub(super) async fn run(shared: Arc<Shared>, topic: TopicName) {
    let mut routes = shared.client.metadata.watch();
    let mut partitions: Vec<Owned> = Vec::new();
    let mut topic_id = String::new();
    let mut is_told = false;
    let first = (topic.clone(), PartitionId(0));
    loop {
        routes.borrow_and_update();
        match shared.client.metadata.topic(topic.as_str()).await {
            Ok(route) => {
                is_told = false;
                if route.topic_id != topic_id {
                    // Deleted and made again: what this worker has of it is of the topic before.
                    leave(&shared, &topic, &mut partitions).await;
                    topic_id.clone_from(&route.topic_id);
                }
                let added = partitions.len()..route.partitions.len();
                let keys: Vec<_> = added.map(|number| (topic.clone(), PartitionId(number as u32))).collect();
                shared.look(|inside| inside.busy.extend(keys.iter().cloned()));
                for key in keys {
                    partitions.push(Owned::spawn(partition::run(Arc::clone(&shared), key)));
                }
            }
            // No node has current metadata. The lookup has already waited, so this does not spin.
            Err(error) if error.class() == Class::Retriable && !error.is_about_access() => {
                if partitions.is_empty() {
                    shared.look(|inside| inside.trouble.insert(first.clone(), error));
                }
                continue;
            }
            Err(error) => {
                leave(&shared, &topic, &mut partitions).await;
                if !std::mem::replace(&mut is_told, true) {
                    shared.fail(error);
                }
                shared.look(|inside| inside.trouble.remove(&first));
                shared.set_idle(&first, true);
            }
        }
        if routes.changed().await.is_err() {
            return;
        }
    }
}

/// Ends all streams, and waits until none of them can touch what comes next.
async fn leave(shared: &Shared, topic: &TopicName, partitions: &mut Vec<Owned>) {
    partitions.clear();
    shared.until(|inside| !inside.leases.reads(Some(topic))).await;
}
