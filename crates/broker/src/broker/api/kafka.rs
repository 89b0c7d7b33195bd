//! Calls for the Kafka protocol, which authorizes and fails each item of a request separately.

use crate::access::Denied;
use crate::access::quotas::Used;
use crate::admin;
use crate::broker::Broker;
use crate::broker::needs::topic;
use crate::context::Context;
use crate::produce::{KafkaRequest, KafkaSession, Pending, Permit};
use crate::routes::{PartitionRoute, RouteError, Routes, TopicRoute};
use flotilla_types::error::Describe;
use flotilla_types::{
    Failure, FeatureLevel, GroupId, NodeId, Operation, ProducerId, Reason, Resource, ShardId, TopicName,
    TransactionalId,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The result of [`Broker::kafka_metadata`].
#[derive(Clone, Debug)]
pub struct KafkaMetadata {
    /// The routing table without the topics that the caller may not describe.
    pub routes: Arc<Routes>,
    /// The requested topics, in request order.
    pub topics: Vec<Result<Arc<TopicRoute>, Failure>>,
    /// The unreachable nodes, each with the duration of its outage.
    pub silences: BTreeMap<NodeId, Duration>,
    /// The nodes that have recently stopped gracefully.
    pub stopped: BTreeSet<NodeId>,
}

/// The name whose coordinator is requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoordinatorKey<'a> {
    /// A group id.
    Group(&'a str),
    /// A transactional id.
    Transaction(&'a str),
}

impl Broker {
    /// Registers the `host:port` of this node's Kafka listener in the background, followed by `,name=host:port` for each
    /// named listener. Call it at every startup, with `None` if the listener is disabled.
    pub fn advertise_kafka(&self, address: Option<String>) {
        self.membership.advertise_kafka(address);
    }

    /// Fails until the cluster has the required feature level and this node's Kafka address is registered.
    pub fn kafka_ready(&self) -> Result<(), Failure> {
        self.core.require_level(FeatureLevel::KAFKA)?;
        if self.membership.is_kafka_registered() {
            return Ok(());
        }
        let message = "the Kafka address of this node is not registered with the controller yet";
        Err(Failure::new(Reason::LeaderNotAvailable, message))
    }

    /// Whether the cluster has reached a feature level.
    pub fn has_level(&self, level: FeatureLevel) -> bool {
        self.core.has_level(level)
    }

    /// Authorizes one item of a request.
    pub fn authorize(
        &self,
        context: &Context,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), Denied> {
        self.core.permit(context, [(operation, resource)])
    }

    /// Looks up topics, or all that the caller may describe if `requested` is `None`. Catches up with the controller
    /// before it reports a topic as unknown, because the topic may have just been created through another node.
    #[crate::boxed]
    pub async fn kafka_metadata(
        &self,
        context: &Context,
        requested: Option<&[TopicName]>,
    ) -> Result<KafkaMetadata, Denied> {
        self.core.permit_list(context)?;
        let known = self.core.serving_routes().map_err(|_| Denied::NotReady)?;
        let permit = |name: &TopicName| self.core.permit(context, [topic(Operation::Describe, name)]);
        let is_missing = |name: &TopicName| !known.topics.contains_key(name) && permit(name).is_ok();
        let has_missing = requested.unwrap_or_default().iter().any(is_missing);
        let catch_up_error = if has_missing { self.core.freshen().await.err() } else { None };
        self.await_new_topics(context, requested.unwrap_or_default()).await;
        let routes = self.core.visible(context, &self.core.routes());
        let find = |name: &TopicName| -> Result<Arc<TopicRoute>, Failure> {
            permit(name).map_err(|denied| denied.describe())?;
            routes.topics.get(name).cloned().ok_or_else(|| match &catch_up_error {
                Some(error) => {
                    Failure::new(Reason::LeaderNotAvailable, format!("cannot look up topic {name}: {error}"))
                }
                None => RouteError::UnknownTopic(name.clone()).describe(),
            })
        };
        let topics = match requested {
            Some(names) => names.iter().map(find).collect(),
            None => routes.topics.values().cloned().map(Ok).collect(),
        };
        Ok(KafkaMetadata {
            routes,
            topics,
            silences: self.core.silences(),
            stopped: self.core.stopped_nodes(),
        })
    }

    /// The in-sync replicas of the partitions in `metadata` that have a leader. Waits briefly for the leaders' responses.
    #[crate::boxed]
    pub async fn in_sync_replicas(&self, metadata: &KafkaMetadata) -> BTreeMap<ShardId, Vec<NodeId>> {
        let partitions: Vec<&PartitionRoute> =
            metadata.topics.iter().flatten().flat_map(|topic| &topic.partitions).collect();
        self.core.in_sync_replicas(&partitions).await
    }

    /// Returns the leader of a coordinator and its Kafka address. Requires `describe` on the key.
    pub fn find_coordinator(
        &self,
        context: &Context,
        key: CoordinatorKey<'_>,
    ) -> Result<(NodeId, String), Failure> {
        let routes = self.core.routes();
        let count = routes.coordinators.len() as u32;
        let (resource, shard) = match key {
            CoordinatorKey::Group(id) => {
                (Resource::group(id), GroupId::new(id).map(|id| id.coordinator(count)))
            }
            CoordinatorKey::Transaction(id) => {
                (Resource::transactional_id(id), TransactionalId::new(id).map(|id| id.coordinator(count)))
            }
        };
        self.authorize(context, Operation::Describe, resource).map_err(|denied| denied.describe())?;
        let shard = shard.map_err(|error| Failure::new(Reason::InvalidArgument, error.to_string()))?;
        let unavailable = |why: &str| {
            Failure::new(Reason::CoordinatorLoading, format!("the coordinator of {resource} {why}"))
        };
        let coordinator = routes.coordinators.iter().find(|placed| Some(placed.shard) == shard);
        let (node, _) =
            coordinator.and_then(|placed| placed.leader).ok_or_else(|| unavailable("has no leader"))?;
        let address = routes.kafka_addresses.get(&node).ok_or_else(|| {
            unavailable(&format!(
                "is on node {node}, which has no Kafka listener; set listen.kafka on every node"
            ))
        })?;
        Ok((node, address.clone()))
    }

    /// Allocates an id, at epoch 0, for a producer without a transactional id. The client increments the epoch itself.
    #[crate::boxed]
    pub async fn init_kafka_producer(&self, context: &Context) -> Result<ProducerId, admin::Error> {
        self.init_producer(context, None).await.map(|(id, _)| id)
    }

    /// Waits without a time limit for the memory of a produce request. [`Permit::split`] divides it among the batches.
    #[crate::boxed]
    pub async fn admit_frame(&self, bytes: usize) -> Permit {
        let started = self.core.clock.monotonic();
        let mut permit = self.core.admission.reserve(bytes).await;
        permit.waited = self.core.clock.monotonic().since(started);
        permit
    }

    /// Like [`Broker::produce`], for a batch in Kafka's format. Waits for a busy partition until the request's timeout.
    /// Meanwhile, the caller must poll its earlier batches, which hold their permits until then.
    #[crate::boxed]
    #[expect(clippy::async_yields_async, reason = "the caller awaits the outcome separately")]
    pub async fn produce_kafka(
        &self,
        context: &Context,
        session: &KafkaSession,
        request: KafkaRequest,
        permit: Permit,
    ) -> Pending {
        let for_bytes = self.core.charge(&context.principal, Used::Produced, request.records.len() as u64);
        let for_request = self.core.charge(&context.principal, Used::Requests, 1);
        let pending = self.writer.produce_kafka(context, session, request, permit).await;
        pending.with_throttle_time(for_bytes.max(for_request))
    }
}
