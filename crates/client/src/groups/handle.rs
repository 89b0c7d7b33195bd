//! What may be done with a group's partitions from anywhere: commit, seek, pause, look. Cheap to clone,
//! and the same in a listener, in another task and beside `poll`.

use super::commits::{self, Trigger};
use super::event::TopicPartition;
use super::member::{Member, State, Subscription};
use super::shared::{Shared, named};
use super::subscription_state::{Key, Pending};
use crate::consumer::Position;
use crate::error::{Error, Result};
use flotilla_filter::Filter;
use flotilla_types::{Offset, PartitionId, TopicName};
use std::sync::Arc;

/// An offset to commit for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitOffset {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: PartitionId,
    /// The offset of the next record to consume: the last processed offset plus one.
    pub offset: Offset,
    /// Free-form metadata. The cluster stores it without interpreting it.
    pub metadata: String,
}

impl CommitOffset {
    /// Creates an offset without metadata.
    pub fn new(topic: impl Into<String>, partition: PartitionId, offset: Offset) -> Self {
        Self { topic: topic.into(), partition, offset, metadata: String::new() }
    }
}

/// A handle for controlling a group consumer from any task. See [`super::GroupConsumer::handle`].
#[derive(Clone, Debug)]
pub struct GroupHandle {
    pub(crate) shared: Arc<Shared>,
}

impl GroupHandle {
    /// Returns the group ID.
    pub fn group_id(&self) -> &str {
        &self.shared.group
    }

    /// Returns the member ID.
    pub fn member_id(&self) -> &str {
        &self.shared.member_id
    }

    /// Returns the group's filter as of the last assignment, or the requested filter before the first one.
    pub fn filter(&self) -> Option<Filter> {
        self.shared.look(|inside| inside.filter.current.clone())
    }

    /// Returns the membership state.
    pub fn state(&self) -> State {
        self.shared.look(|inside| inside.member.state())
    }

    /// Returns the member epoch, or 0 if the consumer is not currently a member.
    pub fn member_epoch(&self) -> i64 {
        self.shared.look(|inside| inside.member.epoch())
    }

    /// Returns the error of the last heartbeat, until a later one succeeds. For example, no node is reachable
    /// or another member has the same instance ID. The consumer keeps sending heartbeats. A permanent error
    /// fails the next `poll`.
    pub fn heartbeat_error(&self) -> Option<Error> {
        self.shared.look(|inside| inside.heartbeat_error.clone())
    }

    /// Returns the currently assigned partitions. The result is empty once the session has timed out without
    /// a heartbeat response.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.shared.check_session();
        if !self.shared.look(|inside| inside.member.keeps()) {
            return Vec::new();
        }
        self.shared.look(|inside| named(inside.subscriptions.owned().keys()))
    }

    /// Returns the offset of the next record to be returned, or `None` if the partition is not assigned or
    /// its position is being resolved.
    pub fn position(&self, topic: &str, partition: PartitionId) -> Option<Offset> {
        let key = key(topic, partition).ok()?;
        self.shared.look(|inside| inside.subscriptions.position(&key))
    }

    /// Returns the last committed offset known to this member, or `None` if the partition is not assigned or
    /// has no committed offset.
    pub fn committed(&self, topic: &str, partition: PartitionId) -> Option<Offset> {
        let key = key(topic, partition).ok()?;
        self.shared.look(|inside| inside.subscriptions.committed(&key))
    }

    /// Marks all records returned so far as processed, commits their offsets and waits for the commit to
    /// complete. The offsets include records that the group's filter has skipped, so call it after an empty poll too.
    ///
    /// It first waits for the records that the client's producers have sent, and fails without committing if one of them
    /// has a failure that was not returned yet.
    pub async fn commit(&self) -> Result<()> {
        let within = self.shared.options.commit_timeout;
        let pick = super::subscription_state::SubscriptionState::handed;
        commits::store(&self.shared, Trigger::Application, pick, within).await.map(drop)
    }

    /// Like [`Self::commit`], without the records that are not marked as processed.
    pub async fn commit_processed(&self) -> Result<()> {
        let pick =
            |subscriptions: &super::subscription_state::SubscriptionState| subscriptions.processed(|_| true);
        commits::store(&self.shared, Trigger::Application, pick, self.shared.options.commit_timeout)
            .await
            .map(drop)
    }

    /// Waits for the records that the client's producers have sent, as a commit does. Fails with the failure of one that
    /// has suspended auto-commit.
    pub async fn results_stored(&self) -> Result<()> {
        self.shared.barrier.wait(self.assignment().into_iter().map(|held| held.topic).collect()).await;
        self.shared.barrier.check()
    }

    /// Waits until the member has joined the group, or fails with the error that has stopped it.
    pub async fn joined(&self) -> Result<()> {
        let outcome =
            |member: &Member| member.fatal().cloned().map(Err).or(member.is_joined().then_some(Ok(())));
        self.shared.until(|inside| outcome(&inside.member)).await
    }

    /// Commits the given offsets and waits for the commit to complete. An offset at or below the committed
    /// offset has no effect, unless it follows a backward seek.
    ///
    /// Fails without sending anything if a partition is not assigned to this member. Also fails for offsets
    /// of records that were read before the group's offsets were reset; those offsets are not committed.
    pub async fn commit_offsets(&self, offsets: &[CommitOffset]) -> Result<()> {
        let wanted = self.serials(offsets)?;
        let pick = |subscriptions: &super::subscription_state::SubscriptionState| -> Vec<Pending> {
            let pending = |(key, serial, offset): &(Key, u64, &CommitOffset)| {
                subscriptions.explicit(key, *serial, offset.offset, &offset.metadata)
            };
            wanted.iter().filter_map(pending).collect()
        };
        let moved =
            commits::store(&self.shared, Trigger::Application, pick, self.shared.options.commit_timeout)
                .await?;
        // What was lost meanwhile was left out, and must not look stored.
        let gone = |(key, serial, _): &&(Key, u64, &CommitOffset)| {
            self.shared.look(|inside| inside.subscriptions.serial(key)) != Some(*serial)
        };
        if let Some((key, ..)) = wanted.iter().find(gone) {
            return Err(self.not_assigned(key));
        }
        moved.first().map_or(Ok(()), |key| Err(self.moved_by_seek(key)))
    }

    /// Which holding of its partition each offset belongs to.
    pub(crate) fn serials<'a>(
        &self,
        offsets: &'a [CommitOffset],
    ) -> Result<Vec<(Key, u64, &'a CommitOffset)>> {
        let mut wanted = Vec::with_capacity(offsets.len());
        for offset in offsets {
            let key = key(&offset.topic, offset.partition)?;
            let serial = self.shared.look(|inside| inside.subscriptions.serial(&key));
            let serial = serial.ok_or_else(|| self.not_assigned(&key))?;
            wanted.push((key, serial, offset));
        }
        Ok(wanted)
    }

    /// Whether there is something to commit although nothing was handed out.
    pub(crate) fn has_passed(&self) -> bool {
        self.shared.look(|inside| inside.subscriptions.has_passed())
    }

    /// Whether a rebalance waits for what the application has in hand.
    pub(crate) fn is_waited_for(&self) -> bool {
        self.shared.look(|inside| inside.subscriptions.is_waited_for())
    }

    /// Seeks all partitions back to their committed offsets, after any pending transactional offsets are
    /// resolved. Records that were returned but not committed are delivered again. Call it after a
    /// transaction is aborted.
    pub fn rewind(&self) {
        self.shared.change(|inside| inside.subscriptions.rewind());
    }

    /// Seeks to a new position in a partition and discards its prefetched records. The next offset commit
    /// uses the new position, even if it is lower than the committed offset.
    pub fn seek(&self, topic: &str, partition: PartitionId, to: Position) -> Result<()> {
        let key = key(topic, partition)?;
        self.held(&key, |inside| inside.subscriptions.seek(&key, to))
    }

    /// Stops fetching and returning records of a partition until it is resumed or revoked.
    pub fn pause(&self, topic: &str, partition: PartitionId) -> Result<()> {
        let key = key(topic, partition)?;
        self.held(&key, |inside| inside.subscriptions.pause(&key, true))
    }

    /// Resumes a paused partition at its previous position.
    pub fn resume(&self, topic: &str, partition: PartitionId) -> Result<()> {
        let key = key(topic, partition)?;
        self.held(&key, |inside| inside.subscriptions.pause(&key, false))
    }

    /// Replaces the subscribed topics.
    pub fn subscribe<T: Into<String>>(&self, topics: impl IntoIterator<Item = T>) -> Result<()> {
        let topics: Vec<String> = topics.into_iter().map(Into::into).collect();
        let subscription = Subscription { topics, pattern: String::new() };
        super::builder::check(&subscription)?;
        self.shared.change(|inside| inside.member.subscribe(subscription));
        Ok(())
    }

    fn held(&self, key: &Key, change: impl FnOnce(&mut super::shared::Inside) -> bool) -> Result<()> {
        if self.shared.change(change) { Ok(()) } else { Err(self.not_assigned(key)) }
    }

    fn moved_by_seek(&self, (topic, partition): &Key) -> Error {
        let message = format!(
            "offset not committed: a seek has moved group {} in partition {topic}/{partition} since this record \
             was read",
            self.shared.group
        );
        Error::invalid(message).with("topic", topic).with("partition", partition)
    }

    fn not_assigned(&self, (topic, partition): &Key) -> Error {
        let message = format!(
            "partition {topic}/{partition} is not assigned to this member of group {}",
            self.shared.group
        );
        Error::invalid(message).with("topic", topic).with("partition", partition)
    }
}

fn key(topic: &str, partition: PartitionId) -> Result<Key> {
    let name = TopicName::new(topic).map_err(|error| Error::invalid(error.to_string()))?;
    Ok((name, partition))
}
