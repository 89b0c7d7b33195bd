//! Schedules the copies that this node sends to new replicas, for moves and for healing: renews its leases on the
//! destinations, passes their rates to the throttle, and measures the progress.

use crate::compaction::chunks::{listed, missing_on};
use crate::forward::Component;
use crate::membership::MembershipManager;
use crate::membership::copies::{CopyProgress, Demand, Grant, ReserveCopies};
use crate::membership::load::record_bytes;
use flotilla_machine::controller::{MemberState, ReplicaSet};
use flotilla_machine::partitions::Partition;
use flotilla_raft::Shard;
use flotilla_types::{Monotonic, NodeId, ReplicaId, ShardId};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(250);
/// The interval without copies. A change of the routing table starts a round earlier.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const RESERVE_TIMEOUT: Duration = Duration::from_secs(1);
/// The rate of a copy is measured over periods of this length.
const RATE_PERIOD: Duration = Duration::from_secs(2);

/// A new replica of a partition that this node leads.
struct Transfer {
    shard: ShardId,
    to: NodeId,
    bytes: u64,
    copied_bytes: u64,
    /// Whether it can be added as a learner: its node has no replica in the membership.
    can_start: bool,
    /// Whether it is a learner.
    is_started: bool,
    is_caught_up: bool,
    is_healing: bool,
}

impl Transfer {
    /// A learner that still copies chunks keeps its slot and its rate limit.
    async fn count_chunks(&mut self, manager: &MembershipManager) {
        let Some(shard) = manager.core.shard(self.shard) else { return };
        let chunks = listed(&shard);
        let missing = missing_on(&manager.core, self.to, self.shard, &chunks).await;
        for chunk in chunks {
            if missing.as_ref().is_none_or(|missing| missing.contains(&chunk.id)) {
                self.is_caught_up = false;
            } else {
                self.copied_bytes += chunk.bytes;
            }
        }
    }
}

#[derive(Clone, Copy)]
struct Sample {
    at: Monotonic,
    copied_bytes: u64,
    bytes_per_second: u64,
}

pub(crate) struct CopyScheduler {
    manager: Arc<MembershipManager>,
    /// The last grant of each destination. `None` if it has not responded yet.
    grants: BTreeMap<NodeId, Option<Grant>>,
    samples: BTreeMap<ShardId, Sample>,
}

impl CopyScheduler {
    pub fn new(manager: Arc<MembershipManager>) -> Self {
        Self { manager, grants: BTreeMap::new(), samples: BTreeMap::new() }
    }

    pub async fn run(mut self) {
        let mut routes = self.manager.core.watch_routes();
        loop {
            routes.mark_unchanged();
            let mut transfers = self.transfers();
            self.count_chunks(&mut transfers).await;
            self.schedule(&transfers).await;
            self.record_progress(&transfers);
            tokio::time::sleep(INTERVAL).await;
            if transfers.is_empty() {
                let _ = tokio::time::timeout(IDLE_INTERVAL, routes.changed()).await;
            }
        }
    }

    /// Healing comes first.
    fn transfers(&self) -> Vec<Transfer> {
        let mut transfers = Vec::new();
        let shards = self.manager.moving_shards().into_iter().filter(|id| id.is_partition());
        for shard in shards.filter_map(|id| self.manager.core.led(id)) {
            if let Some(set) = self.manager.core.replica_set(shard.id()) {
                transfers.extend(transfers_of(&shard, &set));
            }
        }
        transfers.sort_by_key(|transfer| !transfer.is_healing);
        transfers
    }

    async fn count_chunks(&self, transfers: &mut [Transfer]) {
        let mut requests = Vec::new();
        for transfer in transfers.iter_mut().filter(|transfer| transfer.is_started) {
            requests.push(transfer.count_chunks(&self.manager));
        }
        join_all(requests).await;
    }

    async fn schedule(&mut self, transfers: &[Transfer]) {
        let before = self.manager.copies.admitted.lock().clone();
        let large_bytes = self.manager.core.config.moves.large_replica_bytes.0;
        // An empty demand ends the lease on a former destination.
        let mut demands: BTreeMap<NodeId, Demand> =
            self.grants.keys().map(|node| (*node, Demand::default())).collect();
        let (mut admitted, mut queue) = (BTreeSet::new(), Vec::new());
        for transfer in transfers.iter().filter(|transfer| !transfer.is_caught_up) {
            let (key, demand) = ((transfer.shard, transfer.to), demands.entry(transfer.to).or_default());
            if transfer.bytes < large_bytes {
                demand.has_small = true;
            } else if transfer.is_started || before.contains(&key) {
                demand.running += 1;
                admitted.insert(key);
            } else if transfer.can_start {
                demand.queued += 1;
                queue.push(key);
            }
        }
        let manager = &*self.manager;
        let responses = join_all(demands.iter().map(|(node, demand)| reserve(manager, *node, *demand))).await;
        for ((node, demand), response) in demands.into_iter().zip(responses) {
            if demand == Demand::default() {
                self.grants.remove(&node);
                continue;
            }
            let free = response.map_or(0, |grant| grant.slots.saturating_sub(demand.running));
            admitted.extend(queue.iter().copied().filter(|(_, to)| *to == node).take(free as usize));
            let grant = self.grants.entry(node).or_default();
            *grant = response.or(*grant);
        }
        // The limits apply before the copies can start.
        self.limit_rates();
        *self.manager.copies.admitted.lock() = admitted;
    }

    fn limit_rates(&self) {
        let Ok(serving) = self.manager.core.serving() else { return };
        let rate = self.manager.move_rate();
        let share = |grant: Option<Grant>| match grant {
            Some(grant) if rate > 0 && grant.weight > 0 => {
                (rate / u64::from(grant.total_weight.max(1))).max(1).saturating_mul(u64::from(grant.weight))
            }
            _ => rate,
        };
        serving.host.limit_copies(&self.grants.iter().map(|(node, grant)| (*node, share(*grant))).collect());
    }

    fn record_progress(&mut self, transfers: &[Transfer]) {
        let (now, large_bytes) =
            (self.manager.core.clock.monotonic(), self.manager.core.config.moves.large_replica_bytes.0);
        let admitted = self.manager.copies.admitted.lock().clone();
        let mut progress: BTreeMap<ShardId, CopyProgress> = BTreeMap::new();
        let (mut queued, mut remaining_bytes) = (0, 0);
        for Transfer { shard, to, bytes, copied_bytes, can_start, .. } in transfers {
            let unknown = CopyProgress { copied_bytes: u64::MAX, ..CopyProgress::default() };
            let entry = progress.entry(*shard).or_insert(unknown);
            entry.copied_bytes = entry.copied_bytes.min(*copied_bytes);
            remaining_bytes += bytes.saturating_sub(*copied_bytes);
            if *can_start && *bytes >= large_bytes && !admitted.contains(&(*shard, *to)) {
                entry.queued_on = Some(*to);
                queued += 1;
            }
        }
        self.samples.retain(|shard, _| progress.contains_key(shard));
        for (shard, entry) in &mut progress {
            let current = Sample { at: now, copied_bytes: entry.copied_bytes, bytes_per_second: 0 };
            let sample = self.samples.entry(*shard).or_insert(current);
            let elapsed = now.since(sample.at);
            if elapsed >= RATE_PERIOD {
                let copied = entry.copied_bytes.saturating_sub(sample.copied_bytes);
                *sample =
                    Sample { bytes_per_second: (copied as f64 / elapsed.as_secs_f64()) as u64, ..current };
            }
            entry.bytes_per_second = sample.bytes_per_second;
        }
        self.manager.core.metrics.queued_copies.set(queued);
        self.manager.core.metrics.copy_remaining_bytes.set(remaining_bytes as i64);
        *self.manager.copies.progress.lock() = progress;
    }
}

/// The target replicas that do not vote yet.
fn transfers_of(shard: &Shard, set: &ReplicaSet) -> Vec<Transfer> {
    let membership = shard.membership();
    let bytes = record_bytes(shard);
    let log_bytes = shard.read(|state| state.partition().map_or(0, Partition::log_bytes));
    let caught_up =
        if membership.learners.is_empty() { BTreeSet::new() } else { shard.caught_up(&membership) };
    let is_healing = set.members.iter().any(|member| member.state == MemberState::Rebuilding);
    let transfer = |id: &ReplicaId| {
        let is_started = membership.learners.contains(id);
        let share = if is_started { shard.replicated_share(id.node) } else { 0.0 };
        Transfer {
            shard: shard.id(),
            to: id.node,
            bytes,
            copied_bytes: (log_bytes as f64 * share) as u64,
            can_start: membership.on(id.node).is_none(),
            is_started,
            is_caught_up: caught_up.contains(id),
            is_healing,
        }
    };
    set.target().difference(&membership.voters).map(transfer).collect()
}

async fn reserve(manager: &MembershipManager, node: NodeId, demand: Demand) -> Option<Grant> {
    if !manager.core.is_online(node) {
        return None;
    }
    let sender = manager.core.info.id;
    let granted = manager.send_within(node, ReserveCopies { sender, demand }, RESERVE_TIMEOUT).await;
    granted.inspect_err(|error| tracing::debug!(%node, %error, "cannot reserve copies")).ok()
}
