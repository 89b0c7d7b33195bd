//! Joins, drains and removals in the controller, its voters, and the records of moves.

use crate::harness::cluster::{COORDINATOR, Cluster, PARTITION, ids, nodes, spec, store};
use flotilla_machine::controller::NodeState::{Active, Approved, Draining, Removed, Removing};
use flotilla_machine::controller::{
    Command as C, Move, MoveReason, NodeSpec, NodeState, OldCommand, Outcome as O, PlannedMove,
};
use flotilla_types::{Generation, NodeId, ShardId};

const CONTROLLER: ShardId = ShardId::CONTROLLER;

fn join(node: u32, number: u128) -> C {
    C::JoinNode { node: spec(NodeId(node)), store: store(number) }
}

fn set_state(of: &[u32], state: NodeState) -> C {
    C::SetNodeState { nodes: nodes(of), state }
}

fn remove(node: u32) -> C {
    C::RemoveNode { node: NodeId(node) }
}

fn select(voters: &[u32]) -> C {
    C::PlaceController { voters: nodes(voters) }
}

fn planned(shard: ShardId, from: &[u32], to: &[u32], reason: MoveReason) -> PlannedMove {
    PlannedMove { shard, from: nodes(from), to: nodes(to), reason }
}

fn start(moves: &[PlannedMove]) -> C {
    C::StartMoves { moves: moves.to_vec(), now: 7 }
}

/// Node 6 has joined with store 6, and was removed.
fn with_removed_node() -> Cluster {
    let mut cluster = Cluster::with_node_changes();
    cluster.apply(join(6, 6));
    cluster.report(CONTROLLER, "1,2,3,4,5", "6#1");
    cluster.apply(set_state(&[6], Removing));
    assert_eq!(cluster.apply(remove(6)), O::NodeRetired { node: NodeId(6) });
    cluster.report(CONTROLLER, "1,2,3,4,5", "");
    cluster
}

#[test]
fn a_joined_node_is_an_observer_until_it_is_selected() {
    let mut cluster = Cluster::with_node_changes();
    let joined = cluster.apply_twice(join(6, 6));
    let epoch = cluster.controller().version();
    assert_eq!(joined, O::StoreRegistered { epoch, controller: Generation(1) });
    assert_eq!(cluster.controller().node_state(NodeId(6)), Some(Active));
    assert_eq!(cluster.set(CONTROLLER).founders, nodes(&[1, 2, 3, 4, 5]));
    cluster.report(CONTROLLER, "1,2,3,4,5", "6#1");
    assert!(!cluster.set(CONTROLLER).is_moving);

    cluster.apply(C::Old(OldCommand::UpdateNode {
        node: NodeSpec { peer: "other:7501".to_owned(), ..spec(NodeId(6)) },
    }));
    assert_eq!(cluster.set(CONTROLLER).observers(), ids("6#1"), "a new address does not change the role");

    cluster.apply_twice(select(&[1, 2, 6]));
    assert_eq!(cluster.set(CONTROLLER).target(), ids("1,2,6#1"));
    cluster.report(CONTROLLER, "1,2,6#1", "");
    assert!(cluster.set(CONTROLLER).is_moving, "the former voters must become learners");
    assert!(!cluster.has_removed(CONTROLLER, "3"));
    cluster.report(CONTROLLER, "1,2,6#1", "3,4,5");
    assert!(!cluster.set(CONTROLLER).is_moving);
}

#[test]
fn an_observer_heals_as_an_observer() {
    let mut cluster = Cluster::with_node_changes();
    cluster.apply(select(&[1, 3, 4]));
    cluster.report(CONTROLLER, "1,3,4", "2,5");
    assert!(matches!(cluster.replace(2, None), O::StoreRegistered { controller: Generation(1), .. }));
    assert_eq!(cluster.set(CONTROLLER).observers(), ids("2#1,5"));
    assert!(matches!(cluster.replace(1, Some(100)), O::StoreRegistered { controller: Generation(0), .. }));
    assert_eq!(cluster.set(CONTROLLER).observers(), ids("2,5"));
    assert_eq!(cluster.set(CONTROLLER).target(), ids("1,3,4"));
    cluster.report(CONTROLLER, "1,3,4", "2,5");
    assert!(!cluster.set(CONTROLLER).is_moving && cluster.has_removed(CONTROLLER, "2#1"));
}

#[test]
fn a_node_is_removed_only_without_a_vote_and_without_replicas() {
    let mut cluster = Cluster::with_node_changes();
    cluster.apply_twice(set_state(&[3], Draining));
    assert_eq!(cluster.refusal(remove(3)), "node 3 is not being removed");
    cluster.apply_twice(set_state(&[3], Removing));
    let votes = "node 3 may still vote in the controller";
    assert_eq!(cluster.refusal(remove(3)), votes);
    cluster.apply(select(&[1, 2, 4]));
    assert_eq!(cluster.refusal(remove(3)), votes);
    cluster.report(CONTROLLER, "1,2,4", "3,5");

    for (shard, replicas) in [(PARTITION, 2), (COORDINATOR, 1)] {
        cluster.move_to(shard, &[1, 2, 4]);
        cluster.report(shard, "1,2,3", "4#1");
        assert_eq!(cluster.refusal(remove(3)), format!("node 3 still hosts {replicas} replicas"));
        cluster.report(shard, "1,2,4#1", "");
    }
    cluster.apply_twice(C::SetKafkaAddress { node: NodeId(3), address: Some("n3:9092".to_owned()) });
    assert_eq!(cluster.apply_twice(remove(3)), O::NodeRetired { node: NodeId(3) });
    assert!(cluster.controller().kafka_addresses().is_empty());
    let state = cluster.controller();
    assert_eq!((state.node_state(NodeId(3)), state.members()), (Some(Removed), nodes(&[1, 2, 4, 5])));
    assert_eq!(state.removals()[&NodeId(3)], state.version());
    assert_eq!(cluster.set(CONTROLLER).observers(), ids("5"));
    assert!(cluster.set(CONTROLLER).is_moving, "the leader must remove the learner");
}

#[test]
fn a_removed_id_joins_again_with_a_later_epoch_and_generation() {
    for is_approved in [false, true] {
        let mut cluster = with_removed_node();
        let removals = cluster.controller().removals();
        assert!(cluster.controller().store_epoch(NodeId(6)) < removals[&NodeId(6)]);
        if is_approved {
            cluster.apply_twice(set_state(&[6], Approved));
            cluster.apply(remove(6));
            assert_eq!(cluster.controller().node_state(NodeId(6)), Some(Approved), "after a late retry");
        }
        assert_eq!(cluster.refusal(join(6, 6)), "node 6 was removed from the cluster");
        let joined = cluster.apply_twice(join(6, 7));
        let epoch = cluster.controller().version();
        assert_eq!(joined, O::StoreRegistered { epoch, controller: Generation(2) });
        assert_eq!(cluster.controller().node_state(NodeId(6)), Some(Active));
        assert_eq!(cluster.controller().removals(), removals);
        assert_eq!(cluster.refusal(remove(6)), "node 6 is not being removed");
        let old =
            C::ReplaceStore { node: NodeId(6), store: store(6), last_batch: Some(9), replaced_batch: 0 };
        assert_eq!(cluster.apply(old), O::StoreOutdated);
    }
}

#[test]
fn impossible_commands_change_nothing() {
    let mut cluster = with_removed_node();
    cluster.apply(set_state(&[4, 5], Draining));
    let removed = "node 6 was removed from the cluster";
    let taken = format!("store {} belongs to node 2, not to node 7", store(1));
    let valid = || planned(PARTITION, &[1, 2, 3], &[1, 2], MoveReason::Manual);
    let second =
        |from: &[u32], to: &[u32]| start(&[valid(), planned(COORDINATOR, from, to, MoveReason::Drain)]);
    for (command, why) in [
        (join(2, 9), "node 2 is already a member"),
        (join(0, 9), "node_id is 0, expected 1 to 2147483647"),
        (join(7, 1), &*taken),
        (set_state(&[1, 9], Draining), "node 9 is unknown"),
        (set_state(&[6], Active), removed),
        (set_state(&[1], Removed), "node 1 must be drained before it is removed"),
        (set_state(&[7, 1], Approved), "node 1 is already a member"),
        (set_state(&[0], Approved), "node_id is 0, expected 1 to 2147483647"),
        (set_state(&[1, 2, 3], Removing), "node 1 cannot leave, because no active node would remain"),
        (remove(9), "node 9 is unknown"),
        (select(&[]), "replicas is [], expected 1 to 7 different nodes"),
        (select(&[1, 6]), removed),
        (C::RegisterNode { node: spec(NodeId(6)), store: store(6) }, removed),
        (C::ReplaceStore { node: NodeId(6), store: store(9), last_batch: None, replaced_batch: 0 }, removed),
        (second(&[1, 2, 3], &[6]), removed),
        (second(&[1, 2], &[4]), "replicas of shard 1 are not where the plan expects them"),
        (start(&[valid(), valid()]), "shard is 1024, expected at most one move of each shard"),
    ] {
        assert_eq!(cluster.refusal(command), why);
    }
}

#[test]
fn a_record_keeps_the_first_origin_and_ends_with_the_move() {
    for shard in [PARTITION, COORDINATOR] {
        let mut cluster = Cluster::with_node_changes();
        let record = |reason| Move { origin: nodes(&[1, 2, 3]), reason, started_at: 7 };
        let drain = start(&[planned(shard, &[1, 2, 3], &[1, 2, 4], MoveReason::Drain)]);
        assert_eq!(cluster.apply_twice(drain), O::MovesStarted);
        assert_eq!(cluster.controller().running_move(shard), Some(&record(MoveReason::Drain)));
        assert!(!cluster.controller().is_pinned(shard));

        cluster.apply_twice(start(&[planned(shard, &[1, 2, 4], &[1, 2, 5], MoveReason::Manual)]));
        cluster.report(shard, "1,2,3", "5#2");
        assert_eq!(cluster.controller().running_move(shard), Some(&record(MoveReason::Manual)));
        cluster.report(shard, "1,2,5#2", "");
        assert_eq!(cluster.controller().running_move(shard), None);
        assert!(cluster.controller().is_pinned(shard));
        cluster.apply_twice(C::Unpin { shard });
        assert!(!cluster.controller().is_pinned(shard));
    }
}

#[test]
fn a_new_order_only_pins_and_a_deleted_topic_leaves_no_record() {
    let mut cluster = Cluster::with_node_changes();
    let records = |cluster: &Cluster| {
        (cluster.controller().running_move(PARTITION).is_some(), cluster.controller().is_pinned(PARTITION))
    };
    cluster.apply(start(&[planned(PARTITION, &[1, 2, 3], &[3, 2, 1], MoveReason::Manual)]));
    assert_eq!(records(&cluster), (false, true));
    cluster.apply(start(&[planned(PARTITION, &[3, 2, 1], &[4, 2, 1], MoveReason::Drain)]));
    assert_eq!(records(&cluster), (true, true));
    let topic = cluster.controller().topics().values().next().unwrap().id;
    cluster.apply(C::DeleteTopic { topic });
    assert_eq!(records(&cluster), (false, false));
}
