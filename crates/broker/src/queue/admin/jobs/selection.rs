//! Selects jobs in pages. Each call reads a bounded part of each partition, and its page token lists the ranges that remain.

use crate::context::Context;
use crate::fetch;
use crate::forward::{RequestError, as_text};
use crate::queue::manager::routing::CONCURRENCY;
use crate::queue::partition::QueuePartition;
use crate::queue::types::batch::DecodedBatch;
use crate::queue::types::excluded::{Excluded, runs_where};
use crate::queue::types::run::Run;
use crate::queue::{Error, QueueManager, check_group};
use bytes::Bytes;
use flotilla_filter::Filter;
use flotilla_types::{Failure, GroupId, Offset, PartitionId, Reason, ShardId, TopicName, record};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// The maximum number of offsets in one request.
const OFFSETS_MAX: usize = 10_000;
/// The limit on the copies of one selector that exist at once.
const COPIES_BYTES: usize = 256 << 10;
/// The size of one read from the log, and the number of reads per request and partition.
pub(super) const READ_BYTES: usize = 256 << 10;
pub(super) const READS_MAX: usize = 32;

/// Selects jobs of a topic.
#[derive(Clone, Debug)]
pub enum JobSelector {
    /// Those with this key, in any partition.
    Key(Vec<u8>),
    /// Those with this message ID, in any partition.
    MessageId(String),
    /// Those that match a filter.
    Filter(Filter),
    /// Those at these positions.
    Offsets(Vec<(PartitionId, Offset)>),
}

/// For the audit log, which must not contain the content of records. A filter may quote it.
impl fmt::Display for JobSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key(_) => f.write_str("by key"),
            Self::MessageId(_) => f.write_str("by message ID"),
            Self::Filter(_) => f.write_str("by filter"),
            Self::Offsets(offsets) => write!(f, "{} by offset", offsets.len()),
        }
    }
}

/// A selector within one partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Match {
    Key(#[serde(with = "as_text")] Bytes),
    Filter(String),
    Offsets(BTreeSet<Offset>),
    MessageId(String),
    All,
    /// The messages that were sent through SQS.
    SqsMessage,
}

/// The range that is left in each partition. `None` stands for all records.
pub(super) type Remaining = BTreeMap<PartitionId, Option<Run>>;

/// The part of a request that one partition handles.
pub(super) struct Part {
    pub partition: PartitionId,
    pub shard: ShardId,
    pub range: Option<Run>,
}

/// The result of one read.
pub(super) struct Matches {
    pub runs: Vec<Run>,
    pub batches: Vec<Arc<DecodedBatch>>,
    /// The base offsets of the batches whose transaction is open.
    pub uncommitted: Vec<Offset>,
    pub excluded: Excluded,
    pub end: Offset,
}

impl Matches {
    pub fn batch_of(&self, offset: Offset) -> &DecodedBatch {
        &self.batches[self.batches.partition_point(|batch| batch.end <= offset)]
    }
}

type Predicate = Box<dyn Fn(&DecodedBatch, Offset) -> bool + Send>;

impl QueueManager {
    /// Validates a request, and splits what remains of it by partition.
    #[crate::boxed]
    pub(super) async fn split_selection(
        &self,
        group: &GroupId,
        topic: &TopicName,
        selector: Option<&JobSelector>,
        token: &str,
    ) -> Result<Vec<Part>, Error> {
        check_group(group)?;
        if let Some(JobSelector::Filter(filter)) = selector {
            flotilla_filter::check_change(None, Some(filter.as_str())).map_err(Error::remote)?;
        }
        let shards: Vec<_> = self.topic_route(topic)?.partitions.iter().map(|placed| placed.shard).collect();
        let remaining = match (token, selector) {
            (_, Some(JobSelector::Offsets(offsets))) if !(1..=OFFSETS_MAX).contains(&offsets.len()) => {
                let expected = format!("1 to {OFFSETS_MAX} positions");
                return Err(Error::invalid("offsets", offsets.len(), expected));
            }
            ("", Some(JobSelector::Offsets(offsets))) => {
                offsets.iter().map(|(partition, _)| (*partition, None)).collect()
            }
            ("", _) => (0..shards.len() as u32).map(|partition| (PartitionId(partition), None)).collect(),
            _ => parse_token(token)
                .ok_or_else(|| Error::invalid("page_token", token, "a token from the previous response"))?,
        };
        let mut parts = Vec::with_capacity(remaining.len());
        for (partition, range) in remaining {
            let unknown =
                || Error::invalid("partition", partition.get(), format!("0 to {}", shards.len() - 1));
            let shard = *shards.get(partition.get() as usize).ok_or_else(unknown)?;
            parts.push(Part { partition, shard, range });
        }
        self.check_reader(group, topic).await?;
        Ok(parts)
    }

    /// Fails unless the group reads the topic.
    async fn check_reader(&self, group: &GroupId, topic: &TopicName) -> Result<(), Error> {
        if self.topics_of(&self.queue_record(group)).contains(topic) {
            return Ok(());
        }
        let mut unknown = None;
        for stats in self.queue_stats(&Context::internal(), group, Some(topic)).await? {
            match stats.summary {
                Ok(summary) if summary.is_there => return Ok(()),
                Ok(_) => {}
                Err(failure) => unknown = Some(failure),
            }
        }
        let message = format!("queue group {group} does not exist in topic {topic}");
        let missing = Failure::new(Reason::NotFound, message).with("resource", "queue group");
        Err(Error::remote(unknown.unwrap_or(missing)))
    }

    /// The group in a partition whose leadership is confirmed. A request for jobs never adds a topic to a group's record.
    #[crate::boxed]
    pub(super) async fn serve_jobs(
        &self,
        shard: ShardId,
        group: &GroupId,
    ) -> Result<Arc<QueuePartition>, Error> {
        let (_, led) = self.led_place(shard)?;
        if !self.has_queue_records() {
            self.ensure_group(shard, group, true, None).await?;
        } else if crate::queue::partition::read_queue(&led, group, |_| ()).is_none() {
            self.sync_group(shard, group).await?;
        }
        let queue = self.serve(shard, group).await?;
        queue.confirm_led().await?;
        Ok(queue)
    }
}

impl QueuePartition {
    /// The copy of the first record of a range, if only that one is likely to match. `None` if the log must be read.
    async fn copy_to_match(
        &self,
        target: &Match,
        (from, to): Run,
    ) -> Result<Option<Vec<Arc<DecodedBatch>>>, Error> {
        let is_passed = from < self.shard.progress().log_start;
        let is_single = target.index().is_some() || to == from.next();
        if !(is_passed || is_single) || self.read_state(|state| state.parking().written_after().is_none())? {
            return Ok(is_passed.then(Vec::new));
        }
        let copy = self.read_copy(from).await?;
        Ok((is_passed || copy.is_some()).then(|| copy.into_iter().collect()))
    }

    /// Reads the start of a range, also behind an open transaction. The caller has selected the range for positions.
    #[crate::boxed]
    pub(super) async fn read_matches(
        &self,
        target: &Match,
        range: Run,
        bytes: usize,
    ) -> Result<Matches, Error> {
        let is_match: Predicate = match target.clone() {
            Match::All | Match::Offsets(_) => Box::new(|_, _| true),
            Match::SqsMessage => Box::new(|batch, offset| {
                let name = flotilla_types::sqs::MESSAGE_HEADER;
                batch.record(offset).is_some_and(|of| matches!(record::find_header(&of, name), Ok(Some(_))))
            }),
            Match::Key(key) => Box::new(move |batch, offset| {
                batch.record(offset).is_some_and(|of| record::find_key(&of) == Ok(Some(&key[..])))
            }),
            Match::MessageId(id) => Box::new(move |batch, offset| {
                batch.record(offset).is_some_and(|of| record::find_message_id(&of) == Ok(Some(id.as_bytes())))
            }),
            Match::Filter(text) => {
                let filter = self.log.filters.compile(text, self.core.clock.monotonic());
                let filter =
                    filter.map_err(|error| Error::invalid("filter", error.to_string(), "a valid filter"))?;
                Box::new(move |batch, offset| batch.matches(&filter, offset))
            }
        };
        let (from, to) = range;
        let ((batches, end), uncommitted) = if let Some(copy) = self.copy_to_match(target, range).await? {
            ((copy, from.next()), Vec::new())
        } else if from < self.version().end {
            (self.log.read_records(&self.shard, from, bytes).await?, Vec::new())
        } else {
            self.log.reader.read_unstable(&self.shard, from, bytes).await?
        };
        let records = (to.get() - from.get()) as usize;
        let batches: Vec<_> = batches.into_iter().map(|batch| batch.limit(from, records)).collect();
        let settings = self.read_state(|state| state.settings().clone())?;
        let excluded = self.log.find_excluded(settings, from, &batches).await?;
        let search = move || {
            let runs = runs_where(from, &batches, |batch, offset| offset < to && is_match(batch, offset));
            Matches { runs, batches, uncommitted, excluded, end: end.min(to) }
        };
        Ok(self.core.pool.run(search).await.map_err(|full| fetch::Error::Overloaded(full.0))?)
    }
}

impl JobSelector {
    /// The number of partitions that are queried at once. Each request has a copy of the selector.
    pub(super) fn concurrency(&self) -> usize {
        let bytes = match self {
            Self::Key(key) => key.len(),
            Self::MessageId(id) => id.len(),
            Self::Filter(_) | Self::Offsets(_) => 0,
        };
        (COPIES_BYTES / bytes.max(1)).clamp(1, CONCURRENCY)
    }

    pub(super) fn in_partition(&self, partition: PartitionId) -> Match {
        match self {
            Self::Key(key) => Match::Key(key.clone().into()),
            Self::MessageId(id) => Match::MessageId(id.clone()),
            Self::Filter(filter) => Match::Filter(filter.as_str().to_owned()),
            Self::Offsets(all) => Match::Offsets(
                all.iter().filter(|(of, _)| *of == partition).map(|(_, offset)| *offset).collect(),
            ),
        }
    }
}

/// The offsets of some runs.
pub(super) fn offsets(runs: &[Run]) -> impl Iterator<Item = Offset> {
    runs.iter().flat_map(|(from, to)| (from.get()..to.get()).map(Offset))
}

/// For example, `0:17-900,2`.
pub(super) fn format_token(remaining: &Remaining) -> String {
    let parts = remaining.iter().map(|(partition, range)| match range {
        Some((from, to)) => format!("{partition}:{from}-{to}"),
        None => partition.to_string(),
    });
    parts.collect::<Vec<_>>().join(",")
}

fn parse_token(token: &str) -> Option<Remaining> {
    let parse = |part: &str| {
        let Some((partition, range)) = part.split_once(':') else {
            return Some((PartitionId(part.parse().ok()?), None));
        };
        let (from, to) = range.split_once('-')?;
        let range = (Offset(from.parse().ok()?), Offset(to.parse().ok()?));
        Some((PartitionId(partition.parse().ok()?), Some(range)))
    };
    token.split(',').map(parse).collect()
}
