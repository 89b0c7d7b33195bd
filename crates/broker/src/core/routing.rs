//! The task that keeps the table of routes true: it wakes when intent or a leader changes, and now and then.

use super::Core;
use crate::routes::{Node, Routes, Source};
use crate::telemetry::events::kind;
use flotilla_machine::controller::{Controller, ReplicaSet};
use flotilla_raft::KnownLeaders;
use flotilla_types::{NodeId, ShardId, Term};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

/// Peers coming and going are noticed at least this often.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A burst of changes makes one table.
const GAP: Duration = Duration::from_millis(5);
/// The gap is at least this many times as long as the last build, so that building takes a bounded share of a CPU.
const GAP_PER_BUILD: u32 = 4;
const GAP_MAX: Duration = Duration::from_millis(250);

type Leader = Option<(NodeId, Term)>;

impl Core {
    pub(crate) async fn keep_routes(self: Arc<Self>) {
        let Ok(serving) = self.serving().cloned() else { return };
        let Some(mut controller) = serving.host.shard(ShardId::CONTROLLER) else { return };
        let mut intent = controller.watch_progress();
        let mut leaders = serving.host.known_leaders();
        loop {
            tokio::select! {
                changed = intent.changed() => if changed.is_err() { return },
                changed = leaders.changed() => if changed.is_err() { return },
                () = self.notices.leaders_changed.notified() => {}
                () = tokio::time::sleep(LOOK_EVERY) => {}
            }
            // A forced recovery restarts the replica.
            if controller.is_stopped()
                && let Some(restarted) = serving.host.shard(ShardId::CONTROLLER)
            {
                intent = restarted.watch_progress();
                controller = restarted;
            }
            intent.mark_unchanged();
            leaders.mark_unchanged();
            let started = self.clock.monotonic();
            self.rebuild_routes();
            let gap = self.clock.monotonic().since(started) * GAP_PER_BUILD;
            tokio::time::sleep(gap.clamp(GAP, GAP_MAX)).await;
        }
    }

    /// Publishes a new table, if anything changed.
    pub(crate) fn rebuild_routes(&self) {
        let Ok(serving) = self.serving() else { return };
        let Some(controller) = serving.host.shard(ShardId::CONTROLLER) else { return };
        let mut leaders = self.leaders();
        let before = self.routes();
        let online = |node| self.is_online(node);
        let mut routes = controller.read(|shard| {
            shard
                .controller()
                .filter(|controller| self.includes_registration(controller))
                .map(|controller| {
                    remove_stale_leaders(&mut leaders, controller);
                    Routes::build(&before, controller, &Source { leaders: &leaders, online: &online })
                })
                .unwrap_or_default()
        });
        if routes.nodes.is_empty() {
            // Not set up yet: at least the configured nodes are known.
            routes.nodes = Arc::new(self.initial_nodes());
        }
        if routes != *before {
            let intent_changed = routes.version != before.version;
            if routes.schemas != before.schemas {
                self.metrics.schemas.set(routes.schemas.definitions().len() as i64);
                self.metrics.schema_registry_bytes.set(routes.schemas.bytes() as i64);
            }
            self.note_leaders(&routes);
            self.tell_leaders(&before, &routes);
            self.publish(Arc::new(routes));
            self.record_healing();
            if intent_changed {
                self.intent_changed.notify_one();
                self.topics_changed.notify_one();
            }
        }
    }

    fn publish(&self, routes: Arc<Routes>) {
        self.routes.store(routes.clone());
        self.published.send_replace(routes);
    }

    /// The table of a node that serves no data: the configured nodes.
    pub(crate) fn publish_initial_routes(&self) {
        let nodes = Arc::new(self.initial_nodes());
        let routes = Routes { cluster: Some(self.info.cluster), nodes, ..Routes::default() };
        self.publish(Arc::new(routes));
    }

    fn initial_nodes(&self) -> BTreeMap<NodeId, Node> {
        self.info.initial.iter().map(|spec| (spec.id, self.node_of(spec))).collect()
    }

    /// What nodes tell, and what the shards of this node know themselves; the later term counts.
    fn leaders(&self) -> KnownLeaders {
        let Ok(serving) = self.serving() else { return KnownLeaders::default() };
        let mut leaders = KnownLeaders::clone(&serving.host.known_leaders().borrow());
        for shard in serving.host.shards() {
            if let Some((node, term)) = shard.known_leader() {
                let known = leaders.entry(shard.id()).or_insert((node, term));
                if term > known.1 {
                    *known = (node, term);
                }
            }
        }
        // A node that is cut off cannot know the controller's leader. Readiness and clients go by that.
        let is_cut_off = |leader: NodeId| {
            let controller = serving.host.shard(ShardId::CONTROLLER);
            !self.is_online(leader) && controller.is_some_and(|shard| !shard.reaches_majority())
        };
        if leaders.get(&ShardId::CONTROLLER).is_some_and(|(leader, _)| is_cut_off(*leader)) {
            leaders.remove(&ShardId::CONTROLLER);
        }
        leaders
    }

    /// An event for every shard that this node leads since the last table. Each node tells of its own, so that
    /// the cluster tells once.
    fn tell_leaders(&self, before: &Routes, now: &Routes) {
        let tell =
            |shard: ShardId, what: &str, (was, is): (Leader, Leader), mut more: Vec<(String, String)>| {
                let Some((node, term)) = is.filter(|(node, _)| *node == self.info.id && was != is) else {
                    return;
                };
                let mut attributes = vec![
                    ("shard".to_owned(), shard.to_string()),
                    ("leader".to_owned(), node.to_string()),
                    ("term".to_owned(), term.to_string()),
                ];
                attributes.append(&mut more);
                let mut message = format!("{what}: led by node {node} in term {term}");
                if let Some((node, _)) = was.filter(|(was, _)| *was != node) {
                    attributes.push(("previous".to_owned(), node.to_string()));
                    let _ = write!(message, ", previously by node {node}");
                }
                self.publish_event(self.clock.wall(), kind::LEADER_CHANGE, message, attributes);
            };
        let leaders = (before.controller, now.controller);
        tell(ShardId::CONTROLLER, "controller", leaders, vec![("role".to_owned(), "controller".to_owned())]);
        for (number, placed) in now.coordinators.iter().enumerate() {
            let was = before.coordinators.get(number).and_then(|placed| placed.leader);
            let role = vec![("role".to_owned(), "coordinator".to_owned())];
            tell(placed.shard, &format!("coordinator {}", placed.shard), (was, placed.leader), role);
        }
        for (name, topic) in &now.topics {
            let old = before.topics.get(name);
            if old.is_some_and(|old| Arc::ptr_eq(old, topic)) {
                continue;
            }
            for (number, placed) in topic.partitions.iter().enumerate() {
                let was =
                    old.and_then(|old| old.partitions.get(number)).filter(|was| was.shard == placed.shard);
                let leaders = (was.and_then(|was| was.leader), placed.leader);
                if leaders.0 == leaders.1 {
                    continue;
                }
                let attributes = vec![
                    ("role".to_owned(), "partition".to_owned()),
                    ("topic".to_owned(), name.to_string()),
                    ("partition".to_owned(), number.to_string()),
                ];
                tell(placed.shard, &format!("partition {name}/{number}"), leaders, attributes);
            }
        }
    }

    fn note_leaders(&self, routes: &Routes) {
        let (mut leaderless, mut led) = (0, 0);
        for (_, _, partition) in routes.partitions() {
            match partition.leader {
                Some((node, _)) if node == self.info.id => led += 1,
                // The last one that is known counts only if it is there.
                Some((node, _)) if routes.nodes.get(&node).is_some_and(|node| node.online) => {}
                _ => leaderless += 1,
            }
        }
        // The other nodes may have elected leaders that an isolated node does not know.
        let is_isolated = self.is_isolated_with(routes);
        self.metrics.isolated.set(i64::from(is_isolated));
        self.metrics.leaderless_partitions.set(if is_isolated { 0 } else { leaderless });
        self.metrics.leaders.set(led);
    }

    fn record_healing(&self) {
        let lost = self.routes.load().healing.values().filter(|shard| shard.is_lost).count();
        self.metrics.lost_shards.set(lost as i64);
        self.metrics.rebuilding_replicas.set(self.rebuilding_replicas() as i64);
    }

    /// Whether the shard has no majority without its lost replicas. Its remaining replicas may still name a leader.
    pub(crate) fn is_lost(&self, shard: ShardId) -> bool {
        self.routes.load().healing.get(&shard).is_some_and(|shard| shard.is_lost)
    }
}

/// Removes leaders that cannot serve since a store was replaced. Only an election would replace them, and their nodes
/// are online. The controller is exempt: it had a leader when it registered the store.
fn remove_stale_leaders(leaders: &mut KnownLeaders, controller: &Controller) {
    for (shard, set) in controller.replica_sets() {
        if *shard != ShardId::CONTROLLER && leaders.get(shard).is_some_and(|(node, _)| is_stale(set, *node)) {
            leaders.remove(shard);
        }
    }
}

fn is_stale(set: &ReplicaSet, leader: NodeId) -> bool {
    let is_lost =
        set.members.iter().any(|member| member.id.node == leader && member.is_voter && member.is_lost());
    is_lost || set.has_lost_majority()
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::StoreId;

    #[test]
    fn a_leader_is_stale_while_its_replica_or_its_majority_is_lost() {
        let (first, second) = (StoreId::from_number(1), StoreId::from_number(2));
        // The replicas, and the nodes that cannot be the leader after node 1 has lost its store.
        for (replicas, stale) in [(1, vec![1]), (2, vec![1, 2]), (3, vec![1])] {
            let stale_in = |set: &ReplicaSet| -> Vec<u32> {
                (1..=replicas).filter(|node| is_stale(set, NodeId(*node))).collect()
            };
            let mut set = ReplicaSet::new((1..=replicas).map(NodeId).collect());
            assert!(stale_in(&set).is_empty());
            set.replace_store(NodeId(1), first, None);
            assert_eq!(stale_in(&set), stale);
            set.replace_store(NodeId(1), second, Some(first));
            assert!(stale_in(&set).is_empty(), "the first store has returned");
        }
    }
}
