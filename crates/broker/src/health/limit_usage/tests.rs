//! Limits are reported before they are reached, and what finished clients leave behind does not accumulate.

mod reserve;

use crate::admin::{CreateTopic, NewToken};
use crate::groups::{CommitOffsets, OffsetCommit};
use crate::health::Status;
use crate::telemetry::metrics::{GroupLabel, LimitLabel, MetricLabel};
use crate::testing::{Node, administrator, batch, config, context, create, offset_commit};
use crate::transactions::{Holder, InitProducer};
use crate::{Config, produce, retention};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::error::Describe;
use flotilla_types::token::{TokenHash, TokenId};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{
    FeatureLevel, GroupId, ProducerEpoch, ProducerId, ProducerStamp, Reason, Sequence, TopicName,
    TransactionalId,
};
use std::time::Duration;
use tokio::time::sleep;

async fn start(change: impl FnOnce(&mut Config)) -> (Node, TopicName) {
    let mut config = config();
    config.groups.coordinators = 1;
    change(&mut config);
    let node = Node::start(config).await;
    node.await_level(FeatureLevel::LATEST).await;
    let topic = node.topic("orders", 1, TopicSettings::default()).await;
    (node, topic)
}

/// The detail of the health check, unless it is healthy.
async fn warning(node: &Node) -> Option<String> {
    node.broker.core.measure_limits();
    let checks = node.broker.health(&context()).await.unwrap().checks;
    let check = checks.into_iter().find(|check| check.name == "limits").unwrap();
    (check.status != Status::Healthy).then_some(check.detail)
}

async fn commit(node: &Node, group: &str, offset: OffsetCommit) -> Result<(), Reason> {
    let group = GroupId::new(group).unwrap();
    let commit = CommitOffsets { group, member: None, number: 0, transaction: None, offsets: vec![offset] };
    let failures =
        node.broker.commit_offsets(&context(), commit).await.map_err(|error| error.describe().reason)?;
    assert_eq!(failures, []);
    Ok(())
}

fn first_batch(topic: &TopicName, (id, epoch): (ProducerId, ProducerEpoch)) -> produce::Request {
    batch(topic, &["a"], Some(ProducerStamp { id, epoch, base_sequence: Sequence(0) }))
}

async fn produce_once(node: &Node, topic: &TopicName) -> Result<(), Reason> {
    let producer = node.broker.init_producer(&context(), None).await.unwrap();
    node.produce(first_batch(topic, producer)).await.map(drop).map_err(|error| error.describe().reason)
}

#[tokio::test(start_paused = true)]
async fn partitions_that_do_not_fit_are_refused() {
    let (node, _) = start(|config| config.replicas_max = 10).await;
    node.topic("a", 6, TopicSettings::default()).await;
    assert_eq!(warning(&node).await, None);
    node.topic("b", 1, TopicSettings::default()).await;
    assert!(warning(&node).await.unwrap().starts_with("replicas of node 1: 8 of 10 (delete topics"));
    let usage = node.broker.metrics().limit_usage.get(&LimitLabel { limit: "replicas" }).unwrap().get();
    assert!((usage - 0.8).abs() < 1e-9);

    let error = node.broker.create_topic(&context(), CreateTopic { partition_count: 3, ..create("c") }).await;
    let failure = error.unwrap_err().describe();
    assert_eq!(failure.reason, Reason::QuotaExceeded);
    assert!(failure.message.contains("8 replicas, and 3 more would exceed its limit of 10"), "{failure:?}");
    node.topic("c", 2, TopicSettings::default()).await;
}

#[tokio::test(start_paused = true)]
async fn a_replication_factor_that_does_not_fit_is_refused() {
    let cluster = crate::testing::Cluster::start(3, |config| config.replicas_max = 4).await;
    let broker = cluster.broker(flotilla_types::NodeId(1));
    let wide = CreateTopic { partition_count: 6, replication_factor: 1, ..create("wide") };
    broker.create_topic(&context(), wide).await.unwrap();
    let update = crate::admin::UpdateTopic {
        name: TopicName::new("wide").unwrap(),
        id: None,
        fields: vec!["replication_factor".to_owned()],
        config: TopicSettings::default(),
        labels: std::collections::BTreeMap::new(),
        partition_count: 0,
        replication_factor: 3,
        validate_only: false,
    };
    let failure = broker.update_topic(&context(), update).await.unwrap_err().describe();
    assert!(failure.message.contains("2 replicas, and 4 more would exceed its limit of 4"), "{failure:?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_with_too_many_replicas_starts_far_enough_to_delete_them() {
    let (node, _) = start(|_| ()).await;
    let large = node.topic("large", 30, TopicSettings::default()).await;
    let store = node.store.clone();
    node.broker.shutdown().await;
    let mut small = Config { replicas_max: 4, ..config() };
    small.groups.coordinators = 1;
    let node = Node::start_on(small, store).await;
    let running = || node.broker.core.serving().unwrap().host.shards().len();
    sleep(Duration::from_secs(2)).await;
    assert_eq!(running(), 2 + 12, "the controller, the coordinator, and three times the limit");
    assert!(warning(&node).await.unwrap().contains("31 of 4"));
    node.broker.delete_topic(&context(), &large, None).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    assert_eq!((running(), warning(&node).await), (3, None));
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_producers_is_admitted_up_to_its_limit() {
    let (node, topic) = start(|config| (config.producers_max, config.producers_burst) = (10, 5)).await;
    for number in 0..50 {
        assert_eq!(warning(&node).await.is_some(), number >= 40);
        sleep(Duration::from_millis(300)).await;
        assert_eq!(produce_once(&node, &topic).await, Ok(()), "{number}");
    }
    assert_eq!(produce_once(&node, &topic).await, Err(Reason::QuotaExceeded));
    node.skip(Duration::from_secs(301));
    sleep(Duration::from_secs(2)).await;
    assert_eq!((produce_once(&node, &topic).await, warning(&node).await), (Ok(()), None));
    let shard = node.broker.core.shard(node.broker.routes().topics[&topic].partitions[0].shard).unwrap();
    assert_eq!(shard.read(|state| state.partition().unwrap().producers().len()), 10);
}

#[tokio::test(start_paused = true)]
async fn a_full_coordinator_accepts_only_commits_that_take_no_more_space() {
    let (node, topic) =
        start(|config| (config.groups.offsets_bytes, config.reserve_percent) = (ByteSize(4096), 0)).await;
    node.produce(batch(&topic, &["a"], None)).await.unwrap();
    let offset =
        |offset, bytes| OffsetCommit { metadata: "m".repeat(bytes), ..offset_commit("orders", 0, offset) };
    for group in ["a", "b"] {
        commit(&node, group, offset(0, 2000)).await.unwrap();
    }
    assert!(warning(&node).await.unwrap().starts_with("offsets_bytes of coordinator"));
    assert_eq!(commit(&node, "a", offset(1, 2000)).await, Ok(()));
    assert_eq!(commit(&node, "a", offset(1, 2001)).await, Err(Reason::QuotaExceeded));
    assert_eq!(commit(&node, "c", offset(1, 0)).await, Err(Reason::QuotaExceeded));
    commit(&node, "b", offset(1, 0)).await.unwrap();
    assert_eq!((warning(&node).await, commit(&node, "c", offset(1, 0)).await), (None, Ok(())));
}

#[tokio::test(start_paused = true)]
async fn a_lagging_group_is_reported_however_many_others_there_are() {
    let (node, topic) = start(|_| ()).await;
    node.topic("wide", 100, TopicSettings::default()).await;
    node.produce(batch(&topic, &["a", "b"], None)).await.unwrap();
    for number in 0..300 {
        commit(&node, &format!("old-{number}"), offset_commit("wide", 0, 0)).await.unwrap();
    }
    commit(&node, "payments", offset_commit("orders", 0, 1)).await.unwrap();
    sleep(Duration::from_secs(16)).await;
    let metrics = node.broker.metrics();
    assert_eq!(metrics.group_lag.get(&GroupLabel { group: "payments".to_owned() }).unwrap().get(), 1);
    assert_eq!(
        metrics.omitted_series.get(&MetricLabel { metric: "flotilla_group_lag_records" }).unwrap().get(),
        201
    );
}

/// The ids, producers, groups and topics of one period, none of which is used again.
async fn churn(node: &Node, topic: &TopicName, period: u64) {
    let (broker, context) = (&node.broker, context());
    for number in 0..12 {
        let id = TransactionalId::new(&format!("job-{period:03}-{number:02}")).unwrap();
        let init = InitProducer { id: id.clone(), timeout: None, claim: None, request: 0 };
        let (producer, epoch) = broker.init_transactional(&context, init).await.unwrap();
        let mut request = produce::Request { has_checksum: false, ..first_batch(topic, (producer, epoch)) };
        (request.transactional_id, request.header.transactional) = (Some(id.clone()), true);
        node.produce(request).await.unwrap();
        broker.end_transaction(&context, Holder { id, producer, epoch }, number % 3 > 0).await.unwrap();
        sleep(Duration::from_millis(10)).await;
        node.skip(Duration::from_secs(3600));
        produce_once(node, topic).await.unwrap();
    }
    let temporary = node.topic(&format!("temporary-{period:03}"), 2, TopicSettings::default()).await;
    for name in [topic, &temporary] {
        commit(node, &format!("group-{period:03}"), offset_commit(name.as_str(), 0, 0)).await.unwrap();
    }
    broker.delete_topic(&context, &temporary, None).await.unwrap();
    let token = NewToken {
        id: TokenId(period + 1),
        hash: TokenHash([1; 32]),
        lifetime: Some(Duration::from_secs(3600)),
    };
    broker.create_token(&administrator(), "job".to_owned(), token).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn state_stops_growing_in_a_year_of_short_lived_clients() {
    const PERIODS: u64 = 60;
    let (node, topic) = start(|config| {
        (config.producers_max, config.transactions.ids_max) = (10, 10);
        // Otherwise, only a full coordinator removes groups.
        config.groups.offsets_expiry = Duration::from_secs(7 * 24 * 3600);
    })
    .await;
    let mut sizes = Vec::new();
    for period in 0..PERIODS {
        churn(&node, &topic, period).await;
        node.skip(Duration::from_secs(134 * 3600));
        retention::retain_once(&node.broker.queues).await;
        node.broker.groups.expire_offsets().await;
        node.broker.transactions.forget_idle_ids().await;
        sleep(Duration::from_secs(2)).await;
        assert_eq!(warning(&node).await, None);
        let shards = node.broker.core.serving().unwrap().host.shards();
        let size = |state: &flotilla_machine::Shard| {
            (state.rows().len(), state.partition().map_or(0, |partition| partition.log_bytes() as usize))
        };
        let (rows, log_bytes): (Vec<usize>, Vec<usize>) = shards.iter().map(|shard| shard.read(size)).unzip();
        sizes.push([shards.len(), rows.iter().sum(), log_bytes.iter().sum()]);
    }
    let thirds: Vec<_> = sizes.chunks(sizes.len() / 3).collect();
    for (index, what) in ["shards", "state rows", "log bytes"].into_iter().enumerate() {
        let [middle, last] = [1, 2].map(|third| thirds[third].iter().map(|size| size[index]).max().unwrap());
        assert!(last <= middle + middle / 20, "{what}: {middle} in the middle third, and {last} in the last");
    }
}
