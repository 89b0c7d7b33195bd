//! Control calls between nodes, as bytes: a version, then JSON. Small and rare, so that what is readable wins.
//!
//! Any node takes an administrator's call; what it cannot do itself it passes on, one hop. What a call says belongs to
//! the part that answers it; the broker gives each call that arrives to its part.

pub(crate) mod failure;

use crate::context::current;
use crate::metrics::Metrics;
use bytes::Bytes;
use failure::FailureDto;
use flotilla_types::trace::TraceContext;
use flotilla_types::{Failure, NodeId, Reason};
use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const VERSION: u8 = 1;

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
}

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// It was not sent.
    #[error("node {node} cannot be reached: {why}")]
    Unreachable {
        /// Which node.
        node: NodeId,
        /// For people.
        why: String,
    },
    /// It was sent, but no answer came: the outcome is unknown.
    #[error("node {node} did not respond: {why}")]
    NoAnswer {
        /// Which node.
        node: NodeId,
        /// For people.
        why: String,
    },
}

/// Why another node did not do what it was asked.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Error {
    /// The call was not sent. Nothing was done.
    Unreachable(String),
    /// The call was sent, and no answer came that can be read.
    OutcomeUnknown(String),
    /// What the other node answered.
    Refused(Box<Failure>),
}

/// The way to other nodes.
#[derive(Debug)]
pub(crate) struct Peers {
    forward: Arc<dyn Forward>,
    /// Longest time of a call that is not held on purpose.
    timeout: Duration,
    metrics: Metrics,
}

impl Peers {
    pub fn new(forward: Arc<dyn Forward>, timeout: Duration, metrics: Metrics) -> Self {
        Self { forward, timeout, metrics }
    }

    /// The reasons of those nodes that run but stay out of consensus.
    pub async fn out_of_service(&self, nodes: Vec<NodeId>) -> BTreeMap<NodeId, String> {
        let probes: Vec<_> = nodes.iter().map(|node| self.forward.why_out_of_service(*node)).collect();
        let reasons = futures::future::join_all(probes).await;
        nodes.into_iter().zip(reasons).filter_map(|(node, why)| Some((node, why?))).collect()
    }

    /// Asks another node.
    pub async fn ask<C: Serialize, A: DeserializeOwned>(&self, node: NodeId, call: &C) -> Result<A, Error> {
        self.ask_within(node, call, self.timeout).await
    }

    /// The same for calls that may be held on purpose.
    pub async fn ask_within<C: Serialize, A: DeserializeOwned>(
        &self,
        node: NodeId,
        call: &C,
        limit: Duration,
    ) -> Result<A, Error> {
        self.metrics.forwarded.inc();
        self.exchange(node, call, limit).await
    }

    /// The same for a node's own periodic requests, which do not count as forwarded.
    pub async fn exchange<C: Serialize, A: DeserializeOwned>(
        &self,
        node: NodeId,
        call: &C,
        limit: Duration,
    ) -> Result<A, Error> {
        let trace = current().map(|call| call.context());
        let sent = self.forward.call(node, encode(call), trace);
        match tokio::time::timeout(limit, sent).await {
            Ok(Ok(answer)) => decode_answer(&answer),
            Ok(Err(error @ ForwardError::Unreachable { .. })) => Err(Error::Unreachable(error.to_string())),
            Ok(Err(error)) => Err(Error::OutcomeUnknown(error.to_string())),
            Err(_) => Err(Error::OutcomeUnknown(format!("node {node} did not respond in time"))),
        }
    }
}

/// A call's name: the first word of its JSON. It says which part answers the call.
pub(crate) fn name(request: &[u8]) -> &str {
    let word = request.split(|byte| *byte == b'"').nth(1);
    word.and_then(|word| std::str::from_utf8(word).ok()).unwrap_or_default()
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Bytes {
    let mut out = vec![VERSION];
    serde_json::to_writer(&mut out, value).expect("these types have string keys only");
    out.into()
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match bytes.split_first() {
        Some((&VERSION, json)) => serde_json::from_slice(json).map_err(|error| error.to_string()),
        Some((version, _)) => Err(format!("version {version} is unknown")),
        None => Err("it is empty".to_owned()),
    }
}

pub(crate) fn encode_answer<A: Serialize>(answer: Result<A, Failure>) -> Bytes {
    encode(&answer.map_err(|failure| FailureDto::from(&failure)))
}

pub(crate) fn decode_answer<A: DeserializeOwned>(bytes: &[u8]) -> Result<A, Error> {
    let answer: Result<A, FailureDto> = decode(bytes)
        .map_err(|why| Error::OutcomeUnknown(format!("the response cannot be decoded: {why}")))?;
    answer.map_err(|failure| {
        let failure = Failure::from(&failure);
        match failure.reason {
            Reason::RequestTimedOut if failure.outcome_unknown => Error::OutcomeUnknown(failure.message),
            _ => Error::Refused(Box::new(failure)),
        }
    })
}
