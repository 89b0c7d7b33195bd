//! Offsets that belong to transactions: pending until their transaction is decided, then committed all at
//! once.
//!
//! A transaction is identified by its producer and the producer's epoch. Its marker commits or drops the
//! pending offsets and records the next epoch, so that any later message of the transaction is refused, even
//! if none had arrived before or the group is deleted. Offsets that are committed or sought after a pending
//! one replace it.
//!
//! Between two transactions, the later offset commit wins, regardless of the order of their markers.

use super::classic::PendingCommit;
use super::command::OffsetCommit;
use super::group::{Committed, TopicPartition};
use super::limits;
use super::membership::Sender;
use super::outcome::Answer;
use super::refusal::Refusal;
use super::{Groups, Step, named, offset_key};
use crate::encoding::fields;
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{
    GroupEpoch, GroupId, LogIndex, Mutant, PartitionId, ProducerEpoch, ProducerId, TimestampMs, TopicId,
    TransactionalId, WriteSet, planted,
};
use std::collections::{BTreeMap, BTreeSet};

/// Most pairs of a group and a producer that a coordinator remembers, whether something is pending or not.
pub const PENDING_MAX: usize = 200_000;
/// Most offsets that are pending on a coordinator.
pub const PENDING_OFFSETS_MAX: usize = 1_000_000;
/// A pair without an open transaction is forgotten after this long, by log time, in milliseconds: well above
/// the time that a call may be on its way.
pub const ENDED_KEPT_MS: u64 = 24 * 3600 * 1000;
/// Most pairs forgotten by a command that adds one.
const UPKEEP: usize = 8;
/// Most pairs forgotten by a command that expires offsets.
const UPKEEP_AT_ONCE: usize = 1_000;

type Key = (GroupId, ProducerId);

/// Pending offsets, by group and producer.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Pending {
    all: BTreeMap<Key, Transaction>,
    /// Producers with a pending offset for each partition. Derived from the transactions, like the rest.
    by_place: BTreeMap<(GroupId, TopicPartition), BTreeSet<ProducerId>>,
    /// Pairs without an open transaction, the oldest first.
    ended: BTreeSet<(TimestampMs, GroupId, ProducerId)>,
    /// Number of all pending offsets.
    offsets: usize,
}

#[derive(Clone, Debug, PartialEq)]
struct Transaction {
    head: Head,
    offsets: BTreeMap<TopicPartition, Offset>,
}

/// The pair's own row.
#[derive(Clone, Debug, PartialEq)]
struct Head {
    /// The open transaction's id.
    open: Option<TransactionalId>,
    /// The open transaction's epoch, or else the first that is accepted from now on.
    epoch: ProducerEpoch,
    touched_at: TimestampMs,
}

fields!(Head { open, epoch, touched_at });

/// A pending offset.
#[derive(Clone, Debug, PartialEq)]
struct Offset {
    committed: Committed,
    /// Index of the command that stored it: of two transactions' offsets the later one wins.
    at: LogIndex,
}

fields!(Offset { committed, at });

/// The transaction of some offsets.
#[derive(Clone, Copy, Debug)]
pub(super) struct Of<'a> {
    pub id: &'a TransactionalId,
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
}

/// An open transaction with offsets of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingTransaction<'a> {
    pub id: &'a TransactionalId,
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    /// Log time of its last offsets here.
    pub touched_at: TimestampMs,
}

impl Groups {
    /// The transaction with a pending offset of this partition: the committed offset may change without a
    /// call of a member.
    pub fn pending(
        &self,
        group: &GroupId,
        topic: TopicId,
        partition: PartitionId,
    ) -> Option<&TransactionalId> {
        let producers = self.pending.by_place.get(&(group.clone(), (topic, partition)))?;
        let found = self.pending.all.get(&(group.clone(), *producers.first()?))?;
        found.head.open.as_ref()
    }

    /// The epoch of a producer's pending offsets in a group, or else the epoch after its last marker there.
    pub fn producer_epoch(&self, group: &GroupId, producer: ProducerId) -> Option<ProducerEpoch> {
        self.pending.all.get(&(group.clone(), producer)).map(|found| found.head.epoch)
    }

    /// Open transactions with offsets of this group.
    pub fn pendings<'a>(&'a self, group: &GroupId) -> impl Iterator<Item = PendingTransaction<'a>> {
        let all = (group.clone(), ProducerId(0))..=(group.clone(), ProducerId(u64::MAX));
        self.pending.all.range(all).filter_map(|((_, producer), of)| {
            let Head { open, epoch, touched_at } = &of.head;
            let (producer, epoch, touched_at) = (*producer, *epoch, *touched_at);
            open.as_ref().map(|id| PendingTransaction { id, producer, epoch, touched_at })
        })
    }

    /// Keeps offsets until the transaction is decided. The member's right to commit is checked now, as for a
    /// commit.
    pub(super) fn commit_pending(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        of: Of<'_>,
        member: Option<Sender<'_>>,
        (number, offsets): (u64, &[OffsetCommit]),
    ) -> Result<Answer, Refusal> {
        limits::check_commits(offsets)?;
        self.pending.check(id, of, offsets.len())?;
        let mut refused = Vec::new();
        let (good, call) = match member {
            Some(sender) => {
                let (joined, good) = self.check_commits_of(sender, offsets, &mut refused)?;
                (good, (number > 0).then_some((joined, number)))
            }
            None => (self.check_commits_without_member(id, offsets, &mut refused)?, None),
        };
        if !good.is_empty() {
            if member.is_none() {
                self.make(step, id)?;
            }
            let kept = self.all.get(id).map(|group| &group.offsets);
            let overtaken = |commit: &&&OffsetCommit| {
                let place = (commit.topic, commit.partition);
                kept.and_then(|kept| kept.get(&place)).is_some_and(|kept| kept.overtook(call))
            };
            let good: Vec<_> = good.iter().filter(|commit| !overtaken(commit)).copied().collect();
            self.pending.keep(step, id, of, &good, call);
        }
        self.pending.forget(step, UPKEEP);
        Ok(Answer::Committed { refused })
    }

    pub(super) fn commit_kafka_pending(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        commit: &PendingCommit,
    ) -> Result<Answer, Refusal> {
        let of = Of { id: &commit.transaction, producer: commit.producer, epoch: commit.epoch };
        commit.check()?;
        self.pending.check(id, of, commit.offsets.len())?;
        self.check_transactional_committer(id, commit)?;
        self.make(step, id)?;
        self.pending.keep(step, id, of, &commit.offsets.iter().collect::<Vec<_>>(), None);
        self.pending.forget(step, UPKEEP);
        Ok(Answer::Committed { refused: Vec::new() })
    }

    /// Commits or drops the pending offsets of a decided transaction.
    pub(super) fn end_transaction(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        (producer, epoch): (ProducerId, ProducerEpoch),
        commit: bool,
    ) -> Result<Answer, Refusal> {
        let Some(next) = epoch.get().checked_add(1) else {
            let value = epoch.to_string();
            return Err(Refusal::Invalid {
                field: "epoch",
                value,
                expected: "expected an epoch below the maximum",
            });
        };
        let key = (id.clone(), producer);
        let ended = self.pending.end(step, &key, epoch, ProducerEpoch(next))?;
        let offsets =
            if commit || planted(Mutant::AbortedOffsetsKept) { self.take_effect(step, id, ended) } else { 0 };
        self.pending.forget(step, UPKEEP);
        Ok(Answer::TransactionEnded { offsets })
    }

    fn take_effect(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        offsets: BTreeMap<TopicPartition, Offset>,
    ) -> u32 {
        // The group may have been deleted by force: its offsets are not restored.
        let Some(group) = self.all.get_mut(id) else { return 0 };
        let mut taken = 0;
        for (place, Offset { committed, at }) in offsets {
            if group.offsets.get(&place).is_some_and(|kept| kept.overtook(committed.call)) {
                continue;
            }
            let committed = Committed { committed_at: step.now, ..committed };
            row::put(step.changes, RowKind::GroupOffset, &offset_key(id, place), &committed);
            group.offsets.insert(place, committed);
            self.pending.drop_place(step.changes, id, place, |other| other.at < at);
            taken += 1;
        }
        if taken > 0 && group.member_count() == 0 {
            group.head.empty_since = Some(step.now);
            row::put(step.changes, RowKind::Group, id.as_str().as_bytes(), &group.head);
        }
        taken
    }

    /// Drops pending offsets of partitions that were just committed or sought, unless that call was
    /// overtaken.
    pub(super) fn supersede_pending(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        places: &[TopicPartition],
        call: Option<(GroupEpoch, u64)>,
    ) {
        for place in places {
            self.pending.drop_place(step.changes, id, *place, |other| !other.committed.overtook(call));
        }
    }

    pub(super) fn check_nothing_pending(&self, id: &GroupId) -> Result<(), Refusal> {
        match self.pending.first_place(id).and_then(|(topic, partition)| self.pending(id, topic, partition)) {
            Some(transaction) => {
                Err(Refusal::OffsetsPending { group: id.clone(), transaction: transaction.clone() })
            }
            None => Ok(()),
        }
    }

    pub(super) fn is_pending(&self, id: &GroupId) -> bool {
        self.pending.first_place(id).is_some()
    }

    pub(super) fn drop_pending(&mut self, step: &mut Step<'_>, id: &GroupId) {
        while let Some(place) = self.pending.first_place(id) {
            self.pending.drop_place(step.changes, id, place, |_| true);
        }
    }

    pub(super) fn forget_ended(&mut self, step: &mut Step<'_>) {
        self.pending.forget(step, UPKEEP_AT_ONCE);
    }
}

impl Pending {
    fn check(&self, id: &GroupId, of: Of<'_>, offsets: usize) -> Result<(), Refusal> {
        if self.offsets.saturating_add(offsets) > PENDING_OFFSETS_MAX {
            return Err(Refusal::LimitReached { what: "pending offsets", limit: PENDING_OFFSETS_MAX as u64 });
        }
        match self.all.get(&(id.clone(), of.producer)).map(|there| &there.head) {
            Some(head) if of.epoch < head.epoch => Err(Refusal::TransactionOver {
                group: id.clone(),
                producer: of.producer,
                given: of.epoch,
                current: head.epoch,
            }),
            Some(head) if head.open.is_some() && of.epoch > head.epoch => {
                Err(Refusal::OlderTransactionOpen {
                    group: id.clone(),
                    producer: of.producer,
                    open: head.epoch,
                })
            }
            None if self.all.len() >= PENDING_MAX => Err(Refusal::LimitReached {
                what: "producers with transactions in groups",
                limit: PENDING_MAX as u64,
            }),
            _ => Ok(()),
        }
    }

    fn keep(
        &mut self,
        step: &mut Step<'_>,
        id: &GroupId,
        of: Of<'_>,
        commits: &[&OffsetCommit],
        call: Option<(GroupEpoch, u64)>,
    ) {
        let key = (id.clone(), of.producer);
        let head = Head { open: Some(of.id.clone()), epoch: of.epoch, touched_at: step.now };
        self.put_head(step.changes, &key, head);
        let Some(transaction) = self.all.get_mut(&key) else { return };
        for commit in commits {
            let place = (commit.topic, commit.partition);
            if transaction.offsets.get(&place).is_some_and(|before| before.committed.overtook(call)) {
                continue;
            }
            let committed = Committed {
                offset: commit.offset,
                leader_epoch: commit.leader_epoch,
                metadata: commit.metadata.clone(),
                committed_at: step.now,
                call,
            };
            let offset = Offset { committed, at: step.at };
            row::put(step.changes, RowKind::PendingOffset, &place_key(&key, place), &offset);
            if transaction.offsets.insert(place, offset).is_none() {
                self.offsets = self.offsets.saturating_add(1);
            }
            self.by_place.entry((id.clone(), place)).or_default().insert(of.producer);
        }
    }

    fn put_head(&mut self, changes: &mut WriteSet, key: &Key, head: Head) {
        row::put(changes, RowKind::GroupTransaction, &head_key(key), &head);
        let mut offsets = BTreeMap::new();
        if let Some(before) = self.all.remove(key) {
            self.ended.remove(&(before.head.touched_at, key.0.clone(), key.1));
            offsets = before.offsets;
        }
        self.insert(key.clone(), Transaction { head, offsets });
    }

    fn insert(&mut self, key: Key, transaction: Transaction) {
        if transaction.head.open.is_none() {
            self.ended.insert((transaction.head.touched_at, key.0.clone(), key.1));
        }
        self.all.insert(key, transaction);
    }

    /// Ends this transaction, but no later one, and returns its pending offsets.
    fn end(
        &mut self,
        step: &mut Step<'_>,
        key: &Key,
        epoch: ProducerEpoch,
        next: ProducerEpoch,
    ) -> Result<BTreeMap<TopicPartition, Offset>, Refusal> {
        let mut ended = BTreeMap::new();
        if let Some(there) = self.all.get_mut(key) {
            if there.head.epoch > epoch {
                return Ok(ended);
            }
            if there.head.open.is_some() && there.head.epoch < epoch {
                let (group, producer) = key.clone();
                return Err(Refusal::OlderTransactionOpen { group, producer, open: there.head.epoch });
            }
            ended = std::mem::take(&mut there.offsets);
        }
        for place in ended.keys() {
            row::delete(step.changes, RowKind::PendingOffset, &place_key(key, *place));
            self.unplace(key, *place);
        }
        self.put_head(step.changes, key, Head { open: None, epoch: next, touched_at: step.now });
        Ok(ended)
    }

    fn unplace(&mut self, key: &Key, place: TopicPartition) {
        self.offsets = self.offsets.saturating_sub(1);
        let at = (key.0.clone(), place);
        if let Some(producers) = self.by_place.get_mut(&at) {
            producers.remove(&key.1);
            if producers.is_empty() {
                self.by_place.remove(&at);
            }
        }
    }

    fn drop_place(
        &mut self,
        changes: &mut WriteSet,
        id: &GroupId,
        place: TopicPartition,
        goes: impl Fn(&Offset) -> bool,
    ) {
        let producers = self.by_place.get(&(id.clone(), place)).cloned().unwrap_or_default();
        for producer in producers {
            let key = (id.clone(), producer);
            let Some(transaction) = self.all.get_mut(&key) else { continue };
            if transaction.offsets.get(&place).is_some_and(&goes) {
                transaction.offsets.remove(&place);
                row::delete(changes, RowKind::PendingOffset, &place_key(&key, place));
                self.unplace(&key, place);
            }
        }
    }

    /// A partition of this group with a pending offset.
    fn first_place(&self, id: &GroupId) -> Option<TopicPartition> {
        let from = (id.clone(), (TopicId(0), PartitionId(0)));
        let ((of, place), _) = self.by_place.range(from..).next()?;
        (of == id).then_some(*place)
    }

    /// Forgets pairs whose last transaction ended long ago.
    fn forget(&mut self, step: &mut Step<'_>, most: usize) {
        let oldest = step.now.saturating_sub_unsigned(ENDED_KEPT_MS);
        for _ in 0..most {
            let Some((_, group, producer)) = self.ended.first().filter(|(at, ..)| *at < oldest).cloned()
            else {
                return;
            };
            self.ended.pop_first();
            let key = (group, producer);
            self.all.remove(&key);
            row::delete(step.changes, RowKind::GroupTransaction, &head_key(&key));
        }
    }

    pub(super) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        let heads = self.all.iter();
        out.extend(heads.map(|(key, of)| row::row(RowKind::GroupTransaction, &head_key(key), &of.head)));
        for (key, of) in &self.all {
            out.extend(
                of.offsets
                    .iter()
                    .map(|(place, offset)| row::row(RowKind::PendingOffset, &place_key(key, *place), offset)),
            );
        }
    }

    pub(super) fn load_head(&mut self, row: &Row<'_>) -> Result<(), Broken> {
        let key = read_head_key(row, row.id)?;
        self.insert(key, Transaction { head: row.value()?, offsets: BTreeMap::new() });
        Ok(())
    }

    pub(super) fn load_offset(&mut self, row: &Row<'_>) -> Result<(), Broken> {
        let (rest, partition) = row.id.split_last_chunk::<4>().ok_or_else(|| row.bad_key())?;
        let (rest, topic) = rest.split_last_chunk::<8>().ok_or_else(|| row.bad_key())?;
        let key = read_head_key(row, rest)?;
        let place = (TopicId(u64::from_be_bytes(*topic)), PartitionId(u32::from_be_bytes(*partition)));
        match self.all.get_mut(&key).filter(|of| of.head.open.is_some()) {
            Some(of) => of.offsets.insert(place, row.value()?),
            None => return Err(Broken::new("a pending offset of a transaction that is not open")),
        };
        self.offsets = self.offsets.saturating_add(1);
        self.by_place.entry((key.0, place)).or_default().insert(key.1);
        Ok(())
    }
}

fn head_key((group, producer): &Key) -> Vec<u8> {
    [group.as_str().as_bytes(), &[0], &producer.get().to_be_bytes()].concat()
}

fn place_key(key: &Key, (topic, partition): TopicPartition) -> Vec<u8> {
    [&head_key(key)[..], &topic.get().to_be_bytes(), &partition.get().to_be_bytes()].concat()
}

fn read_head_key(row: &Row<'_>, key: &[u8]) -> Result<Key, Broken> {
    let (rest, producer) = key.split_last_chunk::<8>().ok_or_else(|| row.bad_key())?;
    let group = rest.strip_suffix(&[0]).ok_or_else(|| row.bad_key())?;
    let group = named(row, group, |name| GroupId::new(name).ok())?;
    Ok((group, ProducerId(u64::from_be_bytes(*producer))))
}
