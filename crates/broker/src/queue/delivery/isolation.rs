//! Keeps a worker that runs an isolated job free of the jobs of other partitions, which could crash its last attempt.
//!
//! 1. The job's leader queries the worker's load on all nodes. To drain the worker, it suspends its streams for a while.
//! 2. Once the worker is idle, the leader reserves the job, suspends the streams, and queries the load again.
//! 3. Every stream reserves its records before it checks for a suspension. So of two concurrent deliveries, at least one
//!    is withdrawn.
//! 4. A suspended stream polls the load until the worker has no isolated job.

use crate::forward::{Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::manager::suspensions::Suspension;
use crate::queue::table::Holder;
use crate::queue::types::request::is_default;
use flotilla_types::{GroupId, ShardId, TimestampMs};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A node that does not respond in time counts as having no job of the worker.
const TIMEOUT: Duration = Duration::from_millis(500);
/// The shortest interval at which a node polls the load of a suspended worker.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The jobs that a worker holds. The load in several partitions is the maximum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Load {
    #[default]
    Idle,
    /// It has received all its jobs since the isolated one became ready.
    Quick,
    Slow,
    Isolated,
}

declare_request! {
    /// A worker's load in the partitions that a node leads. With `suspend`, the node first suspends the worker's streams
    /// for at least that long.
    struct GetLoad {
        group: GroupId,
        holder: Holder,
        except: Option<ShardId>,
        suspend: Option<Duration>,
        /// When the isolated job became ready.
        #[serde(default, skip_serializing_if = "is_default")]
        since: TimestampMs,
        /// Only the records that were delivered within this time count. See `Receiver::poll_time`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        within: Option<Duration>,
    }
    wire: Wire::queue("GetLoad", "Load"),
    handle: |request, queues: &QueueManager| -> Load { Ok(queues.load_here(request)) }
}

impl GetLoad {
    pub(in crate::queue) fn new(group: &GroupId, holder: Holder, within: Option<Duration>) -> Self {
        Self { group: group.clone(), holder, except: None, suspend: None, since: 0, within }
    }
}

impl QueueManager {
    /// A worker's load on all nodes.
    #[crate::boxed]
    pub(super) async fn worker_load(&self, request: GetLoad) -> Load {
        self.gather_all(self, TIMEOUT, request).await.partial().0.into_values().max().unwrap_or_default()
    }

    /// Whether a worker drains for an isolated job or runs one. If not, its suspension ends.
    pub(super) async fn poll_suspension(
        &self,
        group: &GroupId,
        holder: Holder,
        within: Option<Duration>,
    ) -> bool {
        let Some(found) = self.local.suspensions.get(group, holder) else { return false };
        if self.clock.monotonic() < found.poll_at {
            return true;
        }
        let load = self.worker_load(GetLoad::new(group, holder, within)).await;
        let poll_at = (load == Load::Isolated).then(|| self.clock.monotonic().plus(POLL_INTERVAL));
        self.local.suspensions.update(group, holder, found.number, poll_at)
    }

    pub(super) fn time_ago(&self, age: Option<Duration>) -> Option<TimestampMs> {
        age.map(|age| self.clock.wall().saturating_sub_unsigned(age.as_millis() as u64))
    }

    fn load_here(&self, GetLoad { group, holder, except, suspend, since, within }: GetLoad) -> Load {
        let mut load = Load::Idle;
        if let Some(duration) = suspend {
            let (number, poll_at) = (self.local.next_number(), self.clock.monotonic().plus(duration));
            self.local.suspensions.insert(&group, holder, Suspension { number, poll_at });
        }
        for queue in self.local.all() {
            if queue.group == group && Some(queue.id()) != except && queue.is_current() {
                let (from, table) = (self.time_ago(within), queue.table());
                load = load.max(match table.holdings_since(holder, from) {
                    (0, _) => Load::Idle,
                    (_, true) => Load::Isolated,
                    _ if table.has_older_lease(holder, since) => Load::Slow,
                    _ => Load::Quick,
                });
            }
        }
        load
    }
}
