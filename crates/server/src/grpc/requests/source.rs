//! Takes the messages of one request through the stages of their method.

use super::{Method, SMALL_BYTES};
use crate::grpc::status::{STOPPING, from_failure};
use crate::grpc::transport::reader::{Pauses, Prefix, Reader};
use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use flotilla_broker::memory::requests::{Budget, ELEMENT_BYTES, Reservation, SMALL_DECODED_BYTES};
use flotilla_types::{Failure, Reason};
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tonic::Status;

/// The copies of a message that exist at once: in tonic, decoded, and while its records are encoded and forwarded.
const COPIES: usize = 4;
/// A message of this size cannot have enough elements to need a reservation.
const TINY_BYTES: usize = 2 * SMALL_DECODED_BYTES / ELEMENT_BYTES;
/// The longest wait for each stage.
const WAIT_MAX: Duration = Duration::from_secs(20);
/// How often the rate of a transfer is checked.
const RATE_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// A message without its prefix, and its memory unless it is small.
type Reserved = (Bytes, Option<Reservation>);

pub(super) struct Source {
    pub reader: Reader,
    pub method: Arc<Method>,
    pub is_gzip: bool,
    pub pauses: Pauses,
}

impl Source {
    /// The next message, inflated. A unary call has only one.
    pub async fn next(&mut self) -> Result<Option<Reserved>, Status> {
        let Some(prefix) = self.reader.prefix().await? else { return Ok(None) };
        if prefix.length <= TINY_BYTES && !prefix.is_compressed {
            let message =
                receive(&mut self.reader, &self.method, prefix.length, &AtomicUsize::new(0)).await?;
            return Ok(Some((message, None)));
        }
        Box::pin(self.next_counted(prefix)).await.map(Some)
    }

    async fn next_counted(&mut self, Prefix { is_compressed, length }: Prefix) -> Result<Reserved, Status> {
        let Self { reader, method, is_gzip, pauses } = self;
        if is_compressed && !*is_gzip {
            return Err(Status::internal("a message is compressed, but the request has no grpc-encoding"));
        }
        method.check_size(length, "")?;
        let received = match method.stages.received.try_reserve(length) {
            Some(received) => received,
            None => {
                let _pause = pauses.start().ok_or_else(|| method.overloaded(length))?;
                method.reserve(&method.stages.received, length, length).await?
            }
        };
        let progress = AtomicUsize::new(0);
        let payload = receive(reader, method, length, &progress);
        let payload = received.unless_slow(RATE_INTERVAL, &progress, payload).await;
        let payload = payload.map_err(|_| method.overloaded(length))??;
        if is_compressed {
            return inflate(method, payload).await;
        }
        let reservation = method.reserve(&method.stages.decoded, method.cost(&payload)?, length).await?;
        Ok((payload, Some(reservation)))
    }
}

async fn receive(
    reader: &mut Reader,
    method: &Method,
    length: usize,
    progress: &AtomicUsize,
) -> Result<Bytes, Status> {
    let payload = reader.payload(length, |bytes| _ = progress.fetch_add(bytes, Ordering::Relaxed)).await?;
    if !method.is_streaming {
        reader.finish().await?;
    }
    Ok(payload)
}

/// Reserves by the size that the gzip trailer declares, and starts again if the message needs more. The trailer covers only
/// the last member of a stream.
#[expect(clippy::disallowed_methods, reason = "the reservations bound the number of threads")]
async fn inflate(method: &Method, compressed: Bytes) -> Result<Reserved, Status> {
    const INFLATED: &str = " when it is decompressed";
    let declared = compressed.last_chunk().map_or(0, |size| u32::from_le_bytes(*size) as usize);
    // The trailer of a damaged stream is arbitrary, so a size above the limit must be confirmed too.
    let mut size = declared.min(method.max_bytes);
    let mut cost = COPIES * size;
    loop {
        let reservation = method.reserve(&method.stages.decoded, cost, size).await?;
        let input = compressed.clone();
        let work = move || {
            let mut plain = Vec::with_capacity(size + 1);
            let result = MultiGzDecoder::new(&input[..]).take(size as u64 + 1).read_to_end(&mut plain);
            (result.map(|_| plain), reservation)
        };
        let (plain, reservation) = if size.max(compressed.len()) <= SMALL_BYTES {
            work()
        } else {
            tokio::task::spawn_blocking(work).await.map_err(|_| Status::unavailable(STOPPING))?
        };
        let plain =
            plain.map_err(|error| Status::internal(format!("a message is not valid gzip: {error}")))?;
        method.check_size(plain.len(), INFLATED)?;
        if plain.len() > size {
            size = (8 * size).clamp(SMALL_BYTES, method.max_bytes);
            cost = COPIES * size;
            continue;
        }
        match method.cost(&plain)? {
            needed if needed <= cost.max(SMALL_DECODED_BYTES) => {
                return Ok((plain.into(), Some(reservation)));
            }
            needed => cost = needed,
        }
    }
}

impl Method {
    /// The memory that a message takes while it is handled.
    fn cost(&self, message: &[u8]) -> Result<usize, Status> {
        let elements = self.shapes.count(self.shape, message, self.max_elements);
        if elements > self.max_elements {
            return Err(self.too_large(&format!("its lists have more than {} elements", self.max_elements)));
        }
        Ok((COPIES * message.len()).max(message.len() + elements * ELEMENT_BYTES))
    }

    async fn reserve(&self, budget: &Budget, cost: usize, bytes: usize) -> Result<Reservation, Status> {
        tokio::time::timeout(WAIT_MAX, budget.reserve(cost)).await.map_err(|_| self.overloaded(bytes))
    }

    fn check_size(&self, bytes: usize, when: &str) -> Result<(), Status> {
        if bytes <= self.max_bytes {
            return Ok(());
        }
        let bound = if when.is_empty() { "" } else { "at least " };
        Err(self.too_large(&format!("it has {bound}{bytes} bytes{when}, limit {}", self.max_bytes)))
    }

    /// Released clients expect `OUT_OF_RANGE` from all calls but `Send`.
    fn too_large(&self, why: &str) -> Status {
        if !self.is_send {
            return Status::out_of_range(format!("the request is too large: {why}"));
        }
        let message = format!("the request is too large: {why}; send fewer records in each call");
        from_failure(&Failure::new(Reason::BatchTooLarge, message))
    }

    fn overloaded(&self, bytes: usize) -> Status {
        self.metrics.requests_refused.inc();
        self.metrics.refusals.record("gRPC requests have reached limits.request_bytes".to_owned(), None);
        let message = format!(
            "other requests use the memory for this one of {bytes} bytes; retry later, or raise limits.request_bytes"
        );
        from_failure(&Failure::new(Reason::Overloaded, message).retry_after(RETRY_AFTER))
    }
}
