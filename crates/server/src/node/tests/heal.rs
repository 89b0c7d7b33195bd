//! Nodes that must not heal. `tests/e2e` covers healing itself, which needs three processes.

use super::*;
use crate::identity::KnownStore;
use flotilla_broker::store::{Identity, OpenError};
use flotilla_types::{LogIndex, StoreId};

/// The configuration of node 2, whose only peer is `peer`.
fn second_node(data: &std::path::Path, peer: &Node) -> Config {
    let mut config = config(data);
    config.node_id = NodeId(2);
    let entry = |id, peer: String| InitialNode {
        node_id: NodeId(id),
        peer,
        client: "127.0.0.1:0".to_owned(),
        rack: String::new(),
    };
    config.initial_nodes =
        vec![entry(1, peer.addresses.peer.to_string()), entry(2, "127.0.0.1:0".to_owned())];
    config
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_directory_that_no_peer_knows_is_refused_without_a_trace() {
    let (dev, home) = (dev().await, tempfile::tempdir().unwrap());
    let data = home.path().join("data");
    let refused = Node::start(second_node(&data, &dev.node), Startup::Existing).await.unwrap_err();
    assert!(matches!(refused, StartError::Store(OpenError::Empty(_))), "{refused}");
    assert!(!data.exists());
    assert_eq!(dev.node.transport.registry().record_of(NodeId(2)), None);
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unfinished_store_is_finished_without_init_only_if_a_peer_has_recorded_it() {
    for (peer_record, expected) in [("the same", "finished"), ("another", "quarantined"), ("none", "refused")]
    {
        let (dev, home) = (dev().await, tempfile::tempdir().unwrap());
        let config = second_node(&home.path().join("data"), &dev.node);
        let data = config.data_dir.clone();
        let reserved = Startup::InitAll.expected(&config).reserve_store_id().unwrap().unwrap();
        if peer_record != "none" {
            let id = if peer_record == "the same" { reserved } else { StoreId(uuid::Uuid::from_u128(7)) };
            dev.node.transport.registry().meet(NodeId(2), KnownStore { id, epoch: LogIndex(0) }).unwrap();
        }
        let outcome = match Node::start(config, Startup::Existing).await {
            Ok(node) => {
                let outcome = if node.quarantined.is_some() { "quarantined" } else { "finished" };
                node.stop().await;
                outcome
            }
            Err(StartError::Store(OpenError::Empty(_))) => "refused",
            Err(error) => panic!("{peer_record}: {error}"),
        };
        assert_eq!(outcome, expected, "{peer_record}");
        assert_eq!(data.join("identity").exists(), expected == "finished", "{peer_record}");
        assert_eq!(Identity::read(&data).unwrap().store, reserved, "{peer_record}");
        dev.node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_to_heal_is_refused_unless_the_node_waits_for_it() {
    let (dev, home) = (dev().await, tempfile::tempdir().unwrap());
    let outsider =
        Node::start(second_node(&home.path().join("data"), &dev.node), Startup::InitAll).await.unwrap();
    for (case, node, code) in [
        ("a serving peer", 1, Code::FailedPrecondition),
        ("this node, which is not a member", 2, Code::FailedPrecondition),
        ("an unknown node", 3, Code::NotFound),
    ] {
        let status = outsider.transport.request_heal(NodeId(node)).await.unwrap_err();
        assert_eq!(status.code(), code, "{case}: {status}");
    }
    outsider.stop().await;
    dev.node.stop().await;
}
