//! Where a partition begins and ends, and where it was at a time.

use super::source::ensure_running;
use super::{Error, Isolation, Reader};
use crate::context::Context;
use flotilla_raft::Shard;
use flotilla_types::chunk::Seek;
use flotilla_types::error::Describe;
use flotilla_types::skipped::SkippedOffsets;
use flotilla_types::{Failure, Offset, PartitionId, ShardId, Term, TimestampMs, TopicName};
use futures::future::join_all;
use serde::{Deserialize, Serialize};

/// Questions that are answered side by side: each may wait for the end of an election, or read from the disk.
pub(super) const AT_ONCE: usize = 16;

/// Which offset is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Position {
    /// The first that is kept.
    Earliest,
    /// The next to be written, as far as the reader may see.
    Latest,
    /// The first record of the first batch appended at this time or later.
    At(TimestampMs),
}

/// One question.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Query {
    pub topic: TopicName,
    pub partition: PartitionId,
    /// What about it.
    pub position: Position,
}

/// One answer. Order is the questions'.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Found {
    pub topic: TopicName,
    pub partition: PartitionId,
    /// The offset; `None` where nothing was appended at the time asked for or later.
    pub offset: Option<Offset>,
    /// Append time of the batch that was found by time.
    pub timestamp: Option<TimestampMs>,
    /// Whose leadership answered.
    pub leader_epoch: Term,
    /// The ranges that a count of records must omit.
    #[serde(default, skip_serializing_if = "SkippedOffsets::is_empty")]
    pub skipped: SkippedOffsets,
    /// Why there is no answer.
    #[serde(with = "crate::forward::failure::optional")]
    pub error: Option<Failure>,
}

impl Found {
    pub(crate) fn failed(topic: TopicName, partition: PartitionId, failure: Failure) -> Self {
        let (offset, timestamp, skipped) = Default::default();
        Self { topic, partition, offset, timestamp, leader_epoch: Term(0), skipped, error: Some(failure) }
    }
}

/// Some questions.
#[derive(Clone, Debug)]
pub struct Request {
    pub queries: Vec<Query>,
    /// What `Latest` means.
    pub isolation: Isolation,
}

impl Reader {
    pub async fn list_offsets(&self, _context: &Context, request: Request) -> Result<Vec<Found>, Error> {
        self.check_partition_count(request.queries.len())?;
        let mut answers = Vec::with_capacity(request.queries.len());
        for some in request.queries.chunks(AT_ONCE) {
            let mut asked = Vec::with_capacity(some.len());
            for query in some {
                asked.push(self.find(query.clone(), request.isolation));
            }
            answers.extend(join_all(asked).await);
        }
        Ok(answers)
    }

    async fn find(&self, query: Query, isolation: Isolation) -> Found {
        let found = self.find_offset(&query, isolation).await;
        found.unwrap_or_else(|error| Found::failed(query.topic, query.partition, error.describe()))
    }

    async fn find_offset(&self, query: &Query, isolation: Isolation) -> Result<Found, Error> {
        let routes = self.routes();
        let located = self.locate_soon(&routes, &query.topic, query.partition, None).await?;
        let (shard, term) = (located.shard, located.leadership.term);
        // Consumers choose their start by the result, so it does not rely on the lease.
        shard.read_barrier().await.map_err(|_| Error::Unconfirmed)?;
        let progress = shard.progress();
        let (offset, timestamp) = match query.position {
            Position::Earliest => (Some(progress.log_start), None),
            Position::Latest => (Some(crate::fetch::bound(isolation, &progress)), None),
            Position::At(time) => {
                let found = self.offset_at(shard.id(), time).await?;
                // The batch may begin before the log does: the first kept record is not earlier than it.
                let kept = found.map(|(offset, time)| (offset.max(progress.log_start), time));
                let bound = crate::fetch::bound(isolation, &progress);
                let seen = match kept.filter(|(offset, _)| *offset < bound) {
                    Some(kept) if isolation == Isolation::ReadCommitted => {
                        self.first_committed(&shard, kept, bound).await?
                    }
                    seen => seen,
                };
                seen.unzip()
            }
        };
        Ok(Found {
            topic: query.topic.clone(),
            partition: query.partition,
            offset,
            timestamp,
            leader_epoch: term,
            skipped: crate::core::skipped_offsets(&shard, progress.log_start),
            error: None,
        })
    }

    /// The first batch appended at `time` or later: its base offset and time. The store's rows come before
    /// what only the tail has.
    pub(crate) async fn offset_at(
        &self,
        shard: ShardId,
        time: TimestampMs,
    ) -> Result<Option<(Offset, TimestampMs)>, Error> {
        let replica = self.shard(shard).ok_or(Error::Unconfirmed)?;
        let found = self.search_by_time(&replica, time).await;
        ensure_running(&replica)?;
        found
    }

    async fn search_by_time(
        &self,
        shard: &Shard,
        time: TimestampMs,
    ) -> Result<Option<(Offset, TimestampMs)>, Error> {
        let id = shard.id();
        if let Some(resets) = self.time_resets(id) {
            return self.offset_after_resets(shard, resets, time).await;
        }
        // Batches move from memory to the log and then to chunks, so a search in this order misses none.
        let in_memory = self.tail.at_time(id, time);
        let stored = self.read_index(shard, move |store| store.index_at_time(id, time)).await?;
        let stored = stored.map(|row| (row.base_offset, row.append_time));
        let in_log = stored.into_iter().chain(in_memory).min_by_key(|(offset, _)| *offset);
        Ok(match self.search_chunks(shard, Offset(0), Seek::AppendTime(time)).await? {
            (Some(batch), _) => Some((batch.base_offset, batch.append_time)),
            (None, end) if in_log.is_some_and(|(offset, _)| offset < end) => {
                self.batch_from(shard, end).await?.map(|batch| (batch.start, batch.append_time))
            }
            (None, _) => in_log,
        })
    }

    /// The append time of the batch that contains `offset`, or of the next batch that starts below `bound`.
    pub(crate) async fn append_time_of(
        &self,
        shard: ShardId,
        offset: Offset,
        bound: Offset,
    ) -> Option<TimestampMs> {
        let replica = self.shard(shard)?;
        let batch = self.batch_from(&replica, offset).await.ok()?.filter(|batch| batch.start < bound)?;
        Some(self.effective_time(shard, batch.start, batch.append_time))
    }

    /// The same for an offset that is not sealed, if its batch is in memory.
    pub(crate) fn recent_time_of(
        &self,
        shard: ShardId,
        offset: Offset,
        bound: Offset,
    ) -> Option<TimestampMs> {
        let hit = self.tail.read(shard, offset, bound, 1, true)?;
        hit.batches.first().map(|batch| self.effective_time(shard, offset, batch.append_time))
    }
}
