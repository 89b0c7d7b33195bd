//! The task that keeps the routing table current. It applies the changes of the controller and of the leaders.

use super::Core;
use crate::routes::{Node, Routes, Source};
use crate::telemetry::events::kind;
use flotilla_raft::{Host, KnownLeaders};
use flotilla_types::{NodeId, ShardId, Term};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The whole table is derived again this often, which bounds the effect of a missed notification.
const REBUILD_EVERY: Duration = Duration::from_secs(60);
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
        let mut rebuilt_at = self.clock.monotonic();
        loop {
            tokio::select! {
                changed = intent.changed() => if changed.is_err() { return },
                () = self.notices.leaders.notified() => {}
                () = tokio::time::sleep(LOOK_EVERY) => {}
            }
            // A forced recovery restarts the replica.
            if controller.is_stopped()
                && let Some(restarted) = serving.host.shard(ShardId::CONTROLLER)
            {
                intent = restarted.watch_progress();
                self.rebuild_routes();
                controller = restarted;
            }
            intent.mark_unchanged();
            let started = self.clock.monotonic();
            if started.since(rebuilt_at) >= REBUILD_EVERY {
                rebuilt_at = started;
                self.rebuild_routes();
            } else {
                self.update_routes(false);
            }
            let gap = self.clock.monotonic().since(started) * GAP_PER_BUILD;
            tokio::time::sleep(gap.clamp(GAP, GAP_MAX)).await;
        }
    }

    /// Derives the whole table, and publishes it if anything has changed.
    pub(crate) fn rebuild_routes(&self) {
        self.update_routes(true);
    }

    fn update_routes(&self, is_rebuild: bool) {
        let Ok(serving) = self.serving() else { return };
        let Some(controller) = serving.host.shard(ShardId::CONTROLLER) else { return };
        let (before, known) = (self.routes(), serving.host.known_leaders());
        let changed_leaders = self.notices.leaders.take();
        let source = Source {
            leader: &|shard| self.known_leader(&serving.host, &known, shard),
            changed_leaders: (!is_rebuild).then_some(&changed_leaders),
            online: &|node| self.is_online(node),
            retirement: *self.notices.found_retirement.lock(),
        };
        let mut routes = controller.read(|shard| {
            let controller = shard.controller().filter(|controller| self.includes_registration(controller));
            controller.map(|controller| before.updated(controller, &source)).unwrap_or_default()
        });
        if routes.nodes.is_empty() {
            // Not set up yet: at least the configured nodes are known.
            routes.nodes = Arc::new(self.initial_nodes());
        }
        routes.retirement = routes.retirement.or(source.retirement);
        if !routes.is_unchanged_since(&before) {
            serving.host.set_frozen(routes.retirement.is_some_and(|retirement| retirement.is_frozen()));
            let intent_changed = routes.version != before.version;
            if !Arc::ptr_eq(&routes.schemas, &before.schemas) {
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

    /// The leader that the nodes have reported, or the one that the local replica knows if its term is later.
    fn known_leader(&self, host: &Host, known: &watch::Receiver<KnownLeaders>, id: ShardId) -> Leader {
        let (reported, shard) = (known.borrow().get(&id).copied(), host.shard(id));
        let own = shard.as_ref().and_then(|shard| shard.known_leader());
        let leader = own.into_iter().chain(reported).max_by_key(|(_, term)| *term);
        // A node that is cut off cannot know the controller's leader. Readiness and clients go by that.
        let is_cut_off =
            |leader| !self.is_online(leader) && shard.is_some_and(|shard| !shard.reaches_majority());
        leader.filter(|(leader, _)| id != ShardId::CONTROLLER || !is_cut_off(*leader))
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
        for name in now.topics.changed_since(&before.topics) {
            let (old, Some(topic)) = (before.topics.get(name), now.topics.get(name)) else { continue };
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
        let leaders = &routes.topics.totals().leaders;
        let led = leaders.get(&self.info.id).copied().unwrap_or(0);
        let is_online =
            |node: &NodeId| *node == self.info.id || routes.nodes.get(node).is_some_and(|node| node.online);
        let served: usize = leaders.iter().filter(|(node, _)| is_online(node)).map(|(_, count)| count).sum();
        let leaderless = routes.partition_count() - served;
        // The other nodes may have elected leaders that an isolated node does not know.
        let is_isolated = self.is_isolated_with(routes);
        self.metrics.isolated.set(i64::from(is_isolated));
        self.metrics.leaderless_partitions.set(if is_isolated { 0 } else { leaderless as i64 });
        self.metrics.leaders.set(led as i64);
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
