//! Writes consecutive HTTP/2 frames of the default maximum size with one system call.
//!
//! h2 writes and flushes each DATA frame on its own. Clients in Go, Java and JavaScript accept only 16 KiB per frame, so a
//! large response would take a system call and a TCP segment for every 16 KiB.

use bytes::{Buf, BufMut, BytesMut};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A write of this size is a full frame, so more probably follows. A larger one is not worth copying.
const FULL_FRAME_BYTES: Range<usize> = (16 << 10)..(32 << 10);
/// The buffer exists only while it holds data.
const BUFFER_BYTES: usize = 112 << 10;

#[derive(Debug)]
pub(super) struct Coalescing<Io> {
    io: Io,
    buffer: BytesMut,
    /// Whether a write was buffered since the last flush.
    expects_more: bool,
}

impl<Io: AsyncWrite + Unpin> Coalescing<Io> {
    pub fn new(io: Io) -> Self {
        Self { io, buffer: BytesMut::new(), expects_more: false }
    }

    /// Writes the whole buffer, and returns how much of `slices` was written with it.
    fn poll_drain(&mut self, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let mut extra = 0;
        while !self.buffer.is_empty() {
            let all = [&[IoSlice::new(&self.buffer)], slices].concat();
            let written = ready!(Pin::new(&mut self.io).poll_write_vectored(cx, &all))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            extra = written.saturating_sub(self.buffer.len());
            self.buffer.advance(written - extra);
            if self.buffer.is_empty() {
                self.buffer = BytesMut::new();
            }
        }
        Poll::Ready(Ok(extra))
    }
}

impl<Io: AsyncWrite + Unpin> AsyncWrite for Coalescing<Io> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes = slices.iter().map(|slice| slice.len()).sum();
        let room =
            if self.buffer.is_empty() { BUFFER_BYTES } else { self.buffer.capacity() - self.buffer.len() };
        self.expects_more = FULL_FRAME_BYTES.contains(&bytes) && bytes <= room;
        if self.expects_more {
            if self.buffer.is_empty() {
                self.buffer = BytesMut::with_capacity(BUFFER_BYTES);
            }
            for slice in slices {
                self.buffer.put_slice(slice);
            }
            return Poll::Ready(Ok(bytes));
        }
        match ready!(self.poll_drain(cx, slices))? {
            0 => Pin::new(&mut self.io).poll_write_vectored(cx, slices),
            written => Poll::Ready(Ok(written)),
        }
    }

    /// Skips the flush that directly follows a full frame.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.expects_more) {
            // In case nothing follows. The connection flushes at the end of each poll.
            cx.waker().wake_by_ref();
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_drain(cx, &[]))?;
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(cx, &[]))?;
        Pin::new(&mut self.io).poll_shutdown(cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}

impl<Io: AsyncRead + Unpin> AsyncRead for Coalescing<Io> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    const FRAME: usize = (16 << 10) + 9;

    #[tokio::test]
    async fn bytes_arrive_in_order_through_a_socket_of_any_size() {
        let sizes = [[FRAME; 20].as_slice(), &[1, FRAME, 1 << 20, FRAME, FRAME, 300, FRAME]].concat();
        let sent: Vec<u8> = (0..sizes.iter().sum::<usize>()).map(|n| (n % 251) as u8).collect();
        for socket_bytes in [1000, FRAME, 3 * FRAME + 1, 4 << 20] {
            let (near, mut far) = tokio::io::duplex(socket_bytes);
            let (mut io, mut rest, mut received) = (Coalescing::new(near), sent.as_slice(), Vec::new());
            let write = async {
                for size in &sizes {
                    io.write_all(rest.split_off(..*size).unwrap()).await.unwrap();
                    io.flush().await.unwrap();
                    assert!(io.buffer.capacity() <= BUFFER_BYTES);
                }
                io.shutdown().await.unwrap();
            };
            tokio::join!(write, far.read_to_end(&mut received)).1.unwrap();
            assert!(received == sent, "a socket of {socket_bytes} bytes");
            assert_eq!(io.buffer.capacity(), 0);
        }
    }

    #[tokio::test]
    async fn only_full_frames_wait_and_only_until_the_second_flush() {
        for (size, after_one_flush) in [(FRAME, 0), (100, 100), (64 << 10, 64 << 10)] {
            let mut io = Coalescing::new(Vec::new());
            io.write_all(&vec![0; size]).await.unwrap();
            io.flush().now_or_never().unwrap().unwrap();
            assert_eq!(io.io.len(), after_one_flush);
            io.flush().now_or_never().unwrap().unwrap();
            assert_eq!(io.io.len(), size);
        }
    }
}
