//! Compares the next jobs of a worker's partitions, also across nodes. A partition delivers only the jobs that no other
//! one outranks. In groups with priorities, this costs a request to each other leader, which concurrent deliveries share.

use super::fairness::GetTenants;
use crate::forward::{Component, Request, Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::manager::routing::Leaders;
use crate::queue::partition::QueuePartition;
use crate::queue::table::Holder;
use crate::queue::types::request::Side;
use crate::queue::types::turns::{Priorities, Spread};
use flotilla_types::{GroupId, NodeId, ShardId};
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;

/// A leader that does not respond within the timeout is not queried during the backoff, and its jobs outrank none.
const TIMEOUT: Duration = Duration::from_millis(500);
const BACKOFF: Duration = Duration::from_secs(5);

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
