//! Requests that change a record's state without a worker: mark a dead letter as handled, or reopen a record for replay.

use super::owner::owning_queue;
use crate::forward::{Retry, Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::manager::routing::PartitionLeader;
use crate::queue::state::decisions::finished;
use crate::queue::types::error::Error;
use crate::queue::types::names::LETTERS_GROUP;
use flotilla_machine::queue::{Refusal, Settled};
use flotilla_types::{GroupId, Offset, ShardId};
use std::time::Duration;

/// How long a replay waits for a record to be settled after its dead letter is stored. It cannot be reopened earlier.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1);
/// The backoff between attempts to reopen such a record.
const BACKOFF: Duration = Duration::from_millis(20);

declare_request! {
    /// Marks records as settled.
    struct Finish { group: GroupId, shard: ShardId, offsets: Vec<Offset> }
    wire: Wire::queue("Finish", "Done"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> () {
        let Finish { group, shard, offsets } = request;
        queues.check_writable(shard)?;
        if group.as_str() == LETTERS_GROUP {
            let (place, replica) = queues.confirmed_place(shard).await?;
            if let Some(owner) = owning_queue(&replica, &place.topic) {
                return queues.cancel_letters(owner, place.topic, &offsets).await;
            }
            queues.create_letters_group(&replica, &place.topic).await?;
        }
        let settlements = offsets.into_iter().map(finished).collect();
        queues.serve(shard, &group).await?.settle_all(settlements).await?;
        queues.local.maintenance.notify_one();
        Ok(())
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
    /// Reopens settled records in a partition that this node leads. Returns the offsets that are open now, and fails if
    /// the group has capacity for none. A deleted group is not recreated, because it would start at the oldest record.
    async fn reopen_here(
        &self,
        shard: ShardId,
        group: &GroupId,
        offsets: &[Offset],
    ) -> Result<Vec<Offset>, Error> {
        self.check_writable(shard)?;
        let queue = self.serve(shard, group).await?;
        let _suspended = self.suspend_trims(shard);
        let started = self.clock.monotonic();
        let (mut open, mut left) = (Vec::with_capacity(offsets.len()), offsets.to_vec());
        let mut full = None;
        loop {
            let results = queue.reopen(left.clone()).await?;
            let mut dead = Vec::new();
            for (offset, result) in left.into_iter().zip(results) {
                match result {
                    Ok(Settled::Available(_)) => open.push(offset),
                    Err(Error::Rules(refusal)) => match *refusal {
                        // An earlier replay has reopened it.
                        Refusal::Open { .. } => open.push(offset),
                        // Its dead letter is stored, so it is about to be settled.
                        Refusal::Dead { .. } => dead.push(offset),
                        Refusal::Full { what, limit } => full = Some(Refusal::Full { what, limit }),
                        // Retention has removed it.
                        _ => {}
                    },
                    Ok(_) => {}
                    Err(error) => return Err(error),
                }
            }
            if dead.is_empty() || self.clock.monotonic().since(started) >= SETTLE_TIMEOUT {
                return match full {
                    Some(refusal) if open.is_empty() => Err(refusal.into()),
                    _ => Ok(open),
                };
            }
            left = dead;
            tokio::time::sleep(BACKOFF).await;
        }
    }
}
