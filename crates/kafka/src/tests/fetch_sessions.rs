//! Incremental fetches, and the limits and owners of their sessions.

use super::access::{connect_as, grant};
use super::*;
use crate::fetch_sessions::Cache;
use flotilla_broker::admin::Rule;
use flotilla_types::Principal;
use kafka_protocol::messages::FetchResponse;
use kafka_protocol::messages::fetch_request::ForgottenTopic;

fn request(id: i32, epoch: i32, positions: &[(i32, i64)]) -> FetchRequest {
    fetch_request(positions).with_session_id(id).with_session_epoch(epoch)
}

/// The index, error code and number of records of each partition.
fn listed(response: &FetchResponse) -> Vec<(i32, i16, usize)> {
    assert_eq!(response.error_code, 0);
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|data| (data.partition_index, data.error_code, values(data).len())).collect()
}

async fn open(client: &mut Client) -> i32 {
    client.call(12, &request(0, 0, &[(0, 0)])).await.session_id
}

#[tokio::test(start_paused = true)]
async fn responses_list_only_changed_partitions() {
    for version in [7, 11, 12, 13, 16] {
        let (_node, mut client) = start().await;
        let topic_id = client.call(12, &metadata_request(&[TOPIC])).await.topics[0].topic_id;
        // The partition that gets a record, the positions in the request, the forgotten partitions, and the response.
        let steps = [
            (None, vec![(1, 0), (0, 0)], vec![], vec![(1, 0, 0), (0, 0, 0)]),
            (None, vec![], vec![], vec![]),
            (Some(1), vec![], vec![], vec![(1, 0, 1)]),
            (None, vec![], vec![], vec![(1, 0, 1)]),
            (None, vec![(1, 1)], vec![], vec![]),
            (Some(1), vec![(1, 2)], vec![], vec![(1, 0, 0)]),
            (None, vec![(2, 0)], vec![], vec![(2, 0, 0)]),
            (None, vec![(2, 9), (7, 0)], vec![], vec![(2, 1, 0), (7, 3, 0)]),
            (None, vec![], vec![7], vec![(2, 1, 0)]),
            (None, vec![(2, 0)], vec![], vec![(2, 0, 0)]),
            (Some(0), vec![], vec![0], vec![]),
            (None, vec![], vec![1, 2], vec![]),
        ];
        let mut id = 0;
        for (epoch, (written, positions, forgotten, expected)) in (0..).zip(steps) {
            if let Some(partition) = written {
                assert_eq!(client.produce(&produce_request(partition, batch("a"))).await.0, 0);
            }
            let topic = ForgottenTopic::default().with_topic(name(TOPIC)).with_topic_id(topic_id);
            let mut next = request(id, epoch, &positions)
                .with_forgotten_topics_data(vec![topic.with_partitions(forgotten)]);
            next.topics[0].topic_id = topic_id;
            let response = client.call(version, &next).await;
            assert_eq!(listed(&response), expected, "version {version}, epoch {epoch}");
            id = response.session_id;
        }
        assert_eq!((id, client.service.metrics.fetch_session.get()), (0, 0), "an empty session is closed");
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_waits_for_unlisted_partitions() {
    let (node, mut client) = start().await;
    let id = client.call(12, &request(0, 0, &[(0, 0), (1, 0), (2, 0)])).await.session_id;
    let waiting = client.send(12, &request(id, 1, &[]).with_max_wait_ms(30_000)).await;
    eventually("a waiting fetch", || node.broker.metrics().fetch_waiting.get() == 1).await;
    client.another().produce(&produce_request(2, batch("a"))).await;
    assert_eq!(listed(&client.receive::<FetchRequest>(12, waiting).await), [(2, 0, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_final_or_invalid_request_closes_the_session() {
    let (_node, mut client) = start().await;
    for (version, id_change, epoch, code) in
        [(12, 0, -1, 0), (12, 1, 1, 70), (12, 0, 2, 71), (12, 0, -2, 71), (13, 0, 1, 106)]
    {
        let id = open(&mut client).await;
        let response = client.call(version, &request(id + id_change, epoch, &[])).await;
        assert_eq!((response.error_code, response.session_id), (code, 0));
        assert_eq!(client.call(12, &request(id, 1, &[])).await.error_code, 70);
        assert_eq!(client.service.metrics.fetch_session.get(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_belongs_to_its_connection_and_principal() {
    let (_node, mut client) = start().await;
    let id = open(&mut client).await;
    for (epoch, code) in [(1, 70), (-1, 0)] {
        assert_eq!(client.another().call(12, &request(id, epoch, &[])).await.error_code, code);
    }
    assert_eq!(client.call(12, &request(id, 1, &[])).await.session_id, id);

    let slot = client.service.fetch_sessions.slot();
    let session =
        slot.open(&mut request(0, 0, &[(0, 0)]), &Principal::Administrator, false).unwrap().unwrap();
    let mut next = request(session.id, 1, &[]);
    slot.store(session);
    assert!(slot.open(&mut next, &Principal::Anonymous, false).is_err());
}

#[tokio::test(start_paused = true)]
async fn every_fetch_of_a_session_is_authorized() {
    let (node, mut admin) = start_latest().await;
    let mut client = connect_as(&admin, "billing", &[]).await;
    admin.produce(&produce_request(0, batch("a"))).await;
    let id = open(&mut client).await;
    assert_eq!(listed(&client.call(12, &request(id, 1, &[])).await), [(0, 29, 0)]);
    grant(&node.broker, "billing", "read", "topic:orders").await;
    assert_eq!(listed(&client.call(12, &request(id, 2, &[])).await), [(0, 0, 1)]);
    let (resource, operations) = ("topic:orders".parse().unwrap(), "read".parse().unwrap());
    let rule = Rule { principal: "billing".to_owned(), resource, operations };
    node.broker.revoke(&testing::administrator(), rule).await.unwrap();
    assert_eq!(listed(&client.call(12, &request(id, 3, &[])).await), [(0, 29, 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_full_cache_evicts_unused_sessions_and_otherwise_declines() {
    let (node, _) = start().await;
    let mut service = service(&node.broker).await;
    let metrics = service.metrics.clone();
    // Four sessions with one partition each.
    service.fetch_sessions = Cache::new(5000, Arc::clone(&service.clock), metrics.clone());
    let mut late = Client::connect(service, testing::context());
    let mut sessions = Vec::new();
    for _ in 0..4 {
        let mut client = late.another();
        open(&mut client).await;
        sessions.push((open(&mut client).await, client));
    }
    let declined = late.call(12, &request(0, 0, &[(0, 0)])).await;
    assert_eq!((declined.session_id, listed(&declined)), (0, vec![(0, 0, 0)]));
    tokio::time::sleep(Duration::from_secs(31)).await;
    let id = open(&mut late).await;
    assert_ne!(id, 0);
    for ((id, client), code) in sessions.iter_mut().zip([70, 0, 0, 0]) {
        assert_eq!(client.call(12, &request(*id, 1, &[])).await.error_code, code);
    }
    assert_eq!(late.call(12, &request(id, 1, &[(1, 0)])).await.error_code, 70, "it exceeds its share");
    assert_eq!((metrics.fetch_sessions_evicted.get(), metrics.fetch_sessions_declined.get()), (1, 2));
    drop(sessions);
    eventually("sessions to end with their connections", || metrics.fetch_session.get() == 0).await;
}
