//! Fetch: a long poll over the partitions of a request, or of its session.

mod response;

use crate::call::{Call, Handler, Reply};
use crate::errors::{Error, Scope};
use crate::guard::Kind::{Array, Fixed, Struct, Structs, Text};
use crate::guard::{Field, field};
use crate::ids::{self, Endpoint};
use flotilla_broker::fetch::{self, FetchedPartition};
use flotilla_types::{NodeId, Offset, Permission, TopicId, TopicName};
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use std::time::Duration;

pub(super) const LAYOUT: &[Field] = &[
    field("replica_id", Fixed(4)).until(14),
    field("max_wait_ms", Fixed(4)),
    field("min_bytes", Fixed(4)),
    field("max_bytes", Fixed(4)),
    field("isolation_level", Fixed(1)),
    field("session_id", Fixed(4)).since(7),
    field("session_epoch", Fixed(4)).since(7),
    field("topics", Structs(TOPIC)),
    field("forgotten_topics_data", Structs(FORGOTTEN_TOPIC)).since(7),
    field("rack_id", Text).since(11),
    field("cluster_id", Text).since(12).tagged(0),
    field("replica_state", Struct(REPLICA_STATE)).since(15).tagged(1),
];
const TOPIC: &[Field] = &[
    field("topic", Text).until(12),
    field("topic_id", Fixed(16)).since(13),
    field("partitions", Structs(PARTITION)),
];
const PARTITION: &[Field] = &[
    field("partition", Fixed(4)),
    field("current_leader_epoch", Fixed(4)).since(9),
    field("fetch_offset", Fixed(8)),
    field("last_fetched_epoch", Fixed(4)).since(12),
    field("log_start_offset", Fixed(8)).since(5),
    field("partition_max_bytes", Fixed(4)),
];
const FORGOTTEN_TOPIC: &[Field] = &[
    field("topic", Text).until(12),
    field("topic_id", Fixed(16)).since(13),
    field("partitions", Array(&Fixed(4))),
];
const REPLICA_STATE: &[Field] = &[field("replica_id", Fixed(4)), field("replica_epoch", Fixed(8))];

/// The limit on the records that a waiting fetch holds, and on the size of a request that may wait.
const WAITING_MAX_BYTES: usize = 1 << 20;

/// One result per partition, in request order.
type Results = Vec<Result<FetchedPartition, Error>>;

impl Handler for FetchRequest {
    async fn handle(mut self, mut call: Call<'_>) -> Reply {
        let session = match call.fetch_session.open(&mut self, &call.context.principal, call.version >= 13) {
            Ok(session) => session,
            Err(error) => {
                let response = FetchResponse::default().with_throttle_time_ms(call.throttle_ms());
                let response = response.with_error_code(call.report(error));
                return call.respond(&response);
            }
        };
        let mut results = tokio::select! {
            biased;
            results = read(&call, &self, call.frame_bytes <= WAITING_MAX_BYTES) => results,
            () = call.closing() => read(&call, &self, false).await,
        };
        let throttle = call.service.broker.charge_fetch(&call.context, results.iter().flatten());
        call.throttle = call.throttle.max(throttle);
        let session_id = session.as_ref().map_or(0, |session| session.id);
        if let Some(mut session) = session {
            results = session.partitions.retain_changed(&mut self.topics, results);
            call.fetch_session.store(session);
        }
        let body = response::encode(&mut call, session_id, &self.topics, results)
            .map(|output| output.with_records(call.service));
        call.respond_with(body)
    }
}

async fn read(call: &Call<'_>, request: &FetchRequest, may_wait: bool) -> Results {
    let service = call.service;
    let isolation = authorize_follower(call, request).and(ids::isolation(request.isolation_level));
    let count: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    let (mut partitions, mut checks) = (Vec::with_capacity(count), Vec::with_capacity(count));
    for topic in &request.topics {
        let resolved = if call.version >= 13 {
            ids::find_topic(&service.broker.routes(), topic.topic_id).map(|(name, id)| (name, Some(id)))
        } else {
            ids::topic(&topic.topic).map(|name| (name, None))
        };
        let resolved = isolation.clone().and(resolved);
        for partition in &topic.partitions {
            let converted = resolved.clone().and_then(|(name, id)| convert(name, id, partition));
            checks.push(converted.map(|converted| partitions.push(converted)));
        }
    }
    let may_wait = may_wait && request.min_bytes > 0 && partitions.len() == checks.len();
    let request = fetch::Request {
        partitions,
        min_bytes: size(request.min_bytes).min(WAITING_MAX_BYTES),
        max_bytes: size(request.max_bytes),
        max_wait: if may_wait { ids::millis(request.max_wait_ms) } else { Duration::ZERO },
        isolation: isolation.unwrap_or_default(),
        sparse: true,
        filter: None,
        max_records: None,
        local_nodes: local_nodes(call, request),
    };
    let fetched = service.broker.fetch_kafka(&call.context, request).await;
    // A redirect to the leader replaces its error.
    Scope::Read.merge(checks, fetched, |partition| {
        if partition.preferred_replica.is_some() { None } else { partition.error.take() }
    })
}

/// The nodes in the consumer's rack that have its listener (KIP-392).
fn local_nodes(call: &Call<'_>, request: &FetchRequest) -> Vec<NodeId> {
    let (broker, options) = (&call.service.broker, &call.service.options);
    let routes = broker.routes();
    let mut nodes = fetch::nodes_in_rack(&routes, &request.rack_id);
    // Without the setting, this node still serves the consumers that other leaders redirect to it.
    nodes.retain(|node| {
        *node == broker.node()
            || (options.follower_reads && Endpoint::find(&routes, *node, call.listener).is_some())
    });
    nodes
}

/// A fetch with a replica id is served like a consumer's, but Kafka reserves it for brokers.
fn authorize_follower(call: &Call<'_>, request: &FetchRequest) -> Result<(), Error> {
    if request.replica_id.0.max(request.replica_state.replica_id.0) < 0 {
        return Ok(());
    }
    let permitted = call.service.broker.authorize_unless_native(&call.context, Permission::ClusterAction);
    permitted.map_err(|denied| Scope::Read.error(&denied))
}

fn convert(
    topic: TopicName,
    topic_id: Option<TopicId>,
    partition: &FetchPartition,
) -> Result<fetch::FetchPartition, Error> {
    Ok(fetch::FetchPartition {
        topic,
        partition: ids::partition(partition.partition)?,
        topic_id,
        // The leader reports a negative offset as out of range.
        offset: Offset(u64::try_from(partition.fetch_offset).unwrap_or(u64::MAX)),
        leader_epoch: ids::term(partition.current_leader_epoch),
        // Consumers detect divergence with OffsetForLeaderEpoch.
        last_fetched_epoch: None,
        max_bytes: size(partition.partition_max_bytes),
    })
}

/// The broker would replace 0 with its default.
fn size(bytes: i32) -> usize {
    bytes.max(1) as usize
}
