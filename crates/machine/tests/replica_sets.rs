//! Moves, replaced stores and forced recovery in the controller: generations, reports, and when a replica may be deleted.

use crate::harness::Checked;
use crate::harness::cluster::{COORDINATOR, Cluster, PARTITION, ids, nodes, spec};
use flotilla_machine::controller::{
    CLUSTER_FEATURE, Command as C, DECLARED_LOST, NodeState, Outcome as O, Refusal, placeholder_store,
};
use flotilla_machine::{Command, Kind};
use flotilla_types::{ClusterId, Generation, LogIndex, NodeId, ProducerId, ReplicaId, ShardId};
use std::collections::BTreeMap;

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

fn rebuild(shard: ShardId, replica: &str) -> C {
    C::RebuildReplica { shard, replica: ids(replica).pop_first().unwrap() }
}

#[test]
fn a_damaged_replica_runs_until_its_removal_is_reported() {
    for shard in [PARTITION, COORDINATOR] {
        let mut cluster = Cluster::with_node_changes();
        let running = |cluster: &Cluster| cluster.set(shard).member_on(NodeId(2)).unwrap().id.to_string();
        assert_eq!(cluster.apply_twice(rebuild(shard, "2")), O::ReplicasPlaced { shard });
        assert_eq!(cluster.set(shard).target(), ids("1,2#1,3"));
        assert_eq!(running(&cluster), "2");
        assert!(!cluster.has_removed(shard, "2"));
        let busy = format!(
            "cannot rebuild a replica of shard {shard}: another replica is damaged, lost or being rebuilt"
        );
        assert_eq!(cluster.refusal(rebuild(shard, "3")), busy);

        cluster.report(shard, "1,3", "");
        assert_eq!(running(&cluster), "2#1");
        assert!(cluster.has_removed(shard, "2"));
        assert_eq!(cluster.refusal(rebuild(shard, "3")), busy);
        cluster.report(shard, "1,2#1,3", "");
        cluster.apply(rebuild(shard, "2"));
        assert!(!cluster.set(shard).is_moving, "a late retry does not rebuild the successor");
        cluster.apply(rebuild(shard, "3"));
        assert_eq!(cluster.set(shard).target(), ids("1,2#1,3#2"));
    }
}

#[test]
fn a_rebuild_needs_other_healthy_replicas() {
    let mut cluster = Cluster::with_node_changes();
    cluster.move_to(PARTITION, &[1]);
    cluster.report(PARTITION, "1", "");
    cluster.replace(2, None);
    for (shard, why) in [
        (ShardId::CONTROLLER, "it is the controller"),
        (PARTITION, "it has no other replica"),
        (COORDINATOR, "another replica is damaged, lost or being rebuilt"),
    ] {
        assert_eq!(
            cluster.refusal(rebuild(shard, "1")),
            format!("cannot rebuild a replica of shard {shard}: {why}")
        );
    }
    assert_eq!(cluster.refusal(rebuild(ShardId(2000), "1")), "shard 2000 is not a placed partition");
}

#[test]
fn a_store_that_is_lost_during_a_rebuild_returns_with_both_generations() {
    let mut cluster = Cluster::with_node_changes();
    let running = |cluster: &Cluster| cluster.set(PARTITION).member_on(NodeId(2)).unwrap().id.to_string();
    cluster.apply(rebuild(PARTITION, "2"));
    cluster.replace(2, None);
    assert_eq!((cluster.set(PARTITION).target(), running(&cluster)), (ids("1,2#2,3"), "2#2".to_owned()));
    cluster.replace(1, Some(100));
    assert_eq!((cluster.set(PARTITION).target(), running(&cluster)), (ids("1,2#1,3"), "2".to_owned()));
}

#[test]
fn a_forced_recovery_skips_ids_and_leaves_one_voter() {
    let mut cluster = Cluster::new();
    let at = cluster.recover(&[2, 3]);
    assert_eq!(at, LogIndex(5 + (1 << 32)));
    let controller = cluster.controller();
    assert_eq!((controller.version(), controller.store_epoch(NodeId(2))), (at, at));
    assert_eq!(controller.next_shard_id(), ShardId(1025 + (1 << 20)));
    assert_eq!(controller.next_producer_id(), ProducerId(1 + (1 << 40)));
    assert_eq!(controller.members(), nodes(&[1, 2, 3, 4, 5]));
    for shard in [COORDINATOR, PARTITION] {
        assert_eq!(cluster.set(shard).target(), ids("1,2#65537,3#65538"));
        assert!(cluster.set(shard).is_moving && cluster.set(shard).has_lost_majority());
    }
    let set = cluster.set(ShardId::CONTROLLER);
    assert_eq!(set.target(), ids("1,2#65537,3#65538,4,5"));
    assert!(set.members.iter().filter(|member| member.is_voter).map(|member| member.id).eq(ids("1")));
    assert!(set.is_moving && !set.has_lost_majority());
}

#[test]
fn a_node_is_declared_lost_until_it_heals_and_its_old_store_never_returns() {
    let by_command: fn(&mut Cluster) = |cluster| {
        let (node, store) = (NodeId(2), placeholder_store(902));
        cluster.apply(C::ReplaceStore { node, store, last_batch: None, replaced_batch: DECLARED_LOST });
    };
    let by_force: fn(&mut Cluster) = |cluster| _ = cluster.recover(&[2]);
    for declare_lost in [by_command, by_force] {
        let mut cluster = Cluster::new();
        let declared =
            |cluster: &Cluster| [1, 2].map(|node| cluster.controller().is_declared_lost(NodeId(node)));
        declare_lost(&mut cluster);
        assert_eq!(cluster.controller().nodes()[&NodeId(2)].store, Some(placeholder_store(902)));
        assert_eq!(cluster.replace(1, Some(100)), O::StoreOutdated);
        assert_eq!(declared(&cluster), [false, true]);

        assert!(matches!(cluster.replace(2, None), O::StoreRegistered { .. }));
        assert_eq!(cluster.replace(1, Some(100)), O::StoreOutdated);
        assert_eq!(declared(&cluster), [false, false]);
    }
}

#[test]
fn a_lost_node_whose_join_is_lost_is_recorded_as_removed() {
    let mut cluster = Cluster::with_node_changes();
    let at = cluster.recover(&[2, 9]);
    assert_eq!(cluster.controller().node_state(NodeId(9)), Some(NodeState::Removed));
    assert_eq!(cluster.controller().removals(), BTreeMap::from([(NodeId(9), at)]));
    assert_eq!(cluster.controller().members(), nodes(&[1, 2, 3, 4, 5]));
}

#[test]
fn a_forced_recovery_needs_a_bootstrapped_controller_and_raises_it_to_generations() {
    let recover = |checked: &mut Checked| checked.recover_controller(NodeId(1), &BTreeMap::new());
    for kind in [Kind::Controller, Kind::Partition] {
        let mut checked = Checked::new(kind);
        assert!(recover(&mut checked).is_err(), "{kind:?} without entries");
        checked.skip().unwrap();
        assert!(recover(&mut checked).is_err(), "{kind:?} without a cluster");
    }
    for (before, after) in [(0, 3), (2, 3), (3, 3), (4, 4)] {
        let mut checked = Checked::new(Kind::Controller);
        for command in [
            C::Bootstrap { cluster: ClusterId::from_number(1), nodes: vec![spec(NodeId(1))] },
            C::SetFeature { name: CLUSTER_FEATURE.to_owned(), level: before },
        ] {
            checked.apply(&Command::Controller(command)).unwrap();
        }
        recover(&mut checked).unwrap();
        assert_eq!(checked.shard.controller().unwrap().level().get(), after);
    }
}
