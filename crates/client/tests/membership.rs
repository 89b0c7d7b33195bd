//! A client follows the cluster while nodes join and leave.

use crate::mock::{Mock, PROGRESS, TOPIC};
use flotilla_client::types::{Offset, PartitionId, Reason};
use flotilla_client::{Class, Client, ConsumerOptions, Options, Position, Producer, ProducerOptions, Record};

async fn connect(mock: &Mock, seed: usize) -> Client {
    Client::connect([mock.endpoints().remove(seed)], Options::default()).await.unwrap()
}

fn producer(client: &Client) -> Producer {
    client.producer(ProducerOptions { delivery_timeout: PROGRESS, ..ProducerOptions::default() })
}

async fn send(producer: &Producer, value: &str) {
    producer.send_to(TOPIC, PartitionId(0), Record::new(value.to_owned())).await.unwrap().await.unwrap();
}

/// Waits until one of the nodes has served a metadata watch.
async fn wait_for_watch(mock: &Mock, nodes: &[usize]) {
    let is_watched = || mock.cluster.metadata_watches.lock().iter().any(|node| nodes.contains(node));
    flotilla_testkit::eventually("a metadata watch", is_watched).await;
}

/// Starts two nodes, of which only the first is a member.
fn one_member() -> Mock {
    let mock = Mock::start(2, 1);
    mock.set_members(&[0]);
    mock
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producers_and_consumers_continue_after_their_only_seed_is_replaced() {
    let mut mock = one_member();
    let client = connect(&mock, 0).await;
    let producer = producer(&client);
    let mut consumer = client.consumer(ConsumerOptions::default());
    consumer.assign(TOPIC, PartitionId(0), Position::Offset(Offset(0))).unwrap();
    send(&producer, "before").await;

    mock.set_members(&[0, 1]);
    // The watch moves to the new node, which proves that the client knows it.
    mock.cluster.isolated.lock().insert(0);
    mock.lead(0, Some(1));
    wait_for_watch(&mock, &[1]).await;
    mock.set_members(&[1]);
    send(&producer, "removed").await;
    mock.kill(0);
    send(&producer, "stopped").await;

    for value in ["before", "removed", "stopped"] {
        let record = tokio::time::timeout(PROGRESS, consumer.next()).await.unwrap().unwrap();
        assert_eq!(record.value.as_deref(), Some(value.as_bytes()));
    }
    client.admin().health().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_client_does_not_keep_watching_a_node_that_was_cut_off_from_the_start() {
    let mock = Mock::start(2, 1);
    mock.cluster.isolated.lock().extend([0, 1]);
    let _client = connect(&mock, 0).await;
    wait_for_watch(&mock, &[0]).await;
    wait_for_watch(&mock, &[1]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_returns_to_its_seeds_when_all_known_nodes_are_gone() {
    let mut mock = one_member();
    let client = Client::connect(mock.endpoints(), Options::default()).await.unwrap();
    let producer = producer(&client);
    send(&producer, "before").await;
    mock.kill(0);
    mock.set_members(&[1]);
    mock.lead(0, Some(1));
    send(&producer, "after").await;
    assert_eq!(mock.values(0), ["before", "after"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_node_with_current_metadata_can_report_a_missing_topic() {
    let mock = one_member();
    for (seed, topic, class, reason) in [
        (1, TOPIC, Class::Retriable, Reason::LeaderNotAvailable),
        (0, "other", Class::Fatal, Reason::UnknownTopicOrPartition),
    ] {
        let mut consumer = connect(&mock, seed).await.consumer(ConsumerOptions::default());
        let error = consumer.assign_topic(topic, Position::Start).await.unwrap_err();
        assert_eq!((error.class(), error.reason()), (class, Some(reason)), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_list_comes_from_a_member_even_without_a_controller_leader() {
    let mock = Mock::start(3, 1);
    mock.set_members(&[0, 1]);
    let admin = Client::connect(mock.endpoints(), Options::default()).await.unwrap().admin();
    for has_controller in [true, false] {
        if !has_controller {
            mock.cluster.isolated.lock().extend([0, 1]);
        }
        // Each call starts at a random endpoint.
        for _ in 0..30 {
            let cluster = admin.cluster().await.unwrap();
            let ids: Vec<u32> = cluster.nodes.iter().map(|node| node.node.get()).collect();
            assert_eq!((ids, cluster.controller.is_some()), (vec![1, 2], has_controller));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_comes_from_an_isolated_node_only_if_no_other_responds() {
    let mut mock = Mock::start(3, 1);
    let admin = connect(&mock, 0).await.admin();
    mock.cluster.isolated.lock().extend([0, 1]);
    // Each call starts at a random node.
    for _ in 0..20 {
        assert!(!admin.health().await.unwrap().is_isolated());
    }
    mock.kill(2);
    assert!(admin.health().await.unwrap().is_isolated());
}
