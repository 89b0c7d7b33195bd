//! Lets a caller wait until jobs are final, through any node.
//!
//! The caller's node describes the jobs, waits at their leaders (`watch`), and describes them again. Only the description
//! decides the response, so a wait may end early or fail without harm. A caller needs all of its jobs, so it waits for one
//! partition at a time, and has at most one long poll between nodes.

use super::list::FindJobs;
use super::selection::JobSelector;
use super::state::Job;
use super::watch::WatchJobs;
use crate::context::Context;
use crate::forward::{Component, Leader, RequestError};
use crate::queue::manager::routing::PartitionLeader;
use crate::queue::{Error, QueueManager};
use crate::routes::RouteError;
use flotilla_types::{GroupId, Offset, PartitionId, ShardId, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum number of jobs in one call.
pub const WAIT_JOBS_MAX: usize = 1_000;
/// The calls that wait on one node. They may use a quarter of the streams to another node.
const WAITING_MAX: usize = 16_384;
/// The backoff after a leader has failed, and the interval at which a leader of the previous release is polled.
const BACKOFF: Duration = Duration::from_millis(500);
/// A wait ends this long before the caller's deadline, to leave time for the response.
const MARGIN_MAX: Duration = Duration::from_secs(1);

/// Identifies a job of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobAddress {
    pub topic: TopicName,
    pub partition: PartitionId,
    pub offset: Offset,
}

/// The jobs that are not final, in log order.
type Pending = BTreeMap<ShardId, Vec<Offset>>;

impl QueueManager {
    /// Returns one job for each address, once all are final or after `max_wait`.
    #[crate::boxed]
    pub async fn wait_jobs(
        &self,
        context: &Context,
        group: &GroupId,
        addresses: &[JobAddress],
        max_wait: Duration,
    ) -> Result<Vec<Job>, Error> {
        if !(1..=WAIT_JOBS_MAX).contains(&addresses.len()) {
            let expected = format!("1 to {WAIT_JOBS_MAX} jobs; split them over several calls");
            return Err(Error::invalid("jobs", addresses.len(), expected));
        }
        let allowed = context.remaining(self.clock.monotonic(), Duration::MAX);
        let allowed = allowed.saturating_sub(MARGIN_MAX.min(allowed / 4));
        let max_wait = max_wait.min(self.config.fetch_wait_max).min(allowed);
        let mut draining = self.draining.subscribe();
        tokio::select! {
            biased;
            // A node that is stopping no longer describes the jobs of its partitions.
            _ = draining.wait_for(|draining| *draining) => Err(RouteError::ShuttingDown.into()),
            result = self.await_final(group, addresses, max_wait) => result,
        }
    }

    async fn await_final(
        &self,
        group: &GroupId,
        addresses: &[JobAddress],
        max_wait: Duration,
    ) -> Result<Vec<Job>, Error> {
        let started = self.clock.monotonic();
        loop {
            let (jobs, pending) = self.describe_addresses(group, addresses).await?;
            let left = max_wait.saturating_sub(self.clock.monotonic().since(started));
            if pending.is_empty() || left.is_zero() {
                return Ok(jobs);
            }
            // They can be much larger than the request.
            drop(jobs);
            let waiting = self.local.job_watches.waiting.enter();
            if waiting.position > WAITING_MAX {
                return Err(Error::Full {
                    what: "calls that wait for jobs on this node",
                    limit: WAITING_MAX,
                });
            }
            tokio::select! {
                biased;
                () = self.watch_pending(group, pending, left) => {}
                () = tokio::time::sleep(left) => {}
            }
        }
    }

    async fn describe_addresses(
        &self,
        group: &GroupId,
        addresses: &[JobAddress],
    ) -> Result<(Vec<Job>, Pending), Error> {
        let mut topics = BTreeMap::<&TopicName, Vec<(PartitionId, Offset)>>::new();
        for address in addresses {
            topics.entry(&address.topic).or_default().push((address.partition, address.offset));
        }
        let (mut places, mut requests) = (Vec::new(), Vec::new());
        for (topic, positions) in topics {
            let selector = JobSelector::Offsets(positions);
            for part in self.split_selection(group, topic, Some(&selector), "").await? {
                places.push((topic, part.shard));
                requests.push(FindJobs {
                    group: group.clone(),
                    shard: part.shard,
                    target: selector.in_partition(part.partition),
                    states: Vec::new(),
                    range: None,
                    limit: WAIT_JOBS_MAX as u32,
                });
            }
        }
        let (results, mut found, mut pending) =
            (self.call_each(requests).await, BTreeMap::new(), Pending::new());
        for ((topic, shard), result) in places.into_iter().zip(results) {
            for job in result?.0 {
                if !job.state.is_final() {
                    pending.entry(shard).or_default().push(job.offset);
                }
                found.insert((topic, job.partition, job.offset), job);
            }
        }
        let find =
            |address: &JobAddress| found.get(&(&address.topic, address.partition, address.offset)).cloned();
        let jobs: Option<Vec<Job>> = addresses.iter().map(find).collect();
        Ok((jobs.ok_or_else(|| Error::unexpected("a search for jobs"))?, pending))
    }

    /// Returns when all of the jobs may be final.
    async fn watch_pending(&self, group: &GroupId, pending: Pending, max_wait: Duration) {
        for (shard, offsets) in pending {
            if !self.watch_leader(WatchJobs { group: group.clone(), shard, offsets, max_wait }).await {
                return tokio::time::sleep(BACKOFF).await;
            }
        }
    }

    /// Returns `false` if the leader has failed, was replaced, or does not support the request.
    async fn watch_leader(&self, request: WatchJobs) -> bool {
        let (leader, mut routes) = (PartitionLeader(request.shard), self.watch_routes());
        let current = || leader.find(self).ok().flatten();
        let Some(node) = current().filter(|node| !self.peers().has_rejected::<WatchJobs>(*node)) else {
            return false;
        };
        // A leader that hangs does not end the request.
        let replaced = async { while routes.changed().await.is_ok() && current() == Some(node) {} };
        let timeout = request.max_wait + self.config.forward_timeout;
        tokio::select! {
            biased;
            result = self.send_within(node, request, timeout) => result.is_ok(),
            () = replaced => false,
        }
    }
}
