//! Routes and retries requests, and injects the faults between a client and a node.
//!
//! Like a real client, it has one connection per node, and replaces it when a response is missing. A late request therefore
//! arrives on an older connection than its retry.

use super::api::{self, Api, Code, text};
use super::connection::Connection;
use crate::calls::{Caller, PATIENCE, Unanswered};
use crate::clock::now;
use crate::cluster::Cluster;
use bytes::Bytes;
use flotilla_types::{NodeId, PartitionId, TopicName};
use kafka_protocol::messages::{ApiKey, FindCoordinatorRequest};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The longest backoff.
pub const BACKOFF: Duration = Duration::from_millis(200);
/// A request is not retried after this time. It is also the timeout of requests that wait for a rebalance.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(12);
/// Limits for the delay of a late request, which arrives during its retry, the next transaction or a later one.
const DELAYS_MS: [u64; 3] = [200, 1000, 5000];
/// The errors that are not retriable, but that a correct client can get. Any other one is a violation.
const EXPECTED: [Code; 5] = [
    Code::ProducerFenced,
    Code::InvalidProducerEpoch,
    Code::IllegalGeneration,
    Code::UnknownMemberId,
    Code::RebalanceInProgress,
];

/// The subject of a request, which determines the node.
#[derive(Clone, Copy, Debug)]
pub enum Target<'a> {
    /// A group's coordinator.
    Group(&'static str),
    /// A transactional id's coordinator.
    Transaction(&'static str),
    /// A partition's leader.
    Partition(&'a TopicName, u32),
}

/// The connections of one producer or consumer.
pub struct Client {
    /// Its source of randomness and its cache of partition leaders.
    pub caller: Caller,
    /// Whether an attempt of the last request failed with a retriable error. That attempt may still take effect.
    pub has_retried: bool,
    connections: BTreeMap<NodeId, Connection>,
    /// By key type and key.
    coordinators: BTreeMap<(i8, &'static str), NodeId>,
}

impl Client {
    /// A client without connections.
    pub fn new(cluster: &Arc<Cluster>, process: u32) -> Self {
        Self {
            caller: Caller::new(cluster, process),
            has_retried: false,
            connections: BTreeMap::new(),
            coordinators: BTreeMap::new(),
        }
    }

    /// Counts a rare event.
    pub fn count(&self, event: &'static str, has_happened: bool) {
        self.caller.cluster.trace.sometimes(event, u64::from(has_happened));
    }

    /// Sends a request, with retries.
    pub async fn call<R: Api>(&mut self, target: Target<'_>, request: R) -> Result<R::Response, Code> {
        self.pipeline(target, &[request]).await
    }

    /// Sends requests without waiting for responses, and retries them together. Returns the last response.
    pub async fn pipeline<R: Api>(
        &mut self,
        target: Target<'_>,
        requests: &[R],
    ) -> Result<R::Response, Code> {
        let deadline = now() + DELIVERY_TIMEOUT;
        self.has_retried = false;
        loop {
            let result = match self.route(target).await {
                Ok(node) => self.attempt(node, requests).await,
                Err(code) => Err(code),
            };
            let Err(code) = result else { return result };
            if !code.is_retriable() && code != Code::ConcurrentTransactions {
                if !EXPECTED.contains(&code) {
                    let (process, key) = (self.caller.process, api::key::<R>());
                    self.caller
                        .cluster
                        .find(format!("kafka: {key:?} of process {process} failed with {code:?}"));
                }
                return Err(code);
            }
            self.count("a Kafka consumer waited for pending offsets", code == Code::UnstableOffsetCommit);
            self.has_retried = true;
            if let Target::Partition(topic, partition) = target {
                self.caller.forget(topic, PartitionId(partition), &Unanswered::NoAnswer);
            } else {
                self.coordinators.clear();
            }
            if now() > deadline {
                return Err(code);
            }
            self.caller.pause(BACKOFF).await;
        }
    }

    async fn route(&mut self, target: Target<'_>) -> Result<NodeId, Code> {
        let (key_type, key) = match target {
            Target::Group(id) => (0, id),
            Target::Transaction(id) => (1, id),
            Target::Partition(topic, partition) => {
                return Ok(self.caller.leader(topic, PartitionId(partition)).await);
            }
        };
        if let Some(node) = self.coordinators.get(&(key_type, key)) {
            return Ok(*node);
        }
        let request = FindCoordinatorRequest::default().with_key_type(key_type).with_key(text(key));
        let response = self.attempt(self.caller.any(), &[request]).await?;
        let node = NodeId(response.node_id.0 as u32);
        self.coordinators.insert((key_type, key), node);
        Ok(node)
    }

    async fn attempt<R: Api>(&mut self, node: NodeId, requests: &[R]) -> Result<R::Response, Code> {
        let responses = self.exchange::<R>(node, requests.iter().map(api::encode).collect()).await;
        let result = responses.ok_or(Code::NetworkException).and_then(api::decode::<R>);
        let (process, key, error) = (self.caller.process, api::key::<R>(), result.as_ref().err());
        self.caller
            .cluster
            .trace
            .note(format_args!("process {process}: {key:?} at node {node}: error {error:?}"));
        result
    }

    /// Keeps the connection only if it returns the responses.
    async fn exchange<R: Api>(&mut self, node: NodeId, frames: Vec<Bytes>) -> Option<Vec<Bytes>> {
        let caller = &self.caller;
        let mut connection =
            self.connections.remove(&node).or_else(|| Connection::open(&caller.cluster, node))?;
        tokio::time::sleep(caller.one_way()).await;
        let percent = caller.cluster.params.repeats_percent;
        if caller.below(100) < percent {
            deliver_late::<R>(caller, connection, frames);
            return None;
        }
        if caller.below(200) < percent {
            // The connection breaks while the node handles the request, or before the response arrives.
            let lifetime = Duration::from_micros(caller.below(8 * caller.cluster.params.delay_us.1));
            tokio::time::timeout(lifetime, connection.exchange(&frames)).await.ok();
            return None;
        }
        let is_rebalance = matches!(api::key::<R>(), ApiKey::JoinGroup | ApiKey::SyncGroup);
        let timeout = if is_rebalance { DELIVERY_TIMEOUT } else { PATIENCE };
        let responses = tokio::time::timeout(timeout, connection.exchange(&frames)).await.ok()?.ok()?;
        tokio::time::sleep(caller.one_way()).await;
        self.connections.insert(node, connection);
        Some(responses)
    }
}

/// Delivers requests on a connection that the client has abandoned.
#[expect(clippy::disallowed_methods, reason = "the client does not wait for a late request")]
fn deliver_late<R: Api>(caller: &Caller, mut connection: Connection, frames: Vec<Bytes>) {
    let delay = Duration::from_millis(caller.below(DELAYS_MS[caller.below(DELAYS_MS.len() as u64) as usize]));
    let (trace, process, key) = (caller.cluster.trace.clone(), caller.process, api::key::<R>());
    tokio::spawn(async move {
        tokio::time::sleep(delay).await;
        let node = connection.life.node;
        trace.note(format_args!("process {process}: {key:?} arrives {delay:?} late at node {node}"));
        let responses = tokio::time::timeout(PATIENCE, connection.exchange(&frames)).await;
        let error = match responses {
            Ok(Ok(responses)) => api::decode::<R>(responses).err(),
            Ok(Err(_)) if !connection.life.is_over() => Some(Code::NetworkException),
            _ => return,
        };
        trace.note(format_args!("process {process}: late {key:?} at node {node}: error {error:?}"));
        let is_rejected = error.is_some_and(|code| !code.is_retriable());
        let event = match (key, error) {
            (ApiKey::InitProducerId, None) => "a late InitProducerId succeeded",
            (ApiKey::AddPartitionsToTxn, None) => "a late AddPartitionsToTxn succeeded",
            (ApiKey::AddOffsetsToTxn, None) => "a late AddOffsetsToTxn succeeded",
            (ApiKey::Produce, None) => "a late Produce succeeded",
            (ApiKey::Produce, _) if is_rejected => "a late Produce was rejected",
            (ApiKey::TxnOffsetCommit, None) => "a late TxnOffsetCommit succeeded",
            (ApiKey::TxnOffsetCommit, _) if is_rejected => "a late TxnOffsetCommit was rejected",
            (ApiKey::TxnOffsetCommit, Some(Code::NetworkException)) => {
                "a late TxnOffsetCommit closed its connection"
            }
            (ApiKey::EndTxn, None) => "a late EndTxn succeeded",
            (ApiKey::EndTxn, Some(Code::NetworkException)) => "a late EndTxn closed its connection",
            _ => return,
        };
        trace.sometimes(event, 1);
    });
}
