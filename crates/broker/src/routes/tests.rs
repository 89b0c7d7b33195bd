//! A new table shares what stayed the same, and a watcher hears exactly what differs.

use super::build::is_stale;
use super::*;
use flotilla_machine::controller::{Command as Intent, NodeSpec, ReplicaSet};
use flotilla_machine::{Command, Kind, Shard};
use flotilla_raft::KnownLeaders;
use flotilla_types::random::Seeded;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{ClusterId, LogId, LogIndex, NodeId, PartitionId, ShardId, Term, TopicId, TopicName};
use flotilla_types::{Random, StoreId};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

struct World {
    shard: Shard,
    next: u64,
    leaders: KnownLeaders,
}

impl World {
    fn new() -> Self {
        let mut world = Self { shard: Shard::new(Kind::Controller), next: 0, leaders: KnownLeaders::new() };
        let node = |id: u32| NodeSpec {
            id: NodeId(id),
            peer: format!("10.0.0.{id}:7501"),
            client: format!("10.0.0.{id}:7401"),
            rack: None,
        };
        let cluster = ClusterId(uuid::Uuid::from_u128(1));
        world.apply(Intent::Bootstrap { cluster, nodes: vec![node(1), node(2)] });
        world
    }

    fn apply(&mut self, intent: Intent) -> u64 {
        let at = LogId { term: Term(1), index: LogIndex(self.next) };
        self.shard.apply(at, &Command::Controller(intent)).unwrap();
        self.next += 1;
        self.next - 1
    }

    fn create(&mut self, name: &str) -> TopicId {
        TopicId(self.apply(Intent::CreateTopic {
            name: TopicName::new(name).unwrap(),
            config: TopicSettings::default(),
            labels: Default::default(),
            placement: vec![vec![NodeId(1), NodeId(2)]],
            now: 0,
            request: 0,
        }))
    }

    fn routes(&self, before: &Routes) -> Routes {
        self.update(before, None)
    }

    fn update(&self, before: &Routes, changed_leaders: Option<&BTreeSet<ShardId>>) -> Routes {
        let source = Source {
            retirement: None,
            leader: &|shard| self.leaders.get(&shard).copied(),
            changed_leaders,
            online: &|_| true,
        };
        before.updated(self.shard.controller().unwrap(), &source)
    }
}

fn name(text: &str) -> TopicName {
    TopicName::new(text).unwrap()
}

#[test]
fn a_new_leader_changes_its_topic_only() {
    let mut world = World::new();
    world.create("a");
    world.create("b");
    let before = world.routes(&Routes::default());
    world.leaders.insert(before.topics["b"].partitions[0].shard, (NodeId(2), Term(3)));
    let after = world.routes(&before);
    assert!(Arc::ptr_eq(&before.topics["a"], &after.topics["a"]));
    assert!(Arc::ptr_eq(&before.nodes, &after.nodes));
    assert_eq!(after.topics.changed_since(&before.topics), [&name("b")].into());
    let hint = after.hint(after.topics["b"].partitions[0].leader).unwrap();
    assert_eq!((hint.node, hint.endpoint.as_str(), hint.term), (NodeId(2), "10.0.0.2:7401", Term(3)));
    assert!(world.routes(&after).is_unchanged_since(&after));
}

#[test]
fn a_topic_made_again_is_another_topic() {
    let mut world = World::new();
    let first = world.create("a");
    let before = world.routes(&Routes::default());
    world.apply(Intent::DeleteTopic { topic: first });
    let second = world.create("a");
    let after = world.routes(&before);
    assert_eq!(after.topics.changed_since(&before.topics), [&name("a")].into());
    assert!(after.topics.by_id(first).is_none() && after.topics.by_id(second).is_some());
    assert_ne!(before.topics["a"].partitions[0].shard, after.topics["a"].partitions[0].shard);
    let partition = PartitionId(0);
    assert!(after.find(&name("a"), partition, Some(second)).is_ok());
    assert!(matches!(after.find(&name("a"), partition, Some(first)), Err(RouteError::OtherTopic { .. })));
}

#[test]
fn what_does_not_exist_is_named() {
    let mut world = World::new();
    world.create("a");
    let routes = world.routes(&Routes::default());
    let unknown = routes.find(&name("x"), PartitionId(0), None);
    assert!(matches!(unknown, Err(RouteError::UnknownTopic(_))));
    let beyond = routes.find(&name("a"), PartitionId(1), None);
    assert!(matches!(beyond, Err(RouteError::UnknownPartition { .. })));
    assert_eq!(routes.of_shard(ShardId(9)), None);
    assert_eq!(routes.cluster.map(|cluster| cluster.0.as_u128()), Some(1));
}

#[test]
fn a_leader_is_stale_while_its_replica_or_its_majority_is_lost() {
    let (first, second) = (StoreId::from_number(1), StoreId::from_number(2));
    // The replicas, and the nodes that cannot be the leader after node 1 has lost its store.
    for (replicas, stale) in [(1, vec![1]), (2, vec![1, 2]), (3, vec![1])] {
        let stale_in = |set: &ReplicaSet| -> Vec<u32> {
            (1..=replicas).filter(|node| is_stale(set, NodeId(*node))).collect()
        };
        let mut set = ReplicaSet::new((1..=replicas).map(NodeId).collect());
        assert!(stale_in(&set).is_empty());
        set.replace_store(NodeId(1), first, None);
        assert_eq!(stale_in(&set), stale);
        set.replace_store(NodeId(1), second, Some(first));
        assert!(stale_in(&set).is_empty(), "the first store has returned");
    }
}

#[test]
fn an_updated_table_equals_a_rebuilt_one() {
    for seed in 0..50 {
        let (random, mut world) = (Seeded::new(seed), World::new());
        let (mut routes, mut changed) = (world.routes(&Routes::default()), BTreeSet::new());
        for step in 0..200 {
            let current = world.routes(&Routes::default());
            let chosen = name(&format!("t{}", random.below(6)));
            let Some(topic) = current.topics.get(&chosen) else {
                world.create(chosen.as_str());
                continue;
            };
            let count = topic.partitions.len() as u32;
            let placed = &topic.partitions[random.below(count.into()) as usize];
            let (shard, from, node) =
                (placed.shard, placed.replicas.clone(), NodeId(1 + random.below(2) as u32));
            let command = match random.below(12) {
                0 => Intent::DeleteTopic { topic: topic.id },
                1 | 2 => Intent::GrowTopic {
                    topic: topic.id,
                    from: count,
                    placement: vec![vec![node]; 2],
                    now: 0,
                    until: 0,
                },
                3 => {
                    let labels = [("step".to_owned(), step.to_string())].into();
                    Intent::UpdateTopic { topic: topic.id, config: topic.config.clone(), labels }
                }
                4 => Intent::MoveReplicas { shard, from, to: vec![node] },
                5 => Intent::SetSetting {
                    name: RESTORED_BELOW.to_owned(),
                    value: Some(random.below(99).to_string()),
                },
                6 => Intent::SetKafkaAddress { node, address: Some(format!("host:{}", step + 1)) },
                7 => {
                    let store = StoreId::from_number((1 + random.below(3)).into());
                    Intent::ReplaceStore {
                        node,
                        store,
                        last_batch: Default::default(),
                        replaced_batch: Default::default(),
                    }
                }
                _ => {
                    world.leaders.insert(shard, (node, Term(step)));
                    changed.insert(shard);
                    continue;
                }
            };
            world.apply(command);
            if random.below(3) == 0 {
                let (updated, rebuilt) =
                    (world.update(&routes, Some(&changed)), world.routes(&Routes::default()));
                assert_eq!(
                    (&updated, updated.topics.totals()),
                    (&rebuilt, rebuilt.topics.totals()),
                    "seed {seed}"
                );
                let reported = updated.topics.changed_since(&routes.topics);
                for name in updated.topics.keys().chain(routes.topics.keys()) {
                    assert!(updated.topics.get(name) == routes.topics.get(name) || reported.contains(name));
                }
                for shard in (0..=updated.next_shard.get()).map(ShardId) {
                    let scanned = updated.partitions().find(|(_, _, placed)| placed.shard == shard);
                    assert_eq!(updated.of_shard(shard), scanned, "seed {seed}");
                }
                (routes, changed) = (updated, BTreeSet::new());
            }
        }
    }
}

#[test]
fn a_new_topic_causes_the_same_work_beside_any_number_of_others() {
    let lookups = [10, 1000].map(|others| {
        let mut world = World::new();
        for number in 0..others {
            world.create(&format!("t{number}"));
        }
        let (before, lookups) = (world.routes(&Routes::default()), Cell::new(0));
        world.create("new");
        let leader = |_| {
            lookups.set(lookups.get() + 1);
            None
        };
        let source = Source {
            retirement: None,
            leader: &leader,
            changed_leaders: Some(&BTreeSet::new()),
            online: &|_| true,
        };
        let after = before.updated(world.shard.controller().unwrap(), &source);
        assert_eq!(after.topics.changed_since(&before.topics), [&name("new")].into());
        lookups.get()
    });
    assert_eq!(lookups[0], lookups[1]);
}
