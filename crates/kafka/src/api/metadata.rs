//! Metadata: lists nodes, topics and leaders, and creates missing topics if that is enabled.
//!
//! An unreachable node stays listed for `OUTAGE_GRACE`, because librdkafka's transactional producer would otherwise block
//! (librdkafka issue 5511). The period is limited because admin clients fail if a listed node is unreachable. After a
//! graceful stop, requests that name no topic, as those of admin clients do, omit the node at once.
//!
//! In-sync replicas are queried from the leaders on demand, for at most 250 ms, and cached. Storing them in the controller
//! would cost writes during every outage, and a broadcast would cost traffic while idle. Restart automation acts on a
//! complete list, so a follower is omitted if its confirmation is missing or predates its last fault.

use crate::admin::TopicChecks;
use crate::authorized;
use crate::call::{Call, Handler, Reply};
use crate::connection_error::ConnectionError;
use crate::errors::{Code, Error, Scope};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids::{self, Endpoint};
use flotilla_broker::admin::CreateTopic;
use flotilla_broker::routes::{PartitionRoute, TopicRoute};
use flotilla_broker::{Denied, KafkaMetadata};
use flotilla_types::error::Describe;
use flotilla_types::name::KAFKA_INTERNAL_TOPICS;
use flotilla_types::{NodeId, Permission, Reason, ShardId, TopicName};
use futures::future::join_all;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{self, BrokerId, MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

pub(super) const LAYOUT: &[Field] = &[
    field("topics", Structs(TOPIC)),
    field("allow_auto_topic_creation", Fixed(1)).since(4),
    field("include_cluster_authorized_operations", Fixed(1)).since(8).until(10),
    field("include_topic_authorized_operations", Fixed(1)).since(8),
];
const TOPIC: &[Field] = &[field("topic_id", Fixed(16)).since(10), field("name", Text)];

/// The number of topics that one request creates. The others are reported as unknown, and clients retry.
const CREATE_MAX: usize = 32;

/// How long an unreachable node remains in the list of brokers. librdkafka looks for a new group coordinator only after
/// a failed connection attempt, up to 10 s apart, and stops connecting to a node that is not listed.
const OUTAGE_GRACE: Duration = Duration::from_secs(30);

/// The reachable nodes that have a Kafka listener.
type Brokers = BTreeMap<NodeId, Endpoint>;
type InSync = BTreeMap<ShardId, Vec<NodeId>>;

impl Handler for MetadataRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        // Version 0 has no null array, and requests all topics with an empty one.
        let requested = self.topics.as_deref().filter(|topics| call.version > 0 || !topics.is_empty());
        match metadata(&mut call, &self, requested).await {
            Ok(response) if call.service.broker.is_isolated() && is_leaderless(&response) => {
                call.close_as_isolated()
            }
            Ok(response) => call.respond(&response),
            // An empty response would mean that all topics were deleted.
            Err(denied) => {
                call.report(Scope::Metadata.error(&denied));
                call.respond_with(Err(ConnectionError::Unavailable(denied.to_string())))
            }
        }
    }
}

/// An isolated node may still lead partitions that have no other replica.
fn is_leaderless(response: &MetadataResponse) -> bool {
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    !response.topics.is_empty() && partitions.all(|partition| partition.leader_id.0 < 0)
}

/// Describes the cluster and the `requested` topics, by default all.
pub(super) async fn metadata(
    call: &mut Call<'_>,
    request: &MetadataRequest,
    requested: Option<&[MetadataRequestTopic]>,
) -> Result<MetadataResponse, Denied> {
    let service = call.service;
    let (mut names, mut valid, mut invalid) = (Vec::new(), Vec::new(), Vec::new());
    let mut seen = HashSet::new();
    for topic in requested.unwrap_or_default() {
        match resolve(call, topic) {
            Ok(name) if seen.insert(name.clone()) => {
                names.push(name);
                valid.push(topic);
            }
            Ok(_) => {}
            Err(error) => invalid.push(failed(call, topic, error)),
        }
    }
    let mut found = service.broker.kafka_metadata(&call.context, requested.map(|_| names.as_slice())).await?;
    if service.options.auto_create_topics && request.allow_auto_topic_creation {
        create_missing(call, &names, &valid, &mut found).await;
    }
    let in_sync = service.broker.in_sync_replicas(&found).await;
    let (routes, own) = (&found.routes, service.broker.node());
    let online = routes.nodes.iter().filter(|(id, node)| node.online || **id == own);
    // Clients reject a response without brokers.
    let has_others = online.clone().any(|(id, _)| !found.stopped.contains(id));
    let has_stopped = |id: &NodeId| has_others && found.stopped.contains(id);
    let online = online.filter(|(id, _)| !has_stopped(id));
    let brokers: Brokers =
        online.filter_map(|(id, _)| Some((*id, Endpoint::find(routes, *id, call.listener)?))).collect();
    let mut response = MetadataResponse::default();
    for (index, topic) in found.topics.into_iter().enumerate() {
        match topic {
            Ok(topic) => response.topics.push(describe_topic(call, request, &topic, &brokers, &in_sync)),
            Err(failure) => {
                response.topics.push(failed(call, valid[index], Scope::Metadata.failure(failure)));
            }
        }
    }
    response.topics.extend(invalid);
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = authorized::cluster(call);
    }
    // Every node forwards requests to the controller.
    let controller = routes.controller.map(|(node, _)| node).filter(|node| brokers.contains_key(node));
    // An isolated node cannot know that the others are down, and its clients need their addresses.
    let is_isolated = service.broker.is_isolated();
    let is_recent =
        |id: &NodeId| is_isolated || found.silences.get(id).is_none_or(|silence| *silence < OUTAGE_GRACE);
    // Producers, which need the grace period, name their topics. Admin clients that query every broker name none.
    let has_grace = |id: &NodeId| is_recent(id) && !(names.is_empty() && has_stopped(id));
    let listed = routes.nodes.keys().copied().filter(|id| brokers.contains_key(id) || has_grace(id));
    let listed = listed.filter_map(|id| Endpoint::find(routes, id, call.listener)).map(|node| {
        MetadataResponseBroker::default()
            .with_node_id(node.id)
            .with_host(node.host)
            .with_port(node.port)
            .with_rack(node.rack)
    });
    Ok(response
        .with_throttle_time_ms(call.throttle_ms())
        .with_cluster_id(Some(StrBytes::from_string(service.broker.cluster().to_string())))
        .with_controller_id(ids::broker_id(controller.unwrap_or(own)))
        .with_brokers(listed.collect()))
}

fn resolve(call: &Call<'_>, topic: &MetadataRequestTopic) -> Result<TopicName, Error> {
    match &topic.name {
        Some(name) if topic.topic_id.is_nil() => {
            TopicName::new(name).map_err(|error| Error::new(Code::InvalidTopicException, error.to_string()))
        }
        _ if call.version < 12 => {
            Err(Error::new(Code::InvalidRequest, "topic ids require version 12 of Metadata"))
        }
        _ => ids::find_topic(&call.service.broker.routes(), topic.topic_id).map(|(name, _)| name),
    }
}

/// Creates the unknown topics that were requested by name, and replaces their results.
async fn create_missing(
    call: &Call<'_>,
    names: &[TopicName],
    requested: &[&MetadataRequestTopic],
    found: &mut KafkaMetadata,
) {
    let broker = &call.service.broker;
    let (mut creations, mut checks) = (Vec::new(), TopicChecks::new("create_topic"));
    for ((name, topic), result) in names.iter().zip(requested).zip(&mut found.topics) {
        let is_unknown = matches!(result, Err(failure) if failure.reason == Reason::UnknownTopicOrPartition);
        if !is_unknown
            || KAFKA_INTERNAL_TOPICS.contains(&name.as_str())
            || !topic.topic_id.is_nil()
            || creations.len() == CREATE_MAX
        {
            continue;
        }
        if let Err(denied) = checks.authorize(call, Permission::Create, name) {
            *result = Err(denied.describe());
            continue;
        }
        let create = CreateTopic {
            name: name.clone(),
            partition_count: 0,
            replication_factor: 0,
            config: Default::default(),
            labels: BTreeMap::new(),
            validate_only: false,
        };
        creations.push(async move {
            let created = broker.create_topic(&call.context, create).await;
            // Another client may have created it first.
            if let Some(route) = broker.routes().topics.get(name) {
                *result = Ok(route.clone());
            } else if let Err(error) = created {
                *result = Err(error.describe());
            }
        });
    }
    join_all(creations).await;
}

/// Echoes the request, so that it does not reveal the name of a topic that the caller may not describe.
fn failed(call: &mut Call<'_>, topic: &MetadataRequestTopic, error: Error) -> MetadataResponseTopic {
    let name = topic.name.clone().or_else(|| (call.version < 12).then(messages::TopicName::default));
    MetadataResponseTopic::default()
        .with_name(name)
        .with_topic_id(topic.topic_id)
        .with_error_code(call.report(error))
}

fn describe_topic(
    call: &Call<'_>,
    request: &MetadataRequest,
    topic: &TopicRoute,
    brokers: &Brokers,
    in_sync: &InSync,
) -> MetadataResponseTopic {
    let partitions =
        (0..).zip(&topic.partitions).map(|(index, route)| describe_partition(index, route, brokers, in_sync));
    let mut described = MetadataResponseTopic::default()
        .with_name(Some(ids::topic_name(&topic.name)))
        .with_topic_id(ids::topic_uuid(call.service.broker.cluster(), topic.id))
        .with_partitions(partitions.collect());
    if request.include_topic_authorized_operations {
        described.topic_authorized_operations = authorized::topic(call, topic.name.as_str());
    }
    described
}

fn describe_partition(
    index: i32,
    route: &PartitionRoute,
    brokers: &Brokers,
    in_sync: &InSync,
) -> MetadataResponsePartition {
    let mut partition = MetadataResponsePartition::default().with_partition_index(index);
    let leader = route.leader.filter(|(node, _)| brokers.contains_key(node));
    // During a move, the leader may not be among the target replicas.
    let leaving = leader.map(|(node, _)| node).filter(|node| !route.replicas.contains(node));
    let in_sync = leader.and(in_sync.get(&route.shard));
    for node in route.replicas.iter().copied().chain(leaving) {
        partition.replica_nodes.push(ids::broker_id(node));
        if !brokers.contains_key(&node) {
            partition.offline_replicas.push(ids::broker_id(node));
        } else if in_sync.is_some_and(|nodes| nodes.contains(&node)) {
            partition.isr_nodes.push(ids::broker_id(node));
        }
    }
    match leader {
        Some((node, term)) => {
            partition.with_leader_id(ids::broker_id(node)).with_leader_epoch(ids::epoch(term))
        }
        None => partition.with_leader_id(BrokerId(-1)).with_error_code(Code::LeaderNotAvailable.code()),
    }
}
