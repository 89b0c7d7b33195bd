//! Forwards fetches and offset queries to the leaders of their partitions.

use super::{Gateway, Partition, failed, packed, unavailable};
use crate::access::quotas::Used;
use crate::admin::Error;
use crate::context::{Context, current};
use crate::fetch::offsets::{self, Found, Query};
use crate::fetch::time_slice::TimeSlice;
use crate::fetch::{self, FetchPartition, FetchedBatch, FetchedPartition, Isolation};
use crate::forward::{RequestError, Wire, declare_request};
use crate::memory::TOTAL_WAIT_MAX;
use flotilla_filter::Filter;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, NodeId, limits};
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
        #[serde(default, skip_serializing_if = "Option::is_none")]
        max_records: Option<usize>,
    }
    wire: Wire::new("Fetch", "Fetched"),
    handle: |request, gateway: &Gateway| -> Vec<FetchedPartition> { gateway.fetch_here(request).await }
}

declare_request! {
    /// A fetch of several partitions.
    struct PackedFetch {
        /// Has no partitions.
        options: ForwardFetch,
        positions: packed::Positions,
    }
    wire: Wire::new("PackedFetch", "PackedResults"),
    handle: |PackedFetch { options, positions }, gateway: &Gateway| -> packed::Results {
        let malformed = || Error::remote(unavailable("a forwarded fetch has malformed positions".to_owned()));
        let partitions = positions.unpack().ok_or_else(malformed)?;
        gateway.fetch_here(ForwardFetch { partitions, ..options }).await.map(packed::Results::pack)
    }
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

/// A leader's share of a fetch.
#[derive(Clone, Copy)]
struct Share {
    max_bytes: usize,
    max_records: Option<usize>,
    max_wait: Duration,
}

/// A leader's results, by their indexes in the request.
struct Response {
    results: Vec<(usize, FetchedPartition)>,
    /// The size of the batches that this node had no memory for.
    dropped_bytes: usize,
}

impl Gateway {
    /// Like [`fetch::Reader::fetch`], for any number of partitions on any nodes. With `max_records`, it omits the other leaders
    /// if one has enough records.
    pub async fn fetch(&self, context: &Context, request: &fetch::Request) -> Vec<FetchedPartition> {
        self.fetch_in_turn(context, request, None).await
    }

    /// Consecutive values of `turn` start with each leader in turn. Without one, the first leader is random.
    pub(super) async fn fetch_in_turn(
        &self,
        context: &Context,
        request: &fetch::Request,
        turn: Option<usize>,
    ) -> Vec<FetchedPartition> {
        let (core, started) = (&self.core, self.core.clock.monotonic());
        let wait = context.remaining(started, request.max_wait.min(core.config.fetch_wait_max));
        let time_left = || wait.saturating_sub(core.clock.monotonic().since(started));
        if !core.await_quota_for(context, Used::Fetched, wait).await.is_zero() {
            return self.validate_fetch(request).await;
        }
        let (mut parts, mut results) = self.plan_fetch(request).await;
        if parts.len() > 1 {
            let first = turn
                .map_or_else(|| core.random.below(parts.len() as u64) as usize, |turn| turn % parts.len());
            parts.rotate_left(first);
        }
        let Some((first, others)) = parts.split_first() else { return results };
        let whole = Share {
            max_bytes: self.max_bytes(request),
            max_records: request.max_records,
            max_wait: Duration::ZERO,
        };
        if !others.is_empty() || results.iter().any(|result| result.error.is_some()) {
            // Without this round, the fastest leader would starve the others. Its first leader is queried alone, so that
            // the others read no records that the response has no capacity for.
            let own = if whole.max_records.is_some() { whole } else { whole.divide(parts.len()) };
            let response = self.fetch_part(request, first, Some(own)).await;
            let rest = whole.after(&response).map(|rest| rest.divide(others.len()));
            let has_backlog =
                response.results.iter().any(|(_, result)| result.next_offset < result.last_stable);
            if rest.is_none() && has_backlog && whole.max_records.is_some() {
                results.retain(|result| result.error.is_some());
                results.extend(response.results.into_iter().map(|(_, result)| result));
                return results;
            }
            let mut responses = vec![response];
            responses.extend(join_all(others.iter().map(|part| self.fetch_part(request, part, rest))).await);
            self.merge(request, responses, &mut results).await;
            let has_news = |(from, result): (&FetchPartition, &FetchedPartition)| {
                result.error.is_some() || result.next_offset != from.offset
            };
            if time_left().is_zero() || request.partitions.iter().zip(&results).any(has_news) {
                return results;
            }
        }
        let share = Some(Share { max_wait: time_left(), ..whole });
        let response =
            select_all(parts.iter().map(|part| Box::pin(self.fetch_part(request, part, share)))).await.0;
        self.merge(request, vec![response], &mut results).await;
        results
    }

    pub async fn validate_fetch(&self, request: &fetch::Request) -> Vec<FetchedPartition> {
        let (parts, mut results) = self.plan_fetch(request).await;
        let responses = join_all(parts.iter().map(|part| self.fetch_part(request, part, None))).await;
        self.merge(request, responses, &mut results).await;
        results
    }

    pub async fn list_offsets(&self, request: &offsets::Request) -> Vec<Found> {
        let key = |index: usize| (request.queries[index].topic.clone(), request.queries[index].partition);
        let missing = |index, failure| {
            let (topic, partition) = key(index);
            (index, Found::failed(topic, partition, failure))
        };
        let (parts, leaderless) = self.group_by_leader((0..request.queries.len()).map(key).collect()).await;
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
    async fn group_by_leader(&self, partitions: Vec<Partition>) -> (Vec<Part>, Vec<(usize, Failure)>) {
        let (mut by_leader, mut leaderless) = (BTreeMap::<NodeId, Vec<usize>>::new(), Vec::new());
        let (routes, mut slice) = (self.core.routes(), TimeSlice::new(&*self.core.clock));
        for (index, partition) in partitions.iter().enumerate() {
            slice.tick().await;
            let route = routes.find(&partition.0, partition.1, None).ok();
            let leader = route.and_then(|(_, route)| self.core.who_leads(route));
            // A node that has partitions already is reachable.
            if let Some(indexes) = leader.and_then(|node| by_leader.get_mut(&node)) {
                indexes.push(index);
                continue;
            }
            match self.leader_of(partition) {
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
    async fn plan_fetch(&self, request: &fetch::Request) -> (Vec<Part>, Vec<FetchedPartition>) {
        let partitions = request.partitions.iter().map(|of| (of.topic.clone(), of.partition)).collect();
        let (parts, leaderless) = self.group_by_leader(partitions).await;
        let mut results: Vec<_> = request.partitions.iter().map(fetch::empty).collect();
        for (index, failure) in leaderless {
            results[index].error = Some(failure);
        }
        (parts, results)
    }

    /// Without a `share`, the leader only validates the request.
    async fn fetch_part(
        &self,
        request: &fetch::Request,
        (node, indexes): &Part,
        share: Option<Share>,
    ) -> Response {
        let max_wait = share.map_or(Duration::ZERO, |share| share.max_wait);
        let forwarded = ForwardFetch {
            partitions: indexes.iter().map(|index| request.partitions[*index].clone()).collect(),
            min_bytes: request.min_bytes,
            max_bytes: share.map_or(1, |share| share.max_bytes),
            max_wait,
            isolation: request.isolation,
            sparse: request.sparse,
            filter: request.filter.as_ref().map(|filter| filter.as_str().to_owned()),
            validate_only: share.is_none(),
            max_records: share.and_then(|share| share.max_records),
        };
        let mut results: Vec<_> = match self.send_fetch(*node, forwarded).await {
            Ok(results) => indexes.iter().copied().zip(results).collect(),
            Err(failure) => {
                let failed = |index: usize| FetchedPartition {
                    error: Some(failure.clone()),
                    ..fetch::empty(&request.partitions[index])
                };
                indexes.iter().map(|index| (*index, failed(*index))).collect()
            }
        };
        let bodies =
            results.iter_mut().flat_map(|(_, result)| &mut result.batches).map(|batch| &mut batch.body);
        let adopted =
            if *node == self.core.info.id { Ok(()) } else { self.core.memory.adopt(bodies.collect()) };
        if adopted.is_err() {
            for (index, result) in results.iter_mut().filter(|(_, result)| !result.batches.is_empty()) {
                (result.batches, result.next_offset) = (Vec::new(), request.partitions[*index].offset);
            }
        }
        Response { results, dropped_bytes: adopted.err().unwrap_or(0) }
    }

    async fn send_fetch(
        &self,
        node: NodeId,
        mut request: ForwardFetch,
    ) -> Result<Vec<FetchedPartition>, Failure> {
        let first = (request.partitions[0].topic.clone(), request.partitions[0].partition);
        let max_wait = request.max_wait;
        if node == self.core.info.id || request.partitions.len() == 1 {
            return self.query_leader(node, &first, request, max_wait).await;
        }
        let partitions = std::mem::take(&mut request.partitions);
        let request = PackedFetch { options: request, positions: packed::Positions::pack(&partitions) };
        let results = self.query_leader(node, &first, request, max_wait).await?;
        results
            .unpack(&partitions)
            .ok_or_else(|| unavailable(format!("node {node} sent an incomplete response")))
    }

    fn max_bytes(&self, request: &fetch::Request) -> usize {
        let requested =
            if request.max_bytes == 0 { fetch::default_max_bytes(request) } else { request.max_bytes };
        requested.min(self.core.config.fetch_max_bytes.get()).min(self.core.memory.response_limit())
    }

    /// Each leader may exceed its share by one batch, so the batches that would make the total too large are left for the
    /// next fetch. If all batches were dropped, it waits until the next fetch has memory.
    async fn merge(
        &self,
        request: &fetch::Request,
        responses: Vec<Response>,
        results: &mut [FetchedPartition],
    ) {
        let dropped_bytes = responses.iter().map(|response| response.dropped_bytes).max().unwrap_or(0);
        let (limit, mut total) = (self.max_bytes(request).max(limits::RESPONSE_MAX_BYTES), 0);
        for (index, mut result) in responses.into_iter().flat_map(|response| response.results) {
            let bytes: usize = result.batches.iter().map(FetchedBatch::weight).sum();
            if bytes > 0 && total > 0 && total + bytes > limit {
                (result.batches, result.next_offset) = (Vec::new(), request.partitions[index].offset);
            } else {
                total += bytes;
            }
            results[index] = result;
        }
        if total == 0
            && let Err(exhausted) = self.core.memory.await_capacity(dropped_bytes).await
        {
            for result in results.iter_mut().filter(|result| result.next_offset < result.high_watermark) {
                result.error.get_or_insert_with(|| exhausted.describe());
            }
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
            max_records,
        } = request;
        let filter = filter.as_deref().map(Filter::parse).transpose().map_err(failed)?;
        let request = fetch::Request {
            partitions,
            min_bytes,
            max_bytes,
            max_wait,
            isolation,
            sparse,
            filter,
            max_records,
            local_nodes: Vec::new(),
        };
        let context = Context { trace: current(), ..Context::administrator() };
        if validate_only {
            return self.reader.validate_fetch(&context, request).await.map_err(failed);
        }
        let fetch = self.reader.fetch(&context, request);
        self.core.memory.limit_wait(max_wait + TOTAL_WAIT_MAX, fetch).await.map_err(failed)?.map_err(failed)
    }
}

impl Share {
    fn divide(self, leaders: usize) -> Self {
        let part = |amount: usize| amount.div_ceil(leaders.max(1));
        Self { max_bytes: part(self.max_bytes), max_records: self.max_records.map(part), ..self }
    }

    /// What a response leaves for the other leaders, if anything.
    fn after(mut self, response: &Response) -> Option<Self> {
        for batch in response.results.iter().flat_map(|(_, result)| &result.batches) {
            self.max_bytes = self.max_bytes.saturating_sub(batch.weight());
            self.max_records =
                self.max_records.map(|left| left.saturating_sub(batch.header.record_count as usize));
        }
        (self.max_bytes > 0 && self.max_records != Some(0)).then_some(self)
    }
}
