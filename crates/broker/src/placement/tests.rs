//! Places new partitions on nodes that are described by hand or by a generator.

use super::*;
use proptest::prelude::*;

/// One word for each node, from node 1 on. A lowercase letter is the rack, and a number the limit of replicas. `O` is
/// offline, `F` full, `H` filled, `D` draining, and `L` has 100 replicas of other topics, of which it leads 40.
fn nodes(words: &str) -> Nodes {
    let node = |word: &str| NodeLayout {
        rack: word.chars().filter(char::is_ascii_lowercase).collect(),
        state: if word.contains('D') { NodeState::Draining } else { NodeState::Active },
        silence: word.contains('O').then_some(Duration::ZERO),
        has_room: !word.contains('F'),
        is_filled: word.contains('H'),
        replicas_max: word.trim_matches(|letter: char| !letter.is_ascii_digit()).parse().unwrap_or(0),
        partitions: if word.contains('L') {
            NodeCounts { replicas: 100, leaders: 40 }
        } else {
            NodeCounts::default()
        },
        ..NodeLayout::default()
    };
    (1..).map(NodeId).zip(words.split(' ').map(node)).collect()
}

/// The replicas and the preferred leaders of each node.
fn counts(nodes: &Nodes, placed: &[Vec<NodeId>]) -> (Vec<u32>, Vec<u32>) {
    let mut spread = Spread::default();
    for ids in placed {
        spread.add(ids.iter().copied(), 1);
    }
    nodes.keys().map(|id| (spread.of(*id).replicas, spread.of(*id).leaders)).unzip()
}

#[test]
fn a_new_topic_follows_every_criterion() {
    type Case = (&'static str, u32, u32, &'static [u32], &'static [u32]);
    // The nodes, partitions and replication factor; then the replicas and the leaders of each node.
    let cases: &[Case] = &[
        ("- - -", 6, 3, &[6, 6, 6], &[2, 2, 2]),
        ("a a a b", 12, 2, &[4, 4, 4, 12], &[3, 3, 3, 3]),
        // A node that has just joined gets its share of the topic, not all of it.
        ("L L L -", 24, 3, &[18, 18, 18, 18], &[6, 6, 6, 6]),
        ("L L L -", 1, 1, &[0, 0, 0, 1], &[0, 0, 0, 1]),
        ("- - - F F", 9, 3, &[9, 9, 9, 0, 0], &[3, 3, 3, 0, 0]),
        ("- - - H D", 9, 3, &[9, 9, 9, 0, 0], &[3, 3, 3, 0, 0]),
        ("- - F", 6, 3, &[6, 6, 6], &[3, 3, 0]),
        ("aO b b", 6, 2, &[0, 6, 6], &[0, 3, 3]),
        ("aO b b", 6, 3, &[6, 6, 6], &[0, 3, 3]),
        ("- - - L100", 3, 3, &[3, 3, 3, 0], &[1, 1, 1, 0]),
        ("- - 2", 10, 1, &[4, 4, 2], &[4, 4, 2]),
        // Only one placement fits.
        ("- - 2 2", 4, 3, &[4, 4, 2, 2], &[1, 1, 1, 1]),
    ];
    for (words, partitions, replication, replicas, leaders) in cases {
        let nodes = nodes(words);
        let placed = place(&nodes, &Spread::default(), *partitions, *replication).unwrap();
        assert_eq!(counts(&nodes, &placed), (replicas.to_vec(), leaders.to_vec()), "{words}");
    }
}

#[test]
fn added_partitions_even_out_their_topic() {
    let (nodes, mut topic) = (nodes("- L"), Spread::default());
    for _ in 0..4 {
        topic.add([NodeId(1)], 1);
    }
    assert_eq!(counts(&nodes, &place(&nodes, &topic, 6, 1).unwrap()).0, [1, 5]);
}

#[test]
fn a_refusal_names_what_is_short() {
    let excess = Excess { node: NodeId(3), replicas: 0, added: 3, limit: 2 };
    for (words, replication, shortage) in [
        ("- - D", 3, Shortage::Nodes(2)),
        ("O O -", 2, Shortage::Online(1)),
        ("O O -", 3, Shortage::Online(1)),
        ("- F F", 3, Shortage::Disk(NodeId(2))),
        ("- O F", 3, Shortage::Disk(NodeId(3))),
        ("F", 1, Shortage::Disk(NodeId(1))),
        ("- - 2", 3, Shortage::Memory(excess)),
    ] {
        assert_eq!(place(&nodes(words), &Spread::default(), 3, replication), Err(shortage), "{words}");
    }
    assert_eq!(place(&nodes("-"), &Spread::default(), 0, 3), Ok(vec![]));
}

proptest! {
    #[test]
    fn placement_is_sound_spread_and_balanced(
        racks in prop::collection::vec(0usize..4, 1..12),
        partitions in 1u32..60,
        replication in 1u32..7,
    ) {
        let words: Vec<&str> = racks.iter().map(|rack| ["-", "a", "b", "c"][*rack]).collect();
        let nodes = nodes(&words.join(" "));
        let Ok(placed) = place(&nodes, &Spread::default(), partitions, replication) else {
            prop_assert!(nodes.len() < replication as usize);
            return Ok(());
        };
        prop_assert_eq!(placed.len(), partitions as usize);
        for replicas in &placed {
            let used: Nodes = replicas.iter().map(|id| (*id, nodes[id].clone())).collect();
            prop_assert_eq!(used.len(), replication as usize);
            prop_assert_eq!(domain_count(&used), domain_count(&nodes).min(replication as usize));
        }
        // Without racks to spread over, loads differ by at most one replica.
        if racks.iter().all(|rack| *rack == 0) {
            let (replicas, leaders) = counts(&nodes, &placed);
            let spread = |all: &[u32]| all.iter().max().unwrap() - all.iter().min().unwrap();
            prop_assert!(spread(&replicas) <= 1, "{:?}", replicas);
            prop_assert!(spread(&leaders) <= 2, "{:?}", leaders);
        }
        prop_assert_eq!(place(&nodes, &Spread::default(), partitions, replication), Ok(placed));
    }
}
