//! Lets a pull wait until a leader may have a record for it.

use crate::forward::{Component, Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::partition::watch::{CHECK_INTERVAL, Watch};
use crate::queue::table::NO_STREAM;
use crate::queue::types::error::Error;
use crate::queue::types::request::{Pull, Side, is_default};
use flotilla_types::{GroupId, NodeId, ShardId, TopicName};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The backoff between attempts while no leader responds.
pub(super) const BACKOFF: Duration = Duration::from_millis(50);
/// Leaders are queried again this often, because a partition may have moved.
const WAIT_MAX: Duration = Duration::from_secs(5);

declare_request! {
    /// A long poll that returns when a record may be available.
    struct Wait {
        group: GroupId,
        shards: Vec<ShardId>,
        #[serde(rename = "most")]
        max_wait: Duration,
        #[serde(default, skip_serializing_if = "is_default")]
        side: Side,
    }
    wire: Wire::queue("Wait", "Done"),
    handle: |request, queues: &QueueManager| -> () {
        queues.wait_here(&request.group, &request.shards, request.max_wait, request.side).await
    }
}

impl QueueManager {
    /// Returns the leader that may have a record, or `None` if the caller has to query all of them.
    pub(super) async fn wait_in_line(
        self: &Arc<Self>,
        pull: &Pull,
        topics: &BTreeSet<&TopicName>,
        timeout: Duration,
    ) -> Option<NodeId> {
        self.metrics.queue_waiting.inc();
        let _counted = scopeguard::guard((), |()| _ = self.metrics.queue_waiting.dec());
        let names = topics.iter().copied().cloned().collect();
        let line = self.local.pull_lines.join((pull.group.clone(), names, pull.side as usize));
        let poll = |node, shards| {
            let wait = Wait { group: pull.group.clone(), shards, max_wait: WAIT_MAX, side: pull.side };
            Arc::clone(self).poll_leader(node, wait)
        };
        let woken = async {
            let mut polls = line.lock().await;
            let leaders = self.leaders_of(topics).ok()?;
            let node = polls.next(leaders, &self.runtime, poll).await;
            if node.is_none() {
                tokio::time::sleep(BACKOFF).await;
            }
            node
        };
        let mut draining = self.draining.subscribe();
        tokio::select! {
            biased;
            node = woken => node,
            () = tokio::time::sleep(timeout.min(WAIT_MAX)) => None,
            _ = draining.wait_for(|draining| *draining) => None,
        }
    }

    async fn poll_leader(self: Arc<Self>, node: NodeId, wait: Wait) -> NodeId {
        if let Err(error) = self.send_within(node, wait, WAIT_MAX + self.config.forward_timeout).await {
            tracing::debug!(%node, %error, "cannot wait for records at a partition leader");
            tokio::time::sleep(BACKOFF).await;
        }
        node
    }

    /// Returns when one of these partitions may have a record, or after `timeout`.
    pub(in crate::queue) async fn wait_here(
        &self,
        group: &GroupId,
        shards: &[ShardId],
        timeout: Duration,
        side: Side,
    ) -> Result<(), Error> {
        let (started, timeout) = (self.clock.monotonic(), timeout.min(self.config.fetch_wait_max));
        let mut queues = Vec::with_capacity(shards.len());
        for shard in shards {
            queues.push(self.open_partition(*shard, group, true).await?);
        }
        let mut first = None;
        loop {
            let watch = Watch::new(&queues, side);
            let until_probe = watch.until_probe(NO_STREAM);
            for queue in &queues {
                queue.check_led()?;
                if !queue.lock().is_idle(CHECK_INTERVAL) && self.has_records(queue, side, false).await? {
                    return Ok(());
                }
            }
            drop(first.take());
            let left = timeout.saturating_sub(self.clock.monotonic().since(started));
            if left.is_zero() || self.is_draining() {
                return Ok(());
            }
            first = watch.changed(left.min(until_probe), None).await;
        }
    }
}
