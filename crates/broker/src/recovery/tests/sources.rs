//! Which shards have no majority, and from which replica each continues.

use super::fixture::ids;
use crate::recovery::plan::{SHARDS_PER_ROUND, read_rounds};
use crate::recovery::sources::{Source, Sources, best, has_majority};
use crate::recovery::survey::{Member, Placed, ReplicaLog, Survey, Topology};
use flotilla_types::{Generation, LogId, LogIndex, NodeId, ReplicaId, ShardId, Term};
use std::collections::{BTreeMap, BTreeSet};

const SHARD: ShardId = ShardId::FIRST_PARTITION;

/// Parses `4` or `4#1`.
fn replica(text: &str) -> ReplicaId {
    let (node, generation) = text.split_once('#').unwrap_or((text, "0"));
    ReplicaId { node: NodeId(node.parse().unwrap()), generation: Generation(generation.parse().unwrap()) }
}

fn replicas(text: &str) -> BTreeSet<ReplicaId> {
    text.split(',').map(replica).collect()
}

/// Parses the id, the last entry and the sets of voters: `2 7-40 1,2,3+1,2,4#1`. A serving leader has a further `leads`,
/// and an empty replica has only its id.
fn log(text: &str) -> ReplicaLog {
    let mut words = text.split(' ');
    let id = replica(words.next().unwrap());
    let last = words.next().map(|last| {
        let (term, index) = last.split_once('-').unwrap();
        LogId { term: Term(term.parse().unwrap()), index: LogIndex(index.parse().unwrap()) }
    });
    let voters = words.next().into_iter().flat_map(|sets| sets.split('+')).map(replicas).collect();
    ReplicaLog { id, term: last.unwrap_or_default().term, last, voters, is_serving: words.next().is_some() }
}

#[test]
fn a_majority_needs_an_electable_voter_and_the_best_log_is_the_latest() {
    // The surviving logs, whether they have a majority, and the node of the best.
    let cases: &[(&[&str], bool, Option<u32>)] = &[
        (&[], false, None),
        (&["1", "2"], false, None),
        (&["1 1-5 1"], true, Some(1)),
        (&["1 1-5 1,2"], false, Some(1)),
        (&["3 1-5 1,2,3"], false, Some(3)),
        (&["2 1-5 1,2,3", "3 1-5 1,2,3"], true, Some(2)),
        (&["2 1-5 1,2,3", "3"], true, Some(2)),
        (&["4 1-5 1,2,3,4,5", "5 1-6 1,2,3,4,5"], false, Some(5)),
        // A later term precedes a longer log, and a serving leader precedes both.
        (&["4 1-9 1,2,3,4,5", "5 2-6 1,2,3,4,5"], false, Some(5)),
        (&["4 3-9 1,2,3,4,5", "5 2-6 5 leads"], true, Some(5)),
        // A learner has no vote, but can have the best log.
        (&["4#1 1-5 1,2,3"], false, Some(4)),
        (&["3 1-5 1,2,3", "4#1 1-6 1,2,3"], false, Some(4)),
        // Another generation on the node of a voter has no vote.
        (&["2#1 1-5 1,2,3", "3 1-5 1,2,3"], false, Some(2)),
        // A joint membership needs a majority of both sets.
        (&["1 1-5 1,2,3+1,4,5", "2 1-5 1,2,3+1,4,5"], false, Some(1)),
        (&["4 1-5 1,2,3+1,4,5", "5 1-5 1,2,3+1,4,5"], false, Some(4)),
        (&["1 1-5 1,2,3+1,4,5", "2 1-5 1,2,3+1,4,5", "4 1-5 1,2,3+1,4,5"], true, Some(1)),
        // The earlier membership has a majority, but the longer log does not vote for the shorter.
        (&["1 1-6 1,2,3+1,4,5", "2 1-5 1,2,3"], false, Some(1)),
        // A replica that was forced already.
        (&["4 1-5 1,2,3,4,5", "5 9-6 5"], true, Some(5)),
    ];
    for (texts, is_available, node) in cases {
        let logs: Vec<ReplicaLog> = texts.iter().copied().map(log).collect();
        let logs: Vec<&ReplicaLog> = logs.iter().collect();
        let found = (has_majority(&logs), best(&logs).map(|source| source.node.get()));
        assert_eq!(found, (*is_available, *node), "{texts:?}");
    }
}

/// Nodes 1 and 2 survive, and the shard has these replicas. A running replica is given by its log.
fn survey(placed: &str, logs: &[&str]) -> (Topology, BTreeMap<NodeId, Survey>) {
    let replicas = replicas(placed);
    let nodes = replicas.iter().map(|replica| replica.node).collect();
    let member = |node: NodeId| (node, Member { store: None, epoch: LogIndex(0), is_active: true });
    let topology = Topology {
        nodes: (1..=5).map(NodeId).map(member).collect(),
        shards: BTreeMap::from([(SHARD, Placed { nodes, replicas, has_lost: false, partition: None })]),
        ..Topology::default()
    };
    let mut surveys: BTreeMap<_, _> =
        ids(&[1, 2]).into_iter().map(|node| (node, Survey::default())).collect();
    for log in logs.iter().copied().map(log) {
        surveys.get_mut(&log.id.node).unwrap().replicas.insert(SHARD, log);
    }
    (topology, surveys)
}

/// The decisions for all shards. Empty for a shard that is left alone and has no entries.
fn select(topology: &Topology, surveys: &BTreeMap<NodeId, Survey>) -> String {
    let sources = Sources::select(topology, surveys);
    let available = sources.available.values().map(|source| format!("available on {}", source.node));
    let forced = sources.forced.values().map(|source| match source.last {
        Some(last) => format!("from {} at {last}", source.node),
        None => format!("empty on {}", source.node),
    });
    let moves = sources
        .moves
        .values()
        .map(|to| format!("moves to {}", to.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")));
    available
        .chain(forced)
        .chain(moves)
        .chain(sources.skipped.values().cloned())
        .collect::<Vec<_>>()
        .join("; ")
}

#[test]
fn a_shard_is_forced_only_if_a_loss_has_cost_its_majority() {
    // The replicas, whether a further one is in a replaced store, the surviving logs, and the decision.
    let cases: &[(&str, bool, &[&str], &str)] = &[
        ("1,2,3", false, &["1 1-5 1,2,3", "2 1-6 1,2,3"], "available on 2"),
        ("1,3,4", false, &["1 1-5 1,3,4"], "from 1 at 1-5"),
        ("1,2#1", true, &["1 1-5 1,2", "2#1"], "from 1 at 1-5"),
        ("2#1", true, &["2#1"], "empty on 2"),
        ("3,4,5", false, &[], "empty on 1; moves to 1,4,5"),
        // A learner of a running move.
        ("2#1,3", false, &["2#1 1-5 3"], "from 2 at 1-5"),
        // Only the log has the lost voters, which an unrecorded move has added.
        ("1", false, &["1 1-5 1,3,4"], "from 1 at 1-5"),
        // A removed replica and an earlier generation are not sources.
        ("2,3,4", false, &["1 1-9 1", "2 1-5 2,3,4"], "from 2 at 1-5"),
        ("1#2,3,4", false, &["1 1-9 1,3,4"], "empty on 1"),
        // A shard that is being created.
        ("1,2", false, &[], ""),
        ("1,2", false, &["1 0-0 1,2"], "available on 1"),
        ("2,3,4", false, &["2"], "empty on 2"),
    ];
    for (placed, has_lost, logs, expected) in cases {
        let (mut topology, surveys) = survey(placed, logs);
        topology.shards.get_mut(&SHARD).unwrap().has_lost = *has_lost;
        assert_eq!(select(&topology, &surveys), *expected, "{placed} with {logs:?}");
    }
}

#[test]
fn a_shard_is_skipped_while_a_stopped_replica_may_have_more_entries() {
    let damaged = "its only surviving replica, on node 2, has stopped: a checksum does not match";
    let starting = "its replica on node 2 has not started yet; create another plan later";
    let electable = "its replica on node 2 has stopped: a checksum does not match; restart the node, or stop it and \
                     list it as lost";
    // Whether the replica on node 2 is damaged rather than not started, the other logs, and the decision.
    let cases: [(bool, &[&str], &str); 6] = [
        (true, &[], damaged),
        (true, &["1 1-5 1,2,3"], "from 1 at 1-5"),
        (true, &["1 1-5 2"], electable),
        (false, &[], starting),
        (false, &["1 1-5 1,2,3"], starting),
        (false, &["1 9-6 1"], "available on 1"),
    ];
    for (is_damaged, logs, expected) in cases {
        let (topology, mut surveys) = survey("1,2,3", logs);
        let stopped = surveys.get_mut(&NodeId(2)).unwrap();
        if is_damaged {
            stopped.broken.insert(SHARD, "a checksum does not match".to_owned());
        } else {
            stopped.not_started.insert(SHARD);
        }
        assert_eq!(select(&topology, &surveys), expected, "{logs:?}");
    }
}

#[test]
fn a_leaderless_shard_blocks_a_plan_only_if_it_can_elect_a_leader() {
    // The running logs, whether the replica on node 2 is damaged, and whether the shard is awaited and then skipped.
    let cases: [(&[&str], bool, bool, bool); 6] = [
        (&["1 1-5 1,2 leads", "2 1-5 1,2"], false, false, false),
        (&["1 1-5 1,2", "2 1-5 1,2"], false, true, false),
        (&["1 1-5 1,2"], true, true, true),
        (&[], true, true, true),
        // A shard that is being created.
        (&["1 0-0 1,2"], false, true, true),
        (&[], false, false, false),
    ];
    for (logs, is_damaged, is_awaited, is_skipped) in cases {
        let (topology, mut surveys) = survey("1,2", logs);
        if is_damaged {
            surveys.get_mut(&NodeId(2)).unwrap().broken.insert(SHARD, String::new());
        }
        let mut sources = Sources::select(&topology, &surveys);
        assert!(sources.leaderless(&topology, &surveys).is_empty(), "no shard is forced");
        sources.forced.insert(ShardId(1025), Source { node: NodeId(1), last: None });
        assert_eq!(sources.leaderless(&topology, &surveys).contains(&SHARD), is_awaited, "{logs:?}");

        sources.skip_unelectable(&topology, &surveys);
        let is_blocking = sources.leaderless(&topology, &surveys).contains(&SHARD);
        assert_eq!(is_blocking, is_awaited && !is_skipped, "{logs:?}");
        assert_eq!(sources.skipped.contains_key(&SHARD), is_skipped, "{logs:?}");
        assert!(!is_skipped || sources.available.is_empty(), "a skipped shard is not read");
    }
}

#[test]
fn shards_without_a_survivor_are_spread_over_the_active_nodes() {
    let cases: [(&[u32], [u32; 3]); 3] = [(&[], [1, 2, 1]), (&[1], [2, 2, 2]), (&[1, 2], [1, 2, 1])];
    for (draining, expected) in cases {
        let (mut topology, surveys) = survey("3", &[]);
        let placed = topology.shards[&SHARD].clone();
        topology.shards.extend([(ShardId(1025), placed.clone()), (ShardId(1026), placed)]);
        for node in ids(draining) {
            topology.nodes.get_mut(&node).unwrap().is_active = false;
        }
        let moves: Vec<_> = Sources::select(&topology, &surveys).moves.into_values().collect();
        assert_eq!(moves, expected.map(|node| vec![NodeId(node)]), "{draining:?}");
    }
}

#[test]
fn many_shards_are_read_once_each_in_requests_of_bounded_size() {
    let (mut sources, mut expected) = (Sources::default(), Vec::new());
    for number in 0..1000_u32 {
        let (shard, node, is_forced) = (ShardId(1024 + number), NodeId(1 + number % 2), number >= 100);
        let shards = if is_forced { &mut sources.forced } else { &mut sources.available };
        shards.insert(shard, Source { node, last: Some(LogId::default()) });
        expected.push((shard, node, is_forced));
    }
    sources.forced.insert(ShardId(1), Source { node: NodeId(1), last: None });
    let mut read = Vec::new();
    for (node, shards) in read_rounds(&sources).into_iter().flatten() {
        assert!(shards.len() <= SHARDS_PER_ROUND);
        read.extend(shards.into_iter().map(|(shard, is_forced)| (shard, node, is_forced)));
    }
    read.sort_unstable();
    assert_eq!(read, expected);
}
