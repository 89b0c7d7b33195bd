//! Tracks the unacknowledged batches of the idempotent producers on one Kafka connection.
//!
//! A partition accepts any first sequence from a Kafka producer that it has no state for. That is unsafe for a batch that
//! is pipelined behind another: if only the earlier batch is rejected, its retry is out of order and its records are lost
//! (KAFKA-15591). So only the oldest unacknowledged batch may start at any sequence.
//!
//! A batch that is out of order only because its predecessor failed gets the predecessor's error. After
//! `OUT_OF_ORDER_SEQUENCE_NUMBER`, librdkafka raises its epoch and resends all unacknowledged batches as new ones.
//!
//! A batch that is stored although its predecessor failed must be retried too. librdkafka would take its success as an
//! acknowledgement of the predecessor, and report those records without offsets.
//!
//! Requiring sequence 0 is no alternative: librdkafka treats a sequence error as fatal, and would get one after a producer
//! has expired or a topic was recreated.

use super::{Answer, Error};
use crate::transactions::kafka::Connection;
use flotilla_machine::producers::next_sequence;
use flotilla_types::error::Describe;
use flotilla_types::{BatchHeader, PartitionId, ProducerEpoch, ProducerId, Reason, Sequence, TopicName};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Limits the entries left by rejected batches that are never retried. The lowest producer id is evicted first.
const ENTRIES_MAX: usize = 16_384;

/// The number of batches that can follow a failed one before the client has the response. Kafka allows 5 in flight. A client
/// that never retries the failed batch must eventually get the real error.
const SUCCESSORS_MAX: u8 = 5;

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
    /// The retriable error of the oldest batch, and the number of successors that may still get it.
    failure: Option<(Box<Error>, u8)>,
    /// The sequence after the last batch if that must be retried, and the number of successes that may still be withheld.
    after_retry: Option<(Sequence, u8)>,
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
        let entry = entries.entry(key.clone()).or_insert(Unacknowledged {
            oldest: base,
            latest: base,
            failure: None,
            after_retry: None,
        });
        entry.latest = base;
        let (next, is_oldest) = (next_sequence(base, header), entry.oldest == base);
        Some(TrackedBatch { session: self.clone(), key, base, next, is_oldest })
    }
}

impl TrackedBatch {
    /// Records the batch's result, and returns the result for the client. Call it in the order of the requests.
    pub fn finish(self, result: Result<Answer, Error>) -> Result<Answer, Error> {
        let Err(error) = result else {
            if self.must_follow_retry() {
                return Err(Error::outcome_unknown("the previous batch must be retried first".to_owned()));
            }
            self.acknowledge();
            return result;
        };
        let mut entries = self.session.entries.lock();
        let Some(entry) = entries.get_mut(&self.key) else { return Err(error) };
        let reason = error.describe().reason;
        entry.after_retry = is_retriable(reason).then_some((self.next, SUCCESSORS_MAX));
        if entry.oldest == self.base {
            entry.failure = is_retriable(reason).then(|| (Box::new(error.clone()), SUCCESSORS_MAX));
        } else if matches!(reason, Reason::OutOfOrderSequence | Reason::ProducerStateExpired)
            && let Some((cause, left @ 1..)) = &mut entry.failure
        {
            *left -= 1;
            return Err(Error::clone(cause));
        }
        Err(error)
    }

    fn must_follow_retry(&self) -> bool {
        let mut entries = self.session.entries.lock();
        let Some(entry) = entries.get_mut(&self.key) else { return false };
        entry.after_retry = match entry.after_retry {
            Some((sequence, left @ 1..)) if sequence == self.base => Some((self.next, left - 1)),
            _ => None,
        };
        entry.after_retry.is_some()
    }

    fn acknowledge(self) {
        let mut entries = self.session.entries.lock();
        let Some(entry) = entries.get_mut(&self.key) else { return };
        (entry.oldest, entry.failure) = (self.next, None);
        if entry.latest == self.base {
            entries.remove(&self.key);
        }
    }
}

/// Whether Kafka clients send the batch again with the same sequence.
const fn is_retriable(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::NotLeader
            | Reason::LeaderNotAvailable
            | Reason::UnknownTopicOrPartition
            | Reason::RequestTimedOut
            | Reason::Overloaded
            | Reason::QuotaExceeded
            | Reason::NotEnoughReplicas
            | Reason::DiskFull
            | Reason::StorageFailure
            | Reason::ConcurrentTransactions
            | Reason::CoordinatorLoading
            | Reason::NotCoordinator
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::{Offset, ProducerStamp};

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
    fn successors_get_the_retriable_error_of_their_predecessor() {
        let failed = |reason| Error::Transaction(Box::new(flotilla_types::Failure::new(reason, "failed")));
        let reason = |result: Result<Answer, Error>| result.unwrap_err().describe().reason;
        for (cause, is_passed_on) in [
            (Reason::NotLeader, true),
            (Reason::LeaderNotAvailable, true),
            (Reason::UnknownTopicOrPartition, true),
            (Reason::RequestTimedOut, true),
            (Reason::Overloaded, true),
            (Reason::DiskFull, true),
            (Reason::ConcurrentTransactions, true),
            (Reason::BatchTooLarge, false),
            (Reason::InvalidRecord, false),
            (Reason::PermissionDenied, false),
        ] {
            let session = KafkaSession::default();
            let mut batches =
                (0..=u64::from(SUCCESSORS_MAX) + 1).map(|sequence| track(&session, 1, sequence));
            assert_eq!(reason(batches.next().unwrap().finish(Err(failed(cause)))), cause);
            let results: Vec<Reason> =
                batches.map(|batch| reason(batch.finish(Err(failed(Reason::OutOfOrderSequence))))).collect();
            let mut expected =
                vec![if is_passed_on { cause } else { Reason::OutOfOrderSequence }; SUCCESSORS_MAX.into()];
            expected.push(Reason::OutOfOrderSequence);
            assert_eq!(results, expected, "{cause:?}");
            let other_producer = track(&session, 2, 1).finish(Err(failed(Reason::OutOfOrderSequence)));
            assert_eq!(reason(other_producer), Reason::OutOfOrderSequence);
        }
    }

    #[test]
    fn a_stored_batch_is_not_acknowledged_before_its_predecessor() {
        let stored = Answer { base_offset: Offset(0), append_time: 0, log_start: Offset(0), duplicate: true };
        // The error of batch 0, the batches that succeed after it, and how many of them must be retried.
        for (cause, sequences, withheld) in [
            (Reason::NotLeader, vec![1, 2, 0, 1, 2, 3], 2),
            (Reason::RequestTimedOut, vec![1, 1, 2], 1),
            (Reason::NotLeader, vec![0, 1], 0),
            (Reason::NotLeader, vec![8, 9], 0),
            (Reason::NotLeader, vec![1, 2, 3, 4, 5, 6, 7], 5),
            (Reason::InvalidRecord, vec![1], 0),
        ] {
            let session = KafkaSession::default();
            let error = Error::Transaction(Box::new(flotilla_types::Failure::new(cause, "failed")));
            track(&session, 1, 0).finish(Err(error)).unwrap_err();
            for (index, sequence) in sequences.iter().enumerate() {
                let error = track(&session, 1, *sequence).finish(Ok(stored.clone())).err();
                let is_unknown = error.map(|error| error.is_outcome_unknown());
                assert_eq!(is_unknown, (index < withheld).then_some(true), "{sequences:?}, {index}");
            }
        }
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
