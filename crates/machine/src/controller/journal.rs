//! The rows that recent commands wrote, so that derived tables are updated instead of rebuilt.
//!
//! The journal is only in memory. It is not part of the replicated state, and differs between replicas.

use crate::row::RowKind;
use flotilla_types::{GroupId, LogIndex, ShardId, TopicId, WriteSet};
use std::collections::{BTreeSet, VecDeque};

/// Enough for a few topics of the largest size.
const ENTRIES_MAX: usize = 32 * 1024;

/// What has changed between two versions of the controller. The ids include those of deleted topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changed {
    /// The topics that were created, updated or deleted.
    pub topics: BTreeSet<TopicId>,
    /// The shards whose placement, replica set or move has changed.
    pub shards: BTreeSet<ShardId>,
    /// The queue groups whose record has changed.
    pub queue_groups: BTreeSet<GroupId>,
    /// Whether a replica set, a move or the placement of a coordinator has changed.
    pub has_moves: bool,
    /// Whether a node, its state or its store has changed.
    pub has_nodes: bool,
    /// Whether a cluster setting or the feature level has changed.
    pub has_settings: bool,
    /// Whether anything else has changed, such as ACLs.
    pub has_others: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Subject {
    Topic(TopicId),
    Partition(ShardId),
    Move(ShardId),
    QueueGroup(GroupId),
    Node,
    Setting,
    Other,
}

impl Subject {
    fn of(key: &[u8]) -> Option<Self> {
        let (kind, id) = key.split_first()?;
        let is = |kinds: &[RowKind]| kinds.iter().any(|other| *other as u8 == *kind);
        let shard = || Some(ShardId(u32::from_be_bytes(id.try_into().ok()?)));
        Some(if is(&[RowKind::Topic, RowKind::TopicGrowth, RowKind::AwaitingReplicas]) {
            Self::Topic(TopicId(u64::from_be_bytes(id.try_into().ok()?)))
        } else if is(&[RowKind::PlacedPartition]) {
            Self::Partition(shard()?)
        } else if is(&[RowKind::PlacedCoordinator, RowKind::ReplicaSet, RowKind::ShardMove]) {
            Self::Move(shard()?)
        } else if is(&[RowKind::QueueDefinition]) {
            Self::QueueGroup(GroupId::new(str::from_utf8(id).ok()?).ok()?)
        } else if is(&[RowKind::Node, RowKind::NodeState, RowKind::StoreHistory]) {
            Self::Node
        } else if is(&[RowKind::Setting, RowKind::Feature]) {
            Self::Setting
        } else {
            Self::Other
        })
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Journal {
    /// It has all changes after version `start`, up to version `end`.
    start: LogIndex,
    end: LogIndex,
    entries: VecDeque<(LogIndex, Subject)>,
}

impl PartialEq for Journal {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Journal {
    /// Records the rows of the command that led from version `from` to version `to`.
    pub fn record(&mut self, (from, to): (LogIndex, LogIndex), changes: &WriteSet) {
        // The state was loaded, recovered or restored in between.
        if self.end != from {
            *self = Self { start: from, ..Self::default() };
        }
        self.end = to;
        let subjects = changes.state.iter().map(|write| Subject::of(&write.key).unwrap_or(Subject::Other));
        self.entries.extend(subjects.map(|subject| (to, subject)));
        let excess = self.entries.len().saturating_sub(ENTRIES_MAX);
        if let Some((version, _)) = self.entries.drain(..excess).next_back() {
            self.start = version;
        }
    }

    /// `None` unless it has all changes from version `from` to version `to`.
    pub fn between(&self, from: LogIndex, to: LogIndex) -> Option<Changed> {
        let mut changed = Changed::default();
        if from == to {
            return Some(changed);
        }
        if self.end != to || !(self.start..to).contains(&from) {
            return None;
        }
        for (_, subject) in self.entries.iter().rev().take_while(|(version, _)| *version > from) {
            match *subject {
                Subject::Topic(topic) => changed.topics.extend([topic]),
                Subject::Partition(shard) => changed.shards.extend([shard]),
                Subject::Move(shard) => {
                    changed.shards.insert(shard);
                    changed.has_moves = true;
                }
                Subject::QueueGroup(ref group) => changed.queue_groups.extend([group.clone()]),
                Subject::Node => changed.has_nodes = true,
                Subject::Setting => changed.has_settings = true,
                Subject::Other => changed.has_others = true,
            }
        }
        Some(changed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::row;

    fn placing(shards: std::ops::Range<u32>) -> WriteSet {
        let mut changes = WriteSet::default();
        for shard in shards {
            row::delete(&mut changes, RowKind::PlacedPartition, &shard.to_be_bytes());
        }
        changes
    }

    #[test]
    fn changes_are_reported_completely_or_not_at_all() {
        let mut journal = Journal::default();
        let count = |journal: &Journal, from, to| {
            journal.between(LogIndex(from), LogIndex(to)).map(|changed| changed.shards.len())
        };
        journal.record((LogIndex(5), LogIndex(6)), &placing(0..2));
        journal.record((LogIndex(6), LogIndex(9)), &placing(2..5));
        let found = [4, 5, 6, 9, 10].map(|from| count(&journal, from, 9));
        assert_eq!(found, [None, Some(5), Some(3), Some(0), None]);
        assert_eq!(count(&journal, 6, 12), None, "the state has changed without a command");

        journal.record((LogIndex(9), LogIndex(10)), &placing(0..ENTRIES_MAX as u32 - 1));
        assert_eq!([6, 9].map(|from| count(&journal, from, 10)), [None, Some(ENTRIES_MAX - 1)]);
        journal.record((LogIndex(20), LogIndex(21)), &placing(0..1));
        assert_eq!([10, 20].map(|from| count(&journal, from, 21)), [None, Some(1)]);
    }
}
