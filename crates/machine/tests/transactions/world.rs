//! A coordinator, two partitions and the coordinator of a group, each with a replica that is loaded anew after
//! every entry; and the leaders' messages between them.

use crate::harness::{Checked, append, batch};
use flotilla_machine::groups::{self, OffsetCommit};
use flotilla_machine::partitions::{Fate, Marker, Partition, Refusal as PartitionRefusal};
use flotilla_machine::transactions::{
    Answer, Command as T, Init, Outcome as Told, Participant, Refusal, State, Transaction,
};
use flotilla_machine::{Append, Command, Kind, Outcome};
use flotilla_types::{
    BatchHeader, GroupId, IndexRow, Offset, PartitionId, ProducerEpoch, ProducerId, ShardId, TopicId,
    TransactionalId,
};
use std::collections::BTreeMap;

pub const TOPIC: TopicId = TopicId(9);
pub const DAY: i64 = 24 * 3600 * 1000;

pub fn id(name: &str) -> TransactionalId {
    TransactionalId::new(name).unwrap()
}

pub fn group() -> GroupId {
    GroupId::new("g").unwrap()
}

pub fn shard(partition: usize) -> ShardId {
    ShardId(1024 + partition as u32)
}

/// A producer's identity at one time.
pub type Identity = (ProducerId, ProducerEpoch);

pub fn epoch((producer, epoch): Identity, plus: u64) -> Identity {
    (producer, ProducerEpoch(epoch.get() + plus))
}

#[derive(Clone, Debug)]
pub struct World {
    pub coordinator: Checked,
    pub partitions: Vec<Checked>,
    pub groups: Checked,
    pub time: i64,
    fresh: u64,
    /// Index rows of each partition.
    pub rows: Vec<Vec<IndexRow>>,
    /// What the coordinator decided, ever.
    pub decided: BTreeMap<Identity, bool>,
}

impl World {
    pub fn new() -> Self {
        Self {
            coordinator: Checked::new(Kind::Coordinator),
            partitions: vec![Checked::new(Kind::Partition), Checked::new(Kind::Partition)],
            groups: Checked::new(Kind::Coordinator),
            time: 1_000,
            fresh: 500,
            rows: vec![Vec::new(), Vec::new()],
            decided: BTreeMap::new(),
        }
    }

    pub fn transact(&mut self, command: T) -> Told {
        let outcome = self.coordinator.apply(&Command::Transaction(command)).unwrap().outcome;
        let Outcome::Transaction(told) = outcome else { panic!("{outcome:?}") };
        if let Some(change) = &told.change
            && let Some(commit) = change.state.decided()
        {
            let of = (change.producer, ProducerEpoch(change.epoch.get() - 1));
            let first = *self.decided.entry(of).or_insert(commit);
            assert_eq!(first, commit, "decided both ways: {change:?}");
        }
        *told
    }

    pub fn init(
        &mut self,
        id: &TransactionalId,
        claim: Option<Identity>,
        request: u128,
    ) -> Result<Identity, Refusal> {
        self.fresh += 1;
        let fresh = Some(ProducerId(self.fresh));
        let (id, now) = (id.clone(), self.time);
        let init = Init { id, timeout_ms: 60_000, claim, request, fresh, now };
        match self.transact(T::Init(Box::new(init))).answer? {
            Answer::Producer { producer, epoch } => Ok((producer, epoch)),
            other => panic!("{other:?}"),
        }
    }

    /// Asks again as long as the transaction before has markers to write.
    pub fn take(&mut self, id: &TransactionalId) -> Identity {
        if let Ok(identity) = self.init(id, None, 0) {
            return identity;
        }
        self.drive();
        self.init(id, None, 0).unwrap()
    }

    pub fn join(&mut self, id: &TransactionalId, of: Identity, partition: usize) -> Result<(), Refusal> {
        let place = PartitionId(partition as u32);
        let partitions = vec![Participant { shard: shard(partition), topic: TOPIC, partition: place }];
        let (id, now) = (id.clone(), self.time);
        let join = T::Join { id, producer: of.0, epoch: of.1, partitions, groups: [].into(), now };
        self.transact(join).answer.map(|answer| assert_eq!(answer, Answer::Joined))
    }

    pub fn join_group(&mut self, id: &TransactionalId, of: Identity) -> Result<(), Refusal> {
        let (id, now) = (id.clone(), self.time);
        let join =
            T::Join { id, producer: of.0, epoch: of.1, partitions: vec![], groups: [group()].into(), now };
        self.transact(join).answer.map(|answer| assert_eq!(answer, Answer::Joined))
    }

    pub fn end(&mut self, id: &TransactionalId, of: Identity, commit: bool) -> Result<Identity, Refusal> {
        let (id, now) = (id.clone(), self.time);
        match self.transact(T::End { id, producer: of.0, epoch: of.1, commit, now }).answer? {
            Answer::Ended { producer, epoch, .. } => Ok((producer, epoch)),
            other => panic!("{other:?}"),
        }
    }

    pub fn time_out(&mut self, id: &TransactionalId, epoch: ProducerEpoch) -> bool {
        let (id, now) = (id.clone(), self.time);
        self.transact(T::TimeOut { id, epoch, now }).answer == Ok(Answer::TimedOut)
    }

    pub fn abort(&mut self, id: &TransactionalId) -> Result<Answer, Refusal> {
        let (id, now) = (id.clone(), self.time);
        self.transact(T::Abort { id, now }).answer
    }

    pub fn of(&self, id: &TransactionalId) -> &Transaction {
        self.coordinator.shard.coordinator().unwrap().transactions().get(id).unwrap()
    }

    pub fn state(&self, id: &TransactionalId) -> State {
        self.of(id).state()
    }

    pub fn partition(&self, partition: usize) -> &Partition {
        self.partitions[partition].shard.partition().unwrap()
    }

    /// One record to a partition. With an id its coordinator has confirmed it.
    pub fn append(
        &mut self,
        partition: usize,
        of: Identity,
        sequence: u64,
        joins: Option<&TransactionalId>,
    ) -> Result<u64, PartitionRefusal> {
        let header = batch(1, Some((of.0.get(), of.1.get(), sequence)));
        let batch = BatchHeader { transactional: true, ..header };
        self.put(partition, Append { batch, joins: joins.cloned(), ..append(1, self.time) })
    }

    pub fn put(&mut self, partition: usize, append: Append) -> Result<u64, PartitionRefusal> {
        let applied = self.partitions[partition].apply(&Command::Append(append)).unwrap();
        self.rows[partition].extend(&applied.changes.index);
        match applied.outcome {
            Outcome::Appended { base_offset, .. } => Ok(base_offset.get()),
            Outcome::AppendRefused(refusal) => {
                assert!(applied.changes.index.is_empty(), "what is refused is not to be found");
                Err(refusal)
            }
            other => panic!("{other:?}"),
        }
    }

    /// A record, as its leader does it: confirmed by the coordinator if the transaction is not open there.
    pub fn send(&mut self, id: &TransactionalId, of: Identity, partition: usize, sequence: u64) -> u64 {
        if !self.partition(partition).transactions().is_open(of.0, of.1) {
            self.join(id, of, partition).unwrap();
        }
        self.append(partition, of, sequence, Some(id)).unwrap()
    }

    pub fn mark(&mut self, partition: usize, of: Identity, commit: bool) -> bool {
        let end = self.partition(partition).next_offset();
        let marker = Marker { producer: of.0, epoch: of.1, commit, now: self.time };
        let applied = self.partitions[partition].apply(&Command::EndTransaction(marker)).unwrap();
        assert!(applied.changes.index.is_empty());
        assert_eq!(self.partition(partition).next_offset(), end, "a marker takes no offset");
        match applied.outcome {
            Outcome::TransactionEnded { was_open, last_stable_offset, .. } => {
                assert_eq!(last_stable_offset, self.partition(partition).last_stable_offset());
                was_open
            }
            other => panic!("{other:?}"),
        }
    }

    pub fn tell(&mut self, command: groups::Command) -> Result<groups::Answer, groups::Refusal> {
        let outcome = self.groups.apply(&Command::Group(command)).unwrap().outcome;
        let Outcome::Group(outcome) = outcome else { panic!("{outcome:?}") };
        outcome.answer
    }

    /// Offsets of both partitions, without a member.
    pub fn pend(
        &mut self,
        id: &TransactionalId,
        of: Identity,
        offset: u64,
    ) -> Result<groups::Answer, groups::Refusal> {
        self.tell(groups::Command::CommitPending {
            group: group(),
            transaction: id.clone(),
            producer: of.0,
            producer_epoch: of.1,
            member: None,
            number: 0,
            offsets: (0..2).map(|partition| commit_of(partition, offset)).collect(),
            now: self.time,
        })
    }

    pub fn mark_group(&mut self, of: Identity, commit: bool) -> Result<groups::Answer, groups::Refusal> {
        let (producer, epoch, now) = (of.0, of.1, self.time);
        self.tell(groups::Command::EndTransaction { group: group(), producer, epoch, commit, now })
    }

    /// What is committed for a partition.
    pub fn committed(&self, partition: u32) -> Option<u64> {
        let groups = self.groups.shard.coordinator().unwrap().groups();
        Some(groups.get(&group())?.offset(TOPIC, PartitionId(partition))?.offset.get())
    }

    /// The id whose transaction has an offset pending.
    pub fn pending(&self, partition: u32) -> Option<&TransactionalId> {
        let groups = self.groups.shard.coordinator().unwrap().groups();
        groups.pending(&group(), TOPIC, PartitionId(partition))
    }

    /// Writes all missing markers, and tells the coordinator.
    pub fn drive(&mut self) {
        let transactions = self.coordinator.shard.coordinator().unwrap().transactions();
        let ending: Vec<_> = transactions.ending().map(|(id, of)| (id.clone(), of.clone())).collect();
        for (id, transaction) in ending {
            let decision = transaction.decision().unwrap();
            let of = (decision.producer, decision.epoch);
            for shard in transaction.partitions().keys() {
                self.mark(shard.get() as usize - 1024, of, decision.commit);
            }
            for told in transaction.groups() {
                assert_eq!(*told, group());
                self.mark_group(of, decision.commit).unwrap();
            }
            let partitions = transaction.partitions().keys().copied().collect();
            let (groups, now) = (transaction.groups().clone(), self.time);
            let settled = T::Settled { id, epoch: decision.epoch, partitions, groups, now };
            assert_eq!(self.transact(settled).answer, Ok(Answer::Settled { complete: true }));
        }
    }

    /// What a read-committed consumer gets: offsets and their producers.
    pub fn read(&self, partition: usize) -> Vec<(u64, Identity)> {
        let stable = self.partition(partition).last_stable_offset();
        let below = |row: &&IndexRow| row.end_offset() <= stable;
        let kept = |row: &&IndexRow| self.partition(partition).fate(row) == Fate::Kept;
        let rows = self.rows[partition].iter().filter(below).filter(kept);
        rows.map(|row| (row.base_offset.get(), row.producer.unwrap())).collect()
    }
}

pub fn commit_of(partition: u32, offset: u64) -> OffsetCommit {
    OffsetCommit {
        topic: TOPIC,
        partition: PartitionId(partition),
        offset: Offset(offset),
        leader_epoch: None,
        metadata: String::new(),
    }
}
