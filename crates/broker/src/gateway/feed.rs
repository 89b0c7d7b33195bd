//! The positions of a reader in its partitions, and the fetched batches that it has not taken yet. It does no I/O.

use super::Partition;
use crate::browse::Record;
use crate::fetch::{self, FetchPartition, FetchedBatch, FetchedPartition, Isolation, first_lost_offset};
use flotilla_filter::Filter;
use flotilla_types::error::Describe;
use flotilla_types::record::Located;
use flotilla_types::{
    Action, Failure, Monotonic, Offset, PartitionId, Reason, Term, TimestampMs, TopicId, TopicName, limits,
};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// How long a partition that has failed is left out of fetches.
const BACKOFF: Duration = Duration::from_millis(100);
/// The message size that gRPC clients accept by default.
const DEFAULT_MAX_BYTES: usize = 4 << 20;
/// The skipped ranges in one response. Further ones follow in the next.
const SKIPPED_MAX: usize = 500;

/// What a reader accepts.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadLimits {
    /// The size of a response. 0 means 4 MiB.
    pub max_bytes: usize,
    /// Whether the reader continues after records that were deleted before it read them.
    pub skip_deleted: bool,
}

/// Offsets that were removed before they were read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skipped {
    pub topic: TopicName,
    pub partition: PartitionId,
    /// The position of the reader.
    pub from: Offset,
    /// Where it continues. After a forced recovery, it is below `from`.
    pub to: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// The next offset to return.
    pub offset: Offset,
    /// The leader epoch in which the offset was reached.
    pub epoch: Option<Term>,
    /// Whether the reader starts at the first record that exists, and has not received one yet.
    pub is_start: bool,
}

impl Position {
    pub const START: Self = Self { offset: Offset(0), epoch: None, is_start: true };

    pub const fn at(offset: Offset, epoch: Option<Term>) -> Self {
        Self { offset, epoch, is_start: false }
    }
}

struct Source {
    topic_id: TopicId,
    position: Position,
    is_at_end: bool,
    /// The error of the last fetch, and its time.
    failure: Option<(Box<Failure>, Monotonic)>,
}

struct Buffered {
    partition: Partition,
    batch: FetchedBatch,
    /// The position after the batch, which also skips the hidden records that follow it.
    end: Position,
}

/// The first buffered batch.
struct Decoded {
    body: bytes::Bytes,
    base_timestamp: TimestampMs,
    /// The records that have not been taken.
    records: VecDeque<Located>,
}

pub(crate) struct Feed {
    pub filter: Option<Filter>,
    pub skipped: Vec<Skipped>,
    limits: ReadLimits,
    sources: BTreeMap<Partition, Source>,
    buffer: VecDeque<Buffered>,
    head: Option<Decoded>,
}

/// The records of one response.
#[derive(Default)]
pub(crate) struct Taken {
    pub records: Vec<(TopicName, Record)>,
    pub bytes: usize,
}

impl Feed {
    pub fn new(filter: Option<Filter>, limits: ReadLimits) -> Self {
        Self {
            filter,
            skipped: Vec::new(),
            limits,
            sources: BTreeMap::new(),
            buffer: VecDeque::new(),
            head: None,
        }
    }

    /// Replaces the partitions of a new feed. It is faster than inserting each.
    pub fn with_positions(
        self,
        topic_id: TopicId,
        positions: impl Iterator<Item = (Partition, Position)>,
    ) -> Self {
        let source = |position| Source { topic_id, position, is_at_end: false, failure: None };
        Self {
            sources: positions.map(|(partition, position)| (partition, source(position))).collect(),
            ..self
        }
    }

    pub fn insert(&mut self, partition: Partition, topic_id: TopicId, position: Position) {
        self.remove(&partition);
        self.sources.insert(partition, Source { topic_id, position, is_at_end: false, failure: None });
    }

    pub fn remove(&mut self, partition: &Partition) -> Option<Position> {
        let source = self.sources.remove(partition)?;
        self.buffer.retain(|buffered| buffered.partition != *partition);
        self.head = None;
        Some(source.position)
    }

    /// Discards the buffered batches, which are then fetched again.
    pub fn discard(&mut self) {
        (self.buffer, self.head) = (VecDeque::new(), None);
    }

    /// The positions, in the order of their partitions.
    pub fn entries(&self) -> impl Iterator<Item = (&Partition, Position)> {
        self.sources.iter().map(|(partition, source)| (partition, source.position))
    }

    pub fn failures(&self) -> impl Iterator<Item = (&Partition, &Failure)> {
        self.sources.iter().filter_map(|(partition, source)| Some((partition, &*source.failure.as_ref()?.0)))
    }

    pub fn has_records(&self) -> bool {
        !self.buffer.is_empty()
    }

    pub fn buffered_bytes(&self) -> usize {
        self.buffer.iter().map(|buffered| buffered.batch.weight()).sum()
    }

    /// Whether the next response has no capacity for further results.
    pub fn is_full(&self) -> bool {
        self.has_records() || self.skipped.len() >= SKIPPED_MAX
    }

    /// Whether each partition was read to its end, or has failed.
    pub fn is_drained(&self) -> bool {
        !self.has_records()
            && self.sources.values().all(|source| source.is_at_end || source.failure.is_some())
    }

    /// The next fetch, once the buffer is empty. It has no partitions while all of them back off.
    pub fn request(
        &self,
        now: Monotonic,
        max_wait: Duration,
        max_records: usize,
        max_bytes: usize,
    ) -> fetch::Request {
        let is_ready =
            |source: &Source| source.failure.as_ref().is_none_or(|(_, at)| now.since(*at) >= BACKOFF);
        let ready = self.sources.iter().filter(|(_, source)| is_ready(source));
        let partitions: Vec<_> = ready
            .map(|((topic, partition), source)| FetchPartition {
                topic: topic.clone(),
                partition: *partition,
                topic_id: Some(source.topic_id),
                offset: source.position.offset,
                leader_epoch: None,
                last_fetched_epoch: source.position.epoch,
                max_bytes: 0,
            })
            .collect();
        let max_wait = if partitions.len() < self.sources.len() { max_wait.min(BACKOFF) } else { max_wait };
        let (isolation, filter) = (Isolation::ReadCommitted, self.filter.clone());
        fetch::Request {
            partitions,
            min_bytes: 1,
            max_bytes,
            max_wait,
            isolation,
            sparse: true,
            filter,
            max_records: Some(max_records),
            local_nodes: Vec::new(),
        }
    }

    /// Buffers the results of the last request, ordered by append time. Fails if a retry would not help.
    pub fn accept(&mut self, mut results: Vec<FetchedPartition>, now: Monotonic) -> Result<(), Failure> {
        self.accept_idle(&mut results);
        let mut batches = Vec::new();
        for result in results {
            let partition = (result.topic.clone(), result.partition);
            let Some(source) = self.sources.get_mut(&partition) else { continue };
            (source.failure, source.is_at_end) = (None, false);
            let is_deleted =
                result.error.as_ref().is_some_and(|failure| failure.reason == Reason::OffsetOutOfRange)
                    && source.position.offset < result.log_start;
            let lost = result.diverging_offset.or_else(|| first_lost_offset(result.error.as_ref()?));
            if let Some(to) = lost.or(is_deleted.then_some(result.log_start)) {
                self.skip(&partition, to, lost.map(|_| result.leader_epoch))?;
                continue;
            }
            if let Some(failure) = result.error {
                if failure.action == Action::Fail {
                    return Err(about(&partition, failure));
                }
                source.failure = Some((Box::new(super::without_redirect(failure)), now));
                continue;
            }
            source.is_at_end = result.next_offset >= result.last_stable.min(result.high_watermark);
            let after = |offset| Position::at(offset, Some(result.leader_epoch));
            if result.batches.is_empty() && (source.is_at_end || result.next_offset > source.position.offset)
            {
                source.position = after(result.next_offset);
            }
            let (count, mut time) = (result.batches.len(), TimestampMs::MIN);
            for (index, batch) in result.batches.into_iter().enumerate() {
                // Append times go back after a reset of the log time.
                time = time.max(batch.append_time);
                let end = after(if index + 1 == count { result.next_offset } else { batch.end_offset() });
                batches.push((time, Buffered { partition: partition.clone(), batch, end }));
            }
        }
        batches.sort_by_key(|(time, _)| *time);
        self.buffer.extend(batches.into_iter().map(|(_, buffered)| buffered));
        Ok(())
    }

    /// Takes the results of idle partitions without a lookup, which works if no partition was left out.
    fn accept_idle(&mut self, results: &mut Vec<FetchedPartition>) {
        let mut sources = self.sources.iter_mut();
        results.retain(|result| {
            let Some(((topic, partition), source)) = sources.next() else { return true };
            let is_taken = result.is_idle() && result.partition == *partition && result.topic == *topic;
            if is_taken {
                source.position = Position::at(result.next_offset, Some(result.leader_epoch));
                (source.failure, source.is_at_end) = (None, true);
            }
            !is_taken
        });
    }

    /// `epoch` is set if the records were lost, and not if they were deleted.
    fn skip(&mut self, partition: &Partition, to: Offset, epoch: Option<Term>) -> Result<(), Failure> {
        let Some(Source { position, .. }) = self.sources.get_mut(partition) else { return Ok(()) };
        let from = position.offset;
        if position.is_start {
            position.offset = to;
        } else if !self.limits.skip_deleted {
            let cause = match epoch {
                Some(_) => {
                    format!("a restore or a forced recovery has lost offsets {to} to {}", from.get() - 1)
                }
                None => format!("offsets {from} to {} were deleted before they were read", to.get() - 1),
            };
            let message = format!("{cause}; set skip_deleted to continue at offset {to}");
            return Err(about(
                partition,
                Failure::new(Reason::OffsetOutOfRange, message).with("offset", from),
            ));
        } else if self.skipped.len() < SKIPPED_MAX {
            *position = Position::at(to, epoch);
            self.skipped.push(Skipped { topic: partition.0.clone(), partition: partition.1, from, to });
        }
        Ok(())
    }

    /// Moves records to `taken` until it has `max_records` or fills a response.
    pub fn take(&mut self, taken: &mut Taken, max_records: usize) -> Result<(), Failure> {
        let max_bytes = if self.limits.max_bytes == 0 { DEFAULT_MAX_BYTES } else { self.limits.max_bytes };
        // The remainder is for the other fields of the response.
        let (fill_bytes, record_bytes) =
            (limits::RESPONSE_MAX_BYTES.min(max_bytes / 4 * 3), max_bytes - max_bytes / 16);
        while let Some(Buffered { partition, batch, end }) = self.buffer.front() {
            let position =
                &mut self.sources.get_mut(partition).expect("a removed partition has no batches").position;
            if taken.records.len() >= max_records {
                break;
            }
            let head = match &mut self.head {
                Some(head) => head,
                none => {
                    none.insert(decode(batch, position.offset).map_err(|failure| about(partition, failure))?)
                }
            };
            while let Some(Located { offset, bytes }) = head.records.front().cloned() {
                if taken.records.len() >= max_records {
                    return Ok(());
                }
                let record = Record::parse_shared(&head.body.slice(bytes), head.base_timestamp).in_batch(
                    batch,
                    partition.1,
                    offset,
                );
                let weight = record.weight() + partition.0.as_str().len();
                if !taken.records.is_empty() && taken.bytes + weight > fill_bytes {
                    return Ok(());
                }
                if weight > record_bytes {
                    return Err(about(partition, too_large(offset, weight, max_bytes)));
                }
                head.records.pop_front();
                *position = Position::at(offset.next(), end.epoch);
                taken.bytes += weight;
                taken.records.push((partition.0.clone(), record));
            }
            *position = *end;
            self.head = None;
            self.buffer.pop_front();
        }
        Ok(())
    }
}

fn decode(batch: &FetchedBatch, from: Offset) -> Result<Decoded, Failure> {
    let corrupt = |why| fetch::Error::Undecodable { at: batch.base_offset, why }.describe();
    let (body, base_timestamp, mut records) = fetch::decoded::decode(batch).map_err(corrupt)?;
    records.retain(|record| record.offset >= from);
    Ok(Decoded { body, base_timestamp, records: records.into() })
}

fn too_large(offset: Offset, bytes: usize, max_bytes: usize) -> Failure {
    let message = format!(
        "the record at offset {offset} does not fit in a response of {max_bytes} bytes; set max_bytes and the client's \
         message size limit to {}",
        bytes + bytes / 8
    );
    Failure::new(Reason::BatchTooLarge, message)
        .with("offset", offset)
        .with("bytes", bytes)
        .with("limit", max_bytes)
}

pub(crate) fn about((topic, partition): &Partition, failure: Failure) -> Failure {
    let name = format!("partition {topic}/{partition}");
    let message = if failure.message.starts_with(&name) {
        failure.message
    } else {
        format!("{name}: {}", failure.message)
    };
    Failure { message, ..failure }.with("partition", partition)
}
