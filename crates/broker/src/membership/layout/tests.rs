//! Plans on layouts that are built by hand or from a seed.

use super::drain::Blocker;
use super::{Layout, NodeLayout, REPLACE_AFTER, ShardLayout};
use flotilla_machine::controller::{MoveReason, NodeState};
use flotilla_types::random::Seeded;
use flotilla_types::{NodeId, Random, ShardId};
use std::collections::BTreeSet;
use std::time::Duration;

const PARTITION: ShardId = ShardId::FIRST_PARTITION;
const COORDINATOR: ShardId = ShardId(1);

/// Parses `135` as nodes 1, 3 and 5.
fn ids(digits: &str) -> Vec<NodeId> {
    digits.chars().map(|digit| NodeId(digit.to_digit(10).unwrap())).collect()
}

/// A lowercase letter is the rack. `D` is draining, `R` removing, `F` full, `O` briefly offline, and `X` offline for long.
fn node(word: &str) -> NodeLayout {
    let state = match (word.contains('D'), word.contains('R')) {
        (true, _) => NodeState::Draining,
        (_, true) => NodeState::Removing,
        _ => NodeState::Active,
    };
    let silence =
        word.contains('X').then_some(REPLACE_AFTER).or(word.contains('O').then_some(Duration::ZERO));
    let rack = word.chars().filter(char::is_ascii_lowercase).collect();
    NodeLayout { rack, state, silence, has_room: !word.contains('F'), ..NodeLayout::default() }
}

/// One word for each node, from node 1 on. Node 1 is the controller's only voter.
fn build(nodes: &str, shards: &[(ShardId, &str)]) -> Layout {
    let nodes = (1..).map(NodeId).zip(nodes.split(' ').map(node)).collect();
    let mut layout = Layout::empty(nodes, ShardLayout::new(ids("1")));
    for (id, target) in shards {
        layout.insert(*id, ShardLayout::new(ids(target)));
    }
    layout
}

#[test]
fn a_shard_leaves_draining_nodes_or_has_a_blocker() {
    for (id, nodes, before, after, blocker) in [
        (PARTITION, "- - D -", "123", "124", None),
        (PARTITION, "R - - -", "123", "423", None),
        (PARTITION, "- D D - -", "123", "145", None),
        (PARTITION, "a b cD a c", "123", "125", None),
        (PARTITION, "a b cD a cO", "123", "123", Some(Blocker::NoDestination(ids("5")))),
        (PARTITION, "a b cD a cX", "123", "124", None),
        (PARTITION, "- - D O -", "123", "125", None),
        (PARTITION, "- - D F -", "123", "125", None),
        (PARTITION, "- - RX -", "123", "124", None),
        (PARTITION, "- - X -", "123", "123", None),
        (PARTITION, "- - -", "1", "1", None),
        (PARTITION, "- - D", "123", "123", Some(Blocker::TooFewNodes { factor: 3, active: 2 })),
        (PARTITION, "- - D O F", "123", "123", Some(Blocker::NoDestination(ids("45")))),
        (PARTITION, "- O DO -", "123", "123", Some(Blocker::NoMajority(ids("23")))),
        (COORDINATOR, "- - D", "123", "12", None),
        (COORDINATOR, "D D D -", "123", "4", None),
        (COORDINATOR, "- - - -", "1", "123", None),
        (COORDINATOR, "- O -", "1", "13", None),
        (COORDINATOR, "- - - - -", "123", "123", None),
    ] {
        let mut layout = build(nodes, &[(id, before)]);
        let moves = layout.required_moves(usize::MAX);
        assert_eq!(moves.len(), usize::from(before != after), "{id} on {nodes}");
        assert_eq!(
            (&layout.shards[&id].target, layout.blocker(id)),
            (&ids(after), blocker),
            "{id} on {nodes}"
        );
        assert_eq!(layout.required_moves(usize::MAX), [], "{id} on {nodes}");
    }
}

#[test]
fn only_an_automatic_move_gets_another_destination() {
    for (nodes, reason, after) in [
        ("- - D O -", MoveReason::Drain, "124"),
        ("- - D X -", MoveReason::Drain, "125"),
        ("- - D F -", MoveReason::Drain, "125"),
        ("- - D X O", MoveReason::Drain, "124"),
        ("- - - X -", MoveReason::Manual, "124"),
        ("- - - D -", MoveReason::Manual, "123"),
    ] {
        let mut layout = build(nodes, &[(PARTITION, "123")]);
        layout.plan(PARTITION, ids("124"), reason);
        layout.required_moves(0);
        assert_eq!(layout.shards[&PARTITION].target, ids(after), "{nodes}");
        let blocker = (after == "124").then_some((PARTITION, Blocker::DestinationUnavailable(NodeId(4))));
        assert_eq!(layout.blocked(), Vec::from_iter(blocker), "{nodes}");
    }
}

#[test]
fn a_node_without_a_disk_report_is_the_last_choice_but_keeps_its_moves() {
    // The reports of nodes 4 and 5, the target before the drain of node 3 is planned, and the target afterwards.
    for (fourth, fifth, before, after) in [
        (Some(true), Some(true), "123", "124"),
        (None, Some(true), "123", "125"),
        (None, None, "123", "124"),
        (Some(false), None, "123", "125"),
        (None, Some(true), "124", "124"),
        (Some(false), Some(true), "124", "125"),
    ] {
        let mut layout = build("- - D - -", &[(PARTITION, "123")]);
        layout.plan(PARTITION, ids(before), MoveReason::Drain);
        layout.set_room(|node| match node.get() {
            4 => fourth,
            5 => fifth,
            _ => Some(true),
        });
        layout.required_moves(usize::MAX);
        assert_eq!(layout.shards[&PARTITION].target, ids(after), "{before} with {fourth:?} and {fifth:?}");
        assert_eq!(layout.blocker(PARTITION), None);
    }
}

#[test]
fn a_blocked_move_does_not_count_toward_the_limit() {
    let shards = [1024, 1025, 1026, 1027].map(|id| (ShardId(id), "1"));
    let mut layout = build("D - - O", &shards);
    layout.plan(PARTITION, ids("4"), MoveReason::Manual);
    let moves: Vec<_> =
        layout.required_moves(2).into_iter().map(|planned| (planned.shard, planned.to)).collect();
    assert_eq!(moves, [(ShardId(1025), ids("2")), (ShardId(1026), ids("3"))]);
    assert_eq!(layout.required_moves(2), []);
}

#[test]
fn a_new_replication_factor_keeps_the_most_useful_replicas() {
    for (nodes, before, factor, after) in [
        ("a a b", "1", 2, Some("13")),
        ("- O -", "1", 2, Some("13")),
        ("- O -", "1", 3, Some("132")),
        ("- - D", "1", 3, None),
        ("- - -", "213", 1, Some("2")),
        ("O - -", "123", 2, Some("23")),
        ("- D -", "123", 2, Some("13")),
        ("a a b", "123", 2, Some("13")),
    ] {
        let layout = build(nodes, &[(PARTITION, before)]);
        assert_eq!(layout.resized(PARTITION, ids(before), factor), after.map(ids), "{before} on {nodes}");
    }
}

#[test]
fn a_node_is_removable_without_a_vote_and_without_leaving_replicas() {
    let mut layout = build("- R", &[(PARTITION, "2")]);
    layout.required_moves(1);
    assert_eq!(layout.removable_nodes(), []);
    layout.shards.insert(PARTITION, ShardLayout::new(ids("1")));
    assert_eq!(layout.removable_nodes(), ids("2"));
    for controller in [
        ShardLayout::new(ids("12")),
        ShardLayout { target: ids("1"), ..ShardLayout::new(ids("12")) },
        ShardLayout { is_moving: true, ..ShardLayout::new(ids("1")) },
    ] {
        layout.controller = controller;
        assert_eq!(layout.removable_nodes(), []);
    }
}

#[test]
fn the_controller_has_up_to_three_voters_or_five() {
    for (nodes, before, leader, after) in [
        ("-", "1", 1, None),
        ("- -", "1", 1, Some("12")),
        ("- - - -", "123", 1, None),
        ("- - - -", "1234", 4, Some("124")),
        ("- - - - -", "123", 1, Some("12345")),
        ("- - - - O", "123", 1, None),
        ("- - O -", "123", 1, None),
        ("- - X -", "123", 1, Some("124")),
        ("- - X", "123", 1, None),
        ("- - D O", "123", 1, None),
        ("- - D", "123", 1, Some("12")),
        ("R - - -", "123", 1, Some("234")),
        ("a a b c", "123", 1, Some("134")),
        ("a a a b c", "123", 1, Some("145")),
        ("a a b b c", "123", 1, Some("12345")),
        ("- O - - D", "12345", 1, Some("134")),
        ("- - - - X", "12345", 1, None),
        ("- - - - X -", "12345", 1, Some("12346")),
    ] {
        let layout = Layout { controller: ShardLayout::new(ids(before)), ..build(nodes, &[]) };
        assert_eq!(layout.controller_voters(NodeId(leader)), after.map(ids), "{before} on {nodes}");
    }
}

/// Up to eight nodes in any state, with two coordinators and six partitions.
fn random_layout(seed: u64) -> Layout {
    let random = Seeded::new(seed);
    let pick = |options: &[&'static str]| options[random.below(options.len() as u64) as usize];
    let count = 1 + random.below(8);
    let word = |_| {
        [pick(&["", "a", "b", "c"]), pick(&["-", "-", "-", "D", "R"]), pick(&["", "", "", "", "O", "X", "F"])]
            .concat()
    };
    let nodes = (0..count).map(word).collect::<Vec<_>>().join(" ");
    let target = |most: u64| {
        let mut all: Vec<u64> = (1..=count).collect();
        let length = 1 + random.below(count.min(most));
        (0..length)
            .map(|_| all.remove(random.below(all.len() as u64) as usize).to_string())
            .collect::<String>()
    };
    let targets = [1, 2, 1024, 1025, 1026, 1027, 1028, 1029].map(|id| (ShardId(id), target(3)));
    let shards: Vec<_> = targets.iter().map(|(id, target)| (*id, target.as_str())).collect();
    Layout { controller: ShardLayout::new(ids(&target(5))), ..build(&nodes, &shards) }
}

#[test]
fn plans_are_valid_spread_over_racks_and_final() {
    for seed in 0..2000 {
        let mut layout = random_layout(seed);
        let mut moves = layout.required_moves(usize::MAX);
        // A coordinator can drain in one round and grow in the next.
        let later = layout.required_moves(usize::MAX);
        assert!(later.iter().all(|planned| !planned.shard.is_partition()), "seed {seed}");
        assert_eq!(layout.required_moves(usize::MAX), [], "seed {seed}");
        moves.extend(later);
        for planned in &moves {
            let (from, to) = (&planned.from, &planned.to);
            assert_eq!(to.iter().collect::<BTreeSet<_>>().len(), to.len(), "seed {seed}");
            assert!(
                !to.is_empty() && (!planned.shard.is_partition() || to.len() == from.len()),
                "seed {seed}"
            );
            let unused = layout.nodes.iter().filter(|(id, node)| node.is_available() && !to.contains(id));
            let fewest_peers = unused.map(|(id, _)| layout.rack_peers(*id, to)).min().unwrap_or(usize::MAX);
            for added in to.iter().filter(|id| !from.contains(id)) {
                assert!(layout.nodes[added].is_available(), "seed {seed}");
                assert!(layout.rack_peers(*added, to) <= fewest_peers, "seed {seed}");
            }
        }
        for (id, shard) in &layout.shards {
            let must_move = shard.target.iter().any(|node| !layout.nodes[node].is_active());
            assert!(
                !must_move || layout.blocker(*id).is_some(),
                "seed {seed}: shard {id} waits without a reason"
            );
        }
        for (id, node) in &layout.nodes {
            let replicas = layout.shards.values().filter(|shard| shard.target.contains(id)).count();
            assert_eq!(
                (node.partitions.replicas + node.coordinators.replicas) as usize,
                replicas,
                "seed {seed}"
            );
        }
    }
}

#[test]
fn selected_voters_stay_under_any_leader() {
    for seed in 0..2000 {
        let mut layout = random_layout(seed);
        let Some(voters) = layout.controller_voters(layout.controller.target[0]) else { continue };
        assert!([1, 2, 3, 5].contains(&voters.len()), "seed {seed}");
        for id in &voters {
            let node = &layout.nodes[id];
            assert!(
                node.is_active() && (node.is_online() || layout.controller.target.contains(id)),
                "seed {seed}"
            );
        }
        layout.controller = ShardLayout::new(voters);
        for leader in layout.nodes.keys() {
            assert_eq!(layout.controller_voters(*leader), None, "seed {seed}");
        }
    }
}
