//! Reads the HTTP/2 preface during the handshake, and replays it to the HTTP/2 library.

use super::settings::Settings;
use flotilla_tls::Stream;
use flotilla_tls::probe::{self, NodePort, Server};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};

/// The first bytes that an HTTP/2 client sends (RFC 9113, 3.4).
pub(super) const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// How much of a request in another protocol is discarded.
const DISCARD_MAX_BYTES: u64 = 16 << 10;

/// The size, API key and version of a Kafka request. The whole request can be shorter than the preface.
const KAFKA_PREFIX_BYTES: usize = 8;

/// A stream whose preface has been verified. Reads return the preface again before the rest.
#[derive(Debug)]
pub(super) struct Prefaced {
    stream: Stream,
    replayed: usize,
}

impl Prefaced {
    /// Fails if the client sends anything else or disconnects first.
    pub(super) async fn read(mut stream: Stream, settings: &Settings) -> io::Result<Self> {
        let mut received = [0u8; PREFACE.len()];
        let (prefix, rest) = received.split_at_mut(KAFKA_PREFIX_BYTES);
        stream.read_exact(prefix).await?;
        if is_kafka_request(prefix) {
            // No response is sent: a Kafka client would read "HTTP" as a frame size of 1.2 GB.
            log_kafka_client(&stream, settings);
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a Kafka request"));
        }
        stream.read_exact(rest).await?;
        if received != *PREFACE {
            if let Some(identity) = settings.identity {
                identify(stream, identity).await.ok();
            }
            let kind = if probe::REQUEST.starts_with(&received) {
                io::ErrorKind::Unsupported
            } else {
                io::ErrorKind::InvalidData
            };
            return Err(io::Error::new(kind, "not an HTTP/2 preface"));
        }
        Ok(Self { stream, replayed: 0 })
    }
}

/// A Kafka client starts with a small `Metadata`, `SaslHandshake` or `ApiVersions` request.
fn is_kafka_request(prefix: &[u8]) -> bool {
    matches!(prefix, [0, 0, _, _, 0, 3 | 17 | 18, 0, _])
}

fn log_kafka_client(stream: &Stream, settings: &Settings) {
    let remote = match stream {
        Stream::Plain(socket) => socket.peer_addr(),
        Stream::Tls(tls, _) => tls.get_ref().0.peer_addr(),
    };
    // The source port is omitted so that repeated lines are identical and can be rate-limited.
    let from = remote.ok().map(|remote| tracing::field::display(remote.ip()));
    let address = settings.kafka_address.as_deref().unwrap_or("disabled by default");
    tracing::warn!(
        from,
        "a Kafka client connected to listen.{}, which serves only gRPC; use listen.kafka ({address})",
        settings.listener.name
    );
}

/// Responds in HTTP/1, which a browser displays and a TLS client recognizes as plaintext.
async fn identify(mut stream: Stream, identity: NodePort) -> io::Result<()> {
    let body = format!("Flotilla: this is {}, which serves only gRPC\n", Server::Node(identity));
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\n{}: {identity}\r\nConnection: close\r\nContent-Type: text/plain\r\n\
         Content-Length: {}\r\n\r\n{body}",
        NodePort::HEADER,
        body.len()
    );
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await?;
    // Closing a socket with unread data resets the connection, which can discard the response.
    tokio::io::copy(&mut stream.take(DISCARD_MAX_BYTES), &mut tokio::io::sink()).await.map(drop)
}

impl AsyncRead for Prefaced {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let left = &PREFACE[self.replayed..];
        if left.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, out);
        }
        let taken = left.len().min(out.remaining());
        out.put_slice(&left[..taken]);
        self.replayed += taken;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Prefaced {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
