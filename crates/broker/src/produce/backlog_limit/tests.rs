//! Which groups throttle producers, which batches are exempt, and what happens when nodes fail.

use super::*;
use crate::Broker;
use crate::admin::CreateTopic;
use crate::groups::{CommitOffsets, Heartbeat, Seek, SeekTo, UpdateGroup, cause};
use crate::produce::{Answer, Request};
use crate::queue::{Delivery, Outcome, Pull, Settlement};
use crate::testing::{Cluster, Node, batch, config, context, create, offset_commit};
use crate::transactions::{Holder, InitProducer};
use flotilla_types::error::Describe;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{
    Action, NodeId, ProducerEpoch, ProducerId, ProducerStamp, Reason, Sequence, TopicName, TransactionalId,
};
use serde_json::json;

fn topic() -> TopicName {
    TopicName::new("orders").unwrap()
}

fn group() -> GroupId {
    GroupId::new("g").unwrap()
}

fn limited() -> TopicSettings {
    TopicSettings { max_backlog: Some(3), ..TopicSettings::default() }
}

async fn start() -> Node {
    let node = Node::start(config()).await;
    // The coordinators are placed after the feature level is set.
    node.broker.watch_routes().wait_for(|routes| !routes.coordinators.is_empty()).await.unwrap();
    node.topic("orders", 1, limited()).await;
    node
}

fn records(count: usize) -> Request {
    batch(&topic(), &vec!["x"; count], None)
}

async fn produce(broker: &Broker, request: Request) -> Result<Answer, Error> {
    let permit = broker.admit(request.body.len(), request.timeout).await?;
    broker.produce(&context(), request, permit).await.await
}

/// Produces a record. Returns the backlog if it is throttled.
async fn throttled(broker: &Broker) -> Option<u64> {
    match produce(broker, records(1)).await {
        Ok(_) => None,
        Err(Error::Backlog { backlog, .. }) => Some(backlog),
        Err(error) => panic!("{error}"),
    }
}

async fn next_poll() {
    tokio::time::sleep(POLL_INTERVAL * 2).await;
}

async fn commit(broker: &Broker, group: GroupId, offset: i64) {
    let offsets = vec![offset_commit(topic().as_str(), 0, offset)];
    let request = CommitOffsets { group, member: None, number: 0, transaction: None, offsets };
    assert!(broker.commit_offsets(&context(), request).await.unwrap().is_empty());
}

async fn pull(broker: &Broker) -> Vec<Delivery> {
    let pull = Pull {
        group: group(),
        topic: topic(),
        max_records: 10,
        max_wait: POLL_INTERVAL,
        lease: None,
        side: Default::default(),
    };
    broker.pull(&context(), pull).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn every_kind_of_group_throttles_until_it_is_moved_or_deleted() {
    for kind in ["abandoned", "uncommitted", "filtered", "paused", "queue", "paused queue"] {
        let node = start().await;
        let broker = &*node.broker;
        node.produce(records(4)).await.unwrap();
        assert_eq!(throttled(broker).await, None, "the topic has no groups");
        match kind {
            "queue" | "paused queue" => assert_eq!(pull(broker).await.len(), 5),
            "uncommitted" => {
                let subscription =
                    crate::groups::Subscription { topics: vec![topic()], ..Default::default() };
                let join = json!({
                    "group": "g", "member": "m", "member_epoch": 0, "subscription": subscription,
                    "max_wait": Duration::ZERO, "peer": "",
                });
                let join: Heartbeat = serde_json::from_str(&join.to_string()).unwrap();
                broker.heartbeat(&context(), join).await.unwrap();
            }
            _ => commit(broker, group(), 0).await,
        }
        if kind == "filtered" {
            let filter = r#"route("none")"#.parse().ok();
            broker.set_group_filter(&context(), group(), filter, false).await.unwrap();
        } else if kind.starts_with("paused") {
            let paused_until = Some(broker.core.clock.wall() + 3_600_000);
            let pause = UpdateGroup { group: group(), fields: vec!["paused_until".to_owned()], paused_until };
            broker.update_group(&context(), pause).await.unwrap();
        }
        next_poll().await;
        let failure = node.produce(records(1)).await.unwrap_err().describe();
        assert_eq!(
            (failure.reason, failure.action, failure.outcome_unknown),
            (Reason::Overloaded, Action::Retry, false)
        );
        let expected = "group g has a backlog of 5 in orders/0, and the topic's max_backlog is 3";
        assert!(failure.message.starts_with(expected), "{kind}: {failure:?}");
        let labels = GroupPartitionLabels { group: "g".to_owned(), topic: "orders".to_owned(), partition: 0 };
        let reported = async || {
            let findings = broker.explain_group(&context(), group()).await.unwrap();
            let gauge = broker.metrics().produce_throttling_backlog.get(&labels).map(|gauge| gauge.get());
            (findings.iter().any(|finding| finding.cause == cause::MAX_BACKLOG), gauge)
        };
        assert_eq!(reported().await, (true, Some(5)), "{kind}");

        let seek = Seek { group: group(), partitions: Vec::new(), to: SeekTo::Latest, validate_only: false };
        broker.seek_group(&context(), seek).await.unwrap();
        next_poll().await;
        assert_eq!(reported().await, (false, None), "{kind}");
        for expected in [None, None, None, Some(3)] {
            assert_eq!(throttled(broker).await, expected, "{kind}");
        }
        broker.delete_group(&context(), group(), true).await.unwrap();
        next_poll().await;
        assert_eq!(throttled(broker).await, None, "{kind}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_slowest_of_many_groups_is_reported() {
    let node = start().await;
    node.produce(records(30)).await.unwrap();
    for offset in 5..=30 {
        commit(&node.broker, GroupId::new(&format!("g{offset}")).unwrap(), offset).await;
    }
    next_poll().await;
    let error = node.produce(records(1)).await.unwrap_err();
    assert!(error.to_string().starts_with("group g5 has a backlog of 25 "), "{error}");
}

#[tokio::test(start_paused = true)]
async fn dead_letters_behind_an_unsettled_record_do_not_count() {
    let node = start().await;
    node.produce(records(6)).await.unwrap();
    let reject = |delivery: Delivery| Settlement {
        id: delivery.id,
        outcome: Outcome::Reject,
        delay: None,
        reason: String::new(),
        unprocessed: false,
    };
    let settlements = pull(&node.broker).await.into_iter().skip(1).map(reject).collect();
    assert_eq!(throttled(&node.broker).await, Some(6));
    node.broker.settle(&context(), &group(), settlements).await.unwrap();
    tokio::time::sleep(Duration::from_secs(10)).await;
    for expected in [None, None, Some(3)] {
        assert_eq!(throttled(&node.broker).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_batch_is_acknowledged_again_and_a_throttled_one_keeps_its_sequence() {
    let node = start().await;
    commit(&node.broker, group(), 0).await;
    next_poll().await;
    let send = async |sequence| {
        let stamp =
            ProducerStamp { id: ProducerId(7), epoch: ProducerEpoch(0), base_sequence: Sequence(sequence) };
        let result = node.produce(batch(&topic(), &["x"; 3], Some(stamp))).await;
        result
            .map(|stored| (stored.base_offset.get(), stored.duplicate))
            .map_err(|error| error.describe().reason)
    };
    assert_eq!(send(0).await, Ok((0, false)));
    assert_eq!(send(3).await, Err(Reason::Overloaded));
    assert_eq!(send(0).await, Ok((0, true)));
    commit(&node.broker, group(), 3).await;
    next_poll().await;
    assert_eq!(send(6).await, Err(Reason::OutOfOrderSequence));
    assert_eq!(send(3).await, Ok((3, false)));
}

#[tokio::test(start_paused = true)]
async fn an_open_transaction_can_exceed_the_limit_and_the_next_one_waits() {
    let node = start().await;
    node.produce(records(3)).await.unwrap();
    commit(&node.broker, group(), 3).await;
    next_poll().await;
    let id = TransactionalId::new("t").unwrap();
    let init = InitProducer { id: id.clone(), timeout: None, claim: None, request: 0 };
    let first = node.broker.init_transactional(&context(), init).await.unwrap();
    let send = async |(producer, epoch), sequence| {
        let stamp = ProducerStamp { id: producer, epoch, base_sequence: Sequence(sequence) };
        let mut request = batch(&topic(), &["x"; 5], Some(stamp));
        (request.transactional_id, request.header.transactional, request.has_checksum) =
            (Some(id.clone()), true, false);
        node.produce(request).await
    };
    send(first, 0).await.unwrap();
    assert_eq!(throttled(&node.broker).await, None, "the group cannot read the transaction yet");
    commit(&node.broker, group(), 0).await;
    next_poll().await;
    assert_eq!(throttled(&node.broker).await, Some(3));
    send(first, 5).await.unwrap();
    let holder = Holder { id: id.clone(), producer: first.0, epoch: first.1 };
    let second = node.broker.end_transaction(&context(), holder, true).await.unwrap();
    next_poll().await;
    assert!(matches!(send(second, 0).await, Err(Error::Backlog { backlog: 14, .. })));
}

/// Three nodes with a throttled partition, its shard and its leader.
async fn throttled_cluster(replication_factor: u32) -> (Cluster, ShardId, NodeId) {
    let cluster = Cluster::start(3, |_| ()).await;
    let broker = cluster.broker(NodeId(1));
    let request = CreateTopic { replication_factor, config: limited(), ..create("orders") };
    broker.create_topic(&context(), request).await.unwrap();
    commit(broker, group(), 0).await;
    next_poll().await;
    let shard = broker.routes().topics[&topic()].partitions[0].shard;
    let leader = |cluster: &Cluster| {
        cluster.ids().into_iter().find(|id| cluster.broker(*id).core.led(shard).is_some())
    };
    cluster.until("a leader", |cluster| leader(cluster).is_some()).await;
    let leader = leader(&cluster).unwrap();
    produce(cluster.broker(leader), records(3)).await.unwrap();
    (cluster, shard, leader)
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_throttles_its_first_batch() {
    let (mut cluster, shard, leader) = throttled_cluster(3).await;
    cluster.kill(leader);
    let leader =
        |cluster: &Cluster| cluster.brokers().find(|broker| broker.core.led(shard).is_some()).cloned();
    cluster.until("a new leader", |cluster| leader(cluster).is_some()).await;
    assert_eq!(throttled(&leader(&cluster).unwrap()).await, Some(3));
}

#[tokio::test(start_paused = true)]
async fn an_unavailable_coordinator_blocks_producers_only_briefly() {
    let (mut cluster, _, leader) = throttled_cluster(1).await;
    cluster.ids().into_iter().filter(|id| *id != leader).for_each(|id| cluster.kill(id));
    next_poll().await;
    assert_eq!(throttled(cluster.broker(leader)).await, Some(3));
    tokio::time::sleep(OFFSETS_MAX_AGE * 2).await;
    assert_eq!(throttled(cluster.broker(leader)).await, None);
}

#[tokio::test(start_paused = true)]
async fn health_names_a_throttling_group_only_while_it_makes_no_progress() {
    let node = start().await;
    let detail = async || {
        let checks = node.broker.health(&context()).await.unwrap().checks;
        checks.into_iter().find(|check| check.name == "backlog").unwrap().detail
    };
    node.produce(records(20)).await.unwrap();
    for offset in 0..5 {
        commit(&node.broker, group(), offset).await;
        tokio::time::sleep(STALLED_AFTER / 2).await;
        assert_eq!(detail().await, "no stalled group throttles producers");
    }
    tokio::time::sleep(STALLED_AFTER).await;
    assert!(detail().await.ends_with("group g in orders"));
    commit(&node.broker, group(), 20).await;
    next_poll().await;
    assert_eq!(detail().await, "no stalled group throttles producers");
}

#[tokio::test(start_paused = true)]
async fn coordinators_are_polled_only_while_a_topic_has_a_limit() {
    let node = Node::start(config()).await;
    let limiter = Arc::new(BacklogLimiter::new(node.broker.groups.clone()));
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(limiter.clone().run());
    for (name, settings, polls) in [("plain", TopicSettings::default(), false), ("orders", limited(), true)] {
        node.topic(name, 1, settings).await;
        next_poll().await;
        assert_eq!(!limiter.offsets.read().is_empty(), polls);
    }
}

#[tokio::test(start_paused = true)]
async fn batches_in_flight_exceed_the_limit_by_at_most_one() {
    let node = start().await;
    assert_eq!(pull(&node.broker).await, []);
    let results = join_all((0..50).map(|_| node.produce(records(2)))).await;
    assert_eq!((results.iter().flatten().count(), throttled(&node.broker).await), (2, Some(4)));
}
