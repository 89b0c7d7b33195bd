//! Reads request bodies within limits of size, memory and time.

use super::budget::{Budget, Reservation};
use super::error::{Code, Error};
use bytes::Bytes;
use http_body::Body as _;
use hyper::body::Incoming;
use std::pin::Pin;
use std::time::Duration;
use tokio::time::timeout;

const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub(super) struct SizeLimit {
    pub max_bytes: usize,
    /// The end of the error message.
    pub remedy: &'static str,
}

/// Adds the body to the reservation, which the caller keeps while it handles the request.
pub(super) async fn read(
    body: &mut Incoming,
    size: SizeLimit,
    memory: (&Budget, &mut Reservation),
    limit: Duration,
) -> Result<Vec<u8>, Error> {
    timeout(limit, collect(body, size, memory)).await.unwrap_or_else(|_| {
        let limit = flotilla_types::duration::format(limit);
        Err(Error::new(
            Code::SlowRequest,
            format!("the request body did not arrive within {limit} (limits.deadline)"),
        ))
    })
}

/// Skips the rest of a refused request. Closing a socket with unread data can discard the response.
pub(super) async fn discard(body: &mut Incoming) {
    timeout(DISCARD_TIMEOUT, async { while let Some(Ok(_)) = next_chunk(body).await {} }).await.ok();
}

async fn collect(
    body: &mut Incoming,
    SizeLimit { max_bytes, remedy }: SizeLimit,
    (budget, reservation): (&Budget, &mut Reservation),
) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    loop {
        let size = body.size_hint().lower().saturating_add(bytes.len() as u64);
        if size > max_bytes as u64 {
            let message = format!("the request body has at least {size} bytes, limit {max_bytes}; {remedy}");
            return Err(Error::new(Code::TooLarge, message));
        }
        budget.reserve(reservation, size as usize)?;
        match next_chunk(body).await {
            Some(Ok(chunk)) => bytes.extend_from_slice(&chunk),
            Some(Err(error)) => return Err(Error::new(Code::BadRequest, error.to_string())),
            None => return Ok(bytes),
        }
    }
}

async fn next_chunk(body: &mut Incoming) -> Option<hyper::Result<Bytes>> {
    let frame = std::future::poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await?;
    Some(frame.map(|frame| frame.into_data().unwrap_or_default()))
}
