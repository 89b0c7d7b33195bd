//! A partition's producers in Kafka's terms.

use flotilla_machine::partitions::Partition;
use flotilla_types::{Offset, ProducerId, TimestampMs};

/// A producer of either API that a partition has state for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    pub id: ProducerId,
    /// The epoch that Kafka clients see.
    pub epoch: i16,
    /// The sequence of its last record, if it has one in this epoch.
    pub last_sequence: Option<i32>,
    /// The log time of its last batch or marker.
    pub last_timestamp: TimestampMs,
    /// The first offset of its open transaction.
    pub transaction_start: Option<Offset>,
}

impl ActiveProducer {
    pub(crate) fn list(partition: &Partition) -> Vec<Self> {
        let producers = partition.producers().iter().map(|(id, producer)| {
            let next = producer.next_sequence.get();
            let has_records = next > 0 || !producer.batches.is_empty();
            Self {
                id,
                epoch: producer.epoch.to_kafka(),
                last_sequence: has_records.then_some((next.wrapping_sub(1) as i32) & i32::MAX),
                last_timestamp: producer.last_append,
                transaction_start: partition.transactions().get(id).and_then(|open| open.first_offset),
            }
        });
        producers.collect()
    }
}
