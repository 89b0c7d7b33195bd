//! How clients find topics, leaders and coordinators.

use super::*;
use flotilla_broker::admin::CreateTopic;
use flotilla_broker::testing::Cluster;
use flotilla_types::{FeatureLevel, LevelRange, NodeId, Principal};
use kafka_protocol::messages::{FindCoordinatorRequest, ListGroupsRequest, MetadataResponse};

/// Creates a replicated partition, and connects to its leader or to a follower. Returns the leader too.
pub(super) async fn connect_to_cluster(cluster: &Cluster, to_leader: bool) -> (NodeId, Client) {
    let services = futures::future::join_all(cluster.brokers().map(service)).await;
    let create = CreateTopic { replication_factor: 3, ..testing::create(TOPIC) };
    services[0].broker.create_topic(&testing::context(), create).await.unwrap();
    let leader_of =
        |broker: &Broker| broker.routes().topics.get(TOPIC).and_then(|topic| topic.partitions[0].leader);
    eventually("the expected state", || cluster.brokers().all(|broker| leader_of(broker).is_some())).await;
    let leader = leader_of(&services[0].broker).unwrap().0;
    let chosen = services.into_iter().find(|service| (service.broker.node() == leader) == to_leader);
    (leader, Client::connect(chosen.unwrap(), testing::context()))
}

fn codes(response: &MetadataResponse) -> Vec<i16> {
    response.topics.iter().map(|topic| topic.error_code).collect()
}

#[tokio::test(start_paused = true)]
async fn every_version_lists_brokers_and_topics() {
    let (_node, mut client) = start().await;
    for version in 0..=12 {
        let response = client.call(version, &metadata_request(&[TOPIC, TOPIC, "missing", "in valid"])).await;
        assert_eq!(codes(&response), [0, 3, 17]);
        assert_eq!((response.brokers[0].host.as_str(), response.brokers[0].port), ("::1", 9001));
        let leaders: Vec<_> =
            response.topics[0].partitions.iter().map(|partition| partition.leader_id.0).collect();
        assert_eq!(leaders, [1, 1, 1]);
        assert_eq!(
            client.call(version, &metadata_request(&[])).await.topics.len(),
            usize::from(version == 0)
        );
    }
    assert_eq!(codes(&client.call(1, &MetadataRequest::default().with_topics(None)).await), [0]);
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_created_only_if_the_node_the_request_and_the_acls_allow_it() {
    let (node, _) = start().await;
    let reader = node.reader_ahead_by(Duration::ZERO).await;
    for (on_node, in_request, context, code) in [
        (false, true, testing::context(), 3),
        (true, false, testing::context(), 3),
        (true, true, reader, 29),
        (true, true, testing::context(), 0),
    ] {
        let mut service = service(&node.broker).await;
        service.options.auto_create_topics = on_node;
        let request = metadata_request(&["new"]).with_allow_auto_topic_creation(in_request);
        assert_eq!(codes(&Client::connect(service, context).call(12, &request).await), [code]);
        assert_eq!(node.broker.routes().topics.contains_key("new"), code == 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_id_reveals_no_name_without_permission_and_is_not_reused() {
    let (node, mut client) = start().await;
    let id = client.call(12, &metadata_request(&[TOPIC])).await.topics[0].topic_id;
    let topic = MetadataRequestTopic::default().with_name(None).with_topic_id(id);
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    assert_eq!(client.call(12, &request).await.topics[0].name, Some(name(TOPIC)));

    let context = Context { principal: Principal::Named("guest".into()), ..testing::context() };
    let mut guest = Client::connect(Arc::clone(&client.service), context);
    let denied = guest.call(12, &request).await.topics.remove(0);
    assert_eq!((denied.error_code, denied.name), (29, None));
    assert_eq!(guest.fetch(&fetch_request(&[(0, 0)])).await[0].error_code, 29);

    node.broker.delete_topic(&testing::context(), &testing::create(TOPIC).name, None).await.unwrap();
    node.topic(TOPIC, 1, Default::default()).await;
    assert_eq!(codes(&client.call(12, &request).await), [100]);
    let mut fetch = fetch_request(&[(0, 0)]);
    fetch.topics[0].topic_id = id;
    assert_eq!(client.call(13, &fetch).await.responses[0].partitions[0].error_code, 100);
}

#[tokio::test(start_paused = true)]
async fn a_follower_redirects_to_the_leader() {
    let cluster = Cluster::start(3, |_| {}).await;
    let (leader, mut client) = connect_to_cluster(&cluster, false).await;
    let leader = leader.get() as i32;
    for version in 3..=11 {
        let response = client.call(version, &produce_request(0, batch("a"))).await;
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.base_offset), (6, -1));
        assert_eq!(partition.current_leader.leader_id.0, if version >= 10 { leader } else { -1 });
        assert_eq!(
            response.node_endpoints.first().map(|node| node.port),
            (version >= 10).then_some(9000 + leader)
        );
    }
    let mut request = fetch_request(&[(0, 0)]);
    request.topics[0].topic_id = client.call(12, &metadata_request(&[TOPIC])).await.topics[0].topic_id;
    for version in 4..=16 {
        let response = client.call(version, &request).await;
        let partition = &response.responses[0].partitions[0];
        assert_eq!((partition.error_code, partition.high_watermark), (6, -1));
        assert_eq!(partition.current_leader.leader_id.0, if version >= 16 { leader } else { -1 });
        assert_eq!(
            response.node_endpoints.first().map(|node| node.port),
            (version >= 16).then_some(9000 + leader)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_node_is_listed_for_a_grace_period_without_a_role() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let (leader, mut client) = connect_to_cluster(&cluster, false).await;
    cluster.kill(leader);
    eventually("the expected state", || !client.service.broker.routes().nodes[&leader].online).await;
    let dead = crate::ids::broker_id(leader);
    for (wait_seconds, is_listed) in [(0, true), (25, true), (6, false)] {
        tokio::time::sleep(Duration::from_secs(wait_seconds)).await;
        let response = client.call(12, &metadata_request(&[TOPIC])).await;
        assert_eq!(response.brokers.iter().any(|node| node.node_id == dead), is_listed);
        assert_eq!(response.brokers.len(), 2 + usize::from(is_listed));
        assert_ne!(response.controller_id, dead);
        let partition = &response.topics[0].partitions[0];
        assert_ne!(partition.leader_id, dead);
        assert!(!partition.isr_nodes.contains(&dead));
        assert_eq!(partition.offline_replicas, [dead]);
    }
}

#[tokio::test(start_paused = true)]
async fn every_version_finds_the_coordinator() {
    let (node, mut client) = start().await;
    let key = flotilla_broker::CoordinatorKey::Group("billing");
    eventually("the expected state", || node.broker.find_coordinator(&testing::context(), key).is_ok()).await;
    for version in 0..=3 {
        let response =
            client.call(version, &FindCoordinatorRequest::default().with_key("billing".into())).await;
        assert_eq!((response.error_code, response.node_id.0, response.port), (0, 1, 9001));
    }
    let request =
        FindCoordinatorRequest::default().with_coordinator_keys(vec!["billing".into(), "\n".into()]);
    let response = client.call(4, &request).await;
    let found: Vec<_> =
        response.coordinators.iter().map(|found| (found.error_code, found.node_id.0)).collect();
    assert_eq!(found, [(0, 1), (24, -1)]);
}

/// Waits until every node reports all replicas as online, and all but `lagging` as in sync.
async fn await_in_sync(cluster: &Cluster, lagging: Option<NodeId>) {
    eventually("connected nodes", || !cluster.brokers().any(|broker| broker.is_isolated())).await;
    let expected: Vec<_> =
        cluster.ids().into_iter().filter(|node| Some(*node) != lagging).map(crate::ids::broker_id).collect();
    for broker in cluster.brokers() {
        let mut client = Client::connect(service(broker).await, testing::context());
        for attempt in 1..=600 {
            let mut partition =
                client.call(12, &metadata_request(&[TOPIC])).await.topics[0].partitions.remove(0);
            partition.isr_nodes.sort();
            if partition.isr_nodes == expected && partition.offline_replicas.is_empty() {
                break;
            }
            assert!(attempt < 600, "node {} reports {partition:?}", broker.node());
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

/// A follower with a full disk is online, but appends nothing.
#[tokio::test(start_paused = true)]
async fn no_node_reports_a_lagging_replica_as_in_sync() {
    let cluster = Cluster::start(3, |_| {}).await;
    let (leader, mut client) = connect_to_cluster(&cluster, true).await;
    await_in_sync(&cluster, None).await;
    let follower = NodeId(leader.get() % 3 + 1);
    cluster.store(follower).set_disk_bytes(1);
    for _ in 0..20 {
        assert_eq!(client.produce(&produce_request(0, batch("a"))).await.0, 0);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    await_in_sync(&cluster, Some(follower)).await;
    cluster.store(follower).set_disk_bytes(1 << 40);
    await_in_sync(&cluster, None).await;
}

#[tokio::test(start_paused = true)]
async fn admin_clients_do_not_see_a_stopped_node_until_it_returns() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let (stopped, mut client) = connect_to_cluster(&cluster, false).await;
    eventually("the level", || cluster.brokers().all(|broker| broker.has_level(FeatureLevel::LATEST))).await;
    await_in_sync(&cluster, None).await;
    cluster.broker(stopped).shutdown().await;
    for _ in ["before the process exits", "after it"] {
        for (request, count) in [
            (metadata_request(&[]), 2),
            (MetadataRequest::default().with_topics(None), 2),
            (metadata_request(&[TOPIC]), 3),
        ] {
            let response = client.call(12, &request).await;
            assert_eq!(response.brokers.len(), count);
            for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
                assert_eq!(partition.offline_replicas, [crate::ids::broker_id(stopped)]);
            }
        }
        cluster.kill(stopped);
        tokio::time::sleep(Duration::from_secs(10)).await;
    }
    assert_eq!(client.call(4, &ListGroupsRequest::default()).await.error_code, 0);
    cluster.restart(stopped, LevelRange::SUPPORTED).await;
    await_in_sync(&cluster, None).await;
    assert_eq!(client.call(12, &metadata_request(&[])).await.brokers.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_sends_clients_to_the_others() {
    let cluster = Cluster::start(3, |_| {}).await;
    let (_, mut client) = connect_to_cluster(&cluster, false).await;
    let service = client.service.clone();
    let own = service.broker.node();
    testing::create_on(&service.broker, testing::create("local"), vec![own]).await;
    cluster.silence(own);
    for _ in 0..2 {
        tokio::time::sleep(Duration::from_secs(31)).await;
        assert_eq!(client.call(12, &metadata_request(&[])).await.brokers.len(), 3);
    }
    let local = client.call(12, &metadata_request(&["local"])).await;
    assert_eq!(local.topics[0].partitions[0].leader_id, crate::ids::broker_id(own));

    client.send(12, &metadata_request(&[TOPIC])).await;
    let mut member = Client::connect(service, testing::context());
    member.send(3, &FindCoordinatorRequest::default().with_key("billing".into())).await;
    for client in [client, member] {
        assert_eq!(client.closed().await.unwrap_err().reason(), "unavailable");
    }
}
