//! A full coordinator evicts idle transactional ids, and the limits that an operator sets.

use super::*;
use crate::Config;
use crate::testing::{Node, config};
use flotilla_types::FeatureLevel;
use flotilla_types::topic::TopicSettings;

const LIMIT: u32 = 20;

async fn node(change: impl FnOnce(&mut Config)) -> Node {
    let mut config = config();
    (config.groups.coordinators, config.transactions.ids_max) = (1, LIMIT);
    change(&mut config);
    let node = Node::start(config).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    node.await_level(FeatureLevel::LATEST).await;
    node
}

#[derive(Clone, Copy, Debug)]
enum Api {
    Grpc,
    Kafka,
}

async fn init_with(node: &Node, api: Api, name: &str, claim: Option<&Holder>) -> Result<Holder, Reason> {
    // Each id gets its own time.
    tokio::time::sleep(Duration::from_millis(10)).await;
    let claim = claim.map(|holder| (holder.producer, holder.epoch));
    let identity = match api {
        Api::Grpc => {
            let identity =
                node.broker.init_transactional(&context(), InitProducer { claim, ..init(name) }).await;
            identity.map_err(|error| error.describe().reason)
        }
        Api::Kafka => {
            let identity = node.broker.init_kafka_transactional(&context(), &id(name), 60_000, claim).await;
            identity.map_err(|error| error.describe().reason)
        }
    };
    identity.map(|(producer, epoch)| Holder { id: id(name), producer, epoch })
}

#[tokio::test(start_paused = true)]
async fn new_ids_evict_idle_ones_and_a_fenced_producer_stays_fenced() {
    for api in [Api::Grpc, Api::Kafka] {
        let node = node(|_| ()).await;
        let open = init_with(&node, Api::Grpc, "open", None).await.unwrap();
        node.produce(request(&open, 0, 0, &["a"])).await.unwrap();
        let zombie = init_with(&node, api, "taken", None).await.unwrap();
        init_with(&node, api, "taken", None).await.unwrap();
        for number in 0..10 * LIMIT {
            init_with(&node, api, &format!("job-{number}"), None).await.unwrap();
        }
        assert_eq!(reason(node.broker.get_transaction(&context(), id("taken")).await), Reason::NotFound);
        assert!(node.broker.metrics().transactional_ids_evicted.get() >= u64::from(9 * LIMIT));

        assert_eq!(init_with(&node, api, "taken", Some(&zombie)).await.unwrap_err(), Reason::ProducerFenced);
        assert!(node.produce(request(&zombie, 0, 0, &["b"])).await.is_err(), "{api:?}");
        let successor = init_with(&node, api, "taken", None).await.unwrap();
        assert_ne!(successor.producer, zombie.producer);
        node.broker.end_transaction(&context(), open, true).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_id_is_kept_while_its_commit_may_be_retried() {
    let node = node(|config| config.reserve_percent = 0).await;
    let mut holders = Vec::new();
    for number in 0..LIMIT {
        let holder = init_with(&node, Api::Grpc, &format!("job-{number}"), None).await.unwrap();
        node.produce(request(&holder, 0, 0, &["a"])).await.unwrap();
        node.broker.end_transaction(&context(), holder.clone(), true).await.unwrap();
        holders.push(holder);
    }
    assert_eq!(init_with(&node, Api::Kafka, "new", None).await.unwrap_err(), Reason::QuotaExceeded);
    node.broker.end_transaction(&context(), holders.remove(0), true).await.unwrap();
    node.broker.core.measure_limits();
    assert_eq!(node.broker.core.notices.near_limits.lock()[0].limit, "transactional_ids");

    node.skip(Duration::from_secs(301));
    init_with(&node, Api::Kafka, "new", None).await.unwrap();
    node.broker.core.measure_limits();
    assert_eq!(*node.broker.core.notices.near_limits.lock(), []);
}

#[tokio::test(start_paused = true)]
async fn an_operator_can_allow_longer_transactions() {
    let hour = Duration::from_secs(3600);
    let node = node(|config| config.transactions.timeout_max = hour).await;
    for (timeout, is_allowed) in [(hour, true), (hour + Duration::from_millis(1), false)] {
        let grpc = node
            .broker
            .init_transactional(&context(), InitProducer { timeout: Some(timeout), ..init("a") })
            .await;
        let kafka = node
            .broker
            .init_kafka_transactional(&context(), &id("b"), timeout.as_millis() as i32, None)
            .await;
        assert_eq!((grpc.is_ok(), kafka.is_ok()), (is_allowed, is_allowed));
    }
}
