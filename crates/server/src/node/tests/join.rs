//! Nodes that join a running cluster, are removed, and join again.

use super::*;
use crate::testing::Certificates;
use flotilla_broker::membership::{ChangeNodes, NodeAction};
use flotilla_testkit::until;
use flotilla_tls::Require;
use flotilla_types::ClusterId;
use std::path::Path;
use tokio::net::TcpSocket;
use uuid::Uuid;

const TWO: NodeId = NodeId(2);

/// A configuration without ids that joins through `member`.
pub(super) fn joining(data: &Path, member: &Node) -> Config {
    let mut config = config(data);
    (config.node_id, config.cluster_id) = (NodeId(0), ClusterId(Uuid::nil()));
    config.join = vec![member.addresses.peer.to_string()];
    config
}

/// An address that refuses connections. The socket reserves it.
fn dead_address() -> (TcpSocket, String) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    (socket, address)
}

pub(super) async fn start_ready(config: &Config, startup: Startup) -> Node {
    let node = tokio::time::timeout(PROGRESS, Node::start(config.clone(), startup)).await.unwrap().unwrap();
    assert!(node.wait_ready(PROGRESS).await, "ready");
    node
}

/// Retries while the controller or the coordinators change their replicas.
async fn change(member: &Node, action: NodeAction) {
    let context = flotilla_broker::Context::internal();
    let request = ChangeNodes { nodes: [TWO].into(), action, validate_only: false };
    until("the change", async || member.broker.change_nodes(&context, request.clone()).await.is_ok()).await;
}

async fn stop_for_restart(node: Node) -> Startup {
    let restart = tokio::time::timeout(PROGRESS, node.needs_restart()).await.unwrap();
    node.stop_for(restart).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_joins_with_tls_and_after_its_removal_only_with_approval() {
    let (home, certificates) = (tempfile::tempdir().unwrap(), Certificates::new());
    let mut founder = config(&home.path().join("1"));
    founder.tls = certificates.node("127.0.0.1", Require::Tls);
    founder.broker.plan_interval = Duration::from_millis(100);
    let first = start_ready(&founder, Startup::InitAll).await;
    let data = home.path().join("2");
    let mut config = joining(&data, &first);
    (config.tls, config.broker) = (founder.tls.clone(), founder.broker.clone());
    let second = start_ready(&config, Startup::Existing).await;
    assert_eq!((second.broker.node(), second.broker.cluster()), (TWO, founder.cluster_id));
    let old = *second.transport.registry().me();

    change(&first, NodeAction::Remove).await;
    stop_for_restart(second).await;
    until("the link is closed", async || !first.transport.knows(TWO)).await;
    // The ids, the removal and the members come from the directory.
    let (_reserved, dead) = dead_address();
    config.join = vec![dead];
    let removed = Node::start(config.clone(), Startup::InitAll).await.unwrap();
    assert_eq!(removed.quarantined.as_deref(), Some("node 2 was removed from the cluster"));
    let address = removed.addresses.peer.to_string();
    let prober = crate::peer::discovery::Prober {
        registry: first.transport.registry(),
        settings: &founder.peer,
        tls: first.transport.shared.tls.as_ref(),
    };
    let reason = async || prober.probe(TWO, &address, false).await.unwrap().reason;
    until("a refused join", async || reason().await.contains("`flotilla node add 2`")).await;

    change(&first, NodeAction::Approve).await;
    let startup = stop_for_restart(removed).await;
    let second = start_ready(&config, startup).await;
    let new = *second.transport.registry().me();
    assert!(new.node == TWO && new.store != old.store && new.epoch > old.epoch, "{old:?} {new:?}");
    let aside = || flotilla_broker::store::aside::list(&data).unwrap();
    until("the old store is deleted", async || aside().is_empty()).await;
    second.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_ids_and_addresses_fail_the_start() {
    let (dev, home) = (dev().await, tempfile::tempdir().unwrap());
    let base = joining(&home.path().join("data"), &dev.node);
    let mut taken = base.clone();
    taken.advertise.client = dev.node.addresses.client.to_string();
    let (mut foreign, mut duplicate) = (base.clone(), base);
    (foreign.cluster_id, duplicate.node_id) = (ClusterId(Uuid::from_u128(9)), NodeId(1));
    for (config, text) in [
        (foreign, "correct cluster_id or join"),
        (duplicate, "node 1 is already running"),
        (taken, "belongs to node 1"),
    ] {
        let error = Node::start(config, Startup::Existing).await.unwrap_err();
        assert!(
            matches!(error, StartError::Join(_) | StartError::Address(_)) && error.to_string().contains(text),
            "{error}"
        );
    }
    assert_eq!(dev.node.broker.routes().nodes.len(), 1);
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_initial_node_joins_an_existing_cluster_instead_of_creating_one() {
    let (dev, home) = (dev().await, tempfile::tempdir().unwrap());
    let mut config = joining(&home.path().join("data"), &dev.node);
    (config.node_id, config.cluster_id) = (TWO, dev.node.broker.cluster());
    // Only the decision to join matters here, so the node need not be reachable.
    let ((_peer_socket, peer), (_client_socket, client)) = (dead_address(), dead_address());
    config.initial_nodes = vec![InitialNode { node_id: TWO, peer, client, rack: String::new() }];
    let node = Node::start(config, Startup::InitAll).await.unwrap();
    assert!(node.quarantined.is_none() && node.transport.registry().me().epoch.get() > 0);
    until("a member", async || dev.node.broker.routes().nodes.contains_key(&TWO)).await;
    node.stop().await;
    dev.node.stop().await;
}

/// Node 1 created the cluster alone, so its configuration lists no other node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_founder_heals_from_the_members_that_connect_to_it() {
    let (home, context) = (tempfile::tempdir().unwrap(), flotilla_broker::Context::internal());
    let mut founder = config(&home.path().join("1"));
    founder.broker.plan_interval = Duration::from_millis(100);
    let mut first = start_ready(&founder, Startup::InitAll).await;
    founder.listen.peer = first.addresses.peer.to_string();
    let mut members = Vec::new();
    for name in ["2", "3"] {
        let mut config = joining(&home.path().join(name), &first);
        config.broker = founder.broker.clone();
        members.push(start_ready(&config, Startup::Existing).await);
    }
    let member = &members[0].broker;
    // `Dev` does not wait for the members, like a start while they are down.
    for startup in [Startup::Existing, Startup::InitAll, Startup::Dev] {
        let is_healthy = async || {
            member.health(&context).await.unwrap().status == flotilla_broker::health::Status::Healthy
        };
        until("three voters", is_healthy).await;
        first.stop().await;
        founder.data_dir = home.path().join(format!("{startup:?}"));
        let mut wiped = Node::start(founder.clone(), startup.clone()).await.unwrap();
        if startup == Startup::Dev {
            wiped = Node::start(founder.clone(), stop_for_restart(wiped).await).await.unwrap();
            let names_it =
                async || format!("{:?}", member.health(&context).await).contains("created a second cluster");
            until("the health check", names_it).await;
            members[0].transport.request_heal(NodeId(1)).await.unwrap();
        }
        assert!(wiped.quarantined.is_some(), "{startup:?}");
        first = start_ready(&founder, stop_for_restart(wiped).await).await;
        assert_eq!(first.broker.routes().nodes.len(), 3, "{startup:?}");
    }
    for node in members.into_iter().chain([first]) {
        node.stop().await;
    }
}
