//! What retention may delete after a change of the settings, and what outlives the deleted records.

use crate::admin::{CreateTopic, Trim, UpdateTopic};
use crate::health::Status;
use crate::testing::{Cluster, Node, batch_of, body, config, context, create, record};
use crate::{Broker, Config, produce};
use flotilla_types::topic::{Cleanup, Retention, TopicSettings};
use flotilla_types::{Compression, NodeId, Offset, PartitionId, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(1);
const SHORT: Duration = Duration::from_secs(3);

fn by_time(retention: Retention) -> TopicSettings {
    TopicSettings { retention: Some(retention), ..TopicSettings::default() }
}

fn by_size(bytes: u64) -> TopicSettings {
    TopicSettings { retention_bytes: Some(bytes), ..TopicSettings::default() }
}

/// Appends a record of about 1 kB with this key and message id.
async fn append(broker: &Broker, topic: &TopicName, id: u8) -> produce::Answer {
    let record = [record(&[0; 1000], Some(&id.to_string())), vec![0x1a, 1, id]].concat();
    let batch = batch_of(topic, &body(&[record]), 1, Compression::None, None);
    let permit = broker.admit(batch.body.len(), Duration::ZERO).await.unwrap();
    broker.produce(&context(), batch, permit).await.await.unwrap()
}

fn log_start(broker: &Broker, topic: &TopicName) -> Offset {
    let shard = broker.routes().topics[topic].partitions[0].shard;
    broker.core.shard(shard).unwrap().progress().log_start
}

async fn retention_status(broker: &Broker) -> Status {
    let checks = broker.health(&context()).await.unwrap().checks;
    checks.into_iter().find(|check| check.name == "retention").unwrap().status
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_from_the_controller_deletes_nothing() {
    let short = || by_time(Retention::For(SHORT));
    let compacted = TopicSettings { cleanup: Some(Cleanup::Compact), ..TopicSettings::default() };
    // The last topic does not change, so its deletion only waits.
    let changes = [
        (short(), by_time(Retention::Unlimited)),
        (short(), by_time(Retention::For(SHORT * 1000))),
        (short(), compacted.clone()),
        (by_size(1024), by_size(100 << 30)),
        (by_size(1024), TopicSettings::default()),
        (by_size(1024), compacted),
        (short(), short()),
    ];
    let cluster = Cluster::start(3, |node| {
        (node.retention_interval, node.balance_moves) = (INTERVAL, 0);
        node.link_timeout = Duration::ZERO;
    })
    .await;
    let controller = cluster.broker(cluster.broker(NodeId(1)).routes().controller.unwrap().0);
    let leader = cluster.broker(NodeId(controller.node().get() % 3 + 1));
    let third = cluster.broker(NodeId(leader.node().get() % 3 + 1));
    let mut topics = Vec::new();
    for (before, _) in &changes {
        let name = format!("t{}", topics.len());
        let topic = CreateTopic { replication_factor: 3, config: before.clone(), ..create(&name) };
        let topic = controller.create_topic(&context(), topic).await.unwrap().name;
        controller
            .transfer_leadership(&context(), &topic, PartitionId(0), Some(leader.node()))
            .await
            .unwrap();
        topics.push(topic);
    }
    sleep(INTERVAL).await;

    cluster.cut(controller.node(), leader.node());
    for (name, (_, config)) in topics.iter().zip(changes) {
        let update = UpdateTopic {
            name: name.clone(),
            fields: vec!["config".to_owned(), "config.cleanup".to_owned()],
            config,
            id: None,
            partition_count: 0,
            labels: BTreeMap::new(),
            replication_factor: 0,
            validate_only: false,
        };
        third.update_topic(&context(), update).await.unwrap();
        for id in 0..5 {
            append(leader, name, id).await;
        }
    }
    sleep(SHORT * 5).await;
    assert_eq!(leader.routes().topics[&topics[0]].config, short(), "the leader has not received the change");
    assert_eq!(topics.iter().map(|topic| log_start(leader, topic)).max(), Some(Offset(0)));
    assert_eq!(leader.metrics().retention_waiting_partitions.get(), topics.len() as i64);
    assert_eq!(
        (retention_status(leader).await, retention_status(third).await),
        (Status::Degraded, Status::Degraded)
    );

    cluster.end_silence();
    let unchanged = topics.pop().unwrap();
    cluster.until("the deletion", |_| log_start(leader, &unchanged) == Offset(5)).await;
    sleep(SHORT * 2).await;
    assert_eq!(topics.iter().map(|topic| log_start(leader, topic)).max(), Some(Offset(0)));
    assert_eq!(leader.metrics().retention_waiting_partitions.get(), 0);
    assert_eq!(retention_status(third).await, Status::Healthy);
}

#[tokio::test(start_paused = true)]
async fn a_message_id_outlives_its_record_until_the_end_of_its_window() {
    let window = SHORT * 10;
    let node = Node::start(Config { retention_interval: INTERVAL, ..config() }).await;
    let broker = &node.broker;
    for (name, settings) in [
        ("time", by_time(Retention::For(SHORT))),
        ("size", by_size(1024)),
        ("trim", TopicSettings::default()),
    ] {
        let topic = node.topic(name, 1, TopicSettings { dedup_window: Some(window), ..settings }).await;
        for id in 0..4 {
            append(broker, &topic, id).await;
        }
        if name == "trim" {
            let trim = Trim { topic: topic.clone(), partition: PartitionId(0), before: None };
            assert!(broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
        }
        sleep(window / 2).await;
        assert!(log_start(broker, &topic) > Offset(0), "{name}");
        let repeated = append(broker, &topic, 0).await;
        assert_eq!((repeated.duplicate, repeated.base_offset), (true, Offset(0)), "{name}");

        sleep(window).await;
        if name != "size" {
            let shard = broker.core.shard(broker.routes().topics[&topic].partitions[0].shard).unwrap();
            assert_eq!(shard.read(|state| state.partition().unwrap().message_ids().len()), 0, "{name}");
        }
        assert!(!append(broker, &topic, 0).await.duplicate, "{name}");
    }
}
