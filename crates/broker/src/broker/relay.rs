//! Produces one record through any node, for callers that cannot connect to the partition's leader.
//!
//! The receiving node authorizes the request and charges the quota. The leader checks it like any other batch. There is no
//! producer sequence, so it is retried only after a redirect.

use super::Broker;
use crate::access::quotas::Used;
use crate::admin::Error;
use crate::context::Context;
use crate::core::Core;
use crate::core::control::{ShardLeader, find_topic};
use crate::forward::{Component, Handler, Leader, RequestError, Retry, Wire, declare_request};
use crate::produce::{self, NewRecord, Sent};
use crate::routes::TopicRoute;
use bytes::Bytes;
use flotilla_types::error::Describe;
use flotilla_types::trace::{Carried, Origin, SpanKind};
use flotilla_types::{
    Batch, BatchHeader, Compression, Failure, NodeId, Offset, PartitionId, Reason, ShardId, TimestampMs,
    TopicId, TopicName, compression, limits,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A longer throttle time fails the request, which would otherwise reach its deadline with an unknown outcome.
const THROTTLE_MAX: Duration = Duration::from_secs(2);

pub(super) const HANDLERS: &[Handler<Broker>] = &[Handler::of::<ProduceRecord>()];

declare_request! {
    struct ProduceRecord {
        shard: ShardId,
        topic: TopicName,
        topic_id: TopicId,
        partition: PartitionId,
        timestamp: TimestampMs,
        schema_id: Option<i32>,
        /// An uncompressed batch with one record.
        #[serde(with = "crate::forward::as_text")]
        body: Bytes,
        /// Empty if the record is not traced.
        traceparent: String,
    }
    wire: Wire::new("ProduceRecord", "Produced"),
    leader: PartitionLeader = |request| PartitionLeader(ShardLeader(request.shard)),
    retry: |_| Retry::Never,
    handle: |request, broker: &Broker| -> Produced { broker.produce_here(request).await.map_err(Error::remote) }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Produced {
    offset: Offset,
    is_duplicate: bool,
}

pub(crate) struct PartitionLeader(ShardLeader);

impl Leader<Broker> for PartitionLeader {
    fn find(&self, broker: &Broker) -> Result<Option<NodeId>, Error> {
        self.0.find(&*broker.core)
    }

    fn no_leader(&self, last: Option<Error>) -> Error {
        Leader::<Core>::no_leader(&self.0, last)
    }
}

impl Broker {
    pub(super) async fn relay(
        &self,
        context: &Context,
        name: &TopicName,
        record: &NewRecord,
    ) -> Result<Sent, Error> {
        let core = &self.core;
        core.serving().map_err(Error::quarantined)?;
        let routes = core.routes();
        let topic = find_topic(&routes, name)?;
        let partition = self.select_partition(topic, record)?;
        let (started, begun) = (core.clock.monotonic(), core.tracer.begin_as(record.parent(), Origin::Event));
        let trace = begun.map(|begun| begun.place.context);
        let timestamp = core.clock.wall();
        let body = record
            .to_body(trace, timestamp, flotilla_types::limits::RECORD_MAX_BYTES)
            .map_err(|error| Error::remote(produce::Error::Body(error).describe()))?;
        core.require_quota(&context.principal, Used::Produced, THROTTLE_MAX).await.map_err(Error::remote)?;
        core.charge(&context.principal, Used::Produced, body.len() as u64);
        let request = ProduceRecord {
            shard: topic.partitions[partition.get() as usize].shard,
            topic: name.clone(),
            topic_id: topic.id,
            partition,
            timestamp,
            schema_id: record.schema_id,
            body,
            traceparent: trace.map(|trace| trace.to_string()).unwrap_or_default(),
        };
        let result = self.call_for(context, request).await.map_err(|error| {
            if !error.needs_upgrade() {
                return error;
            }
            let message = format!(
                "the leader of {name}/{partition} needs an upgrade to accept records from other nodes"
            );
            Error::remote(Failure::new(Reason::UnsupportedVersion, message))
        });
        if let Some(begun) = begun {
            let span = core
                .span(
                    format!("send {name}"),
                    SpanKind::Producer,
                    begun.place,
                    (started, core.clock.monotonic()),
                )
                .with("messaging.destination.name", name.to_string())
                .with("messaging.destination.partition.id", partition.to_string());
            core.tracer.record(match result.as_ref().map_err(Error::describe) {
                Ok(produced) => span.with("messaging.flotilla.offset", produced.offset.get()),
                Err(failure) => span.failed(failure.reason.name(), failure.message),
            });
        }
        let Produced { offset, is_duplicate } = result?;
        Ok(Sent { partition, offset, is_duplicate, trace: trace.map(|context| context.trace) })
    }

    /// Without a key or a message ID, a partition that has a leader is preferred.
    fn select_partition(&self, topic: &TopicRoute, record: &NewRecord) -> Result<PartitionId, Error> {
        let count = topic.partitions.len() as u32;
        match record.partition.or_else(|| record.hashed_partition(count)) {
            Some(partition) if partition.get() < count => Ok(partition),
            Some(partition) => {
                Err(Error::invalid("partition", partition.get(), format!("expected 0 to {}", count - 1)))
            }
            None => {
                let first = (self.core.random.bits() % u64::from(count)) as u32;
                let has_leader =
                    |number: &u32| !self.admin.is_leaderless(&topic.partitions[*number as usize]);
                Ok(PartitionId((first..count).chain(0..first).find(has_leader).unwrap_or(first)))
            }
        }
    }

    async fn produce_here(&self, request: ProduceRecord) -> Result<Produced, Failure> {
        let ProduceRecord { topic, topic_id, partition, timestamp, schema_id, mut body, traceparent, .. } =
            request;
        let trace = self.writer.start_trace(Carried::read(traceparent.as_bytes()), None);
        let mut header = BatchHeader { base_timestamp: timestamp, schema_id, ..BatchHeader::new(1) };
        // The limit applies after compression, so the original of a resent record can be larger.
        let limit = self.core.routes().topics.get(&topic).map(|topic| topic.resolved.max_batch_bytes);
        if limit.is_some_and(|limit| body.len() > limits::largest_body(limit)) {
            header.compression = Compression::Lz4;
            body = compression::compress(Compression::Lz4, &body).into();
        }
        let request = produce::Request {
            topic_id: Some(topic_id),
            has_checksum: false,
            trace: Some(trace),
            ..produce::Request::new(topic, partition, Batch { header, body })
        };
        let result = self.gateway.append_authorized(request).await.map_err(|rejected| rejected.failure);
        result.map(|response| Produced { offset: response.base_offset, is_duplicate: response.duplicate })
    }
}

#[cfg(test)]
mod tests;
