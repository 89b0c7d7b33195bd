//! A round-robin TCP proxy. Like a load balancer without health checks, it closes a connection whose target is down.

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// A proxy on loopback. Dropping it closes its connections.
#[derive(Debug)]
pub struct Proxy {
    /// Where clients connect.
    pub address: String,
    _task: JoinSet<()>,
}

impl Proxy {
    /// Passes each connection to the next of `targets`.
    pub async fn start(targets: Vec<String>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("the listener is bound").to_string();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            for target in targets.into_iter().cycle() {
                let (client, _) = listener.accept().await.expect("a connection");
                connections.spawn(relay(client, target));
                while connections.try_join_next().is_some() {}
            }
        });
        Self { address, _task: task }
    }
}

async fn relay(mut client: TcpStream, target: String) -> std::io::Result<()> {
    let mut node = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut node).await.map(drop)
}
