//! Seeded clusters of unequal nodes in uneven racks, which grow, drain and lose nodes.

use super::*;
use flotilla_machine::controller::MoveReason;
use flotilla_types::Random;
use flotilla_types::random::Seeded;
use std::collections::BTreeSet;

const GIB: u64 = 1 << 30;

/// Twice the number of pairs that share a rack.
fn crowding(model: &PlacementModel, target: &[NodeId]) -> usize {
    target.iter().map(|node| model.layout.rack_peers(*node, target)).sum()
}

fn assert_within_limits(model: &PlacementModel, seed: u64) {
    for (id, node) in &model.layout.nodes {
        let replicas = model.layout.shards.values().filter(|shard| shard.target.contains(id)).count() as u32;
        assert_eq!(replicas, node.partitions.replicas, "seed {seed}");
        assert!(
            node.replicas_max == 0 || replicas <= node.replicas_max,
            "seed {seed}: node {id} has {replicas}"
        );
    }
}

fn converge(model: &mut PlacementModel, seed: u64) {
    for _ in 0..200 {
        let (before, moves) = (model.measure(), model.round(64));
        if moves.is_empty() {
            return assert_within_limits(model, seed);
        }
        let after = model.measure();
        let is_optional = |reason: MoveReason| !matches!(reason, MoveReason::Drain | MoveReason::NodeDown);
        let has_drain = moves.iter().any(|planned| planned.reason == MoveReason::Drain);
        for PlannedMove { from, to, reason, .. } in &moves {
            assert_eq!(to.iter().collect::<BTreeSet<_>>().len(), from.len(), "seed {seed}");
            // A replica that must leave its node worsens the spread only if no usable node would keep it.
            if crowding(model, to) > crowding(model, from) {
                assert!(!is_optional(*reason), "seed {seed}: {from:?} to {to:?} for {reason:?}");
                let staying: Vec<NodeId> = to.iter().copied().filter(|node| from.contains(node)).collect();
                let added = to.iter().find(|node| !from.contains(node)).unwrap();
                let peers = |node: &NodeId| model.layout.rack_peers(*node, &staying);
                let is_roomy = |id: &NodeId, node: &NodeLayout| {
                    node.is_available()
                        && node.replicas_max == 0
                        && before.disks[id].total == 0
                        && !to.contains(id)
                };
                let mut better = model
                    .layout
                    .nodes
                    .iter()
                    .filter(|(id, node)| is_roomy(id, node) && peers(id) < peers(added));
                assert!(
                    staying.len() + 1 < to.len() || better.next().is_none(),
                    "seed {seed}: {from:?} to {to:?}"
                );
            }
            for added in to.iter().filter(|node| !from.contains(node)) {
                let (node, disk) = (&model.layout.nodes[added], after.disks[added]);
                assert!(node.is_available(), "seed {seed}");
                assert!(
                    node.replicas_max == 0 || node.partitions.replicas <= node.replicas_max,
                    "seed {seed}"
                );
                assert!(
                    has_drain || disk.total == 0 || disk.used * 100 <= disk.total * 90,
                    "seed {seed}: {disk:?}"
                );
            }
        }
    }
    panic!("seed {seed} does not converge");
}

#[test]
fn plans_converge_exceed_no_capacity_and_keep_the_spread_over_racks() {
    for seed in 0..24 {
        let (random, mut model) = (Seeded::new(seed), PlacementModel::default());
        let pick = |options: &[u64]| options[random.below(options.len() as u64) as usize];
        let (count, racks) = (if seed % 6 == 0 { 100 } else { 6 + random.below(30) }, 1 + random.below(5));
        let add_nodes = |model: &mut PlacementModel, count: u64| {
            for _ in 0..count {
                // The first racks are the largest.
                let rack = ["a", "b", "c", "d", ""][random.below(1 + random.below(racks)) as usize];
                model.add_node(rack, pick(&[0, 0, 0, 5, 20, 60]) as u32, pick(&[0, 0, 20, 100, 1000]) * GIB);
            }
        };
        let create_topics = |model: &mut PlacementModel| {
            for _ in 0..8 {
                let (partitions, replication) = (pick(&[1, 6, 24, 50]) as u32, pick(&[1, 3, 3, 3, 5]) as u32);
                model.create_topic(partitions, replication, pick(&[0, 1, 100, 600]) << 20);
                assert_within_limits(model, seed);
            }
        };
        add_nodes(&mut model, count / 2);
        create_topics(&mut model);
        add_nodes(&mut model, count - count / 2);
        converge(&mut model, seed);
        create_topics(&mut model);
        model.drain(NodeId(1 + random.below(count) as u32));
        converge(&mut model, seed);
        model.fail(NodeId(1 + random.below(count) as u32));
        converge(&mut model, seed);
    }
}

#[test]
fn each_topic_is_spread_over_the_nodes_that_join() {
    let mut model = PlacementModel::default();
    for nodes in [3, 21] {
        for rack in ["a", "b", "c"].into_iter().cycle().take(nodes) {
            model.add_node(rack, 0, 0);
        }
        while model.layout.shards.len() < 192 {
            assert!(model.create_topic(24, 3, 0));
        }
        converge(&mut model, 0);
    }
    for topic in model.layout.topics.keys() {
        let shares = || model.layout.nodes.keys().map(|node| model.layout.share(*topic, *node));
        let most = (shares().map(|share| share.replicas).max(), shares().map(|share| share.leaders).max());
        // The even shares are 3 and 1.
        assert!(most.0 <= Some(4) && most.1 <= Some(2), "{topic:?}: {most:?}");
    }
}

#[test]
fn a_topic_is_not_concentrated_to_offset_replicas_that_cannot_move() {
    let mut model = PlacementModel::default();
    for rack in ["a", "b", "c"] {
        model.add_node(rack, 0, 0);
    }
    assert!(model.create_topic(24, 3, 0) && model.create_topic(10, 1, 0));
    // Node 3 stays alone in its rack, and keeps all 24 replicas.
    for rack in ["a", "b"] {
        model.add_node(rack, 0, 0);
    }
    converge(&mut model, 0);
    let single = *model.layout.topics.keys().next_back().unwrap();
    let shares: Vec<u32> =
        model.layout.nodes.keys().map(|node| model.layout.share(single, *node).replicas).collect();
    assert!(shares.iter().sum::<u32>() == 10 && shares.iter().all(|share| *share <= 3), "{shares:?}");
}
