//! Compares the next jobs of a worker's partitions, also across nodes. A partition delivers only the jobs that no other
//! one outranks. This costs a request to each other leader per delivery, in groups with priorities.

use super::fairness::{GetTenants, Spread};
use crate::forward::{Component, Request, Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::manager::routing::Leaders;
use crate::queue::partition::QueuePartition;
use crate::queue::table::Holder;
use crate::queue::types::request::Side;
use flotilla_types::{GroupId, NodeId, ShardId};
use futures::future::join_all;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A leader that does not respond within the timeout is not queried during the backoff, and its jobs outrank none.
const TIMEOUT: Duration = Duration::from_millis(500);
const BACKOFF: Duration = Duration::from_secs(5);

/// The priority of the next job in each partition that has one.
#[derive(Debug, Default)]
pub(in crate::queue) struct Priorities {
    next: BTreeMap<ShardId, u8>,
    /// Under a rate limit, the best priority. Its partition may have to wait for a permit, which no other must take.
    floor: u8,
}

declare_request! {
    /// With a `holder`, only the partitions from which that worker's streams receive are reported.
    struct GetPriorities { group: GroupId, shards: Vec<ShardId>, side: Side, holder: Option<Holder> }
    wire: Wire::queue("Priorities", "Priorities"),
    handle: |GetPriorities { group, shards, side, holder }, queues: &QueueManager| -> Vec<(ShardId, u8)> {
        let (mut found, mut shards) = (Vec::new(), shards.into_iter());
        while let Some((queue, priority)) = queues.next_with_records(&group, &mut shards, side, holder).await {
            found.push((queue.id(), priority));
        }
        Ok(found)
    }
}

/// A partition, or a node with several, that a worker asks for jobs.
pub(super) struct Turn<T> {
    pub source: T,
    /// The lowest priority that it may deliver, given the partitions that have not had their turn.
    pub min_priority: u8,
    /// Its next job has a lower one.
    pub is_outranked: bool,
    /// The tenants whose turn goes to those of other partitions.
    pub left_out: BTreeSet<u64>,
}

impl Priorities {
    /// The order in which streams, pulls and share sessions ask for their next job: by priority, then an isolated job for
    /// which the worker is free, then in rotation from `first` on.
    pub(super) fn turns<T, S: AsRef<[ShardId]>>(
        mut self,
        mut sources: Vec<T>,
        (first, spread): (usize, &Spread),
        shards: impl Fn(&T) -> S,
        has_isolated: impl Fn(&T) -> bool,
    ) -> Vec<Turn<T>> {
        let first = first % sources.len().max(1);
        sources.rotate_left(first);
        let best_of = |all: &Self, shards: S| {
            shards.as_ref().iter().filter_map(|shard| all.next.get(shard)).copied().max()
        };
        sources.sort_by_cached_key(|source| (Reverse(best_of(&self, shards(source))), !has_isolated(source)));
        let turn = |source| {
            let own = shards(&source).as_ref().iter().filter_map(|shard| self.next.remove(shard)).max();
            let min_priority = self.next.values().copied().fold(self.floor, u8::max);
            let is_outranked = own.is_some_and(|own| own < min_priority);
            let (left_out, of_tenants) =
                shards(&source).as_ref().first().map(|id| spread.draw(*id)).unwrap_or_default();
            Turn { source, min_priority: min_priority.max(of_tenants), is_outranked, left_out }
        };
        sources.into_iter().map(turn).collect()
    }
}

impl QueueManager {
    /// Compares the next jobs of these partitions by priority, by tenant, or both.
    #[crate::boxed]
    pub(super) async fn compare(
        &self,
        group: &GroupId,
        leaders: Leaders,
        (by_priority, by_tenant): (bool, bool),
        side: Side,
        holder: Option<Holder>,
    ) -> (Priorities, Spread) {
        let (mut priorities, mut spread) = <(Priorities, Spread)>::default();
        if by_priority {
            let request = |shards| GetPriorities { group: group.clone(), shards, side, holder };
            priorities.next.extend(self.query_leaders(group, leaders.clone(), request).await.concat());
            let is_limited = self.queue_record(group).definition.settings.max_rate.is_some();
            priorities.floor = priorities.next.values().copied().max().filter(|_| is_limited).unwrap_or(0);
        }
        if by_tenant && !self.is_spread_evenly(group) && leaders.values().map(Vec::len).sum::<usize>() > 1 {
            let request = |shards| GetTenants { group: group.clone(), shards, side, holder };
            spread = Spread::of(&self.query_leaders(group, leaders, request).await.concat());
            if spread == Spread::default() {
                self.local.even_groups.lock().insert(group.clone(), self.clock.monotonic());
            }
        }
        (priorities, spread)
    }

    /// The responses of the leaders that respond in time.
    async fn query_leaders<R: Request<Component = Self>>(
        &self,
        group: &GroupId,
        leaders: Leaders,
        request: impl Fn(Vec<ShardId>) -> R,
    ) -> Vec<R::Response> {
        let now = self.clock.monotonic();
        self.local.slow_nodes.lock().retain(|_, at| now.since(*at) < BACKOFF);
        let may_query =
            |node: NodeId| node == self.info.id || !self.local.slow_nodes.lock().contains_key(&node);
        let (mut nodes, mut requests) = (Vec::new(), Vec::new());
        for (node, shards) in leaders.into_iter().filter(|(node, _)| may_query(*node)) {
            nodes.push(node);
            requests.push(self.unless_silent(node, group, self.send_within(node, request(shards), TIMEOUT)));
        }
        let mut responses = Vec::new();
        for (node, response) in nodes.into_iter().zip(join_all(requests).await) {
            match response {
                Some(Ok(found)) => responses.push(found),
                Some(Err(_)) => _ = self.local.slow_nodes.lock().insert(node, now),
                None => {}
            }
        }
        responses
    }

    /// The next of the partitions that has a job now and, with a `holder`, a stream of that worker, and the job's priority.
    /// The rate limit is ignored, because it applies to all of them.
    pub(super) async fn next_with_records(
        &self,
        group: &GroupId,
        shards: &mut std::vec::IntoIter<ShardId>,
        side: Side,
        holder: Option<Holder>,
    ) -> Option<(Arc<QueuePartition>, u8)> {
        for shard in shards {
            // The delivery reports the error of a partition.
            if let Ok(queue) = self.serve(shard, group).await
                && holder.is_none_or(|holder| queue.table().has_stream(holder))
                && self.has_records(&queue, side, true).await == Ok(true)
            {
                let priority = queue.table().top_priority(holder, side, self.clock.wall());
                let Some(priority) = priority else { continue };
                return Some((queue, priority));
            }
        }
        None
    }
}
