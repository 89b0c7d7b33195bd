//! Selects the partitioner of a topic's keys. Jobs follow the topic's setting, because a node refuses a misplaced key.
//!
//! The setting is requested again before the next key if its first lookup has failed, or if a node has refused a record since.

use crate::admin::{Admin, TopicDescription};
use crate::client::Inner;
use crate::error::Error;
use crate::partitioner::Partitioner;
use flotilla_types::topic::KeyHash;
use flotilla_types::{Reason, TopicName};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long a key waits for the setting. It then uses the last known one, because producing must not depend on the controller.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct KeyMapping {
    /// The producer's option.
    default: Partitioner,
    follows_topic: bool,
    is_crc32: AtomicBool,
    is_outdated: AtomicBool,
    /// Concurrent sends share one request.
    lookup: tokio::sync::Mutex<()>,
}

impl KeyMapping {
    pub(super) fn new(default: Partitioner, follows_topic: bool, topic: Option<&TopicDescription>) -> Self {
        Self {
            default,
            follows_topic,
            is_crc32: AtomicBool::new(follows_topic && topic.is_some_and(uses_crc32)),
            is_outdated: AtomicBool::new(follows_topic && topic.is_none()),
            lookup: tokio::sync::Mutex::default(),
        }
    }

    pub(super) async fn partitioner(&self, client: &Arc<Inner>, topic: &TopicName) -> Partitioner {
        if self.is_outdated.load(Ordering::Acquire) {
            // The box keeps this rare request out of the future of every send.
            Box::pin(self.refresh(client, topic)).await;
        }
        if self.is_crc32.load(Ordering::Relaxed) { Partitioner::Crc32 } else { self.default }
    }

    /// Notes the error of a batch, which may be that of a misplaced key.
    pub(crate) fn note_failure(&self, error: &Error) {
        let is_about_record =
            error.reason() == Some(Reason::InvalidArgument) && error.metadata().contains_key("record");
        if self.follows_topic && is_about_record {
            self.is_outdated.store(true, Ordering::Release);
        }
    }

    async fn refresh(&self, client: &Arc<Inner>, topic: &TopicName) {
        let _lookup = self.lookup.lock().await;
        if !self.is_outdated.load(Ordering::Acquire) {
            return;
        }
        let admin = Admin::new(Arc::clone(client));
        if let Ok(Ok(current)) =
            tokio::time::timeout(LOOKUP_TIMEOUT, admin.describe_topic(topic.as_str())).await
        {
            self.is_crc32.store(uses_crc32(&current), Ordering::Relaxed);
        }
        self.is_outdated.store(false, Ordering::Release);
    }
}

fn uses_crc32(topic: &TopicDescription) -> bool {
    topic.settings.partitioner == Some(KeyHash::Crc32)
}
