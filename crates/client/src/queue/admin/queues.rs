//! Queues: a topic with a queue group of the same name. Except for its creation, these calls work for any queue group.

use super::policy::{QueueGroup, QueuePolicy};
use super::settings::{QueueChanges, QueueSettings};
use crate::admin::{Admin, NewTopic};
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use crate::groups::admin::SeekTo;
use crate::queue::wire::queue;
use flotilla_proto::v1;
use flotilla_types::{Reason, TimestampMs};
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

impl Admin {
    /// Creates a queue, whose topic has the cluster's defaults. See [`Self::create_queue_with`].
    pub async fn create_queue(&self, name: &str, policy: &QueuePolicy) -> Result<QueueGroup> {
        Ok(self.create_queue_with(&NewTopic::new(name, 0, 0), policy, &QueueChanges::default()).await?.0)
    }

    /// Creates the topic unless it exists, and then a queue group of the same name. Fails with `ALREADY_EXISTS` if the
    /// group exists. An interrupted call can be repeated.
    pub async fn create_queue_with(
        &self,
        topic: &NewTopic,
        policy: &QueuePolicy,
        changes: &QueueChanges,
    ) -> Result<(QueueGroup, QueueSettings)> {
        let name = &topic.topic;
        policy.check()?;
        self.require_no_queue_group(name).await?;
        // An existing topic does not require the permission to create it.
        if self.topic(name).await.is_err() {
            match self.create_topic(topic, false).await {
                Err(error) if error.reason() != Some(Reason::AlreadyExists) => return Err(error),
                _ => {}
            }
        }
        self.update_queue_group_with(name, std::slice::from_ref(name), policy, changes).await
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
        self.queue_group(name).await?;
        match self.seek_group(name, &[], &SeekTo::Latest, false).await?.errors.into_iter().next() {
            Some((topic, partition, error)) => Err(error.context(format!("{topic}/{partition}"))),
            None => Ok(()),
        }
    }

    /// Deletes a queue group. Also deletes the topic of the same name and its default dead-letter topic, unless another
    /// group uses them. Requires release 0.4.
    pub async fn delete_queue(&self, name: &str, options: DeleteOptions) -> Result<DeletedQueue> {
        let DeleteOptions { force, dry_run } = options;
        let repeat = if dry_run { Repeat::Freely } else { Repeat::WhileNothingHappened };
        let response = anywhere(self.inner(), repeat, |channel| {
            let request = v1::DeleteQueueRequest { group_id: name.to_owned(), force, validate_only: dry_run };
            async move { queue(channel).delete_queue(request).await }
        })
        .await?;
        self.inner().metadata.refresh();
        Ok(DeletedQueue {
            deleted_topics: response.deleted_topics,
            kept_topics: response.kept_topics.into_iter().collect(),
        })
    }

    pub(super) async fn require_no_queue_group(&self, group: &str) -> Result<()> {
        match self.queue_group(group).await {
            Ok(_) => {
                let message = format!("queue group {group} already exists");
                Err(Error::fatal(Reason::AlreadyExists, message).with("resource", "queue group"))
            }
            Err(error) if error.reason() == Some(Reason::NotFound) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
