//! Starts and removes this node's replicas to match the desired state. A round visits the shards that the controller has
//! changed. It visits all of them while anything is unfinished, and once a minute.
//!
//! A shard that the controller has never listed is reported but not removed, so that a controller that has lost its state
//! cannot cause the deletion of data.

use super::MembershipManager;
use crate::core::Core;
use crate::core::control::{ControllerLeader, Version};
use crate::core::notices::Seeding;
use crate::fetch::tail::Tail;
use crate::forward::{Component, Retry, Wire, declare_request};
use crate::groups;
use flotilla_machine::controller::{
    Command as ControllerCommand, Controller, NodeSpec, ShardFate, topic_restore_setting,
};
use flotilla_machine::partitions::{Partition, Settings};
use flotilla_machine::{Command, Kind};
use flotilla_raft::{Error, Host, Shard};
use flotilla_store::ReplicaRecord;
use flotilla_types::{
    Generation, LogIndex, Monotonic, Mutant, NodeId, ReplicaId, ShardId, StoreId, TopicId, planted,
};
use futures::stream::{self, StreamExt};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The number of shards that are started concurrently.
const STARTS_AT_ONCE: usize = 16;
/// A node starts at most this many times `replicas_max`, oldest first, so that it has memory left to delete topics.
const STARTED_PER_LIMIT: usize = 3;
/// The time limit for removals in one round. Each takes a sync, and new topics wait in the meantime.
const REMOVE_TIME: Duration = Duration::from_secs(1);
/// The maximum number of orphaned shards in one log line.
const ORPHANS_LOGGED: usize = 20;
/// How often the shards on disk are listed, which reads rows of each. The host knows those that run; others were left over
/// when the process started.
const LIST_EVERY: Duration = Duration::from_secs(60);
/// The time between rounds. A change of the controller's state starts one earlier.
const INTERVAL: Duration = Duration::from_secs(1);

declare_request! {
    struct RegisterNode { id: NodeId, peer: String, client: String, rack: Option<String>, store: StoreId }
    wire: Wire::new("RegisterNode", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, manager: &MembershipManager| -> Version {
        let RegisterNode { id, peer, client, rack, store } = request;
        manager.core.command(ControllerCommand::RegisterNode { node: NodeSpec { id, peer, client, rack }, store }).await?;
        Ok(manager.core.done())
    }
}

/// The desired replica of a shard on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Wanted {
    generation: Generation,
    /// The voters that the shard was created with.
    founders: Vec<NodeId>,
}

/// The shards on disk, as of the last list, without those that were removed since.
#[derive(Debug, Default)]
pub(crate) struct Stored {
    listed_at: Option<Monotonic>,
    shards: BTreeSet<ShardId>,
}

/// The desired state as of the last round.
#[derive(Debug, Default)]
pub(crate) struct Desired {
    replicas: BTreeMap<ShardId, Wanted>,
    /// The controller's version, unless the round left work unfinished.
    settled_at: Option<LogIndex>,
    /// When the limits of all active partitions were last checked.
    configured_at: Option<Monotonic>,
}

/// Reconciles this node's shards with the desired state.
pub(crate) struct Reconciler {
    pub core: Arc<Core>,
    pub manager: Arc<MembershipManager>,
    pub tail: Arc<Tail>,
    pub groups: Arc<groups::Local>,
    pub stored: Mutex<Stored>,
    pub desired: Mutex<Desired>,
}

impl Reconciler {
    pub async fn run(self: Arc<Self>) {
        loop {
            tokio::select! {
                () = self.core.intent_changed.notified() => {}
                () = tokio::time::sleep(INTERVAL) => {}
            }
            self.reconcile_once().await;
        }
    }

    pub async fn reconcile_once(&self) {
        let Ok(serving) = self.core.serving().cloned() else { return };
        let Some(controller) = serving.host.shard(ShardId::CONTROLLER) else { return };
        let (host, own) = (&serving.host, self.core.info.id);
        let Desired { replicas: mut wanted, settled_at, mut configured_at } =
            std::mem::take(&mut *self.desired.lock());
        let is_listed_anew = self.list_stored().await;
        let known = controller.read(|s| {
            let state = s.controller().filter(|c| c.cluster_id().is_some() && self.core.owns_replicas(c))?;
            let changed =
                settled_at.filter(|_| !is_listed_anew).and_then(|version| state.changed_since(version));
            let changed = changed.filter(|changed| !changed.has_nodes).map(|changed| changed.shards);
            match &changed {
                Some(shards) => {
                    for shard in shards {
                        match wanted_replica(state, *shard, own) {
                            Some(replica) => wanted.insert(*shard, replica),
                            None => wanted.remove(shard),
                        };
                    }
                }
                None => {
                    let replica = |(shard, _)| Some((shard, wanted_replica(state, shard, own)?));
                    wanted = state.placements().filter_map(replica).collect();
                }
            }
            Some((state.version(), changed, restored_replicas(state, own)))
        });
        let Some((version, changed, unseeded)) = known else { return };
        let expected = wanted.len() + 1;
        for shard in unseeded.keys().filter(|shard| host.shard(**shard).is_none()) {
            if self.core.notices.seeds.lock().get(shard) != Some(&Seeding::Complete) {
                wanted.remove(shard);
            }
        }
        self.start_missing(host, &wanted, changed.as_ref()).await;
        let is_clean = self.remove_unwanted(host, &controller, &wanted, changed.as_ref()).await;
        // A burst of changes starts many rounds, and leaves many shards active.
        let now = self.core.clock.monotonic();
        let mut visited = Vec::new();
        if changed.is_none() || configured_at.is_none_or(|at| now.since(at) >= INTERVAL / 2) {
            visited = if changed.is_none() { host.shards() } else { host.active_shards() };
            configured_at = Some(now);
        }
        self.configure_led(host, visited);
        self.core.metrics.shards.set(host.shard_count() as i64);
        // The count includes the controller, and also reveals a replica that something else has stopped.
        let is_settled = is_clean && host.shard_count() == expected;
        *self.desired.lock() =
            Desired { replicas: wanted, settled_at: is_settled.then_some(version), configured_at };
        self.introduce_itself(&controller).await;
        self.manager.register_kafka_address().await;
    }

    /// `changed` restricts the work to some shards.
    async fn start_missing(
        &self,
        host: &Arc<Host>,
        wanted: &BTreeMap<ShardId, Wanted>,
        changed: Option<&BTreeSet<ShardId>>,
    ) {
        let limit = match self.core.config.replicas_max as usize {
            0 => usize::MAX,
            limit => limit * STARTED_PER_LIMIT + self.core.routes().coordinators.len(),
        };
        let mut missing: Vec<(&ShardId, &Wanted)> = match changed.filter(|_| wanted.len() <= limit) {
            Some(shards) => shards.iter().filter_map(|shard| wanted.get_key_value(shard)).collect(),
            None => wanted.iter().take(limit).collect(),
        };
        missing.retain(|(shard, _)| host.shard(**shard).is_none());
        stream::iter(missing)
            .for_each_concurrent(STARTS_AT_ONCE, |(shard, wanted)| async move {
                let Some(kind) = Kind::of(*shard) else {
                    return tracing::error!(%shard, "desired state contains a shard of unknown kind");
                };
                match host.start_replica(*shard, kind, wanted.generation, Some(wanted.founders.clone())).await
                {
                    Ok(_) => tracing::debug!(%shard, "shard started"),
                    // The earlier generation is removed first, or this node's copy of the controller is catching up.
                    Err(error @ Error::OtherGeneration { .. }) => {
                        tracing::debug!(%error, "replica not started yet");
                    }
                    Err(error) => tracing::error!(%shard, %error, "cannot start shard"),
                }
            })
            .await;
    }

    /// Removes shards of deleted topics, and replicas whose removal the controller has recorded. Returns whether no
    /// work is left.
    async fn remove_unwanted(
        &self,
        host: &Arc<Host>,
        controller: &Shard,
        wanted: &BTreeMap<ShardId, Wanted>,
        changed: Option<&BTreeSet<ShardId>>,
    ) -> bool {
        let is_here =
            |shard: &ShardId| host.shard(*shard).is_some() || self.stored.lock().shards.contains(shard);
        let here: BTreeSet<ShardId> = match changed {
            Some(shards) => shards.iter().copied().filter(is_here).collect(),
            None => host
                .shards()
                .iter()
                .map(|shard| shard.id())
                .chain(self.stored.lock().shards.clone())
                .collect(),
        };
        let (mut orphans, mut unfinished) = (Vec::new(), 0);
        let mut took = Duration::ZERO;
        for shard in here {
            let running = host.shard(shard).map(|shard| shard.replica_id().generation);
            let is_wanted = wanted.get(&shard).is_some_and(|wanted| Some(wanted.generation) == running);
            if is_wanted || shard == ShardId::CONTROLLER {
                continue;
            }
            unfinished += 1;
            let fate = controller.read(|s| s.controller().map_or(ShardFate::Unknown, |c| c.fate(shard)));
            let tombstone = match fate {
                _ if self.core.notices.seeds.lock().get(&shard) == Some(&Seeding::Running) => continue,
                // A restore point from before the deletion may still be uploaded.
                ShardFate::Deleted if host.is_pinned() => continue,
                ShardFate::Deleted => None,
                ShardFate::Placed => match self.removed_generation(host, controller, shard) {
                    Some(generation) => Some(generation),
                    None => continue,
                },
                ShardFate::Unknown => {
                    orphans.push(shard);
                    unfinished -= 1;
                    continue;
                }
            };
            if took < REMOVE_TIME {
                let begun = self.core.clock.monotonic();
                let is_removed = self.remove(host, shard, tombstone).await;
                took += self.core.clock.monotonic().since(begun);
                if !is_removed || !wanted.contains_key(&shard) {
                    unfinished -= usize::from(is_removed);
                    continue;
                }
            }
            // The next round starts at once. It removes the remaining shards, or starts the new generation.
            self.core.intent_changed.notify_one();
        }
        let mut known = self.core.orphans.lock();
        if changed.is_none() && *known != orphans {
            if !orphans.is_empty() {
                let first = comma_separated(orphans.iter().take(ORPHANS_LOGGED));
                let count = orphans.len();
                tracing::warn!(count, orphans = %first, "found shards on disk that belong to no topic; they are not deleted");
            }
            self.core.metrics.orphan_shards.set(orphans.len() as i64);
            *known = orphans;
        }
        unfinished == 0
    }

    /// Lists the shards on disk, if the last list is old. Returns whether it was.
    async fn list_stored(&self) -> bool {
        let now = self.core.clock.monotonic();
        let listed_at = self.stored.lock().listed_at;
        if listed_at.is_some_and(|listed_at| now.since(listed_at) < LIST_EVERY) {
            return false;
        }
        let Ok(serving) = self.core.serving() else { return false };
        let store = serving.store.clone();
        match self.core.pool.run(move || store.shards()).await {
            Ok(Ok(shards)) => {
                *self.stored.lock() = Stored { listed_at: Some(now), shards: shards.into_iter().collect() };
            }
            Ok(Err(error)) => tracing::error!(%error, "cannot list the shards on disk"),
            Err(_) => {}
        }
        true
    }

    /// Deletes a replica's data. Returns whether that succeeded.
    async fn remove(&self, host: &Arc<Host>, shard: ShardId, tombstone: Option<Generation>) -> bool {
        tracing::info!(%shard, "removing a shard that is no longer assigned to this node");
        let removed = match tombstone {
            Some(generation) => host.remove_replica(shard, generation).await,
            None => host.destroy_shard(shard).await,
        };
        match &removed {
            Ok(()) => {
                self.stored.lock().shards.remove(&shard);
            }
            Err(error) => tracing::error!(%shard, %error, "cannot remove shard"),
        }
        self.tail.forget(shard);
        self.core.admission.forget(shard);
        self.core.trims.proposed.lock().remove(&shard);
        self.core.trims.causes.lock().remove(&shard);
        let mut broken = self.core.notices.broken.lock();
        broken.remove(&shard);
        self.core.metrics.broken_shards.set(broken.len() as i64);
        drop(broken);
        self.core.notices.reverted.lock().retain(|(of, _), _| *of != shard);
        self.core.suspects.lock().remove(&shard);
        self.core.notices.earlier_damage.lock().remove(&shard);
        self.core.notices.damaged_entries.forget(shard);
        self.core.watermarks.forget(shard);
        // Releases the heartbeats that a deleted coordinator holds.
        self.groups.nudge();
        removed.is_ok()
    }

    /// The generation of this node's replica, if the controller has recorded its removal and it still has data.
    fn removed_generation(&self, host: &Host, controller: &Shard, shard: ShardId) -> Option<Generation> {
        let set = controller.read(|s| s.controller()?.replica_sets().get(&shard).cloned())?;
        let Some(ReplicaRecord::Live(generation)) = host.stored_replica(shard).ok()? else {
            // A tombstone stays until its topic is deleted, when the next list finds it again.
            self.stored.lock().shards.remove(&shard);
            return None;
        };
        set.has_removed(ReplicaId { node: self.core.info.id, generation }).then_some(generation)
    }

    /// Sets the limits of the partitions that this node leads, among `shards` and those with a new leader.
    fn configure_led(&self, host: &Arc<Host>, mut shards: Vec<Arc<Shard>>) {
        let (config, now) = (&self.core.config, self.core.clock.wall());
        let settings = |partition: &Partition| {
            // Keeps half of the places free for new producers. Those above the limit are evicted once they are idle.
            let needed = (2 * partition.producers().active(now)).div_ceil(config.producers_max as usize);
            Settings {
                producer_expiry_ms: config.producer_expiry_ms(),
                producers_max: config
                    .producers_max
                    .saturating_mul((needed as u32).clamp(1, config.producers_burst)),
                ..Settings::default()
            }
        };
        let mut elected = std::mem::take(&mut *self.core.notices.elected.lock());
        for shard in &shards {
            elected.remove(&shard.id());
        }
        shards.extend(elected.into_iter().filter_map(|id| host.shard(id)));
        for shard in shards.into_iter().filter(|shard| shard.leadership().is_leader) {
            let changed = shard.read(|state| {
                state.partition().and_then(|of| Some(settings(of)).filter(|wanted| wanted != of.settings()))
            });
            if let Some(settings) = changed {
                drop(shard.propose(Command::Configure(settings), bytes::Bytes::new()));
            }
        }
    }

    /// Registers this node's addresses and store with the controller, if they have changed.
    async fn introduce_itself(&self, controller: &Shard) {
        let Ok(serving) = self.core.serving() else { return };
        let store = serving.store.identity().store;
        let own = &self.core.info.own;
        let right = controller.read(|s| {
            s.controller().and_then(|c| c.nodes().get(&own.id)).is_some_and(|node| {
                node.store == Some(store)
                    && node.peer == own.peer
                    && node.client == own.client
                    && node.rack == own.rack
            })
        });
        if right {
            return;
        }
        let NodeSpec { id, peer, client, rack } = own.clone();
        if let Err(error) = self.manager.call(RegisterNode { id, peer, client, rack, store }).await {
            tracing::warn!(%error, "this node is not registered with the controller yet");
        }
    }
}

/// The replica that a node must run, even if it is leaving.
fn wanted_replica(controller: &Controller, shard: ShardId, node: NodeId) -> Option<Wanted> {
    let nodes = controller.placement(shard)?;
    let (generation, founders) = match controller.replica_sets().get(&shard) {
        Some(set) if !planted(Mutant::MovedReplicaInitializes) => {
            (set.member_on(node)?.id.generation, set.founders.clone())
        }
        Some(set) => (set.member_on(node)?.id.generation, nodes),
        None => (nodes.contains(&node).then_some(Generation::FIRST)?, nodes),
    };
    Some(Wanted { generation, founders })
}

/// The first replicas of restored topics that a node must run, with their topic and partition number. They start from the
/// archive, not empty.
pub(crate) fn restored_replicas(
    controller: &Controller,
    node: NodeId,
) -> BTreeMap<ShardId, (TopicId, usize)> {
    let mut replicas = BTreeMap::new();
    if !controller
        .settings()
        .keys()
        .any(|name| name.starts_with(flotilla_machine::controller::TOPIC_RESTORE_PREFIX))
    {
        return replicas;
    }
    for topic in controller.topics().values() {
        if controller.settings().contains_key(&topic_restore_setting(topic.id)) {
            for (number, placed) in topic.partitions.iter().enumerate() {
                if wanted_replica(controller, placed.shard, node)
                    .is_some_and(|wanted| wanted.generation == Generation::FIRST)
                {
                    replicas.insert(placed.shard, (topic.id, number));
                }
            }
        }
    }
    replicas
}

fn comma_separated(ids: impl Iterator<Item = impl ToString>) -> String {
    ids.map(|id| id.to_string()).collect::<Vec<_>>().join(",")
}
