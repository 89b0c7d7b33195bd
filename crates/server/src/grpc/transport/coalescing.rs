//! Writes consecutive HTTP/2 frames of the default maximum size with one system call.
//!
//! h2 writes and flushes each DATA frame on its own. Clients in Go, Java and JavaScript accept only 16 KiB per frame, so a
//! large response would take a system call and a TCP segment for every 16 KiB.

use super::payload::{Payloads, share_or_copy};
use bytes::{Buf, Bytes};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A write of this size is a full frame, so more probably follows. A larger one is worth its own system call.
const FULL_FRAME_BYTES: Range<usize> = (16 << 10)..(32 << 10);
/// Most bytes that wait for the next frame, without and with one of the listener's [`LongQueues`].
const QUEUE_BYTES: usize = 112 << 10;
const LONG_QUEUE_BYTES: usize = 500 << 10;
const LONG_QUEUES_MAX: usize = 16;

/// Permits for long queues. They are few, because a client that stops reading keeps its queue in memory.
#[derive(Clone, Debug)]
pub(super) struct LongQueues(Arc<Semaphore>);

impl Default for LongQueues {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(LONG_QUEUES_MAX)))
    }
}

pub(super) struct Coalescing<Io> {
    io: Io,
    payloads: Payloads,
    /// The parts of the frames that are not written yet.
    queue: Vec<Bytes>,
    long_queues: LongQueues,
    /// Held until the queue is empty.
    permit: Option<OwnedSemaphorePermit>,
    /// Whether the queue may refer to payloads.
    is_shared: bool,
    /// Whether a write was queued since the last flush.
    expects_more: bool,
}

impl<Io: AsyncWrite + Unpin> Coalescing<Io> {
    pub fn new(io: Io, payloads: Payloads, long_queues: LongQueues) -> Self {
        Self {
            io,
            payloads,
            queue: Vec::new(),
            long_queues,
            permit: None,
            is_shared: false,
            expects_more: false,
        }
    }

    fn queued_bytes(&self) -> usize {
        self.queue.iter().map(Bytes::len).sum()
    }

    fn try_reserve(&mut self, bytes: usize) -> bool {
        let total = self.queued_bytes() + bytes;
        if total > QUEUE_BYTES && self.permit.is_none() {
            self.permit = Arc::clone(&self.long_queues.0).try_acquire_owned().ok();
        }
        total <= if self.permit.is_some() { LONG_QUEUE_BYTES } else { QUEUE_BYTES }
    }

    /// Writes the whole queue, and returns how much of `slices` was written with it.
    fn poll_drain(&mut self, cx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let mut written = 0;
        while !self.queue.is_empty() {
            let queued = self.queue.iter().map(|part| IoSlice::new(part));
            let all: Vec<_> = queued.chain(slices.iter().copied()).collect();
            let Poll::Ready(result) = Pin::new(&mut self.io).poll_write_vectored(cx, &all) else {
                // Otherwise a client that stops reading would keep the whole payloads in memory.
                if std::mem::take(&mut self.is_shared) {
                    self.queue = vec![self.queue.concat().into()];
                }
                return Poll::Pending;
            };
            written = result?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.queue.retain_mut(|part| {
                let count = written.min(part.len());
                part.advance(count);
                written -= count;
                !part.is_empty()
            });
        }
        self.permit = None;
        Poll::Ready(Ok(written))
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
        let payload = self.payloads.take_current();
        self.expects_more = FULL_FRAME_BYTES.contains(&bytes) && self.try_reserve(bytes);
        if self.expects_more {
            self.queue.extend(slices.iter().map(|slice| share_or_copy(&payload, slice)));
            self.is_shared = true;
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

    fn coalescing<Io: AsyncWrite + Unpin>(io: Io) -> Coalescing<Io> {
        Coalescing::new(io, Payloads::default(), LongQueues::default())
    }

    #[test]
    fn only_a_few_stalled_connections_have_long_queues() {
        let (long_queues, frame) = (LongQueues::default(), vec![0; FRAME]);
        let stall = |_| {
            let (near, far) = tokio::io::duplex(1000);
            let mut io = Coalescing::new(near, Payloads::default(), long_queues.clone());
            while io.write_all(&frame).now_or_never().is_some() {}
            (io, far)
        };
        let stalled: Vec<_> = (0..2 * LONG_QUEUES_MAX).map(stall).collect();
        assert_eq!(stalled.iter().filter(|(io, _)| io.queued_bytes() > QUEUE_BYTES).count(), LONG_QUEUES_MAX);
        drop(stalled);
        assert_eq!(long_queues.0.available_permits(), LONG_QUEUES_MAX);
    }

    #[tokio::test]
    async fn bytes_arrive_in_order_through_a_socket_of_any_size() {
        let sizes = [[FRAME; 70].as_slice(), &[1, FRAME, 1 << 20, FRAME, FRAME, 300, FRAME]].concat();
        let sent: Vec<u8> = (0..sizes.iter().sum::<usize>()).map(|n| (n % 251) as u8).collect();
        for socket_bytes in [1000, FRAME, 3 * FRAME + 1, 4 << 20] {
            let (near, mut far) = tokio::io::duplex(socket_bytes);
            let (mut io, mut received) = (coalescing(near), Vec::new());
            let mut rest = Bytes::from(sent.clone());
            let write = async {
                for size in &sizes {
                    let mut frame = Bytes::copy_from_slice(&rest.split_to(1))
                        .chain(io.payloads.track(rest.split_to(size - 1), None));
                    io.write_all_buf(&mut frame).await.unwrap();
                    io.flush().await.unwrap();
                    assert!(io.queued_bytes() <= LONG_QUEUE_BYTES);
                }
                io.shutdown().await.unwrap();
            };
            tokio::join!(write, far.read_to_end(&mut received)).1.unwrap();
            assert!(received == sent, "a socket of {socket_bytes} bytes");
            assert!(io.queue.is_empty() && io.permit.is_none());
        }
    }

    #[tokio::test]
    async fn a_payload_is_queued_by_reference_until_the_socket_is_full() {
        let (near, _far) = tokio::io::duplex(1000);
        let (mut io, response) = (coalescing(near), Bytes::from(vec![7; 1 << 20]));
        io.write_all_buf(&mut io.payloads.track(response.clone(), None).take(FRAME)).await.unwrap();
        assert_eq!(io.queue[0].as_ptr(), response.as_ptr());
        assert!(io.shutdown().now_or_never().is_none());
        assert_eq!(io.queued_bytes(), FRAME - 1000);
        assert!(response.is_unique());
    }

    #[tokio::test]
    async fn only_full_frames_wait_and_only_until_the_second_flush() {
        for (size, after_one_flush) in [(FRAME, 0), (100, 100), (64 << 10, 64 << 10)] {
            let mut io = coalescing(Vec::new());
            io.write_all(&vec![0; size]).await.unwrap();
            io.flush().now_or_never().unwrap().unwrap();
            assert_eq!(io.io.len(), after_one_flush);
            io.flush().now_or_never().unwrap().unwrap();
            assert_eq!(io.io.len(), size);
        }
    }
}
