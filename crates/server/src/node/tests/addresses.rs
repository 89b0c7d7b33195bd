//! Each port identifies itself, and wrong addresses are refused for a new node and reported for an existing one.

use super::*;
use crate::testing::Certificates;
use flotilla_tls::{Port, Require, probe};

pub(super) async fn health_detail(node: &Node, name: &str) -> String {
    let health = node.broker.health(&flotilla_broker::Context::internal()).await.unwrap();
    health.checks.into_iter().find(|check| check.name == name).unwrap().detail
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_port_names_the_right_one_with_and_without_tls() {
    let certificates = Certificates::new();
    for (tls, mode) in
        [(flotilla_tls::Config::default(), "off"), (certificates.node("127.0.0.1", Require::Tls), "required")]
    {
        let dev = dev_with(|config| config.tls = tls.clone()).await;
        let at = dev.node.addresses;
        for (address, port) in [
            (at.client, Port::Client),
            (at.peer, Port::Peer),
            (at.http, Port::Http),
            (at.web.unwrap(), Port::Web),
        ] {
            let expected =
                probe::NodePort { port, client: at.client.port(), peer: at.peer.port(), node: NodeId(1) };
            assert_eq!(probe::node_port(&address.to_string()).await, Some(expected));
            if port != Port::Peer {
                let mut joining = config(&dev.data.path().join(address.port().to_string()));
                (joining.node_id, joining.join, joining.tls) =
                    (NodeId(2), vec![address.to_string()], tls.clone());
                let error = Node::start(joining, Startup::Existing).await.unwrap_err().to_string();
                assert!(
                    error.contains(&format!("its peer port is {}: correct `join`", at.peer.port())),
                    "{error}"
                );
            }
        }
        let access = health_detail(&dev.node, "access").await;
        let expected = format!("authentication is off; listening on loopback only; TLS is {mode}");
        assert!(access.starts_with(&expected), "{access}");
        dev.node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_existing_node_starts_with_a_wrong_address() {
    let other = dev().await;
    let start = async |client: &str| {
        let mut config = config(&other.data.path().join("second"));
        (config.node_id, config.advertise.client) = (NodeId(2), client.to_owned());
        Node::start(config, Startup::InitAll).await
    };
    let malformed = "::1:20499";
    assert!(matches!(start(malformed).await, Err(StartError::Address(_))));
    start("").await.unwrap().stop().await;
    start(malformed).await.unwrap().stop().await;
    let at = other.node.addresses;
    for (address, expected) in [(at.client, "belongs to node 1"), (at.http, "the HTTP port of a node")] {
        let node = start(&address.to_string()).await.unwrap();
        let reported = async {
            while !health_detail(&node, "addresses").await.contains(expected) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(PROGRESS, reported).await.expect(expected);
        node.stop().await;
    }
    other.node.stop().await;
}
