//! Reads, inflates and reserves the messages of clients, within `limits.request_bytes`.
//!
//! A message passes two stages. It first reserves its size on the wire, and is received. It then reserves the memory that it
//! takes while it is handled, and is inflated. No request waits for an earlier stage, so requests cannot deadlock. Calls that
//! carry records have budgets of their own, because they wait for the disks.

mod elements;
mod source;

use super::transport::frames::put_prefix;
use super::transport::reader::{Handover, Pauses, Reader};
use crate::config::Limits;
use crate::metrics::Metrics;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use elements::Shapes;
use flotilla_broker::memory::requests::{Budget, ELEMENT_BYTES, Reservation, SMALL_DECODED_BYTES};
use futures::StreamExt;
use futures::stream::BoxStream;
use prost::Message;
use prost_types::FileDescriptorSet;
use source::Source;
use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use tonic::{Status, Streaming};

/// The calls that carry records.
const SEND: &str = "/flotilla.v1.Messaging/Send";
const PRODUCE: &str = "/flotilla.v1.Log/Produce";
/// Control calls are small.
const CONTROL_MESSAGE_BYTES: usize = 1 << 20;
/// Fits the most offsets, settlements or ACLs of one call.
const GROUP_MESSAGE_BYTES: usize = 4 << 20;
/// Messages up to this size are received without a reservation. It is the limit of the health and reflection services.
pub(super) const SMALL_BYTES: usize = 64 << 10;
/// A node of any size accepts this many list elements in one message.
const ELEMENTS_MIN: usize = 1 << 20;

/// The methods of the API, by path.
#[derive(Clone)]
pub(super) struct Methods(Arc<HashMap<String, Arc<Method>>>);

struct Method {
    is_send: bool,
    is_streaming: bool,
    max_bytes: usize,
    max_elements: usize,
    shapes: Arc<Shapes>,
    /// The index of its request in `shapes`.
    shape: usize,
    stages: Arc<Stages>,
    metrics: Metrics,
}

struct Stages {
    received: Budget,
    decoded: Budget,
}

/// The messages of a client's stream.
pub(super) struct Messages<T>(BoxStream<'static, Result<(T, Option<Reservation>), Status>>);

impl Methods {
    pub fn new(limits: &Limits, metrics: &Metrics) -> Self {
        let files =
            FileDescriptorSet::decode(flotilla_proto::FILE_DESCRIPTOR_SET).expect("it is generated").file;
        let (shapes, total) = (Arc::new(Shapes::new(&files)), limits.request_bytes.get());
        // The sixteenths of the total for each stage.
        let [records, others] = [(7, 4), (1, 4)].map(|(received, decoded)| {
            let budget =
                |parts: usize, small| Budget::new(total / 16 * parts, small, metrics.request_memory.clone());
            Arc::new(Stages {
                received: budget(received, SMALL_BYTES),
                decoded: budget(decoded, SMALL_DECODED_BYTES),
            })
        });
        let mut methods = HashMap::new();
        for service in
            files.iter().filter(|file| file.package() == "flotilla.v1").flat_map(|file| &file.service)
        {
            for method in &service.method {
                let path = format!("/flotilla.v1.{}/{}", service.name(), method.name());
                let method = Method {
                    is_send: path == SEND,
                    is_streaming: method.client_streaming(),
                    max_bytes: match service.name() {
                        "Log" | "Messaging" => limits.decode_bytes(),
                        "Cluster" => CONTROL_MESSAGE_BYTES,
                        _ => GROUP_MESSAGE_BYTES,
                    },
                    max_elements: (total / ELEMENT_BYTES).max(ELEMENTS_MIN),
                    shapes: Arc::clone(&shapes),
                    shape: shapes.index(method.input_type()).expect("the set has the types of its methods"),
                    stages: Arc::clone(if path == SEND || path == PRODUCE { &records } else { &others }),
                    metrics: metrics.clone(),
                };
                methods.insert(path, Arc::new(method));
            }
        }
        Self(Arc::new(methods))
    }
}

/// Middleware that reads the message of a unary call, and keeps its reservation until the response starts. The handler of a
/// stream reads its [`Messages`] itself.
pub(super) async fn read(State(methods): State<Methods>, request: Request, next: Next) -> Response {
    let encoding =
        request.headers().get("grpc-encoding").map_or(&b"identity"[..], http::HeaderValue::as_bytes);
    let is_gzip = encoding == b"gzip";
    // tonic refuses other encodings, and names those that it accepts.
    let Some(method) = methods.0.get(request.uri().path()).filter(|_| is_gzip || encoding == b"identity")
    else {
        return next.run(request).await;
    };
    let (mut head, body) = request.into_parts();
    let pauses = head.extensions.remove::<Pauses>().unwrap_or_default();
    let reader = Reader::new(tonic::body::Body::new(body));
    let mut source = Source { reader, method: Arc::clone(method), is_gzip, pauses };
    if method.is_streaming {
        Handover::put(&mut head.extensions, source);
        return next.run(Request::from_parts(head, Body::empty())).await;
    }
    let (body, _reservation) = match source.next().await {
        Ok(Some((message, reservation))) => {
            let mut prefix = Vec::new();
            put_prefix(&mut prefix, message.len());
            let parts = [Bytes::from(prefix), message].map(Ok::<_, Infallible>);
            (Body::from_stream(futures::stream::iter(parts)), reservation)
        }
        Ok(None) => (Body::empty(), None),
        Err(status) => return status.into_http(),
    };
    next.run(Request::from_parts(head, body)).await
}

impl<T: Message + Default + 'static> Messages<T> {
    pub fn of(request: &tonic::Request<Streaming<T>>) -> Self {
        let source: Source = Handover::take(request.extensions());
        let messages = futures::stream::try_unfold(source, |mut source| async move {
            let Some((bytes, reservation)) = source.next().await? else { return Ok(None) };
            let message = T::decode(bytes).map_err(|error| Status::internal(error.to_string()))?;
            Ok(Some(((message, reservation), source)))
        });
        Self(messages.boxed())
    }

    /// The next message, or `None` at the end. Nothing is lost if the future is dropped.
    pub async fn message(&mut self) -> Result<Option<T>, Status> {
        Ok(self.reserved().await?.map(|(message, _)| message))
    }

    /// Also returns the message's memory, for a handler that waits before it has processed the message.
    pub async fn reserved(&mut self) -> Result<Option<(T, Option<Reservation>)>, Status> {
        self.0.next().await.transpose()
    }

    /// The remaining messages. A stream that breaks ends like one that is closed.
    pub fn until_error(self) -> impl futures::Stream<Item = T> {
        self.0.scan((), |(), next| std::future::ready(next.ok().map(|(message, _)| message)))
    }
}
