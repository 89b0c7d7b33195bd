//! Tracks the unacknowledged batches of the idempotent producers on one Kafka connection.
//!
//! A partition accepts any first sequence from a Kafka producer that it has no state for. That is unsafe for a batch that
//! is pipelined behind another: if only the earlier batch is rejected, its retry is out of order and its records are lost
//! (KAFKA-15591). So only the oldest unacknowledged batch may start at any sequence.

use crate::transactions::kafka::Connection;
use flotilla_machine::producers::next_sequence;
use flotilla_types::{BatchHeader, PartitionId, ProducerEpoch, ProducerId, Sequence, TopicName};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Limits the entries left by rejected batches that are never retried. The lowest producer id is evicted first.
const ENTRIES_MAX: usize = 16_384;

type Key = (ProducerId, ProducerEpoch, PartitionId, TopicName);

/// The producer state of one Kafka connection. Create it when the connection is accepted.
#[derive(Clone, Debug)]
pub struct KafkaSession {
    pub(crate) connection: Connection,
    entries: Arc<Mutex<BTreeMap<Key, Unacknowledged>>>,
}

impl Default for KafkaSession {
    fn default() -> Self {
        Self { connection: Connection::newest(), entries: Arc::default() }
    }
}

/// The base sequences of the oldest unacknowledged batch and of the most recently received one.
#[derive(Debug)]
struct Unacknowledged {
    oldest: Sequence,
    latest: Sequence,
}

/// A batch in a session. It remains unacknowledged if it is dropped.
#[derive(Debug)]
pub(super) struct TrackedBatch {
    session: KafkaSession,
    key: Key,
    base: Sequence,
    next: Sequence,
    /// No earlier batch was in flight or awaiting a retry when this one was received.
    pub is_oldest: bool,
}

impl KafkaSession {
    /// Returns `None` for a batch without a producer id.
    pub(super) fn track(
        &self,
        topic: &TopicName,
        partition: PartitionId,
        header: &BatchHeader,
    ) -> Option<TrackedBatch> {
        let stamp = header.producer?;
        let (key, base) = ((stamp.id, stamp.epoch, partition, topic.clone()), stamp.base_sequence);
        let mut entries = self.entries.lock();
        if entries.len() >= ENTRIES_MAX && !entries.contains_key(&key) {
            entries.pop_first();
        }
        let entry = entries.entry(key.clone()).or_insert(Unacknowledged { oldest: base, latest: base });
        entry.latest = base;
        let (next, is_oldest) = (next_sequence(base, header), entry.oldest == base);
        Some(TrackedBatch { session: self.clone(), key, base, next, is_oldest })
    }
}

impl TrackedBatch {
    pub fn acknowledge(self) {
        let mut entries = self.session.entries.lock();
        let Some(entry) = entries.get_mut(&self.key) else { return };
        entry.oldest = self.next;
        if entry.latest == self.base {
            entries.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::ProducerStamp;

    fn track(session: &KafkaSession, id: u64, sequence: u64) -> TrackedBatch {
        let stamp =
            ProducerStamp { id: ProducerId(id), epoch: ProducerEpoch(0), base_sequence: Sequence(sequence) };
        let header = BatchHeader { producer: Some(stamp), ..BatchHeader::new(1) };
        session.track(&TopicName::new("orders").unwrap(), PartitionId(0), &header).unwrap()
    }

    #[test]
    fn a_rejected_batch_remains_the_oldest_until_its_retry_succeeds() {
        let session = KafkaSession::default();
        let first = track(&session, 1, 5);
        assert!(first.is_oldest);
        assert!(!track(&session, 1, 6).is_oldest);
        first.acknowledge();
        assert!(!track(&session, 1, 7).is_oldest);
        let retry = track(&session, 1, 6);
        assert!(retry.is_oldest);
        retry.acknowledge();
        assert!(session.entries.lock().is_empty());
    }

    #[test]
    fn abandoned_producers_use_bounded_memory() {
        let session = KafkaSession::default();
        for id in 0..=ENTRIES_MAX as u64 {
            assert!(track(&session, id, id).is_oldest);
        }
        assert_eq!(session.entries.lock().len(), ENTRIES_MAX);
    }
}
