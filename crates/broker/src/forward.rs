//! Requests between nodes. Any node accepts a client's control request and forwards it, one hop, to the node that can
//! handle it.
//!
//! A request is a type, declared next to its handler (`request`). `retry` has the retry loop for requests to a shard's
//! leader, `wire` the encoding, and `handler` the lookup on the receiving node.

pub(crate) mod as_text;
pub(crate) mod batches;
mod error;
pub(crate) mod failure;
mod handler;
mod request;
mod retry;
pub(crate) mod wire;

pub use error::Error;

pub(crate) use error::{PeerError, RequestError};
pub(crate) use handler::{Decoded, Handler};
pub(crate) use request::{Component, LeaderRequest, Request, ResultOf, declare_request};
pub(crate) use retry::{Attempt, Leader, Retry};
pub(crate) use wire::{Message, Wire};

use crate::background::Background;
use crate::context::current;
use crate::telemetry::metrics::Metrics;
use bytes::Bytes;
use flotilla_types::trace::TraceContext;
use flotilla_types::{Clock, LogIndex, Monotonic, NodeId};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a node is assumed to reject a request that it did not support.
pub(crate) const REJECTION_TTL: Duration = Duration::from_secs(30);

/// How a control call reaches another node. The server implements it; the other side gives what arrives
/// to [`Broker::answer_forward`](crate::Broker::answer_forward).
pub trait Forward: Send + Sync + std::fmt::Debug + 'static {
    /// Carries a request there and the answer back.
    /// `trace` is the context of the call that is passed on, if it is sampled.
    fn call(
        &self,
        to: NodeId,
        request: Bytes,
        trace: Option<TraceContext>,
    ) -> BoxFuture<'_, Result<Bytes, ForwardError>>;

    /// The reason that a running node gives for staying out of consensus. Needs no accepted connection, and has its own
    /// timeout.
    fn why_out_of_service(&self, node: NodeId) -> BoxFuture<'_, Option<String>> {
        let _ = node;
        Box::pin(std::future::ready(None))
    }

    /// Whether this node has durably recorded a store of `node` with at least this epoch, and so rejects earlier ones. True
    /// for a transport that keeps no records of its own.
    fn has_recorded(&self, node: NodeId, epoch: LogIndex) -> bool {
        let _ = (node, epoch);
        true
    }
}

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// It was not sent.
    #[error("node {node} cannot be reached: {why}")]
    Unreachable {
        node: NodeId,
        /// For people.
        why: String,
    },
    /// It was sent, but no answer came: the outcome is unknown.
    #[error("node {node} did not respond: {why}")]
    NoAnswer {
        node: NodeId,
        /// For people.
        why: String,
    },
}

/// Sends requests to other nodes.
#[derive(Debug)]
pub(crate) struct Peers {
    node: NodeId,
    forward: Arc<dyn Forward>,
    clock: Arc<dyn Clock>,
    /// Timeout of a request that is not a long poll.
    pub timeout: Duration,
    metrics: Metrics,
    background: Background,
    /// When each node last responded to each request with [`Error::Unsupported`].
    rejections: Mutex<BTreeMap<(NodeId, wire::Name<'static>), Monotonic>>,
}

impl Peers {
    pub fn new(
        node: NodeId,
        forward: Arc<dyn Forward>,
        clock: Arc<dyn Clock>,
        timeout: Duration,
        metrics: Metrics,
        background: Background,
    ) -> Self {
        Self { node, forward, clock, timeout, metrics, background, rejections: Mutex::default() }
    }

    /// The reasons of those nodes that run but stay out of consensus.
    pub async fn out_of_service(&self, nodes: Vec<NodeId>) -> BTreeMap<NodeId, String> {
        let probes: Vec<_> = nodes.iter().map(|node| self.forward.why_out_of_service(*node)).collect();
        let reasons = futures::future::join_all(probes).await;
        nodes.into_iter().zip(reasons).filter_map(|(node, why)| Some((node, why?))).collect()
    }

    /// See [`Forward::has_recorded`].
    pub fn has_recorded(&self, node: NodeId, epoch: LogIndex) -> bool {
        self.forward.has_recorded(node, epoch)
    }

    /// Whether `node` was too old for this request within the last [`REJECTION_TTL`].
    pub fn has_rejected<R: Request>(&self, node: NodeId) -> bool {
        let now = self.clock.monotonic();
        self.rejections.lock().get(&(node, R::WIRE.name)).is_some_and(|at| now.since(*at) < REJECTION_TTL)
    }

    /// Sends a request to another node, once.
    pub fn send<'a, R: Request>(
        &'a self,
        node: NodeId,
        request: &R,
        timeout: Duration,
    ) -> impl Future<Output = Result<R::Response, PeerError>> + use<'a, R> {
        self.metrics.forwarded.inc();
        self.exchange(node, request, timeout, timeout)
    }

    /// Like `send`, but not counted as forwarded. `time_left` is the time that the handler may take.
    pub fn exchange<'a, R: Request>(
        &'a self,
        node: NodeId,
        request: &R,
        timeout: Duration,
        time_left: Duration,
    ) -> impl Future<Output = Result<R::Response, PeerError>> + use<'a, R> {
        let sent = self.transmit(node, wire::encode_request(request, time_left), timeout);
        sent.map(move |response| self.decode::<R>(node, response))
    }

    async fn transmit(&self, node: NodeId, request: Bytes, timeout: Duration) -> Result<Bytes, PeerError> {
        let trace = current().map(|call| call.context());
        let why = match tokio::time::timeout(timeout, self.forward.call(node, request, trace)).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error @ ForwardError::Unreachable { .. })) => {
                return Err(PeerError::Unreachable(error.to_string()));
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("node {node} did not respond in time"),
        };
        Err(PeerError::Failed(Error::OutcomeUnknown(why)))
    }

    fn decode<R: Request>(
        &self,
        node: NodeId,
        response: Result<Bytes, PeerError>,
    ) -> Result<R::Response, PeerError> {
        wire::decode_response::<R>(&response?)
            .inspect_err(|error| self.record_rejection(node, R::WIRE, error))
    }

    fn record_rejection(&self, node: NodeId, wire: Wire, error: &PeerError) {
        if matches!(error, PeerError::Failed(Error::Unsupported(_))) {
            self.rejections.lock().insert((node, wire.name), self.clock.monotonic());
        }
    }
}
