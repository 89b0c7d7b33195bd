//! A member's partitions, and the records that it has delivered. It does no I/O.
//!
//! A partition's offset is committed up to its first unacknowledged record. A revoked partition is released when all
//! its records are acknowledged and committed, or at a deadline.

use super::Update;
use crate::gateway::Partition;
use crate::gateway::feed::{Feed, Position, Taken};
use crate::groups::{Assigned, OffsetCommit};
use flotilla_types::{Failure, Monotonic, Offset, Reason, Term, TopicId};
use std::collections::BTreeMap;

struct Owned {
    topic_id: TopicId,
    assignment_epoch: u64,
    committed: Option<Offset>,
    /// By ID, which is also the order of their offsets.
    unacknowledged: BTreeMap<u64, Offset>,
    /// The position after the last delivery, and the deadline of the release.
    revoked: Option<(Position, Monotonic)>,
}

pub(crate) struct Ledger {
    pub feed: Feed,
    owned: BTreeMap<Partition, Owned>,
    /// The partition of each unacknowledged record, by ID.
    outstanding: BTreeMap<u64, Partition>,
    last_id: u64,
    /// The assignment that the caller knows.
    reported: Option<Vec<Partition>>,
    must_report: bool,
}

/// An offset to commit, and the assignment epoch of its partition.
pub(crate) type Commit = (Partition, u64, OffsetCommit);

impl Ledger {
    pub fn new(feed: Feed) -> Self {
        Self {
            feed,
            owned: BTreeMap::new(),
            outstanding: BTreeMap::new(),
            last_id: 0,
            reported: None,
            must_report: false,
        }
    }

    /// The partitions that are missing from `entries` must be released by `deadline`.
    pub fn assign(&mut self, entries: Vec<Assigned>, deadline: Monotonic) {
        let target: BTreeMap<_, _> =
            entries.into_iter().map(|entry| ((entry.topic.clone(), entry.partition), entry)).collect();
        self.must_report = self.reported.as_ref().is_none_or(|reported| !reported.iter().eq(target.keys()));
        for (partition, owned) in &mut self.owned {
            if !target.contains_key(partition)
                && let Some(position) = self.feed.remove(partition)
            {
                owned.revoked = Some((position, deadline));
            }
        }
        for (partition, entry) in target {
            // A new epoch means that a seek or another member has moved the offset.
            let is_same = |owned: &&mut Owned| {
                (owned.topic_id, owned.assignment_epoch) == (entry.topic_id, entry.assignment_epoch)
            };
            if let Some(owned) = self.owned.get_mut(&partition).filter(is_same) {
                if let Some((position, _)) = owned.revoked.take() {
                    self.feed.insert(partition, entry.topic_id, position);
                }
                continue;
            }
            self.release(&partition);
            let Assigned { topic_id, assignment_epoch, .. } = entry;
            let committed = entry.committed.map(Offset);
            let position = committed
                .map_or(Position::START, |offset| Position::at(offset, entry.leader_epoch.map(Term)));
            self.feed.insert(partition.clone(), topic_id, position);
            self.owned.insert(
                partition,
                Owned {
                    topic_id,
                    assignment_epoch,
                    committed,
                    unacknowledged: BTreeMap::new(),
                    revoked: None,
                },
            );
        }
    }

    /// Releases the revoked partitions that are finished or overdue.
    pub fn release_revoked(&mut self, now: Monotonic) {
        let is_done = |(partition, owned): &(&Partition, &Owned)| {
            owned.revoked.is_some_and(|(_, deadline)| {
                now >= deadline
                    || (owned.unacknowledged.is_empty() && self.commit_of(partition, owned).is_none())
            })
        };
        let done: Vec<_> =
            self.owned.iter().filter(is_done).map(|(partition, _)| partition.clone()).collect();
        for partition in &done {
            self.release(partition);
        }
    }

    fn release(&mut self, partition: &Partition) {
        self.feed.remove(partition);
        for id in self.owned.remove(partition).iter().flat_map(|owned| owned.unacknowledged.keys()) {
            self.outstanding.remove(id);
        }
    }

    /// The earliest deadline of a revoked partition.
    pub fn revocation_deadline(&self) -> Option<Monotonic> {
        self.owned.values().filter_map(|owned| Some(owned.revoked?.1)).min()
    }

    pub fn owned(&self) -> Vec<Partition> {
        self.owned.keys().cloned().collect()
    }

    pub fn outstanding(&self) -> usize {
        self.outstanding.len()
    }

    /// The unacknowledged record that was delivered first.
    pub fn oldest(&self) -> Option<(&Partition, Offset)> {
        let (id, partition) = self.outstanding.first_key_value()?;
        Some((partition, *self.owned.get(partition)?.unacknowledged.get(id)?))
    }

    pub fn has_update(&self, max_unacknowledged: usize) -> bool {
        self.must_report
            || !self.feed.skipped.is_empty()
            || (self.feed.has_records() && self.outstanding() < max_unacknowledged)
    }

    pub fn take_update(&mut self, max_unacknowledged: usize) -> Result<Update, Failure> {
        let mut taken = Taken::default();
        self.feed.take(&mut taken, max_unacknowledged.saturating_sub(self.outstanding.len()))?;
        let mut update = Update { skipped: std::mem::take(&mut self.feed.skipped), ..Update::default() };
        if std::mem::take(&mut self.must_report) {
            let active = self.owned.iter().filter(|(_, owned)| owned.revoked.is_none());
            self.reported = Some(active.map(|(partition, _)| partition.clone()).collect());
            update.assignment.clone_from(&self.reported);
        }
        for (topic, record) in taken.records {
            self.last_id += 1;
            let partition = (topic.clone(), record.partition);
            let owned = self.owned.get_mut(&partition).expect("the feed has only owned partitions");
            owned.unacknowledged.insert(self.last_id, record.offset);
            self.outstanding.insert(self.last_id, partition);
            update.records.push((self.last_id, topic, record));
        }
        Ok(update)
    }

    /// Ignores an ID that is repeated, or whose partition was released. Returns whether it was outstanding.
    pub fn acknowledge(&mut self, id: u64) -> Result<bool, Failure> {
        if !(1..=self.last_id).contains(&id) {
            let message = format!("ack_ids contains {id}, which this stream has not delivered");
            return Err(Failure::new(Reason::InvalidArgument, message).with("field", "ack_ids"));
        }
        let owned = self.outstanding.remove(&id).and_then(|partition| self.owned.get_mut(&partition));
        Ok(owned.is_some_and(|owned| owned.unacknowledged.remove(&id).is_some()))
    }

    /// The offsets that differ from the committed ones.
    pub fn commits(&self) -> impl Iterator<Item = Commit> {
        self.owned.iter().filter_map(|(partition, owned)| {
            let Position { offset, epoch, .. } = self.commit_of(partition, owned)?;
            let commit = OffsetCommit {
                topic: partition.0.to_string(),
                partition: partition.1.get() as i32,
                offset: offset.get() as i64,
                leader_epoch: epoch.map(|epoch| epoch.get() as i64),
                metadata: String::new(),
                topic_id: Some(owned.topic_id),
            };
            Some((partition.clone(), owned.assignment_epoch, commit))
        })
    }

    fn commit_of(&self, partition: &Partition, owned: &Owned) -> Option<Position> {
        let position =
            owned.revoked.map(|(position, _)| position).or_else(|| self.feed.position(partition))?;
        let offset =
            owned.unacknowledged.values().next().map_or(position.offset, |first| position.offset.min(*first));
        (!position.is_start && owned.committed != Some(offset)).then_some(Position { offset, ..position })
    }

    pub fn set_committed(&mut self, (partition, assignment_epoch, commit): &Commit) {
        if let Some(owned) =
            self.owned.get_mut(partition).filter(|owned| owned.assignment_epoch == *assignment_epoch)
        {
            owned.committed = Some(Offset(commit.offset as u64));
        }
    }
}
