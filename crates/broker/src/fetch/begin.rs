//! The start of a fetch: finds each partition's replica, and checks the reader's position.

use super::skipped::lost_position;
use super::time_slice::TimeSlice;
use super::{Error, FetchPartition, FetchedPartition, Reader, Reading, Request, empty, out_of_range};
use crate::routes::Routes;
use flotilla_raft::Shard;
use flotilla_types::BatchFormat;
use futures::FutureExt;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Reader {
    /// A partition has no reading if its response is final: an error, a divergence or a redirect.
    pub(super) async fn begin_all(
        &self,
        request: &Request,
        format: BatchFormat,
    ) -> (Vec<FetchedPartition>, Vec<Option<Reading>>) {
        let mut responses: Vec<FetchedPartition> = request.partitions.iter().map(empty).collect();
        let (routes, mut slice) = (self.routes(), TimeSlice::new(&*self.clock));
        let (mut readings, mut pending) = (Vec::with_capacity(responses.len()), Vec::new());
        for (index, (partition, response)) in request.partitions.iter().zip(&mut responses).enumerate() {
            let mut beginning = Box::pin(self.begin_reading(&routes, request, partition, response, format));
            let ready = beginning.as_mut().now_or_never();
            if ready.is_none() {
                pending.push(async move { (index, beginning.await) });
            }
            readings.push(ready.flatten());
            slice.tick().await;
        }
        // These wait for an election, a read barrier or a follower.
        for (index, reading) in join_all(pending).await {
            readings[index] = reading;
        }
        (responses, readings)
    }

    pub(super) async fn begin_reading(
        &self,
        routes: &Routes,
        request: &Request,
        asked: &FetchPartition,
        answer: &mut FetchedPartition,
        format: BatchFormat,
    ) -> Option<Reading> {
        let (replica, lease) = self.leased_replica(routes, request, asked).unzip();
        let checked = match (replica, &lease) {
            (Some(shard), Some(lease)) => {
                self.check_on_follower(routes, (&shard, lease), asked, answer).await.map(|()| Some(shard))
            }
            _ => self.check_on_leader(routes, request, asked, answer).await,
        };
        let shard = checked.inspect_err(|error| self.fail(request, asked, answer, error)).ok()??;
        let default = self.config.fetch_partition_bytes.get();
        Some(Reading {
            progress: shard.watch_progress(),
            leadership: shard.watch_leadership(),
            lease,
            is_watched: false,
            shard,
            bound: asked.offset,
            max_bytes: if asked.max_bytes == 0 { default } else { asked.max_bytes },
            bytes: 0,
            sources: (false, false),
            is_skipping: false,
            is_downloading: false,
            format,
            stored_offsets: BTreeMap::new(),
        })
    }

    /// Returns `None` if the client's position has diverged from the log, or if the client is redirected to a follower.
    async fn check_on_leader(
        &self,
        routes: &Routes,
        request: &Request,
        asked: &FetchPartition,
        answer: &mut FetchedPartition,
    ) -> Result<Option<Arc<Shard>>, Error> {
        let located = self.locate_soon(routes, &asked.topic, asked.partition, asked.topic_id).await?;
        self.fence(routes, (&asked.topic, asked.partition), &located.leadership, asked.leader_epoch)?;
        answer.leader_epoch = located.leadership.term;
        located.shard.confirm_leadership().await.map_err(|_| Error::Unconfirmed)?;
        let mut now = located.shard.progress();
        if asked.offset > now.high_watermark {
            // This error makes consumers reset their position, so it does not rely on the lease.
            located.shard.read_barrier().await.map_err(|_| Error::Unconfirmed)?;
            now = located.shard.progress();
        }
        answer.see(&now);
        if let Some(epoch) = asked.last_fetched_epoch
            && epoch != answer.leader_epoch
            && let Some(offset) = Box::pin(self.diverging_offset(&located.shard, answer, epoch)).await?
        {
            (answer.diverging_offset, answer.next_offset) = (Some(offset), offset);
            return Ok(None);
        }
        if let Some(error) = lost_position(&located.shard, asked.offset) {
            return Err(error);
        }
        if asked.offset < now.log_start || asked.offset > now.high_watermark {
            return Err(out_of_range(asked.offset, &now));
        }
        answer.preferred_replica = self.preferred_follower(routes, request, asked, &located.leadership).await;
        Ok(answer.preferred_replica.is_none().then_some(located.shard))
    }
}
