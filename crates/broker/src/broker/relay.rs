//! Stores the records that the console of a node before 0.3.0 sends. Later nodes use [`crate::gateway`].

use super::Broker;
use crate::admin::Error;
use crate::forward::{Handler, RequestError, Wire, declare_request};
use crate::produce;
use bytes::Bytes;
use flotilla_types::trace::Carried;
use flotilla_types::{
    Batch, BatchHeader, Compression, Failure, Offset, PartitionId, ShardId, TimestampMs, TopicId, TopicName,
    compression, limits,
};
use serde::{Deserialize, Serialize};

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
    handle: |request, broker: &Broker| -> Produced { broker.produce_here(request).await.map_err(Error::remote) }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Produced {
    offset: Offset,
    is_duplicate: bool,
}

impl Broker {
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
