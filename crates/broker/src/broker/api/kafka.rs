//! Calls for the Kafka protocol, which authorizes and fails each item of a request separately.

use crate::access::Denied;
use crate::admin;
use crate::broker::Broker;
use crate::broker::audit::Audit;
use crate::broker::needs::topic;
use crate::context::Context;
use crate::forward::RequestError;
use crate::produce::{KafkaRequest, KafkaSession, Pending, Permit};
use crate::routes::{PartitionRoute, RouteError, Routes, TopicRoute, Topics};
use flotilla_types::error::Describe;
use flotilla_types::{
    Failure, FeatureLevel, GroupId, NodeId, Permission, Principal, ProducerId, Reason, Resource,
    ResourceClass, ShardId, TopicName, TransactionalId,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The result of [`Broker::kafka_metadata`].
#[derive(Clone, Debug)]
pub struct KafkaMetadata {
    /// The routing table without any topics, because the caller may not describe all of them.
    pub routes: Routes,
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

impl<'a> CoordinatorKey<'a> {
    fn resource(self) -> Resource<'a> {
        match self {
            Self::Group(id) => Resource::group(id),
            Self::Transaction(id) => Resource::transactional_id(id),
        }
    }
}

#[crate::operations]
impl Broker {
    /// Registers the `host:port` of this node's Kafka listener in the background, followed by `,name=host:port` for each
    /// named listener. Call it at every startup, with `None` if the listener is disabled.
    #[exempt("it concerns this node, not a caller")]
    pub fn advertise_kafka(&self, address: Option<String>) {
        self.membership.advertise_kafka(address);
    }

    /// Fails until this node's Kafka address is registered.
    #[exempt("it concerns this node, not a caller")]
    pub fn kafka_ready(&self) -> Result<(), Failure> {
        self.core.serving().map_err(|why| admin::Error::quarantined(why).describe())?;
        if self.membership.is_kafka_registered() {
            return Ok(());
        }
        let message = "the Kafka address of this node is not registered with the controller yet";
        Err(Failure::new(Reason::LeaderNotAvailable, message))
    }

    /// Whether the cluster has reached a feature level.
    #[exempt("it concerns this node, not a caller")]
    pub fn has_level(&self, level: FeatureLevel) -> bool {
        self.core.has_level(level)
    }

    /// Authorizes one item of a request.
    #[exempt("it only evaluates the caller's own access")]
    pub fn authorize(
        &self,
        context: &Context,
        permission: Permission,
        resource: Resource<'_>,
    ) -> Result<(), Denied> {
        self.core.permit(context, [(permission, resource)])
    }

    /// Like [`Broker::authorize`], before a change. A denial appears in the audit log as `call`.
    #[exempt("it only evaluates the caller's own access")]
    pub fn authorize_change(
        &self,
        context: &Context,
        call: &'static str,
        permission: Permission,
        resource: Resource<'_>,
    ) -> Result<(), Denied> {
        self.authorize(context, permission, resource).inspect_err(|denied| {
            let audit = Audit::new(context, call);
            audit.set_resources(&[(permission, resource)]);
            audit.fail(denied);
        })
    }

    /// Like [`Broker::authorize`], for a permission on the cluster that only Kafka has. No native operation stands for it,
    /// so a principal with native ACLs needs none.
    #[exempt("it only evaluates the caller's own access")]
    pub fn authorize_unless_native(&self, context: &Context, permission: Permission) -> Result<(), Denied> {
        let is_native = matches!(&context.principal, Principal::Named(name) if self.core.routes().acls_of(name).has_native());
        if is_native && !self.core.is_denied(context, permission, &Resource::CLUSTER) {
            return Ok(());
        }
        self.authorize(context, permission, Resource::CLUSTER)
    }

    /// Like [`Broker::may`], but `kafka:create` on the cluster does not count as a permission on a topic.
    #[exempt("it only evaluates the caller's own access")]
    pub fn may_directly(&self, context: &Context, permission: Permission, resource: Resource<'_>) -> bool {
        let is_direct = match &context.principal {
            Principal::Named(name) if permission == Permission::Create => {
                let routes = self.core.routes();
                let mut acls = routes.acls_of(name).allowing(permission, resource);
                acls.any(|acl| acl.covers_everything() || acl.resource.class() == resource.class())
            }
            _ => true,
        };
        is_direct && self.core.may(context, permission, &resource)
    }

    /// The permission to require where native operations need another one than Kafka's.
    #[exempt("it only evaluates the caller's own access")]
    pub fn native_or_kafka(
        &self,
        context: &Context,
        native: Permission,
        kafka: Permission,
        resource: Resource<'_>,
    ) -> Permission {
        let Principal::Named(name) = &context.principal else { return native };
        if self.core.routes().acls_of(name).allows_natively(native, resource) { native } else { kafka }
    }

    /// Looks up topics, or all that the caller may describe if `requested` is `None`. Catches up with the controller
    /// before it reports a topic as unknown, because the topic may have just been created through another node.
    #[gate(list, each = "describe on each topic")]
    pub async fn kafka_metadata(
        &self,
        context: &Context,
        requested: Option<&[TopicName]>,
    ) -> Result<KafkaMetadata, Denied> {
        let known = self.core.serving_routes().map_err(|_| Denied::NotReady)?;
        let permit = |name: &TopicName| self.core.permit(context, [topic(Permission::Describe, name)]);
        let is_missing = |name: &TopicName| !known.topics.contains_key(name) && permit(name).is_ok();
        let has_missing = requested.unwrap_or_default().iter().any(is_missing);
        let catch_up_error = if has_missing { self.core.freshen().await.err() } else { None };
        self.await_new_topics(context, requested.unwrap_or_default()).await;
        let routes = self.core.routes();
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
            None => self.core.visible(context, &routes).topics.values().cloned().map(Ok).collect(),
        };
        Ok(KafkaMetadata {
            routes: Routes { topics: Topics::default(), ..Routes::clone(&routes) },
            topics,
            silences: self.core.silences(),
            stopped: self.core.stopped_nodes(),
        })
    }

    /// The in-sync replicas of the partitions in `metadata` that have a leader. Waits briefly for the leaders' responses.
    #[exempt("it completes the response of `kafka_metadata`")]
    pub async fn in_sync_replicas(&self, metadata: &KafkaMetadata) -> BTreeMap<ShardId, Vec<NodeId>> {
        let partitions: Vec<&PartitionRoute> =
            metadata.topics.iter().flatten().flat_map(|topic| &topic.partitions).collect();
        self.core.in_sync_replicas(&partitions).await
    }

    /// Returns the leader of a coordinator and its Kafka address. Requires `describe` on the key.
    #[gate(needs = [(Permission::Describe, key.resource())])]
    pub fn find_coordinator(
        &self,
        context: &Context,
        key: CoordinatorKey<'_>,
    ) -> Result<(NodeId, String), Failure> {
        let routes = self.core.routes();
        let count = routes.coordinators.len() as u32;
        let shard = match key {
            CoordinatorKey::Group(id) => GroupId::new(id).map(|id| id.coordinator(count)),
            CoordinatorKey::Transaction(id) => TransactionalId::new(id).map(|id| id.coordinator(count)),
        };
        let shard = shard.map_err(|error| Failure::new(Reason::InvalidArgument, error.to_string()))?;
        let unavailable = |why: &str| {
            Failure::new(Reason::CoordinatorLoading, format!("the coordinator of {} {why}", key.resource()))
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
    ///
    /// Only a deny ACL prevents it. The id grants nothing, and a refusal is fatal for a producer that starts before its ACLs.
    #[exempt("it calls `init_producer`")]
    pub async fn init_kafka_producer(&self, context: &Context) -> Result<ProducerId, admin::Error> {
        if self.core.is_denied(context, Permission::IdempotentWrite, &Resource::CLUSTER)
            && !self.core.may_any(context, Permission::Write, ResourceClass::Topic)
        {
            self.authorize(context, Permission::IdempotentWrite, Resource::CLUSTER)?;
        }
        self.init_producer(context, None).await.map(|(id, _)| id)
    }

    /// Waits without a time limit for the memory of a produce request. [`Permit::split`] divides it among the batches.
    #[exempt("it is a step of `produce_kafka`")]
    pub async fn admit_frame(&self, bytes: usize) -> Permit {
        let started = self.core.clock.monotonic();
        let mut permit = self.core.admission.reserve(bytes).await;
        permit.waited = self.core.clock.monotonic().since(started);
        permit
    }

    /// Like [`Broker::produce`], for a batch in Kafka's format. Waits for a busy partition until the request's timeout.
    /// Meanwhile, the caller must poll its earlier batches, which hold their permits until then.
    #[expect(clippy::async_yields_async, reason = "the caller awaits the outcome separately")]
    #[gate(each = "write on the topic and on the transactional id", recheck = each, quota = Produced)]
    pub async fn produce_kafka(
        &self,
        context: &Context,
        session: &KafkaSession,
        request: KafkaRequest,
        permit: Permit,
    ) -> Pending {
        let throttle_time = self.charge_batch(context, request.records.len());
        self.writer.produce_kafka(context, session, request, permit).await.with_throttle_time(throttle_time)
    }
}
