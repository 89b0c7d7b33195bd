//! Every node makes its shards match intent, again and again, so that a missed notice costs time only.
//!
//! What intent names is started. What it once named and no longer does is removed. What it never heard of
//! is reported and left alone: a controller that forgot must not take the data with it.

use crate::admin::Admin;
use crate::admin::controller::RegisterNode;
use crate::admin::reports::NodeReport;
use crate::core::Core;
use crate::forward::Component;
use crate::groups;
use crate::tail::Tail;
use flotilla_machine::controller::{Controller, NodeSpec, ShardFate};
use flotilla_machine::partitions::Settings;
use flotilla_machine::{Command, Kind};
use flotilla_raft::{Host, Leadership, ReplicaStatus, Shard};
use flotilla_types::{Monotonic, NodeId, ShardId};
use futures::stream::{self, StreamExt};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

/// Shards started at once.
const STARTS_AT_ONCE: usize = 16;
/// Longest time for one change of a shard's replicas, per round.
const CHANGE_WAIT: Duration = Duration::from_secs(5);
/// Shards of deleted topics are removed for so long in one round: each takes a sync, and new topics wait meanwhile.
const REMOVE_TIME: Duration = Duration::from_secs(1);
/// Most shards without a topic that one log line names.
const ORPHANS_LOGGED: usize = 20;
/// How often the shards on disk are listed, which reads rows of each. The host knows those that run; others were left over
/// when the process started.
const LIST_EVERY: Duration = Duration::from_secs(60);

/// What intent wants of this node for one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Wanted {
    /// All of the partition's nodes, the preferred leader first.
    replicas: Vec<NodeId>,
    /// Nothing was moved since the partition was made: these are its first voters.
    initial: bool,
}

/// The shards on disk, as of the last list, without those that were removed since.
#[derive(Debug, Default)]
pub(crate) struct Stored {
    listed_at: Option<Monotonic>,
    shards: BTreeSet<ShardId>,
}

/// Keeps this node's shards as intent wants them.
pub(crate) struct Reconciler {
    pub admin: Arc<Admin>,
    pub tail: Arc<Tail>,
    pub groups: Arc<groups::Local>,
    pub stored: Mutex<Stored>,
}

impl Deref for Reconciler {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.admin
    }
}

impl Reconciler {
    pub async fn keep_reconciled(self: Arc<Self>) {
        loop {
            tokio::select! {
                () = self.intent_changed.notified() => {}
                () = tokio::time::sleep(self.config.reconcile_interval) => {}
            }
            self.reconcile_once().await;
        }
    }

    pub async fn reconcile_once(&self) {
        let Ok(serving) = self.serving().cloned() else { return };
        let Some(controller) = serving.host.shard(ShardId::CONTROLLER) else { return };
        let own = self.info.id;
        let known =
            controller.read(|s| s.controller().filter(|c| c.cluster_id().is_some()).map(|c| wanted(c, own)));
        let Some(wanted) = known else { return };
        self.start_missing(&serving.host, &wanted).await;
        self.remove_unwanted(&serving.host, &controller, &wanted).await;
        self.adjust_led(&serving.host, &wanted).await;
        self.introduce_itself(&controller).await;
        self.metrics.shards.set(serving.host.shards().len() as i64);
    }

    async fn start_missing(&self, host: &Arc<Host>, wanted: &BTreeMap<ShardId, Wanted>) {
        let missing = wanted.iter().filter(|(shard, _)| host.shard(**shard).is_none());
        stream::iter(missing)
            .for_each_concurrent(STARTS_AT_ONCE, |(shard, wanted)| async move {
                let voters = wanted.initial.then(|| wanted.replicas.clone());
                let Some(kind) = Kind::of(*shard) else {
                    return tracing::error!(%shard, "desired state contains a shard of unknown kind");
                };
                match host.start_shard(*shard, kind, voters).await {
                    Ok(_) => tracing::debug!(%shard, "shard started"),
                    Err(error) => tracing::error!(%shard, %error, "cannot start shard"),
                }
            })
            .await;
    }

    /// Removes shards of deleted topics, and replicas that moved away once their leader says so.
    async fn remove_unwanted(
        &self,
        host: &Arc<Host>,
        controller: &Shard,
        wanted: &BTreeMap<ShardId, Wanted>,
    ) {
        let mut here: BTreeSet<ShardId> = host.shards().iter().map(|shard| shard.id()).collect();
        self.list_stored().await;
        here.extend(&self.stored.lock().shards);
        let mut orphans = Vec::new();
        let mut took = Duration::ZERO;
        for shard in here {
            if wanted.contains_key(&shard) || shard == ShardId::CONTROLLER {
                continue;
            }
            let fate = controller.read(|s| s.controller().map_or(ShardFate::Unknown, |c| c.fate(shard)));
            match fate {
                ShardFate::Deleted if took < REMOVE_TIME => {
                    let begun = self.clock.monotonic();
                    self.remove(host, shard).await;
                    took += self.clock.monotonic().since(begun);
                }
                // The next round begins at once.
                ShardFate::Deleted => self.intent_changed.notify_one(),
                ShardFate::Placed if self.has_left(shard).await => self.remove(host, shard).await,
                ShardFate::Placed => {}
                ShardFate::Unknown => orphans.push(shard),
            }
        }
        let mut known = self.orphans.lock();
        if *known != orphans {
            if !orphans.is_empty() {
                let first = comma_separated(orphans.iter().take(ORPHANS_LOGGED));
                let count = orphans.len();
                tracing::warn!(count, orphans = %first, "found shards on disk that belong to no topic; they are not deleted");
            }
            self.metrics.orphan_shards.set(orphans.len() as i64);
            *known = orphans;
        }
    }

    /// Lists the shards on disk, if the last list is old.
    async fn list_stored(&self) {
        let now = self.clock.monotonic();
        let listed_at = self.stored.lock().listed_at;
        if listed_at.is_some_and(|listed_at| now.since(listed_at) < LIST_EVERY) {
            return;
        }
        let Ok(serving) = self.serving() else { return };
        let store = serving.store.clone();
        match self.pool.run(move || store.shards()).await {
            Ok(Ok(shards)) => {
                *self.stored.lock() = Stored { listed_at: Some(now), shards: shards.into_iter().collect() };
            }
            Ok(Err(error)) => tracing::error!(%error, "cannot list the shards on disk"),
            Err(_) => {}
        }
    }

    async fn remove(&self, host: &Arc<Host>, shard: ShardId) {
        tracing::info!(%shard, "removing a shard that is no longer assigned to this node");
        match host.destroy_shard(shard).await {
            Ok(()) => {
                self.stored.lock().shards.remove(&shard);
            }
            Err(error) => tracing::error!(%shard, %error, "cannot remove shard"),
        }
        self.tail.forget(shard);
        self.admission.forget(shard);
        self.lags.forget(shard);
        let mut broken = self.notices.broken.lock();
        broken.remove(&shard);
        self.metrics.broken_shards.set(broken.len() as i64);
        drop(broken);
        self.notices.reverted.lock().retain(|(of, _), _| *of != shard);
        self.suspects.lock().remove(&shard);
        self.notices.earlier_damage.lock().remove(&shard);
        self.groups.watermarks.forget(shard);
    }

    /// Whether the shard's leader no longer counts this node in.
    async fn has_left(&self, shard: ShardId) -> bool {
        let routes = self.routes();
        let leader = routes.placed().find(|placed| placed.shard == shard).and_then(|placed| placed.leader);
        let Some((leader, _)) = leader.filter(|(node, _)| *node != self.info.id) else { return false };
        let reports = self.admin.gather([leader], Some(&BTreeSet::from([shard]))).await;
        let stays = |report: &NodeReport| {
            let led = report.led.iter().find(|state| state.shard == shard);
            led.is_none_or(|state| state.replicas.iter().any(|r| r.node == self.info.id))
        };
        reports.get(&leader).is_some_and(|report| !stays(report))
    }

    /// A leader makes its shard's replicas match intent, one step per round, and sets the partition's limits.
    async fn adjust_led(&self, host: &Arc<Host>, wanted: &BTreeMap<ShardId, Wanted>) {
        let settings = Settings {
            producer_expiry_ms: self.config.producer_expiry_ms(),
            producers_max: self.config.producers_max,
            ..Settings::default()
        };
        for (id, wanted) in wanted {
            let Some(shard) = host.shard(*id) else { continue };
            let leadership = shard.leadership();
            if !leadership.is_leader {
                continue;
            }
            let differs = shard.read(|s| s.partition().is_some_and(|p| *p.settings() != settings));
            if differs {
                drop(shard.propose(Command::Configure(settings.clone()), bytes::Bytes::new()));
            }
            let Some(step) = next_step(&leadership, || shard.replicas(), wanted) else { continue };
            let done = match &step {
                Step::Add(node) => tokio::time::timeout(CHANGE_WAIT, shard.add_learner(*node)).await,
                Step::Vote(voters) => {
                    tokio::time::timeout(CHANGE_WAIT, shard.change_voters(voters.clone())).await
                }
                Step::Remove(node) => tokio::time::timeout(CHANGE_WAIT, shard.remove_learner(*node)).await,
            };
            match done {
                Ok(Ok(())) => tracing::info!(shard = %id, %step, "replicas changed"),
                Ok(Err(error)) => tracing::warn!(shard = %id, %step, %error, "cannot change replicas yet"),
                Err(_) => tracing::warn!(shard = %id, %step, "replica change timed out"),
            }
        }
    }

    /// Tells the controller where this node is reached and which store it has, if it says otherwise.
    async fn introduce_itself(&self, controller: &Shard) {
        let Ok(serving) = self.serving() else { return };
        let store = serving.store.identity().store;
        let own = &self.info.own;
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
        if let Err(error) = self.admin.call(RegisterNode { id, peer, client, rack, store }).await {
            tracing::warn!(%error, "this node is not registered with the controller yet");
        }
    }
}

/// What the controller wants of a node.
fn wanted(controller: &Controller, node: NodeId) -> BTreeMap<ShardId, Wanted> {
    let coordinators = controller.coordinators().iter().map(|placed| (placed.shard, &placed.replicas));
    let partitions = controller.topics().values().flat_map(|topic| &topic.partitions);
    coordinators
        .chain(partitions.map(|placed| (placed.shard, &placed.replicas)))
        .filter(|(_, replicas)| replicas.iter().any(|replica| replica.node == node))
        .map(|(shard, replicas)| {
            let initial = replicas.iter().all(|replica| replica.made_at == replicas[0].made_at);
            (shard, Wanted { replicas: replicas.iter().map(|replica| replica.node).collect(), initial })
        })
        .collect()
}

/// One change of a shard's replicas.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Add(NodeId),
    Vote(BTreeSet<NodeId>),
    Remove(NodeId),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add(node) => write!(f, "add learner {node}"),
            Self::Vote(voters) => write!(f, "set voters to {}", comma_separated(voters.iter())),
            Self::Remove(node) => write!(f, "remove learner {node}"),
        }
    }
}

fn comma_separated(ids: impl Iterator<Item = impl ToString>) -> String {
    ids.map(|id| id.to_string()).collect::<Vec<_>>().join(",")
}

/// Adds missing replicas as learners, makes them voters once all have caught up (also where an earlier leader left that half
/// done), then removes replicas that are not wanted.
fn next_step(
    leadership: &Leadership,
    replicas: impl FnOnce() -> Vec<ReplicaStatus>,
    wanted: &Wanted,
) -> Option<Step> {
    let goal: BTreeSet<NodeId> = wanted.replicas.iter().copied().collect();
    let votes = leadership.voters == goal && !leadership.joint;
    if votes && leadership.learners.is_empty() {
        return None;
    }
    let there = |node: &NodeId| leadership.voters.contains(node) || leadership.learners.contains(node);
    if let Some(missing) = goal.iter().find(|node| !there(node)) {
        return Some(Step::Add(*missing));
    }
    if !votes {
        let replicas = replicas();
        let caught_up = |node: &NodeId| {
            leadership.voters.contains(node)
                || replicas.iter().any(|r| r.node == *node && r.matched.is_some() && r.lag < CAUGHT_UP)
        };
        return goal.iter().all(caught_up).then_some(Step::Vote(goal));
    }
    leadership.learners.iter().find(|node| !goal.contains(node)).map(|node| Step::Remove(*node))
}

/// A learner that is fewer entries behind may vote.
const CAUGHT_UP: u64 = 256;

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::LogIndex;

    fn nodes<const N: usize>(ids: [u32; N]) -> BTreeSet<NodeId> {
        ids.map(NodeId).into()
    }

    #[test]
    fn replicas_change_step_by_step_and_no_change_stays_half_done() {
        let wanted = Wanted { replicas: [1, 2, 4].map(NodeId).to_vec(), initial: false };
        let lags = |lag| {
            move || vec![ReplicaStatus { node: NodeId(4), matched: Some(LogIndex(9)), lag, voter: false }]
        };
        let mut now = Leadership { voters: nodes([1, 2, 3]), ..Leadership::default() };
        assert_eq!(next_step(&now, lags(0), &wanted), Some(Step::Add(NodeId(4))));
        now.learners = nodes([4]);
        assert_eq!(next_step(&now, lags(CAUGHT_UP), &wanted), None, "it lags");
        assert_eq!(next_step(&now, lags(0), &wanted), Some(Step::Vote(nodes([1, 2, 4]))));
        // The old voters and the new, whichever they are.
        now = Leadership { voters: nodes([1, 2, 3, 4]), joint: true, ..Leadership::default() };
        assert_eq!(next_step(&now, lags(0), &wanted), Some(Step::Vote(nodes([1, 2, 4]))));
        now.voters = nodes([1, 2, 4]);
        assert_eq!(next_step(&now, lags(0), &wanted), Some(Step::Vote(nodes([1, 2, 4]))));
        now.joint = false;
        assert_eq!(next_step(&now, lags(0), &wanted), None);
        now.learners = nodes([3]);
        assert_eq!(next_step(&now, lags(0), &wanted), Some(Step::Remove(NodeId(3))));
    }
}
