//! Extends the fairness between tenants to all partitions of a group.
//!
//! Workers visit the partitions in turns, so a tenant that waits in six would get six times the share of one that waits in
//! one. A partition therefore admits such a tenant to only a sixth of its deliveries, by a draw. That needs no order between
//! the leaders, and changes nothing while the tenants wait in equally many partitions. A draw stands until the group's next
//! delivery, or a waiting stream would repeat it until it wins.

use crate::forward::{Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::table::Holder;
use crate::queue::types::request::Side;
use crate::queue::types::turns::{TENANTS_MAX, Waiting};
use flotilla_types::{GroupId, ShardId};
use std::time::Duration;

/// After a comparison that found the tenants spread evenly, a node makes no other for this long.
const EVEN_FOR: Duration = Duration::from_millis(250);

declare_request! {
    /// With a `holder`, only the partitions from which that worker's streams receive are reported.
    struct GetTenants { group: GroupId, shards: Vec<ShardId>, side: Side, holder: Option<Holder> }
    wire: Wire::queue("Tenants", "Tenants"),
    handle: |GetTenants { group, shards, side, holder }, queues: &QueueManager| -> Vec<Waiting> {
        let (mut found, mut shards) = (Vec::<Waiting>::new(), shards.into_iter());
        while let Some((queue, _)) = queues.next_with_records(&group, &mut shards, side, holder).await {
            let (now, table) = (queue.now(), queue.table());
            let next = table.next_tenants(holder, side, TENANTS_MAX + 1, now);
            found.extend(next.map(|(priority, tenants)| (priority, tenants, table.deliveries)));
            // One such partition decides the comparison, unless another outranks it.
            if table.settings().priority_by.is_none() && found.last().is_some_and(|last| last.1.len() > TENANTS_MAX) {
                break;
            }
        }
        Ok(found)
    }
}

impl QueueManager {
    /// Whether a recent comparison found the tenants in equally many partitions.
    pub(super) fn is_spread_evenly(&self, group: &GroupId) -> bool {
        let (now, mut even) = (self.clock.monotonic(), self.local.even_groups.lock());
        even.retain(|_, at| now.since(*at) < EVEN_FOR);
        even.contains_key(group)
    }
}
