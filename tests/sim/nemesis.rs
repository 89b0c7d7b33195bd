//! What is done to the cluster: one fault after the other, drawn from the seed, some at once.

use crate::calls::Caller;
use crate::cluster::{Cluster, End};
use crate::losses;
use crate::moves;
use crate::nodes;
use crate::record::Record;
use crate::scenario::Scenario;
use flotilla_broker::Context;
use flotilla_tests::dice::Dice;
use flotilla_tests::history::{Operation, Stage};
use flotilla_types::{NodeId, PartitionId, ShardId, TopicName};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The first process number of a scenario.
const FIRST_SCENARIO: u32 = 2_000_000;

/// Every kind of fault. The changes of nodes must be last, because only some seeds draw them.
pub fn kinds() -> Vec<&'static str> {
    [KINDS, moves::KINDS, losses::KINDS, nodes::KINDS].concat()
}

/// The kinds of faults in this file.
const KINDS: &[&str] = &[
    "kill",
    "power cut",
    "power cut of all",
    "stop in order",
    "isolate",
    "one way",
    "halves",
    "ring",
    "slow link",
    "loss",
    "reset",
    "slow disk",
    "failed sync",
    "full disk",
    "bad reads",
    "clock jump",
    "hand over",
    "kill leader",
    "delayed responses",
];

/// A fault that stays until it is undone.
#[derive(Clone, Debug)]
enum Undo {
    Start(NodeId),
    Join(Vec<(NodeId, NodeId)>),
    Speed(NodeId, NodeId),
    Loss,
    Room(NodeId),
    Reads(NodeId),
}

/// Makes the faults.
pub struct Nemesis {
    /// To whom.
    pub cluster: Arc<Cluster>,
    /// Where it is told.
    pub record: Arc<Record>,
    /// A topic whose leaders it likes.
    pub topic: TopicName,
    dice: Dice,
    pending: Vec<(Instant, Undo)>,
    /// Includes those that have finished.
    scenarios: JoinSet<()>,
}

impl Nemesis {
    /// Has done nothing yet.
    pub fn new(cluster: Arc<Cluster>, record: Arc<Record>, topic: TopicName) -> Self {
        let dice = Dice::new(cluster.params.seed ^ 0x4e3e_5150);
        Self { cluster, record, topic, dice, pending: Vec::new(), scenarios: JoinSet::new() }
    }

    /// Does things for so long, then undoes them all.
    pub async fn run(mut self, lasts: Duration) {
        let params = self.cluster.params.clone();
        let kinds = kinds();
        let end = crate::clock::now() + lasts;
        let mut next = crate::clock::now();
        while crate::clock::now() < end {
            if crate::clock::now() >= next {
                let kind = kinds[self.dice.one_of(&params.faults)];
                self.strike(kind).await;
                let (least, most) = params.fault_gap_ms;
                next = crate::clock::now() + Duration::from_millis(self.dice.between(least, most));
            }
            let due = |(at, _): &mut (Instant, Undo)| *at <= crate::clock::now();
            let due: Vec<_> = self.pending.extract_if(.., due).collect();
            for (_, undo) in due {
                self.undo(undo);
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        self.heal().await;
    }

    async fn heal(&mut self) {
        self.scenarios.shutdown().await;
        self.cluster.roster.heal();
        for (_, undo) in std::mem::take(&mut self.pending) {
            self.undo(undo);
        }
        self.cluster.net.heal();
        for id in self.cluster.ids() {
            self.cluster.disk(id).heal();
            self.cluster.start_node(id);
        }
        self.cluster.await_started().await;
        crate::builds::upgrade_all(&self.cluster).await;
        self.check_broken();
        losses::recover(&self.cluster).await;
        self.cluster.trace.note(format_args!("healed"));
        self.record.add(u32::MAX, Stage::Ok, Operation::Healed {});
    }

    /// A damaged read must not stop a shard.
    fn check_broken(&self) {
        for id in self.cluster.ids() {
            let Some((broker, host)) = self.cluster.running(id) else { continue };
            let broken = host.shards().iter().find_map(|shard| Some((shard.id(), shard.broken()?)));
            let broken = broken.or_else(|| broker.controller_error().map(|why| (ShardId::CONTROLLER, why)));
            if let Some((shard, why)) = broken {
                self.cluster.find(format!("shard {shard} broke on node {id}: {why}"));
            }
        }
    }

    fn scenario(&self, kind: &'static str) -> Scenario {
        let caller = Caller::new(&self.cluster, FIRST_SCENARIO + self.scenarios.len() as u32);
        Scenario { cluster: self.cluster.clone(), caller, record: self.record.clone(), kind }
    }

    fn tell(&self, kind: &'static str, what: &str) {
        self.cluster.trace.fault(kind);
        self.record.add(u32::MAX, Stage::Ok, Operation::Fault { what: format!("{kind}: {what}") });
    }

    fn later(&mut self, undo: Undo) {
        let most = self.cluster.params.fault_ms;
        let at = crate::clock::now() + Duration::from_millis(self.dice.between(50, most));
        self.pending.push((at, undo));
    }

    fn any(&mut self) -> NodeId {
        let ids = self.cluster.ids();
        self.dice.one_of(&ids)
    }

    fn another(&mut self, than: NodeId) -> NodeId {
        let ids: Vec<NodeId> = self.cluster.ids().into_iter().filter(|id| *id != than).collect();
        self.dice.one_of(&ids)
    }

    /// The leader of the first partition, as any node knows it.
    fn leader(&mut self) -> NodeId {
        let known = self.cluster.ids().into_iter().find_map(|id| {
            let (broker, _) = self.cluster.running(id)?;
            let routes = broker.routes();
            let (_, placed) = routes.find(&self.topic, PartitionId(0), None).ok()?;
            placed.leader.map(|(node, _)| node)
        });
        known.unwrap_or(NodeId(1))
    }

    async fn strike(&mut self, kind: &'static str) {
        let node = self.any();
        let other = self.another(node);
        match kind {
            "kill" | "kill leader" | "power cut" => {
                let node = if kind == "kill leader" { self.leader() } else { node };
                let end = if kind == "power cut" { End::Power } else { End::Process };
                if self.cluster.end(node, end) {
                    self.tell(kind, &format!("node {node}"));
                    self.later(Undo::Start(node));
                }
            }
            "power cut of all" => {
                self.tell(kind, "every node");
                self.cluster.trace.sometimes("all nodes were gone at once", 1);
                for id in self.cluster.ids() {
                    if self.cluster.end(id, End::Power) {
                        self.later(Undo::Start(id));
                    }
                }
            }
            "stop in order" => {
                self.tell(kind, &format!("node {node}"));
                self.cluster.stop_in_order(node).await;
                self.later(Undo::Start(node));
            }
            "isolate" => {
                let others = self.cluster.ids().into_iter().filter(|id| *id != node);
                self.cut(kind, others.flat_map(|id| [(node, id), (id, node)]).collect());
            }
            "one way" => self.cut(kind, vec![(node, other)]),
            "halves" => {
                let ids = self.cluster.ids();
                let of = |id: NodeId| id.get() % 2;
                let across = ids.iter().flat_map(|a| ids.iter().map(move |b| (*a, *b)));
                self.cut(kind, across.filter(|(a, b)| a != b && of(*a) != of(*b)).collect());
            }
            "ring" => {
                // Each hears its neighbours only.
                let ids = self.cluster.ids();
                let count = ids.len();
                let near = |a: usize, b: usize| (a + 1) % count == b || (b + 1) % count == a;
                let mut ways = Vec::new();
                for a in 0..count {
                    ways.extend((0..count).filter(|b| *b != a && !near(a, *b)).map(|b| (ids[a], ids[b])));
                }
                if !ways.is_empty() {
                    self.cut(kind, ways);
                }
            }
            "slow link" => {
                let by = Duration::from_millis(self.dice.between(20, 1200));
                self.tell(kind, &format!("{node} to {other} takes {} ms more", by.as_millis()));
                self.cluster.net.slow(node, other, by);
                self.later(Undo::Speed(node, other));
            }
            "delayed responses" => self.delay_responses(kind).await,
            "loss" => {
                let lost = self.dice.one_of(&[5, 50, 200]);
                self.tell(kind, &format!("{lost} of 1000 frames"));
                self.cluster.net.lose(lost);
                self.later(Undo::Loss);
            }
            "reset" => {
                self.tell(kind, &format!("between {node} and {other}"));
                self.cluster.net.reset(node, other);
            }
            "slow disk" => {
                let by = Duration::from_millis(self.dice.between(20, 1500));
                let lasts = Duration::from_millis(self.dice.between(100, self.cluster.params.fault_ms));
                self.tell(kind, &format!("node {node}: {} ms more", by.as_millis()));
                self.cluster.disk(node).slow(by, lasts);
            }
            "failed sync" => {
                self.tell(kind, &format!("node {node}"));
                self.cluster.disk(node).fail();
            }
            "full disk" => {
                let free = self.dice.one_of(&[1, 7]);
                self.tell(kind, &format!("node {node}: {free} % free"));
                self.cluster.trace.sometimes("a disk was full", 1);
                self.cluster.disk(node).fill(Some(free));
                self.later(Undo::Room(node));
            }
            "bad reads" => {
                let one_of = self.dice.one_of(&[2, 20]);
                self.tell(kind, &format!("node {node}: one of {one_of}"));
                self.cluster.disk(node).damage_reads(one_of);
                self.later(Undo::Reads(node));
            }
            "clock jump" => {
                let by_ms = self.dice.between(0, 7_200_000) as i64 - 3_600_000;
                self.tell(kind, &format!("node {node}: {by_ms} ms"));
                self.cluster.trace.sometimes("a wall clock jumped", 1);
                self.cluster.jump(node, by_ms);
            }
            "hand over" => self.hand_over(other),
            _ if moves::KINDS.contains(&kind) => {
                let scenario = self.scenario(kind);
                self.scenarios.spawn(moves::run(scenario));
            }
            _ if losses::KINDS.contains(&kind) => {
                let scenario = self.scenario(kind);
                self.scenarios.spawn(losses::run(scenario));
            }
            _ if nodes::KINDS.contains(&kind) => {
                let scenario = self.scenario(kind);
                self.scenarios.spawn(nodes::run(scenario));
            }
            _ => unreachable!("{kind} is one of the kinds"),
        }
    }

    /// Responses to a leader are delayed for longer than an election, and arrive after it has been deposed.
    async fn delay_responses(&mut self, kind: &'static str) {
        let leader = self.leader();
        let peers: Vec<NodeId> = self.cluster.ids().into_iter().filter(|id| *id != leader).collect();
        for peer in &peers {
            let delay = Duration::from_millis(self.dice.between(2500, 5000));
            self.cluster.net.slow(*peer, leader, delay);
            self.pending.push((crate::clock::now() + delay, Undo::Speed(*peer, leader)));
        }
        tokio::time::sleep(Duration::from_millis(self.dice.between(50, 500))).await;
        self.cut(kind, peers.into_iter().map(|peer| (leader, peer)).collect());
    }

    #[expect(clippy::disallowed_methods, reason = "nobody waits for it")]
    fn hand_over(&mut self, to: NodeId) {
        let Some((broker, _)) = self.cluster.running(to) else { return };
        self.tell("hand over", &format!("to node {to}"));
        let (topic, trace) = (self.topic.clone(), self.cluster.trace.clone());
        tokio::spawn(async move {
            let moved =
                broker.transfer_leadership(&Context::internal(), &topic, PartitionId(0), Some(to)).await;
            trace.sometimes("leadership was handed over", u64::from(moved.is_ok()));
        });
    }

    fn cut(&mut self, kind: &'static str, ways: Vec<(NodeId, NodeId)>) {
        let shown: Vec<String> = ways.iter().map(|(from, to)| format!("{from} to {to}")).collect();
        self.tell(kind, &shown.join(", "));
        ways.iter().for_each(|(from, to)| self.cluster.net.cut(*from, *to));
        self.later(Undo::Join(ways));
    }

    /// Must not block, because a start can depend on a later undo. See [`Cluster::start_node`].
    fn undo(&self, undo: Undo) {
        self.cluster.trace.note(format_args!("undone: {undo:?}"));
        match undo {
            Undo::Start(node) => self.cluster.start_node(node),
            Undo::Join(ways) => ways.iter().for_each(|(from, to)| self.cluster.net.join(*from, *to)),
            Undo::Speed(from, to) => self.cluster.net.slow(from, to, Duration::ZERO),
            Undo::Loss => self.cluster.net.lose(0),
            Undo::Room(node) => self.cluster.disk(node).fill(None),
            Undo::Reads(node) => {
                self.cluster.disk(node).damage_reads(0);
                self.check_broken();
            }
        }
    }
}
