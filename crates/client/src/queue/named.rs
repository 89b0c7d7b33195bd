//! Finds the topics of a worker that was given only the name of its queue, and waits for a queue that does not exist yet.

use super::admin::ResolvedQueue;
use super::notice::Notice;
use super::shared::Shared;
use super::{QueueHandle, topic};
use crate::admin::Admin;
use crate::error::{Class, Error};
use crate::task::Owned;
use flotilla_types::{PartitionId, Reason, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The interval between lookups until the worker has reached its queue.
const WAITING_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between the later lookups, which find the topics that were added to the queue.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// The topics of a worker.
#[derive(Debug)]
pub(crate) struct Topics {
    /// Empty until the queue's name is resolved.
    pub(crate) names: Vec<TopicName>,
    /// Whether they follow from the queue's name.
    is_named: bool,
    /// The node's error, while the worker waits for the queue's creation.
    pub(crate) missing: Option<Error>,
}

impl Topics {
    /// Without names, they follow from the queue's name.
    pub(crate) fn new(names: Vec<TopicName>) -> Self {
        Self { is_named: names.is_empty(), names, missing: None }
    }

    /// Whether the first lookup has no result yet.
    pub(crate) fn is_pending(&self) -> bool {
        self.names.is_empty() && self.missing.is_none()
    }
}

impl QueueHandle {
    /// Returns the worker's topics. Those that follow from the queue's name are known once it has [opened](Self::opened).
    pub fn topics(&self) -> Vec<TopicName> {
        self.shared.look(|inside| inside.topics.names.clone())
    }
}

/// Runs for as long as the worker lives, unless its first lookup fails permanently.
pub(super) async fn run(shared: Arc<Shared>) {
    let admin = Admin::new(Arc::clone(&shared.client));
    let mut readers = BTreeMap::new();
    loop {
        match admin.resolve_queue(&shared.group).await {
            Ok(queue) if queue.exists || readers.is_empty() => follow(&shared, &queue, &mut readers),
            // The streams report a deleted queue.
            Ok(_) => {}
            Err(_) if !readers.is_empty() => {}
            Err(error) if error.reason() == Some(Reason::NotFound) => report_missing(&shared, error),
            Err(error) if error.class() == Class::Fatal || error.is_about_access() => {
                return shared.fail(error);
            }
            Err(error) => {
                tracing::warn!("queue group {}: cannot look up its topics, retrying: {error}", shared.group);
            }
        }
        let is_open = shared.look(|inside| !inside.group.opened.is_empty());
        tokio::time::sleep(if is_open { REFRESH_INTERVAL } else { WAITING_INTERVAL }).await;
    }
}

/// Whether a stream is opened again after this permanent error: the node's settings do not let the worker create its queue.
pub(super) fn waits_after(shared: &Shared, error: &Error) -> bool {
    let waits = error.reason() == Some(Reason::NotFound)
        && error.metadata().contains_key("setting")
        && shared.look(|inside| inside.topics.is_named && inside.group.opened.is_empty());
    if waits {
        report_missing(shared, error.clone());
    }
    waits
}

/// Starts to read the queue's new topics.
fn follow(shared: &Arc<Shared>, queue: &ResolvedQueue, readers: &mut BTreeMap<TopicName, Owned>) {
    let topics: Vec<TopicName> = queue.topics.iter().filter_map(|name| TopicName::new(name).ok()).collect();
    // The name may have stood for a topic until a queue with other topics was created.
    let opened = shared.look(|inside| inside.group.opened.clone());
    readers.retain(|name, _| topics.contains(name) || opened.contains(name));
    for name in topics {
        readers.entry(name).or_insert_with_key(|name| {
            // The first partition represents a topic until its metadata arrives.
            shared.set_idle(&(name.clone(), PartitionId(0)), false);
            Owned::spawn(topic::run(Arc::clone(shared), name.clone()))
        });
    }
    shared.change(|inside| {
        inside.topics.names = readers.keys().cloned().collect();
        inside.topics.missing = None;
    });
}

fn report_missing(shared: &Shared, error: Error) {
    let reason = error.message().to_owned();
    if shared.change(|inside| inside.topics.missing.replace(error)).is_none() {
        shared.notify(Notice::QueueMissing { reason });
    }
}
