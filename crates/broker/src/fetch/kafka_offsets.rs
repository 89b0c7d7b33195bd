//! Offset lookups for Kafka's ListOffsets and OffsetForLeaderEpoch.

use super::offsets::{AT_ONCE, Found};
use super::{Error, FetchPartition, Isolation, Reader, empty};
use flotilla_raft::Shard;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, Offset, PartitionId, Term, TimestampMs, TopicName};
use futures::future::join_all;

/// The offset to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The log start.
    Earliest,
    /// The high watermark, or the last stable offset with read committed.
    Latest,
    /// The first record with this timestamp or a later one.
    Timestamp(TimestampMs),
    /// The first record with the highest timestamp.
    MaxTimestamp,
    /// The offset up to which a position from this leader epoch is valid. There is none for a future epoch.
    EndOfEpoch(Term),
}

/// One lookup.
#[derive(Clone, Debug)]
pub struct Query {
    pub topic: TopicName,
    pub partition: PartitionId,
    /// The current leader epoch according to the client. The lookup fails if it differs.
    pub leader_epoch: Option<Term>,
    /// The offset to look up.
    pub position: Position,
}

impl Reader {
    /// `denial` returns the error for a topic that the caller may not describe.
    pub async fn list_kafka_offsets(
        &self,
        queries: Vec<Query>,
        isolation: Isolation,
        denial: impl Fn(&TopicName) -> Option<Failure>,
    ) -> Vec<Found> {
        let mut results = Vec::with_capacity(queries.len());
        for chunk in queries.chunks(AT_ONCE) {
            let mut lookups = Vec::with_capacity(chunk.len());
            for query in chunk {
                lookups.push(self.lookup(query, isolation, denial(&query.topic)));
            }
            results.extend(join_all(lookups).await);
        }
        results
    }

    async fn lookup(&self, query: &Query, isolation: Isolation, denial: Option<Failure>) -> Found {
        let result = match denial {
            Some(failure) => Err(failure),
            None => self.try_lookup(query, isolation).await.map_err(|error| error.describe()),
        };
        let (offset, timestamp, leader_epoch) = result.as_ref().copied().unwrap_or((None, None, Term(0)));
        let (topic, partition) = (query.topic.clone(), query.partition);
        Found {
            topic,
            partition,
            offset,
            timestamp,
            leader_epoch,
            skipped: Default::default(),
            error: result.err(),
        }
    }

    async fn try_lookup(
        &self,
        query: &Query,
        isolation: Isolation,
    ) -> Result<(Option<Offset>, Option<TimestampMs>, Term), Error> {
        let routes = self.routes();
        let located = self.locate_soon(&routes, &query.topic, query.partition, None).await?;
        self.fence(&routes, (&query.topic, query.partition), &located.leadership, query.leader_epoch)?;
        let (shard, term) = (located.shard, located.leadership.term);
        // Consumers reset their position to the result, so it does not rely on the lease.
        shard.read_barrier().await.map_err(|_| Error::Unconfirmed)?;
        let progress = shard.progress();
        let visible = progress.log_start..crate::fetch::bound(isolation, &progress);
        let record = match query.position {
            Position::Earliest => return Ok((Some(visible.start), None, term)),
            Position::Latest => return Ok((Some(visible.end), None, term)),
            Position::Timestamp(time) => self.first_record_at(&shard, visible, time).await?,
            Position::MaxTimestamp => self.record_with_max_timestamp(&shard, visible).await?,
            Position::EndOfEpoch(epoch) if epoch > term => None,
            Position::EndOfEpoch(epoch) => {
                return Ok((Some(self.end_of_epoch(&shard, query, epoch, term).await?), None, epoch));
            }
        };
        Ok(record
            .map_or((None, None, term), |record| (Some(record.offset), Some(record.timestamp), record.term)))
    }

    /// The high watermark, unless a forced recovery has replaced records since `epoch`.
    async fn end_of_epoch(
        &self,
        shard: &Shard,
        query: &Query,
        epoch: Term,
        term: Term,
    ) -> Result<Offset, Error> {
        let progress = shard.progress();
        let mut at_end = empty(&FetchPartition {
            topic: query.topic.clone(),
            partition: query.partition,
            topic_id: None,
            offset: progress.high_watermark,
            leader_epoch: None,
            last_fetched_epoch: None,
            max_bytes: 0,
        });
        at_end.see(&progress);
        at_end.leader_epoch = term;
        Ok(self.diverging_offset(shard, &at_end, epoch).await?.unwrap_or(progress.high_watermark))
    }
}
