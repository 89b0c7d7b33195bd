//! Deletes messages and changes their visibility. A receipt handle is a delivery ID.

use super::batch::{self, Batch};
use super::error::{Error, Kind, failed};
use super::request::{Request, missing, required, within};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use bytes::Bytes;
use flotilla_broker::NamedQueue;
use flotilla_broker::queue::{LEASE_EXPIRED, Outcome, Settlement};
use flotilla_types::{Failure, Reason, limits};
use serde::Deserialize;
use serde_json::{Value, json};
use std::ops::RangeInclusive;
use std::time::Duration;

pub(super) const VISIBILITY_SECONDS: RangeInclusive<u32> = 0..=limits::QUEUE_LEASE_MAX.as_secs() as u32;

/// The parameters of an action, or an entry of a batch.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Input {
    queue_url: Option<String>,
    id: Option<String>,
    receipt_handle: Option<String>,
    visibility_timeout: Option<i64>,
}

/// [`delete`] or [`change`].
type Convert = fn(&Input) -> Result<Settlement, Error>;

pub(super) fn handle(delivery_id: &[u8]) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(delivery_id)
}

/// The shortest lease stands for a timeout of 0.
pub(super) fn lease(seconds: u32) -> Duration {
    Duration::from_secs(seconds.into()).max(limits::QUEUE_LEASE_MIN)
}

pub(super) fn delete(input: &Input) -> Result<Settlement, Error> {
    Ok(settlement(delivery_id(input)?, Outcome::Acknowledge, None))
}

pub(super) fn change(input: &Input) -> Result<Settlement, Error> {
    let timeout = within("VisibilityTimeout", input.visibility_timeout, VISIBILITY_SECONDS)?;
    Ok(match timeout.ok_or_else(|| missing("VisibilityTimeout"))? {
        0 => expiry(delivery_id(input)?),
        seconds => settlement(delivery_id(input)?, Outcome::Extend, Some(lease(seconds))),
    })
}

/// Has the effect of an expired lease: it uses an attempt, has no backoff, and the job can still be acknowledged.
pub(super) fn expiry(id: Bytes) -> Settlement {
    Settlement { reason: LEASE_EXPIRED.to_owned(), ..settlement(id, Outcome::Retry, Some(Duration::ZERO)) }
}

const fn settlement(id: Bytes, outcome: Outcome, delay: Option<Duration>) -> Settlement {
    Settlement { id, outcome, delay, reason: String::new(), unprocessed: false }
}

fn delivery_id(input: &Input) -> Result<Bytes, Error> {
    let handle = required("ReceiptHandle", input.receipt_handle.as_deref())?;
    BASE64_URL_SAFE_NO_PAD.decode(handle).map(Bytes::from).map_err(|_| invalid_handle())
}

fn invalid_handle() -> Error {
    Error::new(
        Kind::ReceiptHandleIsInvalid,
        "ReceiptHandle is invalid, expected one that was received from this queue",
    )
}

pub(super) async fn one(request: &Request<'_>, convert: Convert, input: Input) -> Result<Value, Error> {
    let queue = request.queue(input.queue_url.as_deref()).await?;
    settle(request, &queue, vec![convert(&input)]).await?.remove(0)
}

pub(super) async fn batch(
    request: &Request<'_>,
    convert: Convert,
    input: Batch<Input>,
) -> Result<Value, Error> {
    let queue = request.queue(input.queue_url.as_deref()).await?;
    let (ids, entries) = input.split(|entry| entry.id.take())?;
    batch::response(ids, settle(request, &queue, entries.iter().map(convert).collect()).await?)
}

async fn settle(
    request: &Request<'_>,
    queue: &NamedQueue,
    entries: Vec<Result<Settlement, Error>>,
) -> Result<Vec<Result<Value, Error>>, Error> {
    let valid = entries.iter().flatten().cloned().collect();
    let mut failures =
        request.broker.settle(request.context, &queue.group, valid).await.map_err(failed)?.into_iter();
    let result = |entry: Result<Settlement, Error>| {
        let outcome = entry?.outcome;
        failures.next().flatten().map_or(Ok(()), |failure| review(outcome, failure)).map(|()| json!({}))
    };
    Ok(entries.into_iter().map(result).collect())
}

fn review(outcome: Outcome, failure: Failure) -> Result<(), Error> {
    let kind = match failure.reason {
        // The partition may be that of a deleted queue of this name.
        Reason::InvalidArgument | Reason::NotFound | Reason::UnknownTopicOrPartition => {
            return Err(invalid_handle());
        }
        // As in SQS, a delete succeeds even if the message is gone, or another receive has replaced the handle.
        Reason::LeaseExpired | Reason::InvalidRecordState | Reason::OffsetOutOfRange
            if outcome == Outcome::Acknowledge =>
        {
            return Ok(());
        }
        // The message is visible already.
        Reason::LeaseExpired if outcome == Outcome::Retry => return Ok(()),
        Reason::LeaseExpired => Kind::MessageNotInflight,
        _ => return Err(failure.into()),
    };
    Err(Error { kind, failure: Box::new(failure) })
}
