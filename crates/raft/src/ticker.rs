//! Sends the heartbeats of all leaders on a node from one timer.
//!
//! A timer per shard would wake each leader separately, and its heartbeats would not share a packet with others. With many
//! active shards, a partition's leader sends only the heartbeats that its lease needs, because the liveness exchange
//! detects a silent node without them.

use crate::host::Host;
use crate::shard::Shard;
use crate::types::replica_id;
use flotilla_types::ReplicaId;
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The host spreads its visits over this many slots of an interval, so that heartbeats come in small bursts.
const SLOTS: u32 = 8;
/// With more active shards than this on a node, heartbeats in every interval would cost as much as the entries.
const MANY_SHARDS: usize = 128;

impl Host {
    /// Starts the task that visits the shards. It ends with the host: a node that hands over its leadership
    /// still sends heartbeats.
    pub(crate) fn start_ticker(self: &Arc<Self>) {
        let host = Arc::downgrade(self);
        let period = self.links.config.heartbeat();
        self.runtime.spawn(async move {
            let mut interval = tokio::time::interval(period);
            interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
            loop {
                let begun = interval.tick().await;
                let Some(shards) = host.upgrade().map(|host| host.shards()) else { return };
                // The slots hold weak references, so that a stopped shard lets go of the store at once.
                let mut slots: BTreeMap<u32, Vec<_>> = BTreeMap::new();
                for shard in shards.into_iter().filter(|shard| !shard.is_quiesced()) {
                    slots.entry(shard.id().0 % SLOTS).or_default().push(Arc::downgrade(&shard));
                }
                let are_many = slots.values().map(Vec::len).sum::<usize>() > MANY_SHARDS;
                for (slot, shards) in slots {
                    tokio::time::sleep_until(begun + period * slot / SLOTS).await;
                    shards.iter().filter_map(|shard| shard.upgrade()).for_each(|shard| shard.visit(are_many));
                }
            }
        });
    }
}

impl Shard {
    /// Sends a leader's heartbeats.
    fn visit(&self, among_many: bool) {
        if self.is_quiesced() || self.is_stopped() {
            return;
        }
        let leads = self.leads();
        // Followers that receive heartbeats but cannot respond would never elect a leader that can commit.
        let is_isolated = self.update_isolation(leads);
        if leads && !is_isolated && !(among_many && self.id().is_partition() && self.leases_last()) {
            self.send_heartbeats();
        }
    }

    /// Leader only: whether the lease of each replica lasts for two more intervals, one until the next visit and
    /// one for the heartbeat's response. Replicas that are not running are ignored while the others are a majority.
    fn leases_last(&self) -> bool {
        let config = &self.links.config;
        let age_max = config.election_max().saturating_sub(2 * config.heartbeat());
        let metrics = self.raft.data_metrics();
        let Some(acknowledged) = metrics.borrow_watched().heartbeat.clone() else { return false };
        let expiring = acknowledged.iter().filter(|(_, at)| at.is_none_or(|at| at.elapsed() >= age_max));
        let expiring: Vec<ReplicaId> =
            expiring.map(|(id, _)| replica_id(*id)).filter(|id| *id != self.replica_id()).collect();
        // A leader without followers must go on, because only a heartbeat shows that a learner has started.
        expiring.is_empty()
            || acknowledged.len() > expiring.len() + 1
                && !expiring.iter().any(|id| self.is_running(*id))
                && self.is_majority(|id| !expiring.contains(&id))
    }

    /// Leader only: sends a heartbeat to each replica that has not just acknowledged something else.
    pub(crate) fn send_heartbeats(&self) {
        let raft = self.raft.clone();
        self.runtime.spawn(async move { raft.trigger().heartbeat().await });
    }
}
