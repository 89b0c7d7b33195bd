//! Creating, growing, trimming and deleting topics.

use super::admin::{create, delete, delete_id, grow, trim};
use super::{Client, TOPIC, batch, fetch_request, metadata_request, produce_request, service, start};
use flotilla_broker::archive::restore::RestoreTopic;
use flotilla_broker::store::MemoryBucket;
use flotilla_broker::testing::{self, Cluster};
use flotilla_testkit::until;
use flotilla_types::topic::TopicSettings;
use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsAssignment;
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use std::sync::Arc;
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn changes_are_visible_on_all_nodes_in_every_version_and_without_a_timeout() {
    let cluster = Cluster::start(3, |_| {}).await;
    let services = futures::future::join_all(cluster.brokers().map(service)).await;
    let mut clients: Vec<_> =
        services.into_iter().map(|service| Client::connect(service, testing::context())).collect();
    for (version, timeout_ms) in (2..=7i16).zip([0, -1, 30_000, i32::MAX, i32::MIN, 30_000]) {
        let via = version as usize % 3;
        let mut request = create(TOPIC, &[]).with_timeout_ms(timeout_ms);
        request.topics[0].replication_factor = 1 + version % 3;
        let created = clients[via].call(version, &request).await.topics.remove(0);
        assert_eq!((created.error_code, created.error_message), (0, None));
        if version >= 5 {
            assert_eq!((created.num_partitions, created.replication_factor), (1, 1 + version % 3));
            assert_eq!(created.configs.unwrap()[0].value.as_deref(), Some("delete"));
        }
        assert!(cluster.brokers().all(|broker| broker.routes().topics.contains_key(TOPIC)));
        for node in 0..3usize {
            let topic = clients[node].call(12, &metadata_request(&[TOPIC])).await.topics.remove(0);
            assert_eq!(topic.partitions[0].error_code, 0);
            let leader = &mut clients[topic.partitions[0].leader_id.0 as usize - 1];
            assert_eq!(leader.produce(&produce_request(0, batch("a"))).await, (0, node as i64));
        }
        let request = grow(TOPIC, 2).with_timeout_ms(timeout_ms);
        assert_eq!(clients[via].call(version % 4, &request).await.results[0].error_code, 0);
        assert!(cluster.brokers().all(|broker| broker.routes().topics[TOPIC].partitions.len() == 2));

        let (request, unknown) =
            if version == 7 { (delete_id(created.topic_id), 100) } else { (delete(TOPIC), 3) };
        let request = request.with_timeout_ms(timeout_ms);
        for code in [0, unknown] {
            assert_eq!(clients[via].call(version - 1, &request).await.responses[0].error_code, code);
            assert!(cluster.brokers().all(|broker| broker.routes().topics.is_empty()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_counts_and_assignments_are_rejected() {
    let (node, mut client) = start().await;
    let dedup = TopicSettings { dedup_window: Some(Duration::from_secs(60)), ..Default::default() };
    node.topic("dedup", 1, dedup).await;
    for dry_run in [true, false] {
        for (partitions, replicas, code) in
            [(0, 1, 37), (-2, 1, 37), (10_001, 1, 44), (1, 0, 38), (1, -2, 38), (1, 2, 38), (1, 8, 38)]
        {
            let mut request = create("new", &[]).with_validate_only(dry_run);
            request.topics[0].num_partitions = partitions;
            request.topics[0].replication_factor = replicas;
            assert_eq!(client.call(7, &request).await.topics[0].error_code, code, "{partitions} {replicas}");
        }
        for (topic, count) in [(TOPIC, -1), (TOPIC, 0), (TOPIC, 2), (TOPIC, 3), (TOPIC, 10_001), ("dedup", 2)]
        {
            let request = grow(topic, count).with_validate_only(dry_run);
            assert_eq!(client.call(3, &request).await.results[0].error_code, 37, "{topic} {count}");
        }
        let topics = [TOPIC, "assigned", "valid"].map(|topic| create(topic, &[]).topics).concat();
        let mut request = create(TOPIC, &[]).with_topics(topics).with_validate_only(dry_run);
        request.topics[1].assignments.push(Default::default());
        let topics = client.call(7, &request).await.topics;
        assert_eq!(topics.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [36, 39, 0]);
    }
    let mut request = grow(TOPIC, 4);
    request.topics[0].assignments = Some(vec![Default::default()]);
    assert_eq!(client.call(3, &request).await.results[0].error_code, 39);
}

#[tokio::test(start_paused = true)]
async fn manual_assignments_are_validated_and_applied_through_any_node() {
    let cluster = Cluster::start(3, |_| {}).await;
    let services = futures::future::join_all(cluster.brokers().map(service)).await;
    let brokers = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
    for (service, topic) in services.into_iter().zip(["a", "b", "c"]) {
        let mut client = Client::connect(service, testing::context());
        let invalid = [vec![], vec![1], vec![1, 1], vec![1, 4], vec![1, -1], vec![1, 2, 3], vec![1; 8]];
        let rows = invalid.clone().map(|ids| (-1, 1, ids, 39));
        let others = [(-1, 0, 39), (-1, 2, 39), (2, 1, 42), (-1, 1, 0)]
            .map(|(count, index, code)| (count, index, vec![3, 2], code));
        for (count, index, ids, code) in rows.into_iter().chain(others) {
            let mut request = create(topic, &[]);
            request.topics[0].num_partitions = count;
            for (index, ids) in [(index, brokers(&ids)), (0, brokers(&[3, 1]))] {
                let partition = CreatableReplicaAssignment::default().with_partition_index(index);
                request.topics[0].assignments.push(partition.with_broker_ids(ids));
            }
            assert_eq!(client.call(7, &request).await.topics[0].error_code, code, "{index} {ids:?}");
        }
        let rows = invalid.map(|ids| (3, ids, 39));
        for (count, ids, code) in rows.into_iter().chain([(4, vec![2, 3], 39), (3, vec![2, 3], 0)]) {
            let mut request = grow(topic, count);
            request.topics[0].assignments =
                Some(vec![CreatePartitionsAssignment::default().with_broker_ids(brokers(&ids))]);
            assert_eq!(client.call(3, &request).await.results[0].error_code, code, "{count} {ids:?}");
        }
        let partitions = client.call(12, &metadata_request(&[topic])).await.topics.remove(0).partitions;
        let placed: Vec<_> = partitions.into_iter().map(|partition| partition.replica_nodes).collect();
        assert_eq!(placed, [brokers(&[3, 1]), brokers(&[3, 2]), brokers(&[2, 3])]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_id_never_deletes_a_recreated_topic() {
    let (_node, mut client) = start().await;
    let mut by_name = delete_id(uuid::Uuid::nil());
    assert_eq!(client.call(6, &by_name).await.responses[0].error_code, 42);
    by_name.topics[0].name = Some(super::name(TOPIC));
    let old = client.call(6, &by_name).await.responses[0].topic_id;
    by_name.topics[0].topic_id = client.call(7, &create(TOPIC, &[])).await.topics[0].topic_id;
    assert_eq!(client.call(6, &by_name).await.responses[0].error_code, 42);
    assert_eq!(client.call(6, &delete_id(old)).await.responses[0].error_code, 100);
    assert_eq!(client.produce(&produce_request(0, batch("a"))).await, (0, 0));
}

#[tokio::test(start_paused = true)]
async fn deleting_records_returns_the_log_start() {
    let (_node, mut client) = start().await;
    for _ in 0..3 {
        client.produce(&produce_request(0, batch("a"))).await;
    }
    let table =
        [(0, 2, (0, 2)), (0, 1, (0, 2)), (0, 4, (1, -1)), (0, -2, (1, -1)), (3, 0, (3, -1)), (0, -1, (0, 3))];
    for (version, (partition, offset, expected)) in (0..=2).cycle().zip(table) {
        let result =
            client.call(version, &trim(TOPIC, partition, offset)).await.topics[0].partitions.remove(0);
        assert_eq!((result.error_code, result.low_watermark), expected, "{partition} {offset}");
    }
    assert_eq!(client.fetch(&fetch_request(&[(0, 2)])).await[0].error_code, 1);
}

#[tokio::test(start_paused = true)]
async fn deletions_share_one_restore_point_and_producers_retry_until_the_restore_is_finished() {
    let bucket = Arc::new(MemoryBucket::new("memory://test"));
    let cluster = Cluster::start_archiving(testing::config(), Cluster::new_stores(1), bucket).await;
    let (broker, context) = (cluster.brokers().next().unwrap(), testing::context());
    let mut client = Client::connect(service(broker).await, testing::context());
    let last_point =
        async || broker.archive_status(&context).await.unwrap().last_complete.map(|point| point.number);
    let before = until("a point", &last_point).await;
    for topic in ["other", TOPIC] {
        client.call(7, &create(topic, &[])).await;
    }
    assert_eq!(client.produce(&produce_request(0, batch("a"))).await, (0, 0));
    client.call(5, &delete(TOPIC).with_topic_names(["other", TOPIC].map(super::name).into())).await;
    assert_eq!(last_point().await, Some(before + 1));

    let topic = flotilla_types::TopicName::new(TOPIC).unwrap();
    let request = RestoreTopic {
        topic,
        new_name: None,
        at: None,
        with_offsets: false,
        accept_data_loss: false,
        dry_run: false,
    };
    broker.restore_topic(&context, &request).await.unwrap();
    until("the partition", async || {
        broker.archive_status(&context).await.unwrap().restores[0].replicated > 0
    })
    .await;
    assert_eq!(client.produce(&produce_request(0, batch("b"))).await.0, 19);
    assert!(broker.finish_restore(&context, Some(&request.topic), false, false).await.unwrap().is_finished);
    let (code, offset) = client.produce(&produce_request(0, batch("b"))).await;
    assert!(code == 0 && offset > 1, "a restored partition skips offsets: {code}, {offset}");
}
