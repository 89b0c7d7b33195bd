//! What a rebalance did to a member, for listeners and the stream of events.

use super::GroupHandle;
use flotilla_types::{PartitionId, TopicName};
use futures::future::BoxFuture;
use std::fmt;

/// A topic name and partition number.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The topic name.
    pub topic: TopicName,
    /// The partition number.
    pub partition: PartitionId,
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.topic, self.partition)
    }
}

impl From<&super::subscription_state::Key> for TopicPartition {
    fn from((topic, partition): &super::subscription_state::Key) -> Self {
        Self { topic: topic.clone(), partition: *partition }
    }
}

/// A change to a member's assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// These partitions were assigned to the member.
    Assigned(Vec<TopicPartition>),
    /// These partitions were revoked. The application had processed all their returned records and, with
    /// auto-commit, the offsets were committed.
    Revoked(Vec<TopicPartition>),
    /// These partitions were lost while the application may still have been processing their records. Another
    /// member receives those records again.
    Lost {
        /// The lost partitions.
        partitions: Vec<TopicPartition>,
        /// A human-readable reason.
        why: String,
    },
}

/// Rebalance callbacks. A background task of the consumer calls them one at a time, and never while the
/// application is processing records of revoked partitions (unless the partitions are lost).
///
/// A callback may use the handle to commit, seek and pause. The consumer stops waiting for a callback that
/// exceeds the rebalance timeout.
pub trait Listener: Send + Sync + 'static {
    /// Called before consumption of newly assigned partitions starts. A seek in this callback sets the start
    /// position.
    fn assigned<'a>(&'a self, partitions: &'a [TopicPartition], group: &'a GroupHandle) -> BoxFuture<'a, ()> {
        let _ = (partitions, group);
        Box::pin(async {})
    }

    /// Called before partitions are revoked. This is the last opportunity to commit their offsets.
    fn revoked<'a>(&'a self, partitions: &'a [TopicPartition], group: &'a GroupHandle) -> BoxFuture<'a, ()> {
        let _ = (partitions, group);
        Box::pin(async {})
    }

    /// Called after partitions were lost. Offset commits for them are rejected.
    fn lost<'a>(&'a self, partitions: &'a [TopicPartition], group: &'a GroupHandle) -> BoxFuture<'a, ()> {
        let _ = (partitions, group);
        Box::pin(async {})
    }
}

/// The default: ignores rebalances.
#[derive(Debug)]
pub(crate) struct NoListener;

impl Listener for NoListener {}
