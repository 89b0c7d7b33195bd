//! Leadership transfers.
//!
//! openraft does not check the target of a transfer, and the leader rejects writes until the transfer completes or times
//! out. The target must therefore still be a voter when the transfer starts.

use crate::config::CALL_TIMEOUT;
use crate::error::Error;
use crate::host::Host;
use crate::shard::Shard;
use crate::status::ReplicaStatus;
use crate::types::raft_id;
use flotilla_types::{NodeId, ReplicaId};
use futures::stream::{self, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use std::sync::Arc;

/// A replica that lacks more bytes than this, or more than a thousand entries, is not made leader. Until it
/// had them the shard would take no writes, and if it did not get them in time, an election would follow.
pub(crate) const LAG_MAX_BYTES: u64 = 4 << 20;
/// Voters that lack at most this many entries are equally good successors.
const READY_LAG_MAX: u64 = 64;
/// A shard rejects writes during its transfer, so more at once would lengthen each interruption.
const HANDOVERS_AT_ONCE: usize = 256;

impl Shard {
    /// Leader only: transfers leadership to a voter and waits until that voter leads. A voter that lacks too
    /// much of the log gets a moment to catch up; then the transfer is refused.
    #[crate::boxed]
    pub async fn transfer_leadership(&self, to: NodeId) -> Result<(), Error> {
        let shard = self.id();
        let leadership = self.leadership();
        if leadership.leader == Some(to) {
            return Ok(());
        }
        if !self.leads() {
            return Err(Error::NotLeader { shard, leader: leadership.known() });
        }
        let voter = self.membership().voters.into_iter().find(|voter| voter.node == to);
        let target = voter.ok_or(Error::NotVoter { shard, node: to })?;
        if let Some(fault) = self.links.detector.lock().fault(to) {
            return Err(Error::Refused { shard, why: format!("node {to} {fault}, so it cannot lead") });
        }
        self.ensure_active().await?;
        self.wait_for_catch_up(to).await?;
        let mut watch = self.watch_leadership();
        self.start_transfer(target).await?;
        let wait = self.links.config.election_max() * 2;
        let moved = watch.wait_for(|now| now.leader.is_some_and(|leader| leader != self.links.node));
        let leader = match tokio::time::timeout(wait, moved).await {
            Ok(Ok(now)) => now.leader,
            Ok(Err(_)) => return Err(Error::Stopped { shard }),
            Err(_) => None,
        };
        if leader == Some(to) {
            Ok(())
        } else {
            Err(Error::TimedOut { shard, what: "the leadership transfer", ms: wait.as_millis() as u64 })
        }
    }

    /// Starts the transfer if `target` is a voter once the membership changes in flight have completed.
    async fn start_transfer(&self, target: ReplicaId) -> Result<(), Error> {
        let (shard, id) = (self.id(), raft_id(target));
        let lock = self.membership_lock.clone().write_owned();
        let Ok(unchanging) = tokio::time::timeout(CALL_TIMEOUT, lock).await else {
            return Err(Error::Refused { shard, why: "a membership change is in progress".into() });
        };
        let started = self.run_to_end(move |raft| async move {
            let _unchanging = unchanging;
            // The metrics can lag behind a change that has just completed.
            let is_voter = raft.with_raft_state(move |state| {
                state.membership_state.effective().voter_ids().any(|voter| voter == id)
            });
            if !is_voter.await.map_err(|_| Error::Stopped { shard })? {
                return Err(Error::NotVoter { shard, node: target.node });
            }
            raft.trigger().transfer_leader(id).await.map_err(|_| Error::Stopped { shard })
        });
        started.await.unwrap_or(Err(Error::Stopped { shard }))
    }

    /// Waits a moment for a replica to have nearly all of the log. The shard rejects writes during the
    /// transfer.
    async fn wait_for_catch_up(&self, node: NodeId) -> Result<(), Error> {
        let mut metrics = self.raft.data_metrics();
        let caught_up = async { while self.lag_of(node).is_some() && metrics.changed().await.is_ok() {} };
        // The result is checked below.
        let _ = tokio::time::timeout(CALL_TIMEOUT, caught_up).await;
        match self.lag_of(node) {
            None => Ok(()),
            Some(entries) => Err(Error::Lagging { shard: self.id(), node, entries }),
        }
    }

    /// The number of entries a replica lacks, if they are too many for it to lead.
    fn lag_of(&self, node: NodeId) -> Option<u64> {
        let lag = self.replicas().iter().find(|replica| replica.node == node)?.lag;
        let bytes = self.log.newest_bytes(lag);
        bytes.is_none_or(|bytes| bytes > LAG_MAX_BYTES).then_some(lag)
    }

    /// The voters among the targets that can take over at once, or else the one with the most complete log.
    pub fn successors(&self, is_target: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let mut voters = self.replicas();
        voters.retain(|replica| replica.voter && replica.node != self.links.node && is_target(replica.node));
        let is_ready = |replica: &&ReplicaStatus| {
            replica.matched.is_some()
                && replica.lag <= READY_LAG_MAX
                && self.log.newest_bytes(replica.lag).is_some_and(|bytes| bytes <= LAG_MAX_BYTES)
        };
        let mut ready: Vec<NodeId> = voters.iter().filter(is_ready).map(|replica| replica.node).collect();
        if ready.is_empty() {
            ready.extend(voters.iter().max_by_key(|replica| replica.matched).map(|replica| replica.node));
        }
        ready
    }
}

impl Host {
    /// Transfers all leaderships of this node to the targets, within [`Config::handover_timeout_ms`](crate::Config).
    /// The observer chooses the successors. Returns the number of completed transfers.
    #[crate::boxed]
    pub async fn hand_over(&self, is_target: &(dyn Fn(NodeId) -> bool + Sync)) -> usize {
        self.hand_over_shards(self.shards(), is_target).await
    }

    /// The same for those among these shards that this node leads.
    #[crate::boxed]
    pub(crate) async fn hand_over_shards(
        &self,
        shards: Vec<Arc<Shard>>,
        is_target: &(dyn Fn(NodeId) -> bool + Sync),
    ) -> usize {
        let mut led = shards;
        led.retain(|shard| shard.leads());
        // If the time runs out, the partitions with the oldest records are the ones that wait for an election.
        led.sort_by_cached_key(|shard| {
            (shard.id().is_partition(), shard.since_last_record().unwrap_or(std::time::Duration::MAX))
        });
        let (shards, candidates): (Vec<_>, Vec<_>) = led
            .into_iter()
            .filter_map(|shard| {
                let candidates = (shard.id(), shard.successors(is_target));
                (!candidates.1.is_empty()).then_some((shard, candidates))
            })
            .unzip();
        let successors = self.observer().successors(&candidates);
        let transfers = shards.into_iter().zip(successors).map(transfer).collect::<Vec<_>>();
        let completed = stream::iter(transfers).buffer_unordered(HANDOVERS_AT_ONCE);
        let completed = completed.take_until(tokio::time::sleep(self.links.config.handover_timeout()));
        completed.collect::<Vec<bool>>().await.into_iter().filter(|is_done| *is_done).count()
    }
}

async fn transfer((shard, to): (Arc<Shard>, NodeId)) -> bool {
    let result = shard.transfer_leadership(to).await;
    result.inspect_err(|error| tracing::debug!(shard = %shard.id(), %to, %error, "handover failed")).is_ok()
}
