//! Passes the connections of the Kafka port to [`flotilla_kafka`].

use crate::listener::{Connection, Protocol};
use flotilla_broker::{Broker, Context};
use flotilla_kafka::{ConnectionError, Service};
use flotilla_tls::{Stream, TlsError};
use flotilla_types::Principal;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;

/// How long a new connection waits for the node to register its address. Some tools do not retry a closed connection.
const READY_TIMEOUT: Duration = Duration::from_secs(2);

/// The protocol of `listen.kafka`.
pub(crate) struct Kafka {
    pub broker: Arc<Broker>,
    pub service: Service,
}

impl Protocol for Kafka {
    type Io = Stream;

    async fn handshake(&self, stream: Stream) -> io::Result<Stream> {
        let mut routes = self.broker.watch_routes();
        let ready = async { while self.broker.kafka_ready().is_err() && routes.changed().await.is_ok() {} };
        tokio::time::timeout(READY_TIMEOUT, ready).await.ok();
        if let Err(failure) = self.broker.kafka_ready() {
            tracing::warn!("refused a Kafka client: {}", failure.message);
            return Err(io::Error::other(failure));
        }
        Ok(stream)
    }

    async fn serve(&self, stream: Stream, connection: Connection) {
        let remote = connection.client.address;
        // The configuration check rejects this port if authentication is required.
        let context = Context {
            principal: Principal::Anonymous,
            token: None,
            deadline: None,
            client: remote.to_string().into(),
            carried: None,
            trace: None,
        };
        match Box::pin(self.service.serve(stream, context, connection.closing())).await {
            Ok(()) => {}
            Err(ConnectionError::Io(error)) => {
                tracing::debug!(listener = "kafka", %remote, %error, "connection failed");
            }
            // The client does not receive the reason. Without the source port, repeated lines can be rate-limited.
            Err(error) => tracing::warn!(from = %remote.ip(), "closed a Kafka connection: {error}"),
        }
    }

    async fn reject(&self, mut stream: Stream, error: TlsError) {
        // The protocol has no response for this case.
        tracing::warn!(
            "refused a Kafka client: {}; check its security.protocol and ssl settings",
            error.message
        );
        stream.shutdown().await.ok();
    }
}
