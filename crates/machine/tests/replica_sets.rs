//! Moves and replaced stores in the controller: generations, reports, and when a replica may be deleted.
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

mod harness;

use flotilla_machine::controller::{
    CLUSTER_FEATURE, Command as C, Controller, MembershipReport, NodeSpec, Outcome as O, Refusal, ReplicaSet,
};
use flotilla_machine::{Command, Kind, Outcome, Shard};
use flotilla_types::topic::TopicConfig;
use flotilla_types::{
    ClusterId, FeatureLevel, Generation, LogIndex, NodeId, ReplicaId, ShardId, StoreId, TopicName,
};
use harness::Checked;
use std::collections::{BTreeMap, BTreeSet};

const PARTITION: ShardId = ShardId::FIRST_PARTITION;
const COORDINATOR: ShardId = ShardId(1);

fn nodes(ids: &[u32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn store(number: u128) -> StoreId {
    StoreId::from_number(number)
}

/// Parses `1,2,4#1`.
fn ids(text: &str) -> BTreeSet<ReplicaId> {
    let id = |id: &str| {
        let (node, generation) = id.split_once('#').unwrap_or((id, "0"));
        ReplicaId { node: NodeId(node.parse().unwrap()), generation: Generation(generation.parse().unwrap()) }
    };
    text.split_terminator(',').map(id).collect()
}

/// Five nodes, with a coordinator and a partition on the first three.
struct Cluster(Checked);

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self(Checked::new(Kind::Controller));
        let spec =
            |id| NodeSpec { id, peer: format!("n{id}:7501"), client: format!("n{id}:7401"), rack: None };
        let specs = nodes(&[1, 2, 3, 4, 5]).into_iter().map(spec).collect();
        cluster.apply(C::Bootstrap { cluster: ClusterId::from_number(1), nodes: specs });
        cluster.apply(C::SetFeature {
            name: CLUSTER_FEATURE.to_owned(),
            level: FeatureLevel::GENERATIONS.get(),
        });
        cluster.apply(C::RegisterNode { node: spec(NodeId(2)), store: store(1) });
        cluster.apply(C::PlaceCoordinators { placement: vec![nodes(&[1, 2, 3])], now: 0 });
        cluster.apply(C::CreateTopic {
            name: TopicName::new("orders").unwrap(),
            config: TopicConfig::default(),
            labels: BTreeMap::new(),
            placement: vec![nodes(&[1, 2, 3])],
            now: 0,
            request: 1,
        });
        cluster
    }

    /// Also checks that the command and the resulting state survive their encoding.
    fn apply(&mut self, command: C) -> O {
        let command = Command::Controller(command);
        assert_eq!(Command::decode(&command.encode()).unwrap(), command);
        let Outcome::Controller(outcome) = self.0.apply(&command).unwrap().outcome else {
            panic!("no outcome")
        };
        let loaded = Shard::load(Kind::Controller, &self.0.shard.rows()).unwrap();
        assert_eq!(loaded.controller(), Some(self.controller()));
        outcome
    }

    fn controller(&self) -> &Controller {
        self.0.shard.controller().unwrap()
    }

    fn set(&self, shard: ShardId) -> &ReplicaSet {
        &self.controller().replica_sets()[&shard]
    }

    fn move_to(&mut self, shard: ShardId, to: &[u32]) {
        let from = self.controller().placement(shard).unwrap();
        assert_eq!(self.apply(C::MoveReplicas { shard, from, to: nodes(to) }), O::ReplicasPlaced { shard });
        assert_eq!(self.controller().placement(shard), Some(nodes(to)));
    }

    fn report_at(&mut self, shard: ShardId, version: LogIndex, voters: &str, learners: &str) {
        let reports = vec![MembershipReport { shard, version, voters: ids(voters), learners: ids(learners) }];
        self.apply(C::ReportMembership { reports });
    }

    fn report(&mut self, shard: ShardId, voters: &str, learners: &str) {
        self.report_at(shard, self.set(shard).version, voters, learners);
    }

    /// Gives node 2 another store. The one that it replaces had synced batch 100.
    fn replace(&mut self, number: u128, last_batch: Option<u64>) -> O {
        self.apply(C::ReplaceStore { node: NodeId(2), store: store(number), last_batch, replaced_batch: 100 })
    }

    fn has_removed(&self, shard: ShardId, id: &str) -> bool {
        self.set(shard).has_removed(ids(id).pop_first().unwrap())
    }
}

#[test]
fn a_replica_is_removed_only_by_a_report_and_returns_under_a_new_generation() {
    for shard in [PARTITION, COORDINATOR] {
        let mut cluster = Cluster::new();
        cluster.move_to(shard, &[4, 1, 2]);
        assert_eq!(cluster.set(shard).target(), ids("1,2,4#1"));
        cluster.report(shard, "1,2,3", "4#1");
        assert!(cluster.set(shard).is_moving && !cluster.has_removed(shard, "3"));
        cluster.report(shard, "1,2,4#1", "");
        assert!(!cluster.set(shard).is_moving && cluster.has_removed(shard, "3"));

        cluster.move_to(shard, &[3]);
        assert_eq!(cluster.set(shard).target(), ids("3#2"));
        assert_eq!(cluster.set(shard).founders, nodes(&[1, 2, 3]));
        assert!(cluster.has_removed(shard, "3") && !cluster.has_removed(shard, "3#2"));
        assert!(!cluster.has_removed(shard, "5#3"), "a later generation belongs to a later state");
    }
}

#[test]
fn a_move_back_keeps_the_generation_and_ignores_earlier_reports() {
    let mut cluster = Cluster::new();
    cluster.move_to(PARTITION, &[1, 2]);
    let version = cluster.set(PARTITION).version;
    cluster.move_to(PARTITION, &[1, 2, 3]);
    cluster.report_at(PARTITION, version, "1,2", "");
    assert_eq!(cluster.set(PARTITION).target(), ids("1,2,3"));
    assert!(cluster.set(PARTITION).is_moving, "the leader may have removed the replica already");
    cluster.report(PARTITION, "1,2,3", "");
    assert!(!cluster.set(PARTITION).is_moving);
}

#[test]
fn invalid_and_outdated_moves_are_refused() {
    let mut cluster = Cluster::new();
    let of = |shard, from: &[u32], to: &[u32]| C::MoveReplicas { shard, from: nodes(from), to: nodes(to) };
    let reorder = |to: &[u32]| C::PlaceReplicas { shard: PARTITION, from: None, replicas: nodes(to) };
    let changed = Refusal::PlacementChanged { shard: PARTITION }.to_string();
    for (command, why) in [
        (of(PARTITION, &[1, 2, 4], &[5]), &*changed),
        (of(PARTITION, &[1, 2, 3], &[9]), "node 9 is unknown"),
        (of(PARTITION, &[1, 2, 3], &[]), "replicas is [], expected 1 to 7 different nodes"),
        (of(COORDINATOR, &[1, 2, 3], &[4, 4]), "replicas is [4, 4], expected 1 to 7 different nodes"),
        (of(ShardId(2000), &[1], &[2]), "shard 2000 is not a placed partition"),
        (reorder(&[1, 2, 4]), &*changed),
    ] {
        let O::Refused(refusal) = cluster.apply(command) else { panic!("not refused: {why}") };
        assert_eq!(refusal.to_string(), why);
    }
    assert_eq!(cluster.apply(reorder(&[3, 1, 2])), O::ReplicasPlaced { shard: PARTITION });
    cluster.move_to(PARTITION, &[2, 3, 1]);
    assert!(cluster.controller().replica_sets().is_empty(), "a new order is no move");
}

#[test]
fn a_topic_can_be_deleted_during_a_move() {
    let mut cluster = Cluster::new();
    cluster.move_to(PARTITION, &[4]);
    let version = cluster.set(PARTITION).version;
    let topic = cluster.controller().topics().values().next().unwrap().id;
    cluster.apply(C::DeleteTopic { topic });
    cluster.report_at(PARTITION, version, "4#1", "");
    assert!(cluster.controller().replica_sets().is_empty());
}

#[test]
fn a_new_store_gets_a_new_generation_of_every_kind_of_shard() {
    let mut cluster = Cluster::new();
    let registered = cluster.replace(2, None);
    let epoch = cluster.controller().store_epoch(NodeId(2));
    assert_eq!(registered, O::StoreRegistered { epoch, controller: Generation(1) });
    assert!(epoch > LogIndex(0));
    assert_eq!(cluster.replace(2, None), registered, "a retry changes nothing");
    for (shard, target) in
        [(ShardId::CONTROLLER, "1,2#1,3,4,5"), (COORDINATOR, "1,2#1,3"), (PARTITION, "1,2#1,3")]
    {
        let set = cluster.set(shard);
        assert_eq!(set.target(), ids(target));
        assert_eq!(set.member_on(NodeId(2)).unwrap().id.generation, Generation(1));
        assert!(set.is_moving && !set.has_lost_majority());
    }
}

#[test]
fn a_shard_is_lost_if_half_of_its_voters_are() {
    for (to, voters, is_lost) in
        [(&[2][..], "2", true), (&[1, 2], "1,2", true), (&[1, 2, 3, 4], "1,2,3,4#1", false)]
    {
        let mut cluster = Cluster::new();
        cluster.move_to(PARTITION, to);
        cluster.report(PARTITION, voters, "");
        cluster.replace(2, None);
        assert_eq!(cluster.set(PARTITION).has_lost_majority(), is_lost, "{voters}");
    }
}

#[test]
fn a_store_returns_only_if_it_is_current_and_still_needed() {
    let mut cluster = Cluster::new();
    cluster.replace(2, None);
    cluster.report(ShardId::CONTROLLER, "1,2#1,3,4,5", "");
    cluster.report(COORDINATOR, "1,2#1,3", "");
    assert_eq!(cluster.replace(1, Some(99)), O::StoreOutdated, "an old copy");
    assert_eq!(cluster.replace(9, Some(100)), O::StoreOutdated, "an unknown store");

    assert!(matches!(cluster.replace(1, Some(100)), O::StoreRegistered { controller: Generation(2), .. }));
    assert_eq!(cluster.set(PARTITION).target(), ids("1,2,3"), "its replica was not rebuilt yet");
    assert_eq!(cluster.set(COORDINATOR).target(), ids("1,2#2,3"));
    assert!(cluster.has_removed(COORDINATOR, "2") && !cluster.has_removed(PARTITION, "2"));

    cluster.report(ShardId::CONTROLLER, "1,2#2,3,4,5", "");
    cluster.report(COORDINATOR, "1,2#2,3", "");
    cluster.report(PARTITION, "1,2,3", "");
    assert_eq!(cluster.replace(2, Some(100)), O::StoreOutdated, "no shard needs it any more");
}

#[test]
fn a_leaving_replica_is_not_rebuilt_but_runs_again_if_its_store_returns() {
    let mut cluster = Cluster::new();
    cluster.move_to(PARTITION, &[4]);
    cluster.replace(2, None);
    assert_eq!(cluster.set(PARTITION).member_on(NodeId(2)), None);
    cluster.replace(1, Some(100));
    assert_eq!(cluster.set(PARTITION).member_on(NodeId(2)).unwrap().id, ReplicaId::first(NodeId(2)));
    assert_eq!(cluster.set(PARTITION).target(), ids("4#1"));
}
