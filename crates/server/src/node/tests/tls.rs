//! Three nodes with TLS on all their ports.

use super::*;
use crate::testing::Certificates;
use flotilla_tls::{ClientTls, Require};
use flotilla_types::ClusterId;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Addresses that no other process of these tests has: a node has to know the others' before they run.
fn host(id: u32) -> String {
    let process = std::process::id();
    format!("127.{}.{}.{id}", 1 + process / 256 % 250, process % 256)
}

fn three(data: &std::path::Path, certificates: &Certificates) -> Vec<Config> {
    let at = |id: u32, port: u16| format!("{}:{port}", host(id));
    let nodes: Vec<InitialNode> = (1..=3)
        .map(|id| InitialNode {
            node_id: NodeId(id),
            peer: at(id, 27501),
            client: at(id, 27401),
            rack: String::new(),
        })
        .collect();
    let node = |id: u32| {
        let mut config = config(&data.join(id.to_string()));
        config.node_id = NodeId(id);
        config.cluster_id = ClusterId(uuid::Uuid::from_u128(7));
        config.initial_nodes.clone_from(&nodes);
        config.broker.default_replication = 3;
        (config.listen.client, config.listen.peer) = (at(id, 27401), at(id, 27501));
        config.listen.http = at(id, 27601);
        config.tls = certificates.node(&host(id), Require::Tls);
        config
    };
    (1..=3).map(node).collect()
}

pub(super) async fn secure_channel(client: &Arc<ClientTls>, node: &Node) -> Channel {
    let address = node.addresses.client.to_string();
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    endpoint.connect_with_connector(client.connector(&address)).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_with_tls_take_records_and_give_them_back() {
    let (data, certificates) = (tempfile::tempdir().unwrap(), Certificates::new());
    let starts = three(data.path(), &certificates).into_iter().map(|c| Node::start(c, OpenMode::Init));
    let nodes: Vec<Node> = futures::future::try_join_all(starts).await.unwrap();
    let client = certificates.client();
    let mut channels = Vec::new();
    for node in &nodes {
        assert!(node.wait_ready(PROGRESS).await, "ready");
        channels.push(secure_channel(&client, node).await);
    }
    assert_eq!(create(&channels[0], "orders", 1).await.replication_factor, 3);

    // Whoever leads takes them.
    let mut leader = None;
    for place in (0..channels.len()).cycle().take(3_000) {
        let answers = produce(&channels[place], vec![request(1, "orders", 0, &["a", "b"])]).await;
        if answers[0].error.is_none() {
            leader = Some(place);
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let fetched = fetch(&channels[leader.expect("a leader")], "orders", 0, 5000).await;
    assert_eq!((fetched.next_offset, fetched.error), (2, None));

    // The http port speaks TLS only, and says so.
    let mut plain = tokio::net::TcpStream::connect(nodes[0].addresses.http).await.unwrap();
    plain.write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
    let mut told = String::new();
    plain.read_to_string(&mut told).await.unwrap();
    assert!(told.starts_with("HTTP/1.1 426 ") && told.contains("https"), "{told}");
    drop(channels);
    for node in nodes {
        node.stop().await;
    }
}
