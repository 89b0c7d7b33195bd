//! Pauses and resumes a queue group. Each partition stores the end of the pause, and its leader delivers nothing until
//! then. Settlements, lease expiry and dead-lettering continue.

use super::QueueManager;
use super::error::Error;
use super::groups::QueueGroup;
use super::routing::PartitionLeader;
use crate::context::Context;
use crate::forward::{RequestError, Retry, Wire, declare_request};
use flotilla_machine::queue::Command;
use flotilla_types::{FeatureLevel, GroupId, ShardId, TimestampMs};

declare_request! {
    /// `None` resumes the group.
    struct Pause { group: GroupId, shard: ShardId, until: Option<TimestampMs> }
    wire: Wire::queue("Pause", "Done"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> () {
        queues.pause_here(request.shard, &request.group, request.until).await
    }
}

impl QueueManager {
    /// Returns the updated group, or `None` if there is no such queue group. If a partition fails, the others are still
    /// updated, and the request can be repeated.
    pub async fn pause_queue_group(
        &self,
        context: &Context,
        group: &GroupId,
        until: Option<TimestampMs>,
    ) -> Result<Option<QueueGroup>, Error> {
        let Some(found) = self.get_queue_group(context, group).await? else { return Ok(None) };
        self.require_level(FeatureLevel::QUEUE_CONTROL).map_err(Error::remote)?;
        let shards = self.shards_of(found.partitions.into_iter().map(|partition| partition.topic))?;
        self.call_all(&shards, |shard| Pause { group: group.clone(), shard, until }).await?;
        tracing::info!(%group, paused_until = until, client = %context.client, "group updated");
        self.get_queue_group(context, group).await
    }

    async fn pause_here(
        &self,
        id: ShardId,
        group: &GroupId,
        until: Option<TimestampMs>,
    ) -> Result<(), Error> {
        let (_, shard) = self.led_place(id)?;
        self.ensure_group(id, group, true).await?;
        let command = Command::Pause { group: group.clone(), until, now: self.clock.wall() };
        self.configure_queue(&shard, command).await?;
        if let Some(queue) = self.local.current(id, group) {
            // Wait for a delivery that started before the pause.
            let _delivering = queue.delivery_lock.lock().await;
            queue.notify();
        }
        Ok(())
    }
}
