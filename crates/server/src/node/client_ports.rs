//! Closes the connections of clients while a starting node cannot serve them, so that they use other nodes.

use super::ports::Ports;
use futures::future::select_all;
use std::convert::Infallible;
use std::io;
use std::time::Duration;
use tokio::net::TcpListener;

/// Connections wait this long for an ordinary start.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(2);
/// The backoff after a failed `accept`.
const BACKOFF: Duration = Duration::from_millis(100);

/// Duplicates of the gRPC, web and Kafka sockets. Drop them before the node serves.
pub(super) struct ClientPorts(Vec<TcpListener>);

impl ClientPorts {
    pub fn new(ports: &Ports) -> io::Result<Self> {
        let kafka = ports.kafka.iter().map(|(_, socket)| socket);
        let sockets = [&ports.client].into_iter().chain(&ports.web).chain(kafka);
        sockets.map(|socket| TcpListener::from_std(socket.try_clone()?)).collect::<Result<_, _>>().map(Self)
    }

    pub async fn close_connections(&self) -> Infallible {
        select_all(self.0.iter().map(|listener| Box::pin(close_connections(listener)))).await.0
    }
}

/// Closes all connections after [`CLIENT_TIMEOUT`].
pub(super) async fn close_connections(listener: &TcpListener) -> Infallible {
    tokio::time::sleep(CLIENT_TIMEOUT).await;
    loop {
        if listener.accept().await.is_err() {
            tokio::time::sleep(BACKOFF).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::node::ports::bind_all;
    use crate::testing::PROGRESS;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpStream;

    #[tokio::test]
    async fn a_waiting_node_closes_the_connections_of_every_protocol() {
        let mut config = Config::default();
        let listen = &mut config.listen;
        for address in
            [&mut listen.client, &mut listen.peer, &mut listen.http, &mut listen.web, &mut listen.kafka]
        {
            "127.0.0.1:0".clone_into(address);
        }
        let (ports, addresses) = bind_all(&config).unwrap();
        let clients = ClientPorts::new(&ports).unwrap();
        let read_all = async {
            for address in [addresses.client, addresses.web.unwrap(), addresses.kafka.unwrap()] {
                let mut connection = TcpStream::connect(address).await.unwrap();
                let read = tokio::time::timeout(PROGRESS, connection.read(&mut [0])).await;
                assert!(matches!(read, Ok(Ok(0))), "{address} of {addresses:?}: {read:?}");
            }
        };
        tokio::select! {
            () = read_all => {}
            never = clients.close_connections() => match never {},
        }
    }
}
