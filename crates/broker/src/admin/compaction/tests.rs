//! The compaction settings on a whole node.

use super::*;
use crate::admin::{CreateTopic, Topic};
use crate::queue::UpdateQueue;
use crate::testing::{Node, config, context, create};
use flotilla_machine::queue::Policy;
use flotilla_types::topic::{Cleanup, Retention};
use flotilla_types::{FeatureLevel, GroupId, TopicName};

fn compact() -> TopicSettings {
    TopicSettings { cleanup: Some(Cleanup::Compact), ..TopicSettings::default() }
}

async fn update(node: &Node, name: &TopicName, path: &str, config: TopicSettings) -> Result<Topic, Error> {
    let update = UpdateTopic {
        name: name.clone(),
        id: None,
        fields: vec![path.to_owned()],
        config,
        labels: BTreeMap::new(),
        partition_count: 0,
        replication_factor: 0,
        validate_only: false,
    };
    node.broker.update_topic(&context(), update).await
}

#[track_caller]
fn assert_rejected(result: Result<Topic, Error>, hint: &str) {
    let message = result.unwrap_err().to_string();
    assert!(message.contains(hint), "{message}");
}

#[tokio::test(start_paused = true)]
async fn a_retention_is_neither_ignored_nor_activated_silently() {
    let node = Node::start(config()).await;
    node.await_level(FeatureLevel::LATEST).await;
    let name = node.topic("t", 1, compact()).await;
    assert_eq!(node.broker.routes().topics[&name].resolved.retention, None);
    let retention = Some(Retention::For(Duration::from_secs(60)));
    for (path, config) in [
        ("config.retention", TopicSettings { retention, ..compact() }),
        ("config.retention_bytes", TopicSettings { retention_bytes: Some(4096), ..compact() }),
        ("config", TopicSettings { retention, ..compact() }),
    ] {
        assert_rejected(update(&node, &name, path, config.clone()).await, "use compact+delete");
        let new = CreateTopic { config, ..create("u") };
        assert_rejected(node.broker.create_topic(&context(), new).await, "use compact+delete");
    }
    let unlimited = TopicSettings { retention: Some(Retention::Unlimited), ..compact() };
    update(&node, &name, "config.retention", unlimited).await.unwrap();
    assert_rejected(update(&node, &name, "config", TopicSettings::default()).await, "update_mask");
    let updated = update(&node, &name, "config.cleanup", TopicSettings::default()).await.unwrap();
    assert!(!updated.config.is_compacted());
}

#[tokio::test(start_paused = true)]
async fn kafka_labels_apply_once_the_topic_is_compacted() {
    let node = Node::start(config()).await;
    let labels = [("kafka.delete.retention.ms", "0"), ("kafka.min.compaction.lag.ms", "5000")];
    let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let topic = node.broker.create_topic(&context(), CreateTopic { labels, ..create("t") }).await.unwrap();
    assert_eq!(topic.config, TopicSettings::default());
    let adopted = update(&node, &topic.name, "config.cleanup", compact()).await.unwrap().config;
    assert_eq!(adopted.tombstone_retention, Some(Duration::from_millis(1)));
    assert_eq!(adopted.min_compaction_lag, Some(Duration::from_secs(5)));
    let reset = update(&node, &topic.name, "config.tombstone_retention", compact()).await.unwrap();
    assert_eq!((reset.config.tombstone_retention, reset.labels.len()), (None, 0));
}

#[tokio::test(start_paused = true)]
async fn the_topics_of_a_queue_group_cannot_be_compacted() {
    let node = Node::start(config()).await;
    let name = node.topic("t", 2, TopicSettings::default()).await;
    let group = GroupId::new("g").unwrap();
    let queue = UpdateQueue {
        group: group.clone(),
        topics: vec![name.clone()],
        changes: Vec::new(),
        policy: Policy::default(),
    };
    node.broker.update_queue_group(&context(), queue).await.unwrap();
    assert_rejected(update(&node, &name, "config.cleanup", compact()).await, "queue group g reads it");

    let letters = CreateTopic { config: compact(), ..create("t.g.dlq") };
    assert_rejected(node.broker.create_topic(&context(), letters).await, "dead-letter topic");
    let letters = node.topic("t.g.dlq", 1, TopicSettings::default()).await;
    assert_rejected(update(&node, &letters, "config", compact()).await, "dead-letter topic");

    node.broker.delete_queue_group(&context(), &group, false).await.unwrap();
    assert!(update(&node, &name, "config.cleanup", compact()).await.unwrap().config.is_compacted());
}
