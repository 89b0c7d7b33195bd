//! Validates and encodes the records of a request, and assigns them to partitions and batches.

use super::super::{Gateway, check_partition, failed};
use crate::admin::Error;
use crate::context::TraceHeader;
use crate::forward::RequestError;
use crate::produce::{self, NewRecord};
use crate::routes::TopicRoute;
use bytes::Bytes;
use flotilla_types::record::WalkError;
use flotilla_types::{
    Batch, BatchHeader, Compression, Failure, PartitionId, Reason, TimestampMs, compression, limits,
};
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};

/// Smaller bodies are not compressed, unless they exceed the topic's limit.
const COMPRESS_MIN_BYTES: usize = 1024;
/// The start of a large batch, which decides whether the batch is worth compressing.
const SAMPLE_BYTES: usize = 8 << 10;

pub(super) struct Plan<'a> {
    pub topic: &'a TopicRoute,
    /// The batches of each partition, as indexes of records.
    pub batches: BTreeMap<PartitionId, Vec<Vec<usize>>>,
    /// Each record with the message ID of an earlier one in the request, and that record.
    pub repeats: Vec<(usize, usize)>,
    records: &'a [NewRecord],
    /// Each record as a batch body.
    bodies: Vec<Bytes>,
    timestamp: TimestampMs,
}

impl<'a> Plan<'a> {
    pub fn new(
        gateway: &Gateway,
        topic: &'a TopicRoute,
        records: &'a [NewRecord],
        trace: &[TraceHeader],
    ) -> Result<Self, Error> {
        let (count, limit) = (records.len(), limits::BATCH_MAX_RECORDS as usize);
        if !(1..=limit).contains(&count) {
            let message = format!("the request has {count} records, expected 1 to {limit}");
            return Err(Error::remote(
                Failure::new(Reason::InvalidArgument, message).with("field", "records"),
            ));
        }
        let (timestamp, bodies) = (gateway.core.clock.wall(), Vec::with_capacity(count));
        let mut plan =
            Self { topic, batches: BTreeMap::new(), repeats: Vec::new(), records, bodies, timestamp };
        let max_bytes = topic.resolved.max_batch_bytes.min(gateway.core.max_batch_bytes);
        let max_record_bytes = crate::produce::max_record_bytes(topic);
        let (mut keyless, mut ids, mut open_bytes) = (None, HashMap::new(), BTreeMap::new());
        for (index, record) in records.iter().enumerate() {
            let partition = match record.partition.or_else(|| {
                record.hashed_partition(topic.resolved.partitioner, topic.partitions.len() as u32)
            }) {
                Some(partition) => check_partition(topic, partition)?,
                None => *keyless.get_or_insert_with(|| gateway.any_partition(topic)),
            };
            let bytes = plan.encode(index, trace, max_bytes, max_record_bytes)?;
            match record.message_id.as_deref().map(|id| ids.entry((partition, id))) {
                Some(Entry::Occupied(first)) => {
                    plan.repeats.push((index, *first.get()));
                    continue;
                }
                Some(Entry::Vacant(entry)) => _ = entry.insert(index),
                None => {}
            }
            let (batches, open_bytes) =
                (plan.batches.entry(partition).or_default(), open_bytes.entry(partition).or_insert(0));
            match batches.last_mut() {
                Some(open)
                    if *open_bytes + bytes <= max_bytes && records[open[0]].schema_id == record.schema_id =>
                {
                    open.push(index);
                    *open_bytes += bytes;
                }
                _ => {
                    batches.push(vec![index]);
                    *open_bytes = bytes;
                }
            }
        }
        Ok(plan)
    }

    /// Removes records from their batches, by index.
    pub fn omit(&mut self, is_omitted: impl Fn(usize) -> bool) {
        for batch in self.batches.values_mut().flatten() {
            batch.retain(|index| !is_omitted(*index));
        }
    }

    pub fn has_queue_times(&self) -> bool {
        self.records.iter().any(|record| record.deliver_at.or(record.expire_at).is_some())
    }

    pub fn bytes(&self) -> usize {
        self.bodies.iter().map(Bytes::len).sum()
    }

    /// A batch of these records, without a producer.
    pub fn request(&self, partition: PartitionId, indexes: &[usize]) -> produce::Request {
        let plain = indexes.iter().map(|index| &self.bodies[*index][..]).collect::<Vec<_>>().concat();
        // A single record may have to be compressed to be within the topic's limit.
        let (compression, body) = if indexes.len() == 1 || is_compressible(&plain) {
            compress(plain)
        } else {
            (Compression::None, plain)
        };
        let schema_id = self.records[indexes[0]].schema_id;
        let header = BatchHeader {
            base_timestamp: self.timestamp,
            compression,
            schema_id,
            ..BatchHeader::new(indexes.len() as u32)
        };
        produce::Request {
            topic_id: Some(self.topic.id),
            has_checksum: false,
            default_dedup_window: produce::dedup::default_window(
                indexes.iter().map(|index| &self.records[*index]),
            ),
            ..produce::Request::new(self.topic.name.clone(), partition, Batch { header, body: body.into() })
        }
    }

    /// Adds the body of a record, and returns its size.
    fn encode(
        &mut self,
        index: usize,
        trace: &[TraceHeader],
        max_bytes: usize,
        max_record_bytes: usize,
    ) -> Result<usize, Error> {
        let record = &self.records[index];
        let invalid = |reason, why: String| {
            Error::remote(Failure::new(reason, format!("record {index}: {why}")).with("record", index))
        };
        let times = [
            ("timestamp_ms", record.timestamp),
            ("deliver_at_ms", record.deliver_at),
            ("expire_at_ms", record.expire_at),
        ];
        if let Some((name, Some(time))) =
            times.into_iter().find(|(_, time)| time.is_some_and(i64::is_negative))
        {
            return Err(invalid(
                Reason::InvalidArgument,
                format!("{name} is {time}, expected Unix milliseconds"),
            ));
        }
        let body = record
            .to_body(trace, self.timestamp, max_record_bytes, limits::largest_body(max_bytes))
            .map_err(|mut error| {
            if let WalkError::RecordTooLarge { index: named, .. }
            | WalkError::TooManyHeaders { index: named } = &mut error
            {
                *named = index as u32;
            }
            failed(produce::Error::Body(error))
        })?;
        let bytes = body.len();
        if bytes > max_bytes && compress(body.to_vec()).1.len() > limits::largest_body(max_bytes) {
            let why = format!(
                "it has {bytes} bytes, limit {max_bytes}; raise the max_batch_bytes of topic {}",
                self.topic.name
            );
            return Err(invalid(Reason::BatchTooLarge, why));
        }
        self.bodies.push(body);
        Ok(bytes)
    }
}

impl Gateway {
    /// A random partition, preferably one that has a leader.
    fn any_partition(&self, topic: &TopicRoute) -> PartitionId {
        let count = topic.partitions.len() as u32;
        let first = self.core.random.below(u64::from(count)) as u32;
        let mut candidates = (first..count).chain(0..first).map(PartitionId);
        candidates
            .find(|partition| self.leader_of(&(topic.name.clone(), *partition)).is_ok())
            .unwrap_or(PartitionId(first))
    }
}

fn is_compressible(plain: &[u8]) -> bool {
    plain.len() <= 2 * SAMPLE_BYTES
        || compression::compress(Compression::Lz4, &plain[..SAMPLE_BYTES]).len() < SAMPLE_BYTES / 16 * 15
}

/// The body stays uncompressed unless that saves space, within the expansion that a leader accepts.
fn compress(plain: Vec<u8>) -> (Compression, Vec<u8>) {
    if (COMPRESS_MIN_BYTES..=limits::BATCH_FREE_EXPANSION).contains(&plain.len()) {
        let compressed = compression::compress(Compression::Lz4, &plain);
        if compressed.len() < plain.len() {
            return (Compression::Lz4, compressed);
        }
    }
    (Compression::None, plain)
}
