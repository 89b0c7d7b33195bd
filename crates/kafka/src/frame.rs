//! Reads and writes length-prefixed frames within a node-wide memory budget.
//!
//! The budget is separate from the broker's permits, which a request takes only once it is complete, so a slow Kafka client
//! cannot block gRPC producers. A minimum transfer rate applies only while a budget is exhausted, because consumers normally
//! leave a response unread between polls. Frames above 8 MiB share only a part of the budget, so ordinary requests do not
//! queue behind them.

use crate::connection_error::ConnectionError;
use crate::output::Output;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use flotilla_broker::memory::requests::{Budget, Reservation};
use flotilla_broker::memory::{ReadMemory, Transfer};
use std::io::ErrorKind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

/// Frames up to this size bypass the budget, so that producers cannot block metadata requests and fetches.
pub(crate) const SMALL_FRAME_BYTES: usize = 16 << 10;
/// The default of Kafka's `socket.request.max.bytes`.
pub(crate) const FRAME_MAX_BYTES: usize = 100 << 20;
/// The limit for a client that has yet to authenticate.
pub(crate) const LOGIN_FRAME_MAX_BYTES: usize = 64 << 10;
/// The time in which a client must send a whole request or receive a whole response.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);
/// A frame that stalls for this long loses its reservation, for which other connections may be waiting.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the rate of a transfer is checked.
const RATE_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the next frame without its prefix, or `None` if the client has closed the connection or is idle.
pub(crate) async fn read(
    stream: &mut (impl AsyncBufRead + Unpin),
    budget: &Budget,
    idle_timeout: Duration,
    needs_login: bool,
) -> Result<Option<(Bytes, Reservation)>, ConnectionError> {
    let Ok(available) = timeout(idle_timeout, stream.fill_buf()).await else { return Ok(None) };
    if available?.is_empty() {
        return Ok(None);
    }
    let size = check_size(transfer("send its request", stream.read_u32()).await?)?;
    if needs_login && size > LOGIN_FRAME_MAX_BYTES {
        let unit = "bytes before authentication";
        return Err(ConnectionError::TooLarge { size, unit, limit: LOGIN_FRAME_MAX_BYTES });
    }
    let reservation = budget.reserve(size).await;
    let progress = AtomicUsize::new(0);
    let body = transfer("send its request", read_body(stream, size, &progress));
    let frame = reservation.unless_slow(RATE_INTERVAL, &progress, body).await??;
    Ok(Some((frame, reservation)))
}

/// Completes if the stream ends before another request arrives.
pub(crate) async fn disconnected(stream: &mut (impl AsyncBufRead + Unpin)) {
    if stream.fill_buf().await.is_ok_and(|available| !available.is_empty()) {
        std::future::pending::<()>().await;
    }
}

/// Sends complete response frames.
pub(crate) async fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    mut output: Output,
    memory: &ReadMemory,
) -> Result<(), ConnectionError> {
    let (fetched, size, progress) = (output.fetched.take(), output.remaining(), Transfer::default());
    progress.queue(size);
    let sent = transfer("receive its response", async {
        while output.has_remaining() {
            match stream.write_buf(&mut output).await? {
                0 => return Err(std::io::Error::from(ErrorKind::WriteZero)),
                written => progress.advance(written),
            }
        }
        stream.flush().await
    });
    tokio::select! {
        biased;
        result = sent => result,
        () = memory.await_stall(&progress), if fetched.is_some() => Err(ConnectionError::TooSlow(size)),
    }
}

/// Limits the duration of a read or a write.
async fn transfer<T, E: Into<ConnectionError>>(
    action: &'static str,
    io: impl Future<Output = Result<T, E>>,
) -> Result<T, ConnectionError> {
    let result = timeout(TRANSFER_TIMEOUT, io).await;
    result.map_err(|_| ConnectionError::TimedOut(action, TRANSFER_TIMEOUT))?.map_err(Into::into)
}

async fn read_body(
    stream: &mut (impl AsyncBufRead + Unpin),
    size: usize,
    progress: &AtomicUsize,
) -> Result<Bytes, ConnectionError> {
    let mut frame = BytesMut::with_capacity(size).limit(size);
    while frame.has_remaining_mut() {
        let read = timeout(STALL_TIMEOUT, stream.read_buf(&mut frame)).await;
        match read.map_err(|_| ConnectionError::TimedOut("continue its request", STALL_TIMEOUT))?? {
            0 => return Err(ConnectionError::Io(ErrorKind::UnexpectedEof.into())),
            count => progress.fetch_add(count, Ordering::Relaxed),
        };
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
            ("TLS", "set security.protocol=PLAINTEXT or SASL_PLAINTEXT, or enable TLS on this listener")
        }
        b"PRI " => ("gRPC", "connect gRPC clients to the address in listen.client"),
        b"GET " | b"HEAD" | b"POST" | b"PUT " | b"DELE" | b"OPTI" | b"PATC" | b"CONN" => {
            ("HTTP", "the console and the metrics have their own ports")
        }
        _ => return Err(ConnectionError::TooLarge { size, unit: "bytes", limit: FRAME_MAX_BYTES }),
    };
    Err(ConnectionError::WrongProtocol { protocol, remedy })
}
