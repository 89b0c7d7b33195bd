//! Reads length-prefixed frames within a node-wide memory budget.

use crate::connection_error::ConnectionError;
use bytes::{BufMut, Bytes, BytesMut};
use prometheus_client::metrics::gauge::Gauge;
use std::io::ErrorKind;
use std::time::Duration;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// The default of Kafka's `socket.request.max.bytes`.
pub(crate) const FRAME_MAX_BYTES: usize = 100 << 20;
const BUDGET_BYTES: usize = 256 << 20;
/// Frames up to this size bypass the budget, so that producers cannot block metadata requests and fetches.
const SMALL_FRAME_BYTES: usize = 16 << 10;
/// The time in which a client must send a whole request or receive a whole response.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);
/// A frame that stalls for this long loses its reservation, for which other connections may be waiting.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The memory for the requests of all connections.
pub(crate) struct Budget {
    bytes: Semaphore,
    reserved: Gauge,
}

/// One frame's share of the budget.
pub(crate) struct Reservation<'a> {
    _permit: Option<SemaphorePermit<'a>>,
    reserved: &'a Gauge,
    size: i64,
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.reserved.dec_by(self.size);
    }
}

impl Budget {
    pub fn new(reserved: Gauge) -> Self {
        Self { bytes: Semaphore::new(BUDGET_BYTES), reserved }
    }

    async fn reserve(&self, size: usize) -> Reservation<'_> {
        let permit =
            if size > SMALL_FRAME_BYTES { self.bytes.acquire_many(size as u32).await.ok() } else { None };
        self.reserved.inc_by(size as i64);
        Reservation { _permit: permit, reserved: &self.reserved, size: size as i64 }
    }
}

/// Returns the next frame without its prefix, or `None` if the client has closed the connection or is idle.
pub(crate) async fn read<'a>(
    stream: &mut (impl AsyncBufRead + Unpin),
    budget: &'a Budget,
    idle_timeout: Duration,
) -> Result<Option<(Bytes, Reservation<'a>)>, ConnectionError> {
    let Ok(available) = timeout(idle_timeout, stream.fill_buf()).await else { return Ok(None) };
    if available?.is_empty() {
        return Ok(None);
    }
    let size = check_size(transfer("send its request", stream.read_u32()).await?)?;
    let reservation = budget.reserve(size).await;
    let frame = transfer("send its request", read_body(stream, size)).await?;
    Ok(Some((frame, reservation)))
}

/// Limits the duration of a read or a write.
pub(crate) async fn transfer<T, E: Into<ConnectionError>>(
    action: &'static str,
    io: impl Future<Output = Result<T, E>>,
) -> Result<T, ConnectionError> {
    let result = timeout(TRANSFER_TIMEOUT, io).await;
    result.map_err(|_| ConnectionError::TimedOut(action, TRANSFER_TIMEOUT))?.map_err(Into::into)
}

async fn read_body(stream: &mut (impl AsyncBufRead + Unpin), size: usize) -> Result<Bytes, ConnectionError> {
    let mut frame = BytesMut::with_capacity(size).limit(size);
    while frame.has_remaining_mut() {
        let read = timeout(STALL_TIMEOUT, stream.read_buf(&mut frame)).await;
        if read.map_err(|_| ConnectionError::TimedOut("continue its request", STALL_TIMEOUT))?? == 0 {
            return Err(ConnectionError::Io(ErrorKind::UnexpectedEof.into()));
        }
    }
    Ok(frame.into_inner().freeze())
}

/// Read as a size, the first bytes of each of the other protocols exceed the limit.
fn check_size(prefix: u32) -> Result<usize, ConnectionError> {
    let size = prefix as usize;
    if size <= FRAME_MAX_BYTES {
        return Ok(size);
    }
    let (protocol, remedy) = match &prefix.to_be_bytes() {
        [0x16, 0x03, ..] => {
            ("TLS", "set security.protocol=PLAINTEXT in the client, or enable TLS on this node")
        }
        b"PRI " => ("gRPC", "connect gRPC clients to the address in listen.client"),
        b"GET " | b"HEAD" | b"POST" | b"PUT " | b"DELE" | b"OPTI" | b"PATC" | b"CONN" => {
            ("HTTP", "the console and the metrics have their own ports")
        }
        _ => return Err(ConnectionError::TooLarge { size, unit: "bytes", limit: FRAME_MAX_BYTES }),
    };
    Err(ConnectionError::WrongProtocol { protocol, remedy })
}
