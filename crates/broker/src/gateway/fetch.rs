//! Forwards fetches and offset queries to the leaders of their partitions.

use super::{Gateway, Partition, failed};
use crate::access::quotas::Used;
use crate::admin::Error;
use crate::context::{Context, current};
use crate::fetch::offsets::{self, Found, Query};
use crate::fetch::{self, FetchPartition, FetchedBatch, FetchedPartition, Isolation};
use crate::forward::{Wire, declare_request};
use flotilla_filter::Filter;
use flotilla_types::{Failure, NodeId, Term, limits};
use futures::future::{join_all, select_all};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Serialize, Deserialize)]
#[serde(remote = "Isolation")]
enum IsolationDto {
    ReadCommitted,
    ReadUncommitted,
}

declare_request! {
    /// The fields are those of [`fetch::Request`].
    struct ForwardFetch {
        partitions: Vec<FetchPartition>,
        min_bytes: usize,
        max_bytes: usize,
        max_wait: Duration,
        #[serde(with = "IsolationDto")]
        isolation: Isolation,
        sparse: bool,
        filter: Option<String>,
        /// Returns only watermarks and errors.
        validate_only: bool,
    }
    wire: Wire::new("Fetch", "Fetched"),
    handle: |request, gateway: &Gateway| -> Vec<FetchedPartition> { gateway.fetch_here(request).await }
}

declare_request! {
    struct ForwardOffsets {
        queries: Vec<Query>,
        #[serde(with = "IsolationDto")]
        isolation: Isolation,
    }
    wire: Wire::new("ListOffsets", "Offsets"),
    handle: |ForwardOffsets { queries, isolation }, gateway: &Gateway| -> Vec<Found> {
        gateway.reader.list_offsets(&Context::administrator(), offsets::Request { queries, isolation }).await.map_err(failed)
    }
}

/// Some of a request's partitions, by their indexes, and their leader.
type Part = (NodeId, Vec<usize>);

impl Gateway {
    /// Like [`fetch::Reader::fetch`], for any number of partitions on any nodes.
    pub async fn fetch(&self, context: &Context, request: &fetch::Request) -> Vec<FetchedPartition> {
        let (core, started) = (&self.core, self.core.clock.monotonic());
        let wait = context.remaining(started, request.max_wait.min(core.config.fetch_wait_max));
        let time_left = || wait.saturating_sub(core.clock.monotonic().since(started));
        if !core.await_quota_for(&context.principal, Used::Fetched, wait).await.is_zero() {
            return self.validate_fetch(request).await;
        }
        let (parts, mut results) = self.plan_fetch(request);
        let fetch = |part, wait| self.fetch_part(request, part, parts.len(), Some(wait));
        let has_failed = results.iter().any(|result| result.error.is_some());
        if parts.len() > 1 || has_failed {
            // Without this round, the fastest leader would starve the others.
            let responses = join_all(parts.iter().map(|part| fetch(part, Duration::ZERO))).await;
            self.merge(request, responses, &mut results);
            let has_news = |(from, result): (&FetchPartition, &FetchedPartition)| {
                result.error.is_some() || result.next_offset != from.offset
            };
            if time_left().is_zero() || request.partitions.iter().zip(&results).any(has_news) {
                return results;
            }
        }
        if !parts.is_empty() {
            let (first, ..) = select_all(parts.iter().map(|part| Box::pin(fetch(part, time_left())))).await;
            self.merge(request, vec![first], &mut results);
        }
        results
    }

    pub async fn validate_fetch(&self, request: &fetch::Request) -> Vec<FetchedPartition> {
        let (parts, mut results) = self.plan_fetch(request);
        let responses =
            join_all(parts.iter().map(|part| self.fetch_part(request, part, parts.len(), None))).await;
        self.merge(request, responses, &mut results);
        results
    }

    pub async fn list_offsets(&self, request: &offsets::Request) -> Vec<Found> {
        let key = |index: usize| (request.queries[index].topic.clone(), request.queries[index].partition);
        let missing = |index, failure| {
            let (topic, partition) = key(index);
            (
                index,
                Found {
                    topic,
                    partition,
                    offset: None,
                    timestamp: None,
                    leader_epoch: Term(0),
                    error: Some(failure),
                },
            )
        };
        let (parts, leaderless) = self.group_by_leader((0..request.queries.len()).map(key));
        let queries = parts.iter().map(|(node, indexes)| async move {
            let queries = indexes.iter().map(|index| request.queries[*index].clone()).collect();
            let forwarded = ForwardOffsets { queries, isolation: request.isolation };
            match self.query_leader(*node, &key(indexes[0]), forwarded, Duration::ZERO).await {
                Ok(found) => indexes.iter().copied().zip(found).collect::<Vec<_>>(),
                Err(failure) => indexes.iter().map(|index| missing(*index, failure.clone())).collect(),
            }
        });
        let mut results: BTreeMap<_, _> = join_all(queries).await.into_iter().flatten().collect();
        results.extend(leaderless.into_iter().map(|(index, failure)| missing(index, failure)));
        results.into_values().collect()
    }

    /// Also returns the partitions that have no leader.
    fn group_by_leader(
        &self,
        partitions: impl Iterator<Item = Partition>,
    ) -> (Vec<Part>, Vec<(usize, Failure)>) {
        let (mut by_leader, mut leaderless) = (BTreeMap::<NodeId, Vec<usize>>::new(), Vec::new());
        for (index, partition) in partitions.enumerate() {
            match self.leader_of(&partition) {
                Ok(node) => by_leader.entry(node).or_default().push(index),
                Err(failure) => leaderless.push((index, failure)),
            }
        }
        let limit = self.core.config.fetch_max_partitions as usize;
        let parts = by_leader
            .iter()
            .flat_map(|(node, indexes)| indexes.chunks(limit).map(|chunk| (*node, chunk.to_vec())));
        (parts.collect(), leaderless)
    }

    /// Also returns a result without records for each partition.
    fn plan_fetch(&self, request: &fetch::Request) -> (Vec<Part>, Vec<FetchedPartition>) {
        let (parts, leaderless) =
            self.group_by_leader(request.partitions.iter().map(|of| (of.topic.clone(), of.partition)));
        let mut results: Vec<_> = request.partitions.iter().map(fetch::empty).collect();
        for (index, failure) in leaderless {
            results[index].error = Some(failure);
        }
        (parts, results)
    }

    /// `parts` requests share the size limit. Without `wait`, the leader only validates the request.
    async fn fetch_part(
        &self,
        request: &fetch::Request,
        (node, indexes): &Part,
        parts: usize,
        wait: Option<Duration>,
    ) -> Vec<(usize, FetchedPartition)> {
        let first = &request.partitions[indexes[0]];
        let forwarded = ForwardFetch {
            partitions: indexes.iter().map(|index| request.partitions[*index].clone()).collect(),
            min_bytes: request.min_bytes,
            max_bytes: (self.max_bytes(request) / parts).max(1),
            max_wait: wait.unwrap_or_default(),
            isolation: request.isolation,
            sparse: request.sparse,
            filter: request.filter.as_ref().map(|filter| filter.as_str().to_owned()),
            validate_only: wait.is_none(),
        };
        match self
            .query_leader(*node, &(first.topic.clone(), first.partition), forwarded, wait.unwrap_or_default())
            .await
        {
            Ok(results) => indexes.iter().copied().zip(results).collect(),
            Err(failure) => {
                let failed = |index: usize| FetchedPartition {
                    error: Some(failure.clone()),
                    ..fetch::empty(&request.partitions[index])
                };
                indexes.iter().map(|index| (*index, failed(*index))).collect()
            }
        }
    }

    fn max_bytes(&self, request: &fetch::Request) -> usize {
        let requested =
            if request.max_bytes == 0 { fetch::default_max_bytes(request) } else { request.max_bytes };
        requested.min(self.core.config.fetch_max_bytes.get())
    }

    /// Each leader may exceed its share by one batch, so the batches that would make the total too large are left for the
    /// next fetch.
    fn merge(
        &self,
        request: &fetch::Request,
        mut responses: Vec<Vec<(usize, FetchedPartition)>>,
        results: &mut [FetchedPartition],
    ) {
        if responses.len() > 1 {
            let first = self.core.random.below(responses.len() as u64);
            responses.rotate_left(first as usize);
        }
        let (limit, mut total) = (self.max_bytes(request).max(limits::RESPONSE_MAX_BYTES), 0);
        for (index, mut result) in responses.into_iter().flatten() {
            let bytes: usize = result.batches.iter().map(FetchedBatch::weight).sum();
            if bytes > 0 && total > 0 && total + bytes > limit {
                (result.batches, result.next_offset) = (Vec::new(), request.partitions[index].offset);
            } else {
                total += bytes;
            }
            results[index] = result;
        }
    }

    async fn fetch_here(&self, request: ForwardFetch) -> Result<Vec<FetchedPartition>, Error> {
        let ForwardFetch {
            partitions,
            min_bytes,
            max_bytes,
            max_wait,
            isolation,
            sparse,
            filter,
            validate_only,
        } = request;
        let filter = filter.as_deref().map(Filter::parse).transpose().map_err(failed)?;
        let request =
            fetch::Request { partitions, min_bytes, max_bytes, max_wait, isolation, sparse, filter };
        let context = Context { trace: current(), ..Context::administrator() };
        if validate_only {
            return self.reader.validate_fetch(&context, request).await.map_err(failed);
        }
        self.reader.fetch(&context, request).await.map_err(failed)
    }
}
