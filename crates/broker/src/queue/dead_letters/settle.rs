//! Requests that change a record's state without a worker: mark a dead letter as handled, or reopen a record for replay.

use crate::forward::{Retry, Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::error::Error;
use crate::queue::routing::PartitionLeader;
use flotilla_machine::queue::{Refusal, Settled, Settlement};
use flotilla_types::{GroupId, Offset, ShardId};
use std::time::Duration;

/// Longest wait for a partition to note that a dead letter is stored. The record cannot be handed out before.
const NOTED_WITHIN: Duration = Duration::from_secs(1);
/// A pause between two tries to hand such a record out.
const PAUSE: Duration = Duration::from_millis(20);

declare_request! {
    /// Marks records as settled.
    struct Finish { group: GroupId, shard: ShardId, offsets: Vec<Offset> }
    wire: Wire::queue("Finish", "Done"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> () {
        queues.finish_here(request.shard, &request.group, &request.offsets).await
    }
}

declare_request! {
    /// Makes settled records deliverable again. Returns the offsets that are open now.
    struct Reopen { group: GroupId, shard: ShardId, offsets: Vec<Offset> }
    wire: Wire::queue("Reopen", "Reopened"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> Vec<Offset> {
        queues.reopen_here(request.shard, &request.group, &request.offsets).await
    }
}

impl QueueManager {
    /// Nothing is left to do with these records of a partition that this node leads.
    async fn finish_here(&self, shard: ShardId, group: &GroupId, offsets: &[Offset]) -> Result<(), Error> {
        let queue = self.queue_partition(shard, group, true).await?;
        let finish = |offset: &Offset| Settlement::Finish { from: *offset, to: offset.next() };
        queue.settle_all(offsets.iter().map(finish).collect()).await?;
        self.local.work.notify_one();
        Ok(())
    }

    /// Hands settled records of a partition that this node leads out again. Answers those that are open now; an error if
    /// there is room for none. A group that was deleted is not made again: it would begin with the oldest record.
    async fn reopen_here(
        &self,
        shard: ShardId,
        group: &GroupId,
        offsets: &[Offset],
    ) -> Result<Vec<Offset>, Error> {
        let queue = self.queue_partition(shard, group, false).await?;
        let _suspended = self.suspend_trims(shard);
        let reopen = |offset: &Offset| Settlement::Reopen { offset: *offset };
        let begun = self.clock.monotonic();
        let (mut open, mut left) = (Vec::with_capacity(offsets.len()), offsets.to_vec());
        let mut full = None;
        loop {
            let answers = queue.settle(left.iter().map(reopen).collect()).await;
            let mut dead = Vec::new();
            for (offset, answer) in left.into_iter().zip(answers) {
                match answer {
                    Ok(Settled::Available(_)) => open.push(offset),
                    Err(Error::Rules(refusal)) => match *refusal {
                        // An earlier run has opened it.
                        Refusal::Open { .. } => open.push(offset),
                        // Its letter is stored, and that is noted in a moment.
                        Refusal::Dead { .. } => dead.push(offset),
                        Refusal::Full { what, limit } => full = Some(Refusal::Full { what, limit }),
                        // Retention has removed it.
                        _ => {}
                    },
                    Ok(_) => {}
                    Err(error) => return Err(error),
                }
            }
            if dead.is_empty() || self.clock.monotonic().since(begun) >= NOTED_WITHIN {
                return match full {
                    Some(refusal) if open.is_empty() => Err(refusal.into()),
                    _ => Ok(open),
                };
            }
            left = dead;
            tokio::time::sleep(PAUSE).await;
        }
    }
}
