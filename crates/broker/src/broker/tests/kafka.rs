//! Kafka addresses, metadata and coordinator lookups.

use crate::admin::Rule;
use crate::testing::{Cluster, Node, administrator, config, context, create};
use crate::{Context, CoordinatorKey};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{GroupId, NodeId, Principal, Reason, TopicName};

#[tokio::test(start_paused = true)]
async fn every_node_sees_the_current_address_of_a_coordinator() {
    let cluster = Cluster::start(3, |config| config.groups.coordinators = 1).await;
    cluster.coordinator(&GroupId::new("g").unwrap()).await;
    for host in [Some("a"), Some("b"), None] {
        let address = |node: NodeId| host.map(|host| format!("{host}{node}:9092"));
        for broker in cluster.brokers() {
            broker.advertise_kafka(address(broker.node()));
            assert!(broker.kafka_ready().is_err());
        }
        for broker in cluster.brokers() {
            let is_current =
                |node: NodeId| broker.core.routes().kafka_addresses.get(&node).cloned() == address(node);
            cluster.until("the addresses", |cluster| cluster.ids().into_iter().all(is_current)).await;
            cluster.until("the coordinator", |_| broker.core.routes().coordinators[0].leader.is_some()).await;
            assert_eq!(broker.kafka_ready().is_ok(), host.is_some());
            let (leader, _) = broker.core.routes().coordinators[0].leader.unwrap();
            for key in [CoordinatorKey::Group("g"), CoordinatorKey::Transaction("t")] {
                let found = broker.find_coordinator(&context(), key).map_err(|failure| failure.reason);
                assert_eq!(
                    found,
                    address(leader).map(|address| (leader, address)).ok_or(Reason::CoordinatorLoading)
                );
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_topic_and_key_is_authorized_separately() {
    let node = Node::start(config()).await;
    for name in ["orders", "secret"] {
        node.topic(name, 1, TopicSettings::default()).await;
    }
    let (resource, operations) = ("topic:o*".parse().unwrap(), "describe".parse().unwrap());
    node.broker
        .grant(&administrator(), Rule { principal: "billing".to_owned(), resource, operations })
        .await
        .unwrap();
    node.broker.core.freshen().await.unwrap();
    let caller = Context { principal: Principal::Named("billing".into()), ..context() };
    let names = ["secret", "orders", "other", "absent"].map(|name| TopicName::new(name).unwrap());
    let denied = Some(Reason::PermissionDenied);
    for (requested, expected) in [
        (Some(&names[..]), vec![denied, None, Some(Reason::UnknownTopicOrPartition), denied]),
        (Some(&names[..0]), vec![]),
        (None, vec![None]),
    ] {
        let metadata = node.broker.kafka_metadata(&caller, requested).await.unwrap();
        let reasons: Vec<_> = metadata.topics.into_iter().map(|topic| Some(topic.err()?.reason)).collect();
        assert_eq!((reasons, metadata.routes.topics.len()), (expected, 0));
    }
    for key in [CoordinatorKey::Group(""), CoordinatorKey::Transaction("")] {
        assert_eq!(node.broker.find_coordinator(&caller, key).unwrap_err().reason, Reason::PermissionDenied);
        assert_eq!(
            node.broker.find_coordinator(&context(), key).unwrap_err().reason,
            Reason::InvalidArgument
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_controller_does_not_report_a_topic_as_unknown() {
    let mut cluster = Cluster::start(3, |config| config.groups.coordinators = 1).await;
    cluster.broker(NodeId(1)).create_topic(&context(), create("orders")).await.unwrap();
    cluster.kill(NodeId(2));
    cluster.kill(NodeId(3));
    let names = ["orders", "other"].map(|name| TopicName::new(name).unwrap());
    let topics = cluster.broker(NodeId(1)).kafka_metadata(&context(), Some(&names[..])).await.unwrap().topics;
    assert!(topics[0].is_ok());
    assert_eq!(topics[1].as_ref().unwrap_err().reason, Reason::LeaderNotAvailable);
}
