//! A shard that is checked at every step: its change sets must agree with its state.

pub mod cluster;
pub mod groups;
pub mod script;

use bytes::Bytes;
use flotilla_machine::{Append, Applied, Broken, Command, Kind, Shard};
use flotilla_types::{
    BatchHeader, LogId, LogIndex, NodeId, ProducerEpoch, ProducerId, ProducerStamp, ReplicaId, Sequence,
    StoreId, Term, WriteSet,
};
use std::collections::BTreeMap;

/// A shard, the rows that its change sets left in a store, and a second replica.
#[derive(Clone, Debug)]
pub struct Checked {
    pub shard: Shard,
    replica: Shard,
    rows: BTreeMap<Bytes, Bytes>,
    pub term: Term,
    /// Index of the next entry.
    pub next: LogIndex,
}

impl Checked {
    pub fn new(kind: Kind) -> Self {
        let (shard, replica) = (Shard::new(kind), Shard::new(kind));
        Self { shard, replica, rows: BTreeMap::new(), term: Term(1), next: LogIndex(1) }
    }

    /// Applies the next entry and checks everything that must hold after any entry.
    pub fn apply(&mut self, command: &Command) -> Result<Applied, Broken> {
        let encoded = command.encode();
        let decoded = Command::decode(&encoded).expect("what was encoded can be read");
        assert_eq!(decoded.encode(), encoded, "a command has one encoding");
        self.step(|shard, at| shard.apply(at, &decoded))
    }

    /// Skips one of Raft's own entries.
    pub fn skip(&mut self) -> Result<Applied, Broken> {
        self.step(|shard, at| shard.skip(at))
    }

    /// Forces the controller to continue on `survivor`, and replaces the stored rows as a snapshot does.
    pub fn recover_controller(
        &mut self,
        survivor: NodeId,
        lost: &BTreeMap<NodeId, StoreId>,
    ) -> Result<LogId, Broken> {
        let (term, survivor) = (self.term.after_recovery(), ReplicaId::first(survivor));
        let at = self.shard.recover_controller(term, survivor, lost)?;
        assert_eq!(self.replica.recover_controller(term, survivor, lost), Ok(at));
        assert_eq!((self.shard.applied(), at.term), (Some(at), term));
        (self.term, self.next) = (term, at.index.next());
        self.rows = self.shard.rows().into_iter().collect();
        self.check_rows();
        Ok(at)
    }

    fn step(
        &mut self,
        apply: impl Fn(&mut Shard, LogId) -> Result<Applied, Broken>,
    ) -> Result<Applied, Broken> {
        let at = LogId { term: self.term, index: self.next };
        let purged = self.shard.purge_to();
        let applied = apply(&mut self.shard, at);
        assert_eq!(apply(&mut self.replica, at), applied, "replicas answer alike");
        let applied = applied?;
        let now = self.shard.purge_to();
        assert_eq!(applied.purge_to, if now == purged { None } else { now }, "a purge point is told once");
        if let Some(partition) = self.shard.partition() {
            let newest = partition.checkpoints().next_back().map(|checkpoint| checkpoint.index);
            let useful = |checkpoint: &&flotilla_machine::partitions::Checkpoint| {
                checkpoint.next_offset <= partition.entries_start()
                    && partition.queues().written_after().is_none_or(|after| checkpoint.index <= after)
            };
            let purgeable = partition.checkpoints().rfind(useful).map(|c| c.purge_to());
            assert_eq!(now, purgeable, "the log is purged as far as it can be");
            assert_eq!(applied.checkpoint, newest == Some(at.index), "a checkpoint is listed when made");
        }
        self.next = self.next.next();
        write(&mut self.rows, &applied.changes);
        self.check_rows();
        Ok(applied)
    }

    /// The state is exactly what the change sets wrote, and behaves the same after loading.
    fn check_rows(&mut self) {
        let rows = self.shard.rows();
        let written: Vec<_> = self.rows.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        assert_eq!(rows, written, "change sets write what the state holds");
        let loaded = Shard::load(self.shard.kind(), &rows).expect("own rows can be read");
        assert_eq!(loaded, self.shard, "a state is its rows");
        assert_eq!(loaded.hash(), self.replica.hash());
        assert_eq!(loaded.chain(), self.replica.chain());
        // From here on the replica is the one that was loaded: every suffix is applied to a loaded prefix.
        self.replica = loaded;
    }
}

/// What a store does with a change set.
pub fn write(rows: &mut BTreeMap<Bytes, Bytes>, changes: &WriteSet) {
    for write in &changes.state {
        match &write.value {
            Some(value) => rows.insert(write.key.clone(), value.clone()),
            None => rows.remove(&write.key),
        };
    }
}

/// A batch's header. Its checksum is an arbitrary number, because nothing here reads bodies.
pub fn batch(record_count: u32, producer: Option<(u64, u64, u64)>) -> BatchHeader {
    BatchHeader {
        producer: producer.map(|(id, epoch, sequence)| ProducerStamp {
            id: ProducerId(id),
            epoch: ProducerEpoch(epoch),
            base_sequence: Sequence(sequence),
        }),
        crc32c: 0x5eed,
        ..BatchHeader::new(record_count)
    }
}

/// A plain append at a time.
pub fn append(record_count: u32, append_time: i64) -> Append {
    Append {
        append_time,
        expected_offset: None,
        batch: batch(record_count, None),
        body_bytes: 100 * record_count,
        message_ids: Vec::new(),
        dedup_window_ms: None,
        joins: None,
        max_timestamp: None,
        any_sequence: false,
    }
}
