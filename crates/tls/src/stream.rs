//! A connection with TLS or without.

use crate::error::TlsError;
use crate::inspection::peer_expiry;
use crate::subject;
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// A connection with TLS or without.
#[derive(Debug)]
pub enum Stream {
    /// Plain text.
    Plain(TcpStream),
    /// TLS, and what the other side says when it ends the connection.
    Tls(Box<TlsStream<TcpStream>>, Ended),
}

/// Why the other side has ended a connection. What speaks HTTP/2 over it reports such an end as any other.
#[derive(Clone, Debug, Default)]
pub struct Ended(Arc<Mutex<Option<TlsError>>>);

impl Ended {
    /// The reason, if it gave one.
    pub fn why(&self) -> Option<TlsError> {
        self.0.lock().clone()
    }

    /// Another connection begins.
    pub(crate) fn forget(&self) {
        *self.0.lock() = None;
    }

    fn note(&self, error: &io::Error) {
        if let Some(tls_error) = TlsError::of_end(error) {
            *self.0.lock() = Some(tls_error);
        }
    }
}

impl Stream {
    /// Whether others can read along.
    pub fn is_plain(&self) -> bool {
        matches!(self, Self::Plain(_))
    }

    /// Whom the certificate names that the other side has shown, and that was verified.
    pub fn principal(&self) -> Option<String> {
        subject::of(self.shown()?.first()?)
    }

    /// When that certificate or one of its intermediates expires, in seconds since 1970.
    pub fn expires(&self) -> Option<u64> {
        peer_expiry(self.shown()?, UnixTime::now().as_secs())
    }

    fn shown(&self) -> Option<&[CertificateDer<'static>]> {
        let Self::Tls(stream, _) = self else { return None };
        stream.get_ref().1.peer_certificates()
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(cx, out),
            Self::Tls(stream, ended) => {
                let read = Pin::new(stream).poll_read(cx, out);
                if let Poll::Ready(Err(error)) = &read {
                    ended.note(error);
                }
                read
            }
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Tls(stream, _) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream, _) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream, _) => Pin::new(stream).poll_shutdown(cx),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
            Self::Tls(stream, _) => Pin::new(stream).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(stream) => stream.is_write_vectored(),
            Self::Tls(stream, _) => stream.is_write_vectored(),
        }
    }
}
