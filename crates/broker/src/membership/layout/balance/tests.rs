//! Balances layouts that are built by hand or from a seed.

use super::{DiskReport, Policy, Usage};
use crate::membership::layout::{Layout, NodeLayout, ShardLayout};
use flotilla_machine::controller::MoveReason::{self, Balance, DiskUsage, NodeDown, Racks};
use flotilla_machine::controller::{NodeState, PlannedMove};
use flotilla_types::random::Seeded;
use flotilla_types::{NodeId, Random, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const GIB: u64 = 1 << 30;
const DISK: u64 = 1000 * GIB;
const FIRST: ShardId = ShardId::FIRST_PARTITION;
const POLICY: Policy = Policy {
    node_down_after: Duration::from_secs(900),
    disk_percent: 80,
    repairs_max: 256,
    moves_max: 64,
    spreads_leaders: false,
};

/// Parses `135` as nodes 1, 3 and 5.
fn ids(digits: &str) -> Vec<NodeId> {
    digits.chars().map(|digit| NodeId(digit.to_digit(10).unwrap())).collect()
}

struct Model {
    layout: Layout,
    /// The disks without their replicas.
    usage: Usage,
}

impl Model {
    /// One word for each node, from node 1 on. A lowercase letter is the rack. `X` is down, `O` briefly offline, `N`
    /// without a report, `D` draining and `F` without room. The disk is 85 % full with `H`, and 78 % with `W`; `S` is stale.
    fn new(nodes: &str) -> Self {
        let controller = ShardLayout::new(ids("1"));
        let mut layout = Layout::empty(BTreeMap::new(), controller);
        let mut usage = Usage::default();
        for (id, word) in (1..).map(NodeId).zip(nodes.split(' ')) {
            let has = |flag: char| word.contains(flag);
            let silence =
                has('X').then_some(POLICY.node_down_after).or(has('O').then_some(Duration::from_secs(899)));
            let state = if has('D') { NodeState::Draining } else { NodeState::Active };
            let rack = word.chars().filter(char::is_ascii_lowercase).collect();
            layout.nodes.insert(
                id,
                NodeLayout {
                    rack,
                    state,
                    silence,
                    has_room: !has('F'),
                    is_unreported: has('N'),
                    ..NodeLayout::default()
                },
            );
            let percent = if has('H') { 85 } else { 78 * u64::from(has('W')) };
            if silence.is_none() && !has('N') {
                usage
                    .disks
                    .insert(id, DiskReport { used: DISK / 100 * percent, total: DISK, is_stale: has('S') });
            }
        }
        Self { layout, usage }
    }

    /// Three empty nodes with `count` partitions on each, and further nodes.
    fn grown(count: usize, nodes: &str) -> Self {
        let mut model = Self::new(&format!("- - - {nodes}"));
        for target in ["123", "231", "312"].into_iter().cycle().take(count) {
            model.add(ids(target), 0);
        }
        model
    }

    fn add(&mut self, target: Vec<NodeId>, size: u64) -> &mut ShardLayout {
        let id = ShardId(FIRST.get() + self.layout.shards.len() as u32);
        self.usage.sizes.insert(id, size);
        self.layout.insert(id, ShardLayout::new(target));
        self.layout.shards.get_mut(&id).unwrap()
    }

    fn round(&mut self, policy: Policy) -> Vec<PlannedMove> {
        let mut usage = self.usage.clone();
        for (id, size) in &self.usage.sizes {
            for node in &self.layout.shards[id].voters {
                usage.disks.entry(*node).and_modify(|disk| disk.used += size);
            }
        }
        self.layout.balance(&usage, policy)
    }

    fn complete(&mut self, selects: impl Fn() -> bool) {
        for shard in self.layout.shards.values_mut().filter(|shard| shard.is_moving && selects()) {
            *shard = ShardLayout { is_pinned: shard.is_pinned, ..ShardLayout::new(shard.target.clone()) };
        }
    }

    /// Returns the number of moves.
    fn converge(&mut self, policy: Policy) -> usize {
        let mut moves = 0;
        for _ in 0..100 {
            self.complete(|| true);
            match self.round(policy).len() {
                0 => return moves,
                planned => moves += planned,
            }
        }
        panic!("no convergence after {moves} moves");
    }

    fn replicas(&self) -> Vec<u32> {
        self.layout.nodes.values().map(|node| node.partitions.replicas).collect()
    }

    fn leaders(&self) -> Vec<usize> {
        let led =
            |node: &NodeId| self.layout.shards.values().filter(|shard| shard.target[0] == *node).count();
        self.layout.nodes.keys().map(led).collect()
    }

    /// Twice the number of pairs that share a rack.
    fn crowding(&self, target: &[NodeId]) -> usize {
        target.iter().map(|node| self.layout.rack_peers(*node, target)).sum()
    }
}

#[test]
fn each_criterion_moves_a_shard_only_to_a_fit_node() {
    type Case = (&'static str, &'static str, Option<(&'static str, MoveReason)>);
    let cases: &[Case] = &[
        ("- - - -", "123", None),
        ("- - X -", "123", Some(("124", NodeDown))),
        ("- - X H", "123", Some(("124", NodeDown))),
        ("- - X H -", "123", Some(("125", NodeDown))),
        ("a b cX a c", "123", Some(("125", NodeDown))),
        ("a b cX a", "123", Some(("124", NodeDown))),
        ("- - O -", "123", None),
        ("- - X", "123", None),
        ("- - X N", "123", None),
        ("- - X F", "123", None),
        ("- - X D", "123", None),
        // More than a third of the nodes is silent, or the shard has no majority.
        ("- O X - -", "134", None),
        ("- O X - - -", "134", Some(("154", NodeDown))),
        ("- O X - - -", "123", None),
        ("- - X -", "3", None),
        ("a a b c", "123", Some(("143", Racks))),
        ("a a a b", "123", Some(("124", Racks))),
        ("aH a b cH", "123", Some(("143", Racks))),
        ("a a b b", "123", None),
        ("a a bO c", "123", None),
        ("a a b cN", "123", None),
        ("H - - -", "123", Some(("423", DiskUsage))),
        ("W - - -", "123", None),
        ("HS - - -", "123", None),
        ("H - - W", "123", None),
        ("aH b c b", "123", None),
        ("H - D -", "123", None),
    ];
    for (nodes, before, after) in cases {
        for is_pinned in [false, true] {
            let mut model = Model::new(nodes);
            model.add(ids(before), GIB).is_pinned = is_pinned;
            let planned: Vec<_> =
                model.round(POLICY).into_iter().map(|planned| (planned.to, planned.reason)).collect();
            let expected: Vec<_> = after
                .iter()
                .filter(|(_, why)| !is_pinned || *why == NodeDown)
                .map(|(to, why)| (ids(to), *why))
                .collect();
            assert_eq!(planned, expected, "{before} on {nodes}, pinned: {is_pinned}");
        }
    }
}

#[test]
fn a_healing_shard_moves_only_if_the_node_that_it_waits_for_is_down() {
    for (nodes, moves) in [("a a b c", 0), ("H - - -", 0), ("- - O -", 0), ("- - X -", 1)] {
        let mut model = Model::new(nodes);
        let shard = model.add(ids("123"), GIB);
        shard.is_moving = true;
        shard.voters.remove(&NodeId(3));
        assert_eq!(model.round(POLICY).len(), moves, "{nodes}");
    }
}

#[test]
fn a_new_node_gets_its_share_and_running_moves_count_as_done() {
    for (partitions, expected) in [(1, [1, 1, 1, 0]), (4, [3; 4]), (12, [9; 4])] {
        let mut model = Model::grown(partitions, "-");
        assert!(model.round(POLICY).iter().all(|planned| planned.reason == Balance));
        assert_eq!(model.replicas(), expected);
        assert_eq!(model.round(POLICY), []);
        assert_eq!(model.converge(POLICY), 0);
    }
}

#[test]
fn a_difference_of_a_tenth_is_tolerated() {
    for (second, moves) in [(95, 0), (94, 1)] {
        let mut model = Model::new("- -");
        for (node, count) in [("1", 104), ("2", second)] {
            for _ in 0..count {
                model.add(ids(node), 0);
            }
        }
        assert_eq!(model.converge(POLICY), moves, "104 and {second}");
    }
}

#[test]
fn only_repairs_exceed_the_limit_of_moves() {
    assert_eq!(Model::grown(900, "-").round(POLICY).len(), POLICY.moves_max);
    let mut model = Model::grown(900, "-");
    model.layout.nodes.get_mut(&NodeId(3)).unwrap().silence = Some(POLICY.node_down_after);
    let moves = model.round(POLICY);
    assert!(moves.len() == POLICY.repairs_max && moves.iter().all(|planned| planned.reason == NodeDown));
    assert_eq!(model.round(POLICY), []);
}

#[test]
fn bytes_are_evened_without_changing_the_counts() {
    // The sizes in MiB on nodes 1 and 2, and the number of moves.
    let cases: &[([&[u64]; 2], usize)] = &[
        ([&[9000, 9000], &[1, 1]], 2),
        ([&[9000, 9000], &[1]], 1),
        ([&[9000, 1], &[1, 1]], 0),
        ([&[9000, 3], &[1, 1]], 0),
        ([&[400, 400], &[1, 1]], 0),
        ([&[50_000, 2000], &[49_000, 1]], 0),
    ];
    for (sizes, moves) in cases {
        for has_all_sizes in [true, false] {
            let mut model = Model::new("- -");
            for (node, sizes) in ["1", "2"].into_iter().zip(sizes) {
                for size in *sizes {
                    model.add(ids(node), size << 20);
                }
            }
            if !has_all_sizes {
                model.usage.sizes.remove(&FIRST);
            }
            assert_eq!(model.converge(POLICY), if has_all_sizes { *moves } else { 0 }, "{sizes:?}");
            assert!(model.replicas()[0].abs_diff(model.replicas()[1]) <= 1);
        }
    }
}

#[test]
fn missing_reports_move_nothing() {
    let mut model = Model::grown(12, "-");
    model.converge(POLICY);
    let complete = model.usage.clone();
    for node in ids("1234") {
        model.usage = complete.clone();
        model.usage.disks.remove(&node);
        model.usage.sizes.retain(|id, _| model.layout.shards[id].target[0] != node);
        assert_eq!(model.round(POLICY), []);
    }
    assert_eq!(Model::grown(12, "N").round(POLICY), []);
}

#[test]
fn preferred_leaders_change_only_when_that_is_allowed() {
    let spreading = Policy { spreads_leaders: true, ..POLICY };
    let mut model = Model::new("- - -");
    for _ in 0..6 {
        model.add(ids("123"), 0);
    }
    assert_eq!(model.converge(POLICY), 0);
    assert_eq!((model.converge(spreading), model.leaders()), (4, vec![2; 3]));
    let mut model = Model::grown(12, "-");
    model.converge(spreading);
    assert_eq!(model.leaders(), [3; 4]);
}

/// Moves complete in a random order while the balancer runs.
#[test]
fn random_clusters_converge_and_no_move_worsens_the_racks() {
    for seed in 0..300_u64 {
        let random = Seeded::new(seed);
        let pick = |words: &[&'static str]| words[random.below(words.len() as u64) as usize];
        let (count, is_plain) = (3 + random.below(6) as u32, seed.is_multiple_of(3));
        let word = |_| {
            let flags = ["", "", "", "", "", "", "H", "W", "F", "N", "O", "X"];
            if is_plain { "-".to_owned() } else { format!("{}{}", pick(&["a", "b", "c", "-"]), pick(&flags)) }
        };
        let mut model = Model::new(&(0..count).map(word).collect::<Vec<_>>().join(" "));
        for _ in 0..random.below(60) {
            // Most replicas are on the first nodes.
            let node = |_| NodeId(1 + random.below(1 + random.below(u64::from(count))) as u32);
            let target: BTreeSet<NodeId> = (0..3).map(node).collect();
            let size = random.below(GIB << random.below(4));
            model.add(target.into_iter().collect(), size).is_pinned = !is_plain && random.below(10) == 0;
        }
        let before = model.layout.clone();
        let policy = Policy { moves_max: 2 + random.below(20) as usize, spreads_leaders: true, ..POLICY };
        for _ in 0..20 {
            for PlannedMove { shard, from, to, reason } in model.round(policy) {
                let (old, new) = (model.crowding(&from), model.crowding(&to));
                assert!(reason == NodeDown || new < old || (new == old && reason != Racks), "seed {seed}");
                assert_eq!(to.iter().collect::<BTreeSet<_>>().len(), from.len(), "seed {seed}");
                assert!(reason == NodeDown || !before.shards[&shard].is_pinned, "seed {seed}");
                let is_fit =
                    |node: &NodeId| model.usage.disks.contains_key(node) && before.nodes[node].has_room;
                assert!(to.iter().all(|node| from.contains(node) || is_fit(node)), "seed {seed}");
            }
            model.complete(|| random.below(2) == 0);
        }
        model.converge(Policy { moves_max: 64, ..policy });
        let counts = model.replicas();
        let gap = counts.iter().max().unwrap() - counts.iter().min().unwrap();
        assert!(
            !is_plain || gap <= 1.max(counts.iter().sum::<u32>() / count / 10),
            "seed {seed}: {counts:?}"
        );
    }
}

#[test]
fn each_active_node_that_receives_no_replicas_is_explained() {
    let model = Model::new("- O F N W H D");
    let full = |percent: u64| {
        format!(
            "its disk is {percent} % full, and disks are filled only to 75 %; free some space, or raise \
             broker.balancer.disk_percent"
        )
    };
    let expected = [
        (2, "it is offline".to_owned()),
        (3, "its disk is nearly full, or it is quarantined".to_owned()),
        (4, "it has only just come online, or has not reported its disk usage".to_owned()),
        (5, full(78)),
        (6, full(85)),
    ];
    let expected = expected.map(|(node, reason)| format!("node {node} receives no replicas: {reason}"));
    assert_eq!(model.layout.excluded_nodes(&model.usage, POLICY), expected);
}

#[test]
fn a_small_node_gets_and_keeps_only_what_fits_its_memory() {
    let mut model = Model::grown(80, "-");
    for (limit, expected) in [(10, 10), (4, 4), (0, 58)] {
        model.layout.nodes.get_mut(&NodeId(4)).unwrap().replicas_max = limit;
        model.converge(POLICY);
        let found = model.replicas()[3];
        assert!(
            found == expected || (limit == 0 && found.abs_diff(expected) <= 3),
            "{limit}: {:?}",
            model.replicas()
        );
    }
}
