//! The creation of a share group, its start in each topic, and the lifetime of its configs.

use super::*;
use flotilla_broker::testing::Cluster;
use flotilla_types::record::kafka::testing::batch as timed_batch;
use flotilla_types::{Clock, FeatureLevel};

const LOCK: GroupConfig = ("share.record.lock.duration.ms", "60000");

#[tokio::test(start_paused = true)]
async fn the_offset_reset_applies_when_a_group_first_subscribes_to_a_topic() {
    for (at_creation, later, start) in [
        ("latest", "earliest", 0),
        ("latest", "by_duration:PT1M", 5),
        ("latest", "latest", 6),
        ("earliest", "latest", 6),
    ] {
        let mut consumer = Consumer::with_backlog(&[(EARLIEST.0, at_creation)]).await;
        consumer.node.topic("first", 1, Default::default()).await;
        consumer.subscribe(&["first"]).await;
        assert_eq!(consumer.client.call(1, &heartbeat(-1)).await.error_code, 0);
        consumer.node.skip(120 * SECOND);
        let recent = timed_batch(&["f"], consumer.node.clock.wall(), None).to_vec();
        assert_eq!(consumer.client.produce(&produce_request(0, recent)).await, (0, 5));
        sleep(SECOND).await;
        consumer.configure((EARLIEST.0, later)).await;
        consumer.subscribe(&[TOPIC, "first"]).await;
        sleep(SECOND).await;
        assert_eq!(consumer.client.produce(&produce_request(0, batch("g"))).await, (0, 6));
        assert_eq!(
            consumer.fetch(&[]).await,
            (0, (start..7).map(|offset| (offset, 1)).collect()),
            "{at_creation} {later}"
        );

        assert_eq!(consumer.fetch(&[(start, 6, &[ACCEPT])]).await, (0, vec![]));
        consumer.configure(EARLIEST).await;
        consumer.subscribe(&[TOPIC, "first"]).await;
        assert_eq!(consumer.fetch(&[]).await, (0, vec![]), "a later change does not move the group");
    }
}

#[tokio::test(start_paused = true)]
async fn configs_outlive_the_topic_and_the_group() {
    for opt_in in [OptIn::ConfigBefore(LOCK), OptIn::ConfigAfter(LOCK)] {
        for deleted in ["topic", "group"] {
            let mut consumer = Consumer::from_start_with(opt_in).await;
            let client = &mut consumer.client;
            assert_eq!(client.call(1, &heartbeat(-1)).await.error_code, 0);
            if deleted == "topic" {
                assert_eq!(client.call(5, &admin::delete(TOPIC)).await.responses[0].error_code, 0);
                consumer.node.topic(TOPIC, 1, Default::default()).await;
                assert_eq!(client.produce(&produce_request(0, batch("a"))).await, (0, 0));
            } else {
                assert_eq!(client.call(2, &groups::delete(GROUP)).await.results[0].error_code, 0);
            }
            sleep(SECOND).await;
            assert_eq!(config_value(client, LOCK.0).await, LOCK.1, "{deleted} {opt_in:?}");
            consumer.subscribe(&[TOPIC]).await;
            let request = consumer.next(&[]);
            let response = consumer.client.call(1, &request).await;
            assert_eq!(response.acquisition_lock_timeout_ms, 60_000, "{deleted} {opt_in:?}");
            assert_eq!(read(&response).1.first(), Some(&(0, 1)), "{deleted} {opt_in:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_offline_partition_of_another_topic_does_not_block_a_new_group() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    eventually("the feature level", || {
        cluster.brokers().all(|broker| broker.has_level(FeatureLevel::LATEST))
    })
    .await;
    let (coordinator, other) = (cluster.coordinator(&group_id()).await, cluster.another(&group_id()).await);
    let broker = Arc::clone(cluster.broker(coordinator));
    let mut client = Client::connect(service(&broker).await, testing::context());
    testing::create_on(&broker, testing::create(TOPIC), vec![coordinator]).await;
    testing::create_on(&broker, testing::create("unrelated"), vec![other]).await;
    cluster.kill(other);
    // The node may have led the controller.
    until("the config", async || configure(&mut client, EARLIEST.0, EARLIEST.1).await == 0).await;
    assert_eq!(client.produce(&produce_request(0, batch("a"))).await, (0, 0));
    let topic = subscribe(&mut client, &[TOPIC]).await;
    assert_eq!(read(&client.call(1, &share_fetch(topic, 0, &[])).await), (0, vec![(0, 1)]));
}
