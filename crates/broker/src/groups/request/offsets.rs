//! Offsets that are stored for a group.

use flotilla_types::{
    Failure, GroupId, MemberId, PartitionId, ProducerEpoch, ProducerId, TopicId, TopicName, TransactionalId,
};
use serde::{Deserialize, Serialize};

/// A producer that holds a transactional id, as it says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    pub id: TransactionalId,
    /// As it was given.
    pub producer: ProducerId,
    /// As it was given last.
    pub epoch: ProducerEpoch,
}

/// Offsets to store.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CommitOffsets {
    pub group: GroupId,
    /// The member and its epoch; `None` for an administrator, allowed while the group has no members.
    pub member: Option<(MemberId, u64)>,
    /// Rises with each call of a member, so that one that was held up on its way does not undo a later one;
    /// 0 = not numbered.
    pub number: u64,
    /// Stored with its commit, which was told that the group is part of it; `None` = at once.
    #[serde(default)]
    pub transaction: Option<Holder>,
    /// At most [`flotilla_types::limits::OFFSET_COMMITS_MAX`].
    pub offsets: Vec<OffsetCommit>,
}

/// One offset to store, or one that is. Unchecked: what is wrong with one is said of that one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OffsetCommit {
    pub topic: String,
    pub partition: i32,
    /// The next record to read.
    pub offset: i64,
    /// Of the last record read.
    pub leader_epoch: Option<i64>,
    /// The committer's.
    pub metadata: String,
    /// The topic's id; `None` = the present one.
    pub topic_id: Option<TopicId>,
}

/// Why something was not done for one partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartitionFailure {
    /// As it was asked for.
    pub topic: String,
    /// As it was asked for.
    pub partition: i32,
    /// Why.
    #[serde(with = "crate::forward::failure")]
    pub failure: Failure,
}

/// Offsets to read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FetchOffsets {
    pub group: GroupId,
    /// Empty = all.
    pub partitions: Vec<(String, i32)>,
    /// Refused if no member of the group has this epoch or a later one.
    pub member_epoch: Option<u64>,
    /// Refuses partitions for which a transaction has stored offsets and is not decided.
    #[serde(default)]
    pub require_stable: bool,
}

/// What is stored. Partitions without an offset are in neither list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FetchedOffsets {
    /// By topic and partition.
    pub offsets: Vec<OffsetCommit>,
    /// What could not be asked for.
    pub errors: Vec<PartitionFailure>,
}

/// Offsets to forget.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteOffsets {
    pub group: GroupId,
    /// A topic that no member of the group subscribes to.
    pub topic: TopicName,
    /// Which partitions; empty = all.
    pub partitions: Vec<PartitionId>,
}
