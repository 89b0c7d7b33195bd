//! A connection whose first bytes have been read already.

use crate::grpc::authentication::Certified;
use flotilla_tls::Stream;
use flotilla_types::TimestampMs;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// What every HTTP/2 client says first (RFC 9113, 3.4).
pub(super) const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A connection that has said its preface; its reader gets the bytes again.
#[derive(Debug)]
pub(super) struct Greeted {
    stream: Stream,
    given: usize,
}

impl Greeted {
    /// Reads the preface. `Err` if it is another one, or the connection ends before.
    pub(super) async fn read(mut stream: Stream) -> io::Result<Self> {
        let mut said = [0u8; PREFACE.len()];
        stream.read_exact(&mut said).await?;
        if said != *PREFACE {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "not an HTTP/2 preface"));
        }
        Ok(Self { stream, given: 0 })
    }

    /// Whether others can read along.
    pub(super) fn is_plain(&self) -> bool {
        self.stream.is_plain()
    }

    /// Whom the client's certificate names, if it has shown one.
    pub(super) fn certified(&self) -> Option<Certified> {
        Some(Certified { name: self.stream.principal()?.into(), ends_at: self.expires()? })
    }

    /// When that certificate expires.
    pub(super) fn expires(&self) -> Option<TimestampMs> {
        // Its last second counts.
        let seconds = self.stream.expires()?.saturating_add(1);
        Some(TimestampMs::try_from(seconds.saturating_mul(1000)).unwrap_or(TimestampMs::MAX))
    }
}

impl AsyncRead for Greeted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let left = &PREFACE[self.given..];
        if left.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, out);
        }
        let taken = left.len().min(out.remaining());
        out.put_slice(&left[..taken]);
        self.given += taken;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Greeted {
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
