//! Keeps the isolated jobs of different partitions from running on one worker, where one could crash the other's last attempt.
//!
//! A leader first reserves its job, and then queries the others. Of two that do so at once, at least one withdraws.

use super::QueueManager;
use super::table::Holder;
use crate::forward::{Wire, declare_request};
use flotilla_types::{FeatureLevel, GroupId, ShardId};
use std::time::Duration;

/// A node that does not respond in time counts as having no such job.
const TIMEOUT: Duration = Duration::from_millis(500);

declare_request! {
    /// Whether a worker holds an isolated job in any other partition that a node leads.
    struct HoldsIsolated { group: GroupId, holder: Holder, except: ShardId }
    wire: Wire::queue("HoldsIsolated", "HoldsIsolated"),
    handle: |HoldsIsolated { group, holder, except }, queues: &QueueManager| -> bool {
        let mut others = queues.local.all().into_iter().filter(|queue| queue.group == group && queue.id() != except);
        Ok(others.any(|queue| queue.is_current() && queue.table.lock().holdings(holder).1))
    }
}

impl QueueManager {
    #[crate::boxed]
    pub(super) async fn holds_isolated(&self, request: HoldsIsolated) -> bool {
        self.has_level(FeatureLevel::V0_3)
            && self.gather_all(self, TIMEOUT, request).await.partial().0.into_values().any(|holds| holds)
    }
}
