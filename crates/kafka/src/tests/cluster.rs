//! Reassignments, elections, log directories, the quorum, named listeners and the replication factor.

use super::metadata::connect_to_cluster;
use super::{Client, TOPIC, admin, batch, metadata_request, name, produce_request, service, start_latest};
use flotilla_broker::testing::{self, Cluster};
use flotilla_testkit::eventually;
use flotilla_types::{FeatureLevel, NodeId, PartitionId};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, DescribeLogDirsRequest, DescribeQuorumRequest,
    ElectLeadersRequest, FindCoordinatorRequest, ListPartitionReassignmentsRequest, describe_quorum_request,
};
use std::sync::Arc;

pub(super) fn reassign(replicas: Option<&[i32]>) -> AlterPartitionReassignmentsRequest {
    let replicas = replicas.map(|ids| ids.iter().copied().map(BrokerId).collect());
    let topic = ReassignableTopic::default()
        .with_name(name(TOPIC))
        .with_partitions(vec![ReassignablePartition::default().with_replicas(replicas)]);
    AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])
}

pub(super) fn elect(kind: i8, partition: Option<i32>) -> ElectLeadersRequest {
    let topics = partition
        .map(|index| vec![TopicPartitions::default().with_topic(name(TOPIC)).with_partitions(vec![index])]);
    ElectLeadersRequest::default().with_election_type(kind).with_topic_partitions(topics)
}

pub(super) fn quorum() -> DescribeQuorumRequest {
    let topic = describe_quorum_request::TopicData::default().with_topic_name(name("__cluster_metadata"));
    DescribeQuorumRequest::default().with_topics(vec![topic.with_partitions(vec![Default::default()])])
}

async fn start_cluster(nodes: u32, change: impl Fn(&mut flotilla_broker::Config)) -> Cluster {
    let cluster = Cluster::start(nodes, change).await;
    eventually("the highest level", || {
        cluster.brokers().all(|broker| broker.has_level(FeatureLevel::LATEST))
    })
    .await;
    cluster
}

async fn reassigned(client: &mut Client, request: &AlterPartitionReassignmentsRequest) -> i16 {
    client.call(1, request).await.responses[0].partitions[0].error_code
}

async fn await_moves(client: &mut Client) {
    for _ in 0..600 {
        let listed = client.call(0, &ListPartitionReassignmentsRequest::default()).await;
        if listed.error_code == 0 && listed.topics.is_empty() {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    panic!("the move did not finish");
}

#[tokio::test(start_paused = true)]
async fn a_reassignment_changes_nodes_and_the_factor() {
    let cluster = start_cluster(3, |_| {}).await;
    let (_, mut client) = connect_to_cluster(&cluster, true).await;
    assert_eq!(client.produce(&produce_request(0, batch("a"))).await, (0, 0));
    for (replicas, code) in
        [(None, 85), (Some(&[][..]), 39), (Some(&[1, 1, 2]), 39), (Some(&[1, 2, 9]), 39), (Some(&[-1]), 39)]
    {
        assert_eq!(reassigned(&mut client, &reassign(replicas)).await, code, "{replicas:?}");
    }
    assert_eq!(
        reassigned(&mut client, &reassign(Some(&[1])).with_allow_replication_factor_change(false)).await,
        38
    );
    for replicas in [&[2][..], &[3], &[1, 3, 2]] {
        assert_eq!(reassigned(&mut client, &reassign(Some(replicas))).await, 0);
        await_moves(&mut client).await;
        let placed = client.call(12, &metadata_request(&[TOPIC])).await.topics.remove(0).partitions.remove(0);
        assert_eq!(placed.replica_nodes.iter().map(|node| node.0).collect::<Vec<_>>(), replicas);
    }
}

#[tokio::test(start_paused = true)]
async fn an_election_moves_the_leader_to_the_first_replica() {
    let cluster = start_cluster(3, |_| {}).await;
    let (_, mut client) = connect_to_cluster(&cluster, true).await;
    let (broker, topic) = (Arc::clone(&client.service.broker), testing::create(TOPIC).name);
    let placed = || broker.routes().topics[TOPIC].partitions[0].clone();
    let is_preferred = || placed().leader.is_some_and(|(node, _)| node == placed().replicas[0]);
    if is_preferred() {
        broker.transfer_leadership(&testing::context(), &topic, PartitionId(0), None).await.unwrap();
    }
    assert!(!is_preferred());
    for (kind, partition, code) in [
        (1, Some(0), Some(84)),
        (0, Some(1), Some(3)),
        (0, None, Some(0)),
        (0, Some(0), Some(84)),
        (0, None, None),
    ] {
        let results = client.call(2, &elect(kind, partition)).await.replica_election_results;
        assert_eq!(
            results[0].partition_result.first().map(|result| result.error_code),
            code,
            "{kind} {partition:?}"
        );
    }
    assert!(is_preferred());
    for version in 0..=2 {
        let response = client.call(version, &quorum()).await;
        let log = &response.topics[0].partitions[0];
        assert_eq!(
            (log.leader_id.0 as u32, log.current_voters.len()),
            (broker.routes().controller.unwrap().0.get(), 3)
        );
        assert!(
            log.high_watermark > 0
                && log.current_voters.iter().any(|voter| voter.log_end_offset >= log.high_watermark)
        );
        assert_eq!(response.nodes.len(), if version == 2 { 3 } else { 0 });
    }
}

#[tokio::test(start_paused = true)]
async fn log_directories_have_the_sizes_of_the_selected_partitions() {
    let (_node, mut client) = start_latest().await;
    client.produce(&produce_request(1, batch(&"a".repeat(1000)))).await;
    let one = DescribableLogDirTopic::default().with_topic(name(TOPIC)).with_partitions(vec![1, 7]);
    for (version, topics, expected) in [(1, None, &[0, 1, 0][..]), (4, Some(vec![one]), &[1])] {
        let directory = client
            .call(version, &DescribeLogDirsRequest::default().with_topics(topics))
            .await
            .results
            .remove(0);
        let kilobytes: Vec<_> =
            directory.topics[0].partitions.iter().map(|partition| partition.partition_size / 1000).collect();
        assert_eq!((directory.log_dir.as_str(), kilobytes.as_slice()), ("/data", expected));
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_has_the_addresses_of_its_listener() {
    let cluster = start_cluster(3, |config| config.groups.coordinators = 1).await;
    let (leader, follower) = connect_to_cluster(&cluster, false).await;
    for broker in cluster.brokers() {
        let node = broker.node();
        let only_leader = if node == leader { ",leader=c:3" } else { "" };
        broker.advertise_kafka(Some(format!("a{node}:1,outside=b{node}:2{only_leader}")));
    }
    let broker = &follower.service.broker;
    eventually("the addresses", || {
        broker.routes().kafka_addresses.values().all(|list| list.contains("outside"))
    })
    .await;
    eventually("a coordinator", || {
        broker.routes().coordinators.first().is_some_and(|shard| shard.leader.is_some())
    })
    .await;
    for (listener, port, brokers) in [("", 1, 3), ("outside", 2, 3), ("leader", 3, 1)] {
        let mut client = Client::connect_to(Arc::clone(&follower.service), listener, testing::context());
        let listed = client.call(12, &metadata_request(&[])).await.brokers;
        assert_eq!(listed.iter().map(|node| node.port).collect::<Vec<_>>(), vec![port; brokers]);
        assert_eq!(client.call(11, &produce_request(0, batch("a"))).await.node_endpoints[0].port, port);
        if brokers == 3 {
            assert_eq!(
                client.call(3, &FindCoordinatorRequest::default().with_key("g".into())).await.port,
                port
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn factor_two_is_rounded_up_or_warned_about() {
    for (rounds_up, factor) in [(false, 2), (true, 3)] {
        let cluster = start_cluster(3, move |config| config.round_up_replication = rounds_up).await;
        let (broker, context) = (cluster.broker(NodeId(1)), testing::context());
        let mut client = Client::connect(service(broker).await, context.clone());
        let mut request = admin::create(TOPIC, &[]);
        request.topics[0].replication_factor = 2;
        assert_eq!(client.call(7, &request).await.topics[0].replication_factor, factor);
        let topic = broker.get_topic(&context, &testing::create(TOPIC).name).await.unwrap();
        let health = format!("{:?}", broker.health(&context).await.unwrap());
        for text in [broker.topic_warnings(&context, &topic, None).await.concat(), health] {
            assert_eq!(text.contains("replication factor 2"), !rounds_up, "{text}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn every_replica_describes_its_producers() {
    use kafka_protocol::messages::DescribeProducersRequest;
    use kafka_protocol::messages::describe_producers_request::TopicRequest;
    let cluster = start_cluster(4, |_| {}).await;
    let topic = flotilla_broker::admin::CreateTopic {
        partition_count: 1,
        replication_factor: 3,
        ..testing::create(TOPIC)
    };
    cluster.broker(NodeId(1)).create_topic(&testing::context(), topic).await.unwrap();
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    let topic = TopicRequest::default().with_name(name(TOPIC)).with_partition_indexes(vec![0]);
    let (request, mut codes) = (DescribeProducersRequest::default().with_topics(vec![topic]), Vec::new());
    let (leader, _) = cluster.broker(NodeId(1)).routes().topics[TOPIC].partitions[0].leader.unwrap();
    let mut producer = Client::connect(service(cluster.broker(leader)).await, testing::context());
    let init = kafka_protocol::messages::InitProducerIdRequest::default().with_transactional_id(None);
    let id = producer.call(4, &init).await.producer_id.0;
    for (sequence, broker) in (0..).zip(cluster.brokers()) {
        let mut client = Client::connect(service(broker).await, testing::context());
        let batch = super::batch_of(&[(0, "a")], Some((id, sequence)));
        assert_eq!(producer.produce(&produce_request(0, batch)).await.0, 0);
        let described = client.call(0, &request).await.topics.remove(0).partitions.remove(0);
        let sequences: Vec<_> = described.active_producers.iter().map(|of| of.last_sequence).collect();
        assert_eq!(sequences, (described.error_code == 0).then_some(sequence).as_slice());
        codes.push(described.error_code);
    }
    codes.sort_unstable();
    assert_eq!(codes, [0, 0, 0, 6]);
}

#[tokio::test(start_paused = true)]
async fn tools_find_the_version_and_the_documentation_of_every_config() {
    let (_node, mut client) = start_latest().await;
    for version in 3..=4 {
        let response = client.call(version, &kafka_protocol::messages::ApiVersionsRequest::default()).await;
        let finalized: Vec<_> =
            response.finalized_features.iter().map(|of| (of.name.as_str(), of.max_version_level)).collect();
        assert_eq!(finalized, [("group.version", 1), ("metadata.version", 30), ("share.version", 1)]);
        assert!(
            response.finalized_features_epoch >= 0
                && response.supported_features.iter().all(|of| of.min_version > 0)
        );
    }
    let mut values = std::collections::BTreeMap::new();
    for (kind, name) in [(2, TOPIC), (4, "1"), (32, "workers")] {
        let described = client
            .call(4, &admin::describe(kind, name).with_include_documentation(true))
            .await
            .results
            .remove(0);
        assert!(described.configs.len() > 10, "{described:?}");
        for config in described.configs {
            assert!(config.documentation.is_some_and(|text| !text.is_empty()), "{:?}", config.name);
            values.insert(config.name.to_string(), config.value.unwrap().to_string());
        }
    }
    assert_eq!(values["inter.broker.protocol.version"], "4.3-IV0");
    assert!(values.contains_key("broker.rack"));
}
