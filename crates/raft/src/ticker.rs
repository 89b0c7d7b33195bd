//! Sends the heartbeats of all leaders on a node from one timer.
//!
//! A timer per shard would wake each leader separately, and its heartbeats would not share a packet with others. With many
//! active shards, a partition's leader sends only the heartbeats that its lease needs, because the liveness exchange
//! detects a silent node without them. Their number is also [bounded](crate::stretch).

use crate::host::Host;
use crate::shard::Shard;
use crate::stretch::Rotation;
use crate::types::replica_id;
use flotilla_types::{FeatureLevel, ReplicaId, ShardId};
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// The host spreads its visits over this many slots of an interval, so that heartbeats come in small bursts.
const SLOTS: u32 = 8;
/// With more active shards than this on a node, heartbeats in every interval would cost as much as the entries.
const MANY_SHARDS: usize = 128;

/// What a leader does in one interval.
#[derive(Clone, Copy, Debug)]
enum Heartbeats {
    Send,
    /// Sends them only if a lease is about to expire.
    RenewLeases,
    /// It is the turn of other partitions.
    Skip,
}

impl Host {
    /// Starts the task that visits the shards. It ends with the host: a node that hands over its leadership
    /// still sends heartbeats.
    pub(crate) fn start_ticker(self: &Arc<Self>) {
        let host = Arc::downgrade(self);
        let period = self.links.config.heartbeat();
        self.runtime.spawn(async move {
            let mut interval = tokio::time::interval(period);
            interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
            let mut rotation = Rotation::default();
            loop {
                let begun = interval.tick().await;
                let Some(visits) = host.upgrade().map(|host| host.plan_visits(&mut rotation)) else { return };
                for (slot, visits) in visits {
                    tokio::time::sleep_until(begun + period * slot / SLOTS).await;
                    let Some(host) = host.upgrade() else { return };
                    for (shard, heartbeats) in visits {
                        if let Some(shard) =
                            shard.upgrade().filter(|shard| !shard.is_quiesced() && !shard.is_stopped())
                        {
                            host.follow_stretch(&shard);
                            shard.visit(heartbeats);
                        }
                    }
                }
            }
        });
    }

    /// The visits of one interval, by slot. They hold weak references, so that a stopped shard releases the store at once.
    fn plan_visits(&self, rotation: &mut Rotation) -> BTreeMap<u32, Vec<(Weak<Shard>, Heartbeats)>> {
        let mut active = self.shards();
        active.retain(|shard| !shard.is_quiesced());
        let led: Vec<ShardId> = active
            .iter()
            .filter(|shard| shard.id().is_partition() && shard.leads())
            .map(|shard| shard.id())
            .collect();
        let due = rotation.advance(&led, self.heartbeat_budget());
        self.links.table.lock().set_stretch(rotation.stretch());
        let mut slots: BTreeMap<u32, Vec<_>> = BTreeMap::new();
        for shard in &active {
            let id = shard.id();
            let heartbeats = if led.binary_search(&id).is_ok() && !due.contains(&id) {
                Heartbeats::Skip
            } else if id.is_partition() && active.len() > MANY_SHARDS {
                Heartbeats::RenewLeases
            } else {
                Heartbeats::Send
            };
            slots.entry(id.0 % SLOTS).or_default().push((Arc::downgrade(shard), heartbeats));
        }
        slots
    }

    /// The partitions that may send heartbeats in one interval. Followers of older builds need all heartbeats.
    fn heartbeat_budget(&self) -> usize {
        if self.level() < FeatureLevel::V0_2 {
            return usize::MAX;
        }
        self.links.config.heartbeats_per_thread.saturating_mul(self.runtime.metrics().num_workers())
    }
}

impl Shard {
    /// Sends a leader's heartbeats.
    fn visit(&self, heartbeats: Heartbeats) {
        let leads = self.leads();
        // Followers that receive heartbeats but cannot respond would never elect a leader that can commit.
        if self.update_isolation(leads) || !leads {
            return;
        }
        match heartbeats {
            Heartbeats::Skip => {}
            Heartbeats::RenewLeases if self.leases_last() => {}
            Heartbeats::RenewLeases | Heartbeats::Send => self.send_heartbeats(),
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
