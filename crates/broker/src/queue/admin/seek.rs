//! Moves a queue group to other offsets. The targets are resolved as for a consumer group, with the first unsettled
//! offset as the group's position. Each partition then applies its own command.
//!
//! | Kind | When | Effect |
//! | --- | --- | --- |
//! | skip | to the end, a forward shift, or no record from the target on is settled | earlier records are settled and lose their leases |
//! | rewind | otherwise | later records are also reset, and all delivery ids become stale |
//!
//! A rewind starts a new incarnation of the group, because reopened records would repeat their delivery ids. The leader stops
//! proposing settlements before it proposes the seek. If a seek times out and is applied later, a settlement from before it
//! may settle a record that it reopened. No seek affects pending dead letters.

use super::stats::PartitionStats;
use crate::consent::Reach;
use crate::context::Context;
use crate::forward::{RequestError, Retry, Wire, declare_request};
use crate::groups::{OffsetCommit, PartitionFailure, Positions, Seek, Seeked};
use crate::queue::QueueManager;
use crate::queue::manager::routing::PartitionLeader;
use crate::queue::partition::configure;
use crate::queue::types::error::Error;
use crate::queue::types::names::check_group;
use flotilla_machine::queue::{Command, Outcome};
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, Offset, ShardId};

declare_request! {
    /// Returns the previous position and the new one. With `redeliver`, settled records from `to` on are reopened.
    struct SeekPartition { group: GroupId, shard: ShardId, to: Offset, redeliver: bool }
    wire: Wire::queue("Seek", "Moved"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> (Offset, Offset) { queues.seek_here(request).await }
}

impl QueueManager {
    /// Returns `None` if there is no such queue group. With `redeliver`, settled records from the targets on are reopened.
    pub async fn seek_queue_group(
        &self,
        context: &Context,
        seek: &Seek,
        redeliver: bool,
    ) -> Result<Option<Seeked>, Error> {
        let Some(partitions) = self.seek_partitions(context, seek).await? else { return Ok(None) };
        let (mut seeked, shards) = self.groups.plan_queue_seek(seek, &positions(partitions)).await?;
        let effects = self.seek_effects(context, &seek.group, &seeked.moves, Reach::Named).await;
        context.review(effects, seek.validate_only).map_err(Error::remote)?;
        if seek.validate_only {
            return Ok(Some(seeked));
        }
        let planned = std::mem::take(&mut seeked.moves);
        let mut requests = Vec::with_capacity(planned.len());
        for (step, shard) in planned.iter().zip(shards) {
            requests.push(SeekPartition { group: seek.group.clone(), shard, to: Offset(step.to), redeliver });
        }
        let results = self.call_each(requests).await;
        for (mut step, result) in planned.into_iter().zip(results) {
            match result {
                Ok((from, to)) => {
                    (step.from, step.to) = (Some(from.get()), to.get());
                    seeked.moves.push(step);
                }
                Err(error) => {
                    let (topic, partition) = (step.topic.to_string(), step.partition.get() as i32);
                    seeked.errors.push(PartitionFailure { topic, partition, failure: error.describe() });
                }
            }
        }
        tracing::info!(group = %seek.group, partitions = seeked.moves.len(), failed = seeked.errors.len(),
            client = %context.client, "group offsets reset");
        Ok(Some(seeked))
    }

    /// As for a consumer group, a dry run waits only briefly for each leader, unless no other one has the group.
    async fn seek_partitions(
        &self,
        context: &Context,
        seek: &Seek,
    ) -> Result<Option<Vec<PartitionStats>>, Error> {
        check_group(&seek.group)?;
        if seek.validate_only {
            let topics = self.has_queue_records().then(|| self.topics_of(&self.queue_record(&seek.group)));
            let partitions =
                self.stats_within(&seek.group, topics.as_ref(), Some(self.groups.report_timeout())).await?;
            if !partitions.is_empty() {
                return Ok(Some(partitions));
            }
        }
        Ok(self.get_queue_group(context, &seek.group).await?.map(|found| found.partitions))
    }

    /// A queue group's positions, as the targets of another group's seek. Fails if one of them is unknown.
    pub async fn queue_offsets(
        &self,
        context: &Context,
        group: &GroupId,
    ) -> Result<Vec<OffsetCommit>, Error> {
        let mut offsets = Vec::new();
        for stats in self.queue_stats(context, group, None).await? {
            offsets.push(OffsetCommit {
                topic: stats.topic.to_string(),
                partition: stats.partition.get() as i32,
                offset: stats.summary.map_err(Error::remote)?.start.get() as i64,
                leader_epoch: None,
                metadata: String::new(),
                topic_id: None,
            });
        }
        Ok(offsets)
    }

    async fn seek_here(&self, request: SeekPartition) -> Result<(Offset, Offset), Error> {
        let SeekPartition { group, shard, to, redeliver } = request;
        let queue = self.open_partition(shard, &group, true).await?;
        queue.confirm_led().await?;
        // A trim that is planned before a rewind and applied after it would delete the reopened records.
        let _suspended = self.suspend_trims(shard);
        // No delivery starts, and the instance is not replaced, until the command is applied.
        let _delivering = queue.lock_backlog().await?;
        let progress = queue.shard.progress();
        let logged = to.max(progress.log_start);
        let rewind =
            redeliver && queue.read_state(|state| state.may_have_settled(logged, progress.high_watermark))?;
        if rewind {
            // A settlement does not contain the incarnation, so one that followed the command in the log could settle
            // a reopened record.
            queue.stop();
        }
        let command = Command::Seek { group, to, rewind, now: self.clock.wall() };
        let Outcome::Moved { from, to } = configure(&self.core, &queue.shard, command).await? else {
            return Err(Error::unexpected("a seek"));
        };
        queue.table().skip_to(to, self.clock.wall());
        queue.notify();
        // Workers may have lost leases.
        queue.notify_all();
        Ok((from, to))
    }
}

fn positions(partitions: Vec<PartitionStats>) -> Positions {
    let position = |stats: PartitionStats| {
        ((stats.topic, stats.partition), stats.summary.map(|summary| summary.start.get()))
    };
    partitions.into_iter().map(position).collect()
}
