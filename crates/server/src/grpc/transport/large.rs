//! Limits the memory of large requests. A message is buffered completely before its handler can apply any budget.

use crate::grpc::status;
use bytes::Bytes;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::limits::BATCH_MAX_BYTES;
use flotilla_types::{Failure, Reason};
use http_body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

/// Smaller messages are not counted.
const LARGE_BYTES: usize = BATCH_MAX_BYTES + (1 << 20);
/// A flag and the length.
const PREFIX_BYTES: usize = 5;
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// The memory that the large messages of all connections share.
#[derive(Clone)]
pub(super) struct Budget {
    free: Arc<Semaphore>,
    bytes: usize,
}

impl Budget {
    pub fn new(bytes: usize) -> Self {
        let bytes = bytes.min(u32::MAX as usize);
        Self { free: Arc::new(Semaphore::new(bytes)), bytes }
    }

    /// Does not wait: waiting streams could fill the connection's window and block the stream that they wait for.
    fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Status> {
        Arc::clone(&self.free).try_acquire_many_owned(bytes.min(self.bytes) as u32).map_err(|_| {
            let limit = ByteSize(self.bytes as u64);
            let message = format!("the node cannot receive a message of {bytes} bytes now, limit {limit} for all large ones (broker.produce_in_flight_bytes); retry");
            status::from_failure(&Failure::new(Reason::Overloaded, message).retry_after(RETRY_AFTER))
        })
    }
}

/// A request body that fails at the start of a large message for which there is no memory.
pub(super) struct Limited<B> {
    body: B,
    budget: Option<Budget>,
    prefix: [u8; PREFIX_BYTES],
    prefix_bytes: usize,
    /// The missing bytes of the current message.
    remaining: usize,
    permit: Option<OwnedSemaphorePermit>,
}

impl<B> Limited<B> {
    pub fn new(body: B, budget: Option<Budget>) -> Self {
        Self { body, budget, prefix: [0; PREFIX_BYTES], prefix_bytes: 0, remaining: 0, permit: None }
    }

    fn scan(&mut self, mut data: &[u8]) -> Result<(), Status> {
        let Some(budget) = &self.budget else { return Ok(()) };
        loop {
            let skipped = self.remaining.min(data.len());
            (self.remaining, data) = (self.remaining - skipped, &data[skipped..]);
            if self.remaining == 0 {
                self.permit = None;
            }
            let Some((byte, rest)) = data.split_first() else { return Ok(()) };
            self.prefix[self.prefix_bytes] = *byte;
            (self.prefix_bytes, data) = ((self.prefix_bytes + 1) % PREFIX_BYTES, rest);
            if self.prefix_bytes == 0 {
                let [_, length @ ..] = self.prefix;
                self.remaining = u32::from_be_bytes(length) as usize;
                self.permit =
                    (self.remaining > LARGE_BYTES).then(|| budget.reserve(self.remaining)).transpose()?;
            }
        }
    }
}

impl<B: Body<Data = Bytes, Error: std::error::Error + Send + Sync + 'static> + Unpin> Body for Limited<B> {
    type Data = Bytes;
    type Error = Box<dyn std::error::Error + Send + Sync>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let next = ready!(Pin::new(&mut self.body).poll_frame(context));
        Poll::Ready(next.map(|frame| {
            let frame = frame?;
            self.scan(frame.data_ref().map_or(&[], Bytes::as_ref))?;
            Ok(frame)
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_message_holds_its_memory_until_it_is_complete() {
        let (size, budget) = (LARGE_BYTES + 1, Budget::new(LARGE_BYTES + 2));
        let stream = || Limited::new((), Some(budget.clone()));
        let large = [&[0][..], &(size as u32).to_be_bytes()].concat();
        let mut first = stream();
        // A small message and an empty one, then a prefix that is split across frames.
        first.scan(&[&[0, 0, 0, 0, 2, 255, 255, 0, 0, 0, 0, 0], &large[..2]].concat()).unwrap();
        assert_eq!(budget.free.available_permits(), LARGE_BYTES + 2);
        first.scan(&large[2..]).unwrap();
        first.scan(&vec![255; size - 1]).unwrap();
        assert!(stream().scan(&large).unwrap_err().message().contains("broker.produce_in_flight_bytes"));
        stream().scan(&[0, 0, 1, 0, 0]).unwrap();
        first.scan(&[255]).unwrap();
        stream().scan(&large).unwrap();
        assert_eq!(budget.free.available_permits(), LARGE_BYTES + 2, "a dropped stream returns its memory");
    }
}
