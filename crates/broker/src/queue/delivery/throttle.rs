//! Enforces a group's rate limit. Before each delivery, the partition's leader requests permits from the node that leads
//! the group's coordinator. That node keeps the bucket in memory.
//!
//! Dividing the rate among the partitions would waste the part of idle ones. The cost is one request per delivery response.

use crate::forward::{Component, Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::partition::QueuePartition;
use crate::queue::state::limiter::Grant;
use crate::queue::table::Acquire;
use crate::queue::types::error::Error;
use crate::queue::types::request::Side;
use flotilla_types::{GroupId, NodeId, Rate, ShardId};
use std::time::Duration;

/// The timeout of a request for permits.
const TIMEOUT: Duration = Duration::from_secs(1);

declare_request! {
    struct AcquirePermits { group: GroupId, shard: ShardId, side: Side, rate: Rate, records: u32 }
    wire: Wire::queue("AcquirePermits", "Permits"),
    handle: |request, queues: &QueueManager| -> Grant { queues.grant_permits(request) }
}

impl QueueManager {
    /// The number of records that a worker may receive now. The caller must hold the delivery lock.
    pub(super) async fn permitted(&self, queue: &QueuePartition, acquire: &Acquire) -> usize {
        let Some(rate) = queue.table().settings().max_rate else { return acquire.records };
        let (side, now) = (acquire.options.side, queue.now());
        let available = || queue.lock().permits[side as usize].available(self.clock.monotonic());
        let records = queue.table().demand(acquire, now) as u32;
        if records > 0 && available() == 0 {
            let request =
                AcquirePermits { group: queue.group.clone(), shard: queue.id(), side, rate, records };
            let result = self.request_permits(request).await.map_err(|error| error.to_string());
            queue.lock().permits[side as usize].update(result, self.clock.monotonic());
            if available() == 0 {
                queue.table().record_refusal(side, now);
                // The first waiting worker must set its timer.
                queue.notify();
            }
        }
        available().min(acquire.records)
    }

    async fn request_permits(&self, request: AcquirePermits) -> Result<Grant, Error> {
        self.send_within(self.limiter_node(&request.group)?, request, TIMEOUT).await
    }

    fn grant_permits(&self, request: AcquirePermits) -> Result<Grant, Error> {
        let AcquirePermits { group, shard, side, rate, records } = request;
        if self.limiter_node(&group)? != self.info.id {
            return Err(Error::Unavailable("the group's coordinator has moved".to_owned()));
        }
        let mut buckets = self.local.buckets.lock();
        Ok(buckets.entry(group).or_default().acquire((shard, side), rate, records, self.clock.monotonic()))
    }

    fn limiter_node(&self, group: &GroupId) -> Result<NodeId, Error> {
        let coordinator = group.coordinator(self.routes().coordinators.len() as u32);
        let leader = coordinator.and_then(|shard| self.coordinator_leader(shard));
        leader.ok_or_else(|| Error::Unavailable("the group's coordinator has no leader".to_owned()))
    }
}
