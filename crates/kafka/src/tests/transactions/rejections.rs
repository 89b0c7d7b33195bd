//! The error codes of fenced producers and of invalid or misdirected requests.

use super::{ID, Producer, TIMEOUT_MS, add_codes, offset_codes, read, start};
use crate::groups::text;
use crate::tests::{Client, TOPIC, service};
use flotilla_broker::routes::Routes;
use flotilla_broker::testing::{self, Cluster};
use flotilla_testkit::eventually;
use flotilla_types::TransactionalId;
use kafka_protocol::messages::{FindCoordinatorRequest, ListTransactionsRequest, ProducerId};

/// Checks AddPartitionsToTxn, AddOffsetsToTxn and EndTxn against the code for each version.
async fn assert_rejected(client: &mut Client, producer: Producer, by_version: [i16; 4]) {
    for (version, code) in (0..).zip(by_version) {
        let codes = [
            add_codes(client, version, &producer.partitions(&[0])).await[0],
            client.call(version, &producer.group()).await.error_code,
            client.call(version, &producer.end(true)).await.error_code,
        ];
        assert_eq!(codes, [code; 3], "{producer:?} in version {version}");
    }
}

async fn assert_fenced(client: &mut Client, producer: Producer) {
    assert_rejected(client, producer, [47, 47, 90, 90]).await;
    assert_eq!(client.produce(&producer.record(1, "late")).await, (47, -1));
    assert_eq!(offset_codes(client, 3, &producer.offset(1)).await, [47]);
}

#[tokio::test(start_paused = true)]
async fn a_new_producer_aborts_the_open_transaction_and_fences_its_producer() {
    let (_node, mut client, old) = start().await;
    old.write(&mut client, 0, "a").await;
    let mut other = client.another();
    let new = Producer::new(ID).init(&mut other, TIMEOUT_MS).await;
    new.write(&mut other, 0, "b").await;
    assert_fenced(&mut client, old).await;
    for (version, code) in [(3, 47), (4, 90)] {
        let response = client.call(version, &old.init_request(TIMEOUT_MS)).await;
        assert_eq!((response.error_code, response.producer_id.0, response.producer_epoch), (code, -1, -1));
    }
    new.complete(&mut other, true).await;
    assert_eq!(read(&mut client, 1).await, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn after_a_timeout_or_an_operators_abort_the_producer_needs_a_new_epoch() {
    for by_operator in [false, true] {
        let (node, mut client, first) = start().await;
        let old = first.init(&mut client, 2000).await;
        old.write(&mut client, 0, "a").await;
        if by_operator {
            let id = TransactionalId::new(ID).unwrap();
            node.broker.abort_transaction(&testing::context(), id, None).await.unwrap();
        }
        old.await_state(&mut client, "CompleteAbort").await;
        assert_fenced(&mut client, old).await;
        assert_eq!(client.call(3, &old.end(false)).await.error_code, 0);
        assert_fenced(&mut client, old).await;

        let new = old.init(&mut client, TIMEOUT_MS).await;
        assert_eq!(new, Producer { epoch: old.epoch + 1, ..old });
        assert_eq!(old.init(&mut client, TIMEOUT_MS).await, new, "a retry gets the same epoch");
        new.write(&mut client, 0, "b").await;
        new.complete(&mut client, true).await;
        assert_eq!(read(&mut client, 1).await, ["b"]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_added_partitions_and_groups_accept_data() {
    let (_node, mut client, producer) = start().await;
    assert_eq!(client.call(3, &producer.end(true)).await.error_code, 48);
    assert_eq!(add_codes(&mut client, 3, &producer.partitions(&[1])).await, [0]);
    assert_eq!(add_codes(&mut client, 3, &producer.partitions(&[0, 9, -1])).await, [55, 3, 3]);
    assert_eq!(client.produce(&producer.record(0, "a")).await, (48, -1));
    assert_eq!(offset_codes(&mut client, 3, &producer.offset(1)).await, [48]);
    producer.write(&mut client, 0, "a").await;
    assert_eq!(client.produce(&producer.record(1, "b").with_transactional_id(None)).await, (53, -1));
    producer.complete(&mut client, true).await;
    assert_eq!(client.produce(&producer.record(1, "b")).await, (48, -1));
    assert_eq!(read(&mut client, 0).await, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn invalid_ids_and_timeouts_are_rejected() {
    let (_node, mut client, producer) = start().await;
    let unassigned = Producer { id: ProducerId(producer.id.0 + 1), ..producer };
    assert_eq!(client.produce(&unassigned.record(0, "a")).await, (49, -1));
    for (invalid, by_version, in_init) in [
        (unassigned, [49; 4], 90),
        (Producer { id: ProducerId(-2), ..producer }, [49; 4], 90),
        (Producer { epoch: -1, ..producer }, [47, 47, 90, 90], 42),
        (Producer { epoch: i16::MAX, ..producer }, [47, 47, 90, 90], 90),
        (Producer { name: "", ..producer }, [42; 4], 42),
        (Producer { name: "a\nb", ..producer }, [42; 4], 42),
        (Producer { name: "expired", ..producer }, [49; 4], 0),
    ] {
        assert_rejected(&mut client, invalid, by_version).await;
        assert_eq!(
            client.call(4, &invalid.init_request(TIMEOUT_MS)).await.error_code,
            in_init,
            "{invalid:?}"
        );
    }
    for (timeout_ms, code) in [(-1, 50), (0, 50), (1, 0), (900_000, 0), (900_001, 50), (i32::MAX, 50)] {
        assert_eq!(
            client.call(4, &Producer::new(ID).init_request(timeout_ms)).await.error_code,
            code,
            "{timeout_ms}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_coordinator_serves_a_transactional_id() {
    let cluster = Cluster::start(3, |_| {}).await;
    let has_leaders = |routes: &Routes| {
        !routes.coordinators.is_empty() && routes.coordinators.iter().all(|shard| shard.leader.is_some())
    };
    eventually("the expected state", || cluster.brokers().all(|broker| has_leaders(&broker.routes()))).await;
    let leader = cluster.transaction_coordinator(&TransactionalId::new(ID).unwrap()).await;
    let follower = cluster.brokers().find(|broker| broker.node() != leader).unwrap();
    let mut coordinator = Client::connect(service(cluster.broker(leader)).await, testing::context());
    let mut other = Client::connect(service(follower).await, testing::context());
    follower.create_topic(&testing::context(), testing::create(TOPIC)).await.unwrap();
    let producer = Producer::new(ID).init(&mut coordinator, TIMEOUT_MS).await;

    let found = other.call(3, &FindCoordinatorRequest::default().with_key(text(ID)).with_key_type(1)).await;
    assert_eq!((found.error_code, found.node_id.0), (0, leader.get() as i32));
    assert_rejected(&mut other, producer, [16; 4]).await;
    assert_eq!(other.call(4, &producer.init_request(TIMEOUT_MS)).await.error_code, 16);
    assert_eq!(other.call(0, &producer.describe()).await.transaction_states[0].error_code, 16);
    for (mut client, count) in [(coordinator, 1), (other, 0)] {
        assert_eq!(client.call(1, &ListTransactionsRequest::default()).await.transaction_states.len(), count);
    }
}
