//! Shares the circuit breakers of a group among its partitions on this node, and exports their states.

use crate::queue::table::Breakers;
use crate::queue::types::obstacle::OpenBreakers;
use crate::queue::{Local, QueueManager};
use crate::telemetry::metrics::BreakerLabels;
use flotilla_types::GroupId;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Local {
    /// Only the partitions hold the breakers, so they end with the group, or with the node's last leadership of it.
    pub(in crate::queue) fn breakers_of(&self, group: &GroupId) -> Arc<Breakers> {
        let served: Vec<_> =
            self.served.lock().values().filter_map(|groups| groups.get(group).cloned()).collect();
        let current = served.into_iter().find(|queue| queue.is_current());
        current.map(|queue| Arc::clone(queue.table().breakers())).unwrap_or_default()
    }
}

impl QueueManager {
    /// Removes old breakers, and updates the gauge of the open ones.
    pub(in crate::queue) fn maintain_breakers(&self) {
        let mut groups: BTreeMap<GroupId, OpenBreakers> = BTreeMap::new();
        for queue in self.local.all() {
            let (now, table) = (queue.now(), queue.table());
            let open = groups.entry(queue.group.clone()).or_insert_with(|| {
                table.breakers().expire(now);
                OpenBreakers::default()
            });
            *open = open.merge(table.open_breakers());
        }
        let series =
            groups.into_iter().flat_map(|(group, OpenBreakers { queue, canary, workers, tenants })| {
                [("queue", queue.into()), ("canary", canary.into()), ("worker", workers), ("tenant", tenants)]
                    .into_iter()
                    .filter(|(_, count)| *count > 0)
                    .map(move |(scope, count)| {
                        (BreakerLabels { group: group.to_string(), scope }, count as i64)
                    })
            });
        self.metrics.queue_breakers_open.show(series);
    }
}
