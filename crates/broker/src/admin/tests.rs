//! On a whole node: a topic's life, what is refused, paging, trimming and retention, states and filters.

use super::*;
use crate::health::Status;
use crate::partitions::{ListPartitions, Role};
use crate::retention::retain_once;
use crate::testing::{Cluster, Node, batch, config, context, create};
use flotilla_testkit::eventually;
use flotilla_types::topic::{Retention, TopicSettings};
use flotilla_types::{NodeId, PartitionId, Reason};
use std::collections::BTreeMap;
use std::time::Duration;

fn reason<T: std::fmt::Debug>(answer: Result<T, Error>) -> Reason {
    answer.unwrap_err().describe().reason
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_made_described_changed_and_deleted() {
    let node = Node::start(config()).await;
    let broker = &node.broker;
    let wanted = CreateTopic {
        partition_count: 3,
        labels: BTreeMap::from([("team".to_owned(), "blue".to_owned())]),
        ..create("orders")
    };
    let dry = broker.create_topic(&context(), CreateTopic { validate_only: true, ..wanted.clone() }).await;
    assert_eq!(dry.unwrap().id, TopicId(0));
    let made = broker.create_topic(&context(), wanted.clone()).await.unwrap();
    assert_eq!((made.partition_count, made.replication_factor), (3, 1));
    assert_eq!(reason(broker.create_topic(&context(), wanted.clone()).await), Reason::AlreadyExists);
    let produced = node.produce(batch(&made.name, &["at once"], None)).await;
    assert!(produced.is_ok(), "{produced:?}");

    let got = broker.get_topic(&context(), &made.name).await.unwrap();
    assert_eq!((got.id, got.labels.len(), got.partitions.len()), (made.id, 1, 3));
    let state = &got.partitions[0];
    assert!(state.known && state.leader == Some(NodeId(1)) && state.high_watermark == Offset(1));
    assert_eq!(state.replicas.iter().map(|replica| replica.role).collect::<Vec<_>>(), [Role::Leader]);

    let update = UpdateTopic {
        name: made.name.clone(),
        id: Some(made.id),
        fields: vec!["config.retention".to_owned(), "partition_count".to_owned()],
        config: TopicSettings { retention: Some(Retention::Unlimited), ..TopicSettings::default() },
        labels: BTreeMap::new(),
        partition_count: 5,
        replication_factor: 0,
        validate_only: false,
    };
    let changed = broker.update_topic(&context(), update.clone()).await.unwrap();
    assert_eq!((changed.partition_count, changed.labels.len()), (5, 1));
    assert_eq!(broker.routes().topics[&made.name].resolved.retention, None);
    assert_eq!(broker.routes().topics[&made.name].partitions.len(), 5);
    let fewer = UpdateTopic { partition_count: 4, ..update.clone() };
    assert_eq!(reason(broker.update_topic(&context(), fewer).await), Reason::InvalidArgument);
    let other = UpdateTopic { id: Some(TopicId(1)), ..update };
    assert_eq!(reason(broker.update_topic(&context(), other).await), Reason::NotFound);

    broker.delete_topic(&context(), &made.name, Some(made.id)).await.unwrap();
    assert_eq!(reason(broker.get_topic(&context(), &made.name).await), Reason::NotFound);
    assert_eq!(reason(broker.delete_topic(&context(), &made.name, None).await), Reason::NotFound);
    let again = broker.create_topic(&context(), wanted).await.unwrap();
    assert_ne!(again.id, made.id);
    assert_eq!(node.produce(batch(&made.name, &["x"], None)).await.unwrap().base_offset, Offset(0));
}

#[tokio::test(start_paused = true)]
async fn a_change_that_commits_after_the_broker_has_stopped_is_answered_without_waiting_for_its_routes() {
    use crate::membership::{CancelMoves, MovePartition, UpdateBalancer};
    use futures::{FutureExt, TryFutureExt};
    let wait = Duration::from_secs(3600);
    let cluster = Cluster::start(4, |config| config.create_wait = wait).await;
    let is_current = |broker: &Arc<crate::Broker>| broker.has_level(flotilla_types::FeatureLevel::LATEST);
    cluster.until("the feature level", |cluster| cluster.brokers().all(is_current)).await;
    let controller = cluster.broker(NodeId(1)).routes().controller.unwrap().0;
    let mut others = cluster.ids().into_iter().filter(|node| *node != controller);
    let (broker, context) = (cluster.broker(others.next().unwrap()), context());
    let (other, placement) = (others.next().unwrap(), [vec![controller]]);
    let topic = broker.create_topic_on(&context, create("orders"), Some(&placement)).await.unwrap();
    broker.shutdown().await;

    let update = UpdateTopic {
        name: topic.name.clone(),
        id: Some(topic.id),
        fields: vec!["labels".to_owned()],
        config: TopicSettings::default(),
        labels: BTreeMap::from([("team".to_owned(), "blue".to_owned())]),
        partition_count: 0,
        replication_factor: 0,
        validate_only: false,
    };
    let moved = MovePartition {
        topic: topic.name.clone(),
        partition: PartitionId(0),
        to: vec![other],
        unpin: false,
        validate_only: false,
        any_factor: false,
    };
    let balancer = UpdateBalancer { enabled: Some(false), ..UpdateBalancer::default() };
    for (case, change) in [
        ("create", broker.create_topic(&context, create("late")).map_ok(drop).boxed()),
        ("update", broker.update_topic(&context, update).map_ok(drop).boxed()),
        ("move", broker.move_partition(&context, moved).boxed()),
        ("cancel", broker.cancel_moves(&context, CancelMoves { partition: None }).map_ok(drop).boxed()),
        ("balancer", broker.update_balancer(&context, balancer).map_ok(drop).boxed()),
        ("delete", broker.delete_topic(&context, &topic.name, Some(topic.id)).boxed()),
    ] {
        let response = tokio::time::timeout(wait / 2, change).await;
        assert!(matches!(response, Ok(Ok(()))), "{case}: {response:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn shards_of_deleted_topics_go_and_unknown_ones_stay() {
    let node = Node::start(config()).await;
    let topic = node.topic("orders", 2, TopicSettings::default()).await;
    let shard = node.broker.routes().topics[&topic].partitions[0].shard;
    let serving = node.broker.core.serving().unwrap().clone();
    let stranger = flotilla_types::ShardId(5000);
    serving
        .host
        .start_shard(stranger, flotilla_machine::Kind::Partition, Some(vec![NodeId(1)]))
        .await
        .unwrap();
    // What was wrong with a shard goes with it.
    node.broker
        .core
        .notices
        .broken
        .lock()
        .insert(shard, (flotilla_raft::BrokenCause::Invariant, "its log contradicts itself".to_owned()));
    node.broker.core.notices.reverted.lock().insert((shard, NodeId(2)), "it lost an entry".to_owned());
    node.broker.core.metrics.broken_shards.set(1);
    node.broker.delete_topic(&context(), &topic, None).await.unwrap();
    let gone = async {
        let is_broken = || node.broker.core.metrics.broken_shards.get() > 0;
        while serving.host.shard(shard).is_some() || is_broken() || node.broker.core.orphans.lock().is_empty()
        {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), gone).await.unwrap();
    assert_eq!(*node.broker.core.orphans.lock(), [stranger]);
    assert!(serving.host.shard(stranger).is_some(), "reported, never deleted");
    let health = node.broker.health(&context()).await.unwrap();
    let broken = health.checks.iter().find(|check| check.name == "broken_shards").unwrap();
    assert_eq!(broken.status, Status::Healthy, "{broken:?}");
    let orphans = health.checks.iter().find(|check| check.name == "orphans").unwrap();
    assert!(orphans.status == Status::Degraded && orphans.detail.contains("5000"), "{orphans:?}");
}

#[tokio::test(start_paused = true)]
async fn shards_that_only_the_disk_has_are_found() {
    use flotilla_store::{Identity, MemoryStore, Store, Write};
    let cluster = flotilla_types::ClusterId(uuid::Uuid::from_u128(7));
    let store = MemoryStore::new(Identity::new(cluster, NodeId(1)));
    let stranger = flotilla_types::ShardId(5000);
    let vote = Write::Vote { shard: stranger, vote: bytes::Bytes::from_static(b"vote") };
    store.submit(vote, Box::new(|written| assert!(written.is_ok())));
    let node = Node::start_on(config(), store).await;
    let found = async {
        while node.broker.core.orphans.lock().is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), found).await.unwrap();
    assert_eq!(*node.broker.core.orphans.lock(), [stranger]);
}

#[tokio::test(start_paused = true)]
async fn what_cannot_work_is_refused() {
    let node = Node::start(config()).await;
    let small = TopicSettings { max_batch_bytes: Some(3), ..TopicSettings::default() };
    let labels = BTreeMap::from([("a b".to_owned(), String::new())]);
    for (bad, expected) in [
        (CreateTopic { partition_count: 10_001, ..create("t") }, Reason::InvalidArgument),
        (CreateTopic { replication_factor: 8, ..create("t") }, Reason::InvalidArgument),
        (CreateTopic { replication_factor: 3, ..create("t") }, Reason::NotEnoughReplicas),
        (CreateTopic { config: small, ..create("t") }, Reason::InvalidArgument),
        (CreateTopic { labels, ..create("t") }, Reason::InvalidArgument),
    ] {
        let dry = CreateTopic { validate_only: true, ..bad.clone() };
        assert_eq!(reason(node.broker.create_topic(&context(), dry).await), expected);
        assert_eq!(reason(node.broker.create_topic(&context(), bad).await), expected);
    }
    assert!(node.broker.routes().topics.is_empty());
}

#[tokio::test(start_paused = true)]
async fn topics_are_listed_page_by_page() {
    let node = Node::start(config()).await;
    for name in ["a.1", "a.2", "a.3", "b.1"] {
        node.topic(name, 1, TopicSettings::default()).await;
    }
    let list =
        |filter: &str, page_token: String| ListTopics { filter: filter.to_owned(), page_size: 2, page_token };
    let first = node.broker.list_topics(&context(), list("a.*", String::new())).await.unwrap();
    let names = |page: &TopicPage| page.topics.iter().map(|topic| topic.name.to_string()).collect::<Vec<_>>();
    assert_eq!(names(&first), ["a.1", "a.2"]);
    let second = node.broker.list_topics(&context(), list("a.", first.next_page_token)).await.unwrap();
    assert_eq!((names(&second), second.next_page_token), (vec!["a.3".to_owned()], String::new()));
    let bad = node.broker.list_topics(&context(), list("a/", String::new())).await;
    assert_eq!(reason(bad), Reason::InvalidArgument);
}

#[tokio::test(start_paused = true)]
async fn a_trim_moves_the_log_start_exactly() {
    let node = Node::start(config()).await;
    let topic = node.topic("orders", 1, TopicSettings::default()).await;
    for _ in 0..5 {
        node.produce(batch(&topic, &["x", "y"], None)).await.unwrap();
    }
    let trim = |partition, before: u64| Trim {
        topic: topic.clone(),
        partition: PartitionId(partition),
        before: Some(Offset(before)),
    };
    let failed = node.broker.trim(&context(), vec![trim(0, 5), trim(0, 99), trim(7, 0)]).await.unwrap();
    let reasons: Vec<_> = failed.iter().map(|failed| failed.failure.reason).collect();
    assert_eq!(reasons, [Reason::OffsetOutOfRange, Reason::NotFound]);
    let before = node.fetch(&topic, 4, Duration::ZERO).await.error.unwrap();
    assert_eq!(before.reason, Reason::OffsetOutOfRange);
    assert!(before.metadata.contains(&("log_start_offset", "5".to_owned())));
    let kept = node.fetch(&topic, 5, Duration::ZERO).await;
    assert_eq!(kept.next_offset, Offset(10));
}

#[tokio::test(start_paused = true)]
async fn retention_by_time_and_by_size_removes_the_oldest() {
    let node = Node::start(config()).await;
    let hour = TopicSettings {
        retention: Some(Retention::For(Duration::from_secs(3600))),
        ..TopicSettings::default()
    };
    let by_time = node.topic("by.time", 1, hour).await;
    let small = TopicSettings { retention_bytes: Some(2000), ..TopicSettings::default() };
    let by_size = node.topic("by.size", 1, small).await;
    let kilobyte = "x".repeat(1000);
    for round in 0..4 {
        if round == 2 {
            node.skip(Duration::from_secs(1800));
        }
        node.produce(batch(&by_time, &["x"], None)).await.unwrap();
        node.produce(batch(&by_size, &[&kilobyte], None)).await.unwrap();
    }
    let start = |topic: &TopicName| {
        let shard = node.broker.routes().topics[topic].partitions[0].shard;
        node.broker.core.shard(shard).unwrap().progress().log_start
    };
    wait_until_stored(&node).await;
    retain_once(&node.broker.queues).await;
    eventually("the expected state", || start(&by_size) == Offset(2)).await;
    assert_eq!(start(&by_time), Offset(0));
    node.skip(Duration::from_secs(1801));
    retain_once(&node.broker.queues).await;
    eventually("the expected state", || start(&by_time) == Offset(2)).await;
    node.skip(Duration::from_secs(3600));
    retain_once(&node.broker.queues).await;
    eventually("the expected state", || start(&by_time) == Offset(4)).await;
    assert_eq!(node.produce(batch(&by_time, &["x"], None)).await.unwrap().base_offset, Offset(4));
    assert_eq!(start(&by_size), Offset(2));
}

async fn wait_until_stored(node: &Node) {
    for (_, _, placed) in node.broker.routes().partitions() {
        let shard = node.broker.core.shard(placed.shard).unwrap();
        eventually("the expected state", || shard.stored_to() >= shard.progress().high_watermark).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_well_node_says_so_and_lists_its_partitions() {
    let node = Node::start(config()).await;
    node.topic("orders", 3, TopicSettings::default()).await;
    let well = async {
        // A new cluster places its coordinators in its first moments.
        while node.broker.health(&context()).await.unwrap().status != Status::Healthy
            || node.broker.coordinator_error().is_some()
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let well = tokio::time::timeout(Duration::from_secs(120), well).await;
    assert!(well.is_ok(), "{:?}", node.broker.health(&context()).await);
    let list =
        |filter: &str| ListPartitions { filter: filter.parse().unwrap(), page_size: 2, ..Default::default() };
    let page = node.broker.list_partitions(&context(), list("topic=orders node=1")).await.unwrap();
    assert_eq!((page.partitions.len(), page.next_page_token.as_str()), (2, "orders/1"));
    for none in ["leaderless", "under_replicated", "node=2"] {
        let page = node.broker.list_partitions(&context(), list(none)).await.unwrap();
        assert!(page.partitions.is_empty(), "{none}: {page:?}");
    }
    let topic = TopicName::new("orders").unwrap();
    let same = node.broker.transfer_leadership(&context(), &topic, PartitionId(0), Some(NodeId(1))).await;
    assert_eq!(same.unwrap().leader, Some(NodeId(1)));
    let nowhere = node.broker.transfer_leadership(&context(), &topic, PartitionId(0), Some(NodeId(2))).await;
    assert_eq!(reason(nowhere), Reason::InvalidArgument);
}

#[tokio::test(start_paused = true)]
async fn producer_identities_are_the_callers_alone() {
    let node = Node::start(config()).await;
    let (first, epoch) = node.broker.init_producer(&context(), None).await.unwrap();
    let (second, _) = node.broker.init_producer(&context(), None).await.unwrap();
    assert_ne!(first, second);
    let bumped = node.broker.init_producer(&context(), Some((first, epoch))).await.unwrap();
    assert_eq!(bumped, (first, epoch.next()));
}

#[tokio::test(start_paused = true)]
async fn producer_ids_are_given_out_once_whichever_node_is_asked_and_whoever_dies() {
    let mut cluster = Cluster::start(3, |_| ()).await;
    let mut given = std::collections::BTreeSet::new();
    for node in [1, 2, 3, 1, 2, 3] {
        let broker = cluster.broker(NodeId(node));
        let (id, epoch) = broker.init_producer(&context(), None).await.unwrap();
        assert_eq!(epoch.get(), 0);
        assert!(given.insert(id), "{id} was given out twice");
        let next = broker.init_producer(&context(), Some((id, epoch))).await.unwrap();
        assert_eq!((next.0, next.1.get()), (id, 1), "who has an id keeps it");
    }
    // What a node took from the controller is its own, also while there is no controller; ids that a dead
    // node had left are lost.
    cluster.kill(NodeId(1));
    for node in [2, 3] {
        let (id, _) = cluster.broker(NodeId(node)).init_producer(&context(), None).await.unwrap();
        assert!(given.insert(id), "{id} was given out twice");
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_whose_only_node_is_away_counts_as_leaderless() {
    let mut cluster = Cluster::start(3, |_| ()).await;
    let wanted = CreateTopic { partition_count: 3, ..create("orders") };
    let name = cluster.broker(NodeId(1)).create_topic(&context(), wanted).await.unwrap().name;
    let leaderless = |cluster: &Cluster, count| {
        cluster.brokers().all(|broker| broker.core.metrics.leaderless_partitions.get() == count)
    };
    cluster.until("leaders", |cluster| leaderless(cluster, 0)).await;
    let routes = cluster.broker(NodeId(1)).routes();
    let placed = &routes.topics[&name].partitions;
    let away = placed[0].replicas[0];
    let count = placed.iter().filter(|partition| partition.replicas == [away]).count() as i64;
    cluster.kill(away);
    cluster.until("its partitions to be missed", |cluster| leaderless(cluster, count)).await;
}

/// What it knew before may be long out of date, without any sign of it.
#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_ask_the_controller_describes_nothing() {
    let mut cluster = Cluster::start(3, |_| ()).await;
    let [one, two, three] = cluster.ids()[..] else { panic!("three nodes were started") };
    let name = cluster.broker(one).create_topic(&context(), create("orders")).await.unwrap().name;
    assert!(cluster.broker(one).get_topic(&context(), &name).await.is_ok());
    cluster.kill(two);
    cluster.kill(three);
    let alone = cluster.broker(one);
    assert_eq!(reason(alone.get_topic(&context(), &name).await), Reason::LeaderNotAvailable);
    assert_eq!(
        reason(alone.list_topics(&context(), ListTopics::default()).await),
        Reason::LeaderNotAvailable
    );
}

#[tokio::test(start_paused = true)]
async fn a_retry_after_a_lost_response_reports_only_what_is_known() {
    let cluster = Cluster::start(3, |_| {}).await;
    let controller =
        |broker: &&Arc<crate::Broker>| broker.core.led(flotilla_types::ShardId::CONTROLLER).is_some();
    let broker = cluster.brokers().find(|broker| !controller(broker)).unwrap();
    let topic = broker.create_topic(&context(), create("orders")).await.unwrap();
    let outcome = |result: Result<(), Error>| {
        result.map_err(|error| error.describe()).map_err(|failure| (failure.reason, failure.outcome_unknown))
    };

    for (validate_only, is_unknown) in [(true, false), (false, true)] {
        cluster.lose_next_answer();
        let too_many = CreateTopic { replication_factor: 5, validate_only, ..create("other") };
        let created = broker.create_topic(&context(), too_many).await.map(drop);
        assert_eq!(outcome(created), Err((Reason::NotEnoughReplicas, is_unknown)));
    }

    cluster.lose_next_answer();
    assert_eq!(outcome(broker.delete_topic(&context(), &topic.name, Some(topic.id)).await), Ok(()));
    cluster.lose_next_answer();
    let again = broker.delete_topic(&context(), &topic.name, None).await;
    assert_eq!(outcome(again), Err((Reason::NotFound, false)), "a missing topic is not reported as deleted");
}
