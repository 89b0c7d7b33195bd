//! Amazon SQS's protocol, AWS JSON 1.0. It translates requests, and decides nothing about jobs.
//!
//! | SQS | Flotilla | Module |
//! | --- | --- | --- |
//! | queue; its attributes; tags | queue group; policy and settings; labels of its own topic | `queues`, `attributes`, `tags` |
//! | queue that only accepts messages | topic without a queue group of its name | `request`, `send` |
//! | message; its attributes | record; headers | `send`, `receive`, `message`, `x_ray` |
//! | receipt handle; visibility timeout | delivery ID; lease | `receipts` |
//! | message move task | redrive | `moves` |

mod attributes;
mod batch;
mod error;
mod message;
mod moves;
mod queues;
mod receipts;
mod receive;
mod request;
mod send;
mod tags;
mod x_ray;

pub(super) use error::{Error, respond, xml_refusal};
pub(super) use request::Request;

use super::body::SizeLimit;
use bytes::Bytes;
use error::Kind;
use http::request::Parts;
use http::{Method, header};
use request::parse;
use serde_json::Value;

/// The largest batch fits even if all of its bytes are escaped.
pub(super) const BODY: SizeLimit = SizeLimit { max_bytes: 8 << 20, remedy: "send fewer or smaller messages" };
const TARGET: &str = "x-amz-target";
const SERVICE: &str = "AmazonSQS.";

macro_rules! actions {
    ($($action:ident),+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Action {
            $($action),+
        }

        /// Each action with its `X-Amz-Target`, which is also its name in spans and metrics.
        pub(crate) const ACTIONS: &[(&str, Action)] = &[$((concat!("AmazonSQS.", stringify!($action)), Action::$action)),+];
    };
}

actions!(
    SendMessage,
    SendMessageBatch,
    ReceiveMessage,
    DeleteMessage,
    DeleteMessageBatch,
    ChangeMessageVisibility,
    ChangeMessageVisibilityBatch,
    CreateQueue,
    GetQueueUrl,
    ListQueues,
    GetQueueAttributes,
    SetQueueAttributes,
    TagQueue,
    UntagQueue,
    ListQueueTags,
    ListDeadLetterSourceQueues,
    StartMessageMoveTask,
    ListMessageMoveTasks,
    CancelMessageMoveTask,
    PurgeQueue,
    DeleteQueue
);

/// The path is ignored, because some clients send the request to the queue's URL.
pub(super) fn matches(head: &Parts) -> bool {
    head.method == Method::POST
        && head.headers.get(TARGET).is_some_and(|target| target.as_bytes().starts_with(SERVICE.as_bytes()))
}

/// Whether a request that does not [match](matches()) is signed for SQS, and so uses the query protocol.
pub(super) fn is_query(head: &Parts) -> bool {
    request::text(head, header::AUTHORIZATION.as_str())
        .is_some_and(|value| value.contains("/sqs/aws4_request"))
}

pub(super) fn find(head: &Parts, is_enabled: bool) -> Result<(&'static str, Action), Error> {
    if !is_enabled {
        let message = "the SQS API is disabled on this node; set listen.api = true";
        return Err(Error::new(Kind::UnsupportedOperation, message));
    }
    let target = request::text(head, TARGET).unwrap_or_default();
    ACTIONS.iter().copied().find(|(name, _)| *name == target).ok_or_else(|| {
        match target.trim_start_matches(SERVICE) {
            action @ ("AddPermission" | "RemovePermission") => Error::new(
                Kind::UnsupportedOperation,
                format!("{action} is not supported; grant access with `flotilla access grant`"),
            ),
            action => Error::new(Kind::InvalidAction, format!("action {action:.80} does not exist")),
        }
    })
}

/// Returns a JSON document.
pub(super) async fn handle(request: &Request<'_>, action: Action, body: Vec<u8>) -> Result<Bytes, Error> {
    let response: Value = match action {
        Action::SendMessage => send::one(request, parse(body)?).await?,
        Action::SendMessageBatch => send::batch(request, parse(body)?).await?,
        Action::ReceiveMessage => return receive::receive(request, parse(body)?).await,
        Action::DeleteMessage => receipts::one(request, receipts::delete, parse(body)?).await?,
        Action::DeleteMessageBatch => receipts::batch(request, receipts::delete, parse(body)?).await?,
        Action::ChangeMessageVisibility => receipts::one(request, receipts::change, parse(body)?).await?,
        Action::ChangeMessageVisibilityBatch => {
            receipts::batch(request, receipts::change, parse(body)?).await?
        }
        // Their futures are large, and would enlarge that of every waiting receive.
        _ => Box::pin(administer(request, action, body)).await?,
    };
    Ok(response.to_string().into())
}

async fn administer(request: &Request<'_>, action: Action, body: Vec<u8>) -> Result<Value, Error> {
    match action {
        Action::CreateQueue => queues::create(request, parse(body)?).await,
        Action::GetQueueUrl => queues::url(request, parse(body)?).await,
        Action::ListQueues => queues::list(request, parse(body)?).await,
        Action::GetQueueAttributes => queues::get_attributes(request, parse(body)?).await,
        Action::SetQueueAttributes => queues::set_attributes(request, parse(body)?).await,
        Action::TagQueue => tags::add(request, parse(body)?).await,
        Action::UntagQueue => tags::remove(request, parse(body)?).await,
        Action::ListQueueTags => tags::list(request, parse(body)?).await,
        Action::ListDeadLetterSourceQueues => queues::list_sources(request, parse(body)?).await,
        Action::StartMessageMoveTask => moves::start(request, parse(body)?).await,
        Action::ListMessageMoveTasks => moves::list(request, parse(body)?).await,
        Action::CancelMessageMoveTask => moves::cancel(request, parse(body)?).await,
        Action::PurgeQueue => queues::purge(request, parse(body)?).await,
        Action::DeleteQueue => queues::delete(request, parse(body)?).await,
        Action::SendMessage
        | Action::SendMessageBatch
        | Action::ReceiveMessage
        | Action::DeleteMessage
        | Action::DeleteMessageBatch
        | Action::ChangeMessageVisibility
        | Action::ChangeMessageVisibilityBatch => unreachable!("{action:?} concerns messages"),
    }
}
