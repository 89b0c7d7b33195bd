//! What a partition's leader reports about the jobs and the latest attempts of a group.

use crate::groups::streak::Streak;
use crate::queue::QueueManager;
use crate::queue::depth::Depth;
use crate::queue::depth::states::JobCounts;
use crate::queue::partition::read_queue;
use crate::queue::state::results::headline;
use flotilla_raft::Shard;
use flotilla_types::GroupId;

impl QueueManager {
    /// The second argument of [`JobCounts::new`].
    pub(in crate::queue) fn retrying_here(&self, shard: &Shard, group: &GroupId) -> (u64, u64) {
        let now = self.clock.wall();
        let retrying = shard.read(|state| {
            let partition = state.partition()?;
            Some(partition.queues().get(group)?.retrying(partition.log_time().max(now)))
        });
        retrying.map_or((0, 0), |retrying| (retrying.in_backoff, retrying.due))
    }

    /// The latest results in a partition that this node leads, and the error of the last attempt if that has failed.
    pub(crate) fn attempts_here(&self, shard: &Shard, group: &GroupId) -> (Streak, String) {
        let seen = self.local.current(shard.id(), group).map(|queue| queue.lock().attempts.clone());
        let attempts =
            seen.or_else(|| read_queue(shard, group, |queue| queue.attempts().clone())).unwrap_or_default();
        (Streak::from(&attempts), headline(&attempts.last_error))
    }

    /// The jobs of a group in a partition that this node leads, and its depth.
    pub(crate) async fn jobs_here(&self, shard: &Shard, group: &GroupId) -> (JobCounts, Depth) {
        let depth = match self.depth_here(shard, group).await {
            Some(depth) => depth,
            None => self.depth_of_log(shard).await,
        };
        (JobCounts::new(&depth, self.retrying_here(shard, group)), depth)
    }
}
