//! Queues: a topic with a queue group of the same name. Except for its creation, these calls work for any queue group.

use super::policy::{QueueGroup, QueuePolicy};
use super::settings::{QueueChanges, QueueSettings};
use crate::admin::{Admin, Change, Confirm, NewTopic};
use crate::error::Result;
use flotilla_proto::v1;
use flotilla_types::TimestampMs;
use flotilla_types::api::QueueStart;
use flotilla_types::topic::TopicSettings;
use std::collections::BTreeMap;
use std::time::Duration;

/// The end of a pause that lasts until the queue is resumed: the last second of the year 9999.
pub const UNTIL_RESUMED: TimestampMs = 253_402_300_799_000;

/// The options of [`Admin::delete_queue`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeleteOptions {
    /// Deletes the queue although it has workers or running jobs.
    pub force: bool,
    /// Only returns what would be deleted.
    pub dry_run: bool,
}

/// The result of [`Admin::delete_queue`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeletedQueue {
    /// The topics that were deleted with the group.
    pub deleted_topics: Vec<String>,
    /// The group's topics and dead-letter topics that remain, each with the reason.
    pub kept_topics: BTreeMap<String, String>,
}

impl DeletedQueue {
    pub(crate) fn from_wire(wire: v1::DeleteQueueResponse) -> Self {
        Self { deleted_topics: wire.deleted_topics, kept_topics: wire.kept_topics.into_iter().collect() }
    }
}

impl Admin {
    /// Creates a queue, whose topic has the cluster's defaults. See [`Self::create_queue_with`].
    pub async fn create_queue(&self, name: &str, policy: &QueuePolicy) -> Result<QueueGroup> {
        Ok(self.create_queue_with(&NewTopic::new(name, 0, 0), policy, &QueueChanges::default()).await?.0)
    }

    /// Creates the topic unless it exists, and then a queue group of the same name. Fails with `ALREADY_EXISTS` if the
    /// group has been declared. A group that a worker has created gets the given fields.
    pub async fn create_queue_with(
        &self,
        topic: &NewTopic,
        policy: &QueuePolicy,
        changes: &QueueChanges,
    ) -> Result<(QueueGroup, QueueSettings)> {
        let (name, policy, settings) = (topic.topic.clone(), policy.clone(), changes.clone());
        let (topic, start) = (Some((topic.clone(), TopicSettings::default())), QueueStart::Oldest);
        self.change_queue(&Change::CreateQueue { name, topics: Vec::new(), policy, settings, topic, start })
            .await
    }

    /// Stops the deliveries for a duration, or else until [`Self::resume_queue`]. Running jobs continue. Returns the end
    /// of the pause.
    pub async fn pause_queue(&self, name: &str, duration: Option<Duration>) -> Result<TimestampMs> {
        // The next call would also pause a consumer group.
        self.queue_group(name).await?;
        let ms = duration.and_then(|duration| i64::try_from(duration.as_millis()).ok()).unwrap_or(i64::MAX);
        let until = self.inner().options.clock.wall().saturating_add(ms).min(UNTIL_RESUMED);
        self.pause_group(name, Some(until)).await?;
        Ok(until)
    }

    /// Ends a pause.
    pub async fn resume_queue(&self, name: &str) -> Result<()> {
        self.queue_group(name).await?;
        self.pause_group(name, None).await.map(drop)
    }

    /// Skips all unsettled jobs, including delayed and retrying ones. The records, the dead letters and other groups are
    /// not affected. After an error, some partitions may have been purged.
    pub async fn purge_queue(&self, name: &str) -> Result<()> {
        let changed = self
            .change_with_fallback(&Change::PurgeQueue { name: name.to_owned() }, Confirm::Nothing)
            .await?;
        match changed.seeked.into_iter().flat_map(|plan| plan.errors).next() {
            Some((topic, partition, error)) => Err(error.context(format!("{topic}/{partition}"))),
            None => Ok(()),
        }
    }

    /// Deletes a queue group. Also deletes the topic that was created for it and its default dead-letter topic, unless
    /// another group uses them.
    pub async fn delete_queue(&self, name: &str, options: DeleteOptions) -> Result<DeletedQueue> {
        let change = Change::DeleteQueue { name: name.to_owned(), force: options.force };
        let confirm = if options.dry_run { Confirm::DryRun } else { Confirm::Nothing };
        Ok(self.change_with_fallback(&change, confirm).await?.deleted_queue.unwrap_or_default())
    }
}
