//! An in-memory connection to a node's Kafka listener.

use crate::calls::context;
use crate::cluster::Cluster;
use crate::life::Life;
use bytes::Bytes;
use flotilla_types::NodeId;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

const BUFFER_BYTES: usize = 64 << 10;

/// The client's end. Dropping it closes the connection.
pub struct Connection {
    stream: DuplexStream,
    /// The life of the node that accepted it.
    pub life: Arc<Life>,
}

impl Connection {
    /// Connects, unless the node's listener is not ready.
    #[expect(clippy::disallowed_methods, reason = "the task ends with the connection or the node")]
    pub fn open(cluster: &Cluster, node: NodeId) -> Option<Self> {
        let (listener, life) = cluster.kafka_listener(node)?;
        let (stream, accepted) = tokio::io::duplex(BUFFER_BYTES);
        let connection = Self { stream, life: life.clone() };
        let trace = cluster.trace.clone();
        tokio::spawn(async move {
            let result = tokio::select! {
                biased;
                () = life.ended() => Ok(()),
                result = listener.0.serve(accepted, "", context(), std::future::pending()) => result,
            };
            if let Err(error) = result {
                trace.note(format_args!("node {node} closed a Kafka connection: {error}"));
            }
        });
        Some(connection)
    }

    /// Sends all requests, and then reads their responses.
    pub async fn exchange(&mut self, requests: &[Bytes]) -> io::Result<Vec<Bytes>> {
        for frame in requests {
            self.stream.write_u32(frame.len() as u32).await?;
            self.stream.write_all(frame).await?;
        }
        let mut responses = Vec::new();
        for _ in requests {
            let mut frame = vec![0_u8; self.stream.read_u32().await? as usize];
            self.stream.read_exact(&mut frame).await?;
            responses.push(Bytes::from(frame));
        }
        if self.life.is_over() { Err(io::ErrorKind::ConnectionReset.into()) } else { Ok(responses) }
    }
}
