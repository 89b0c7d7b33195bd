//! Parses a batch in Kafka's format, and passes it to the produce path that both APIs share.

use super::{Error, KafkaSession, Pending, Permit, Relaxed, Request, Writer};
use crate::context::Context;
use bytes::Bytes;
use flotilla_types::record::kafka;
use flotilla_types::trace::Carried;
use flotilla_types::{
    Batch, Failure, PartitionId, ProducerEpoch, Reason, ResourceClass, TopicName, TransactionalId,
};
use std::sync::Arc;
use std::time::Duration;

/// One partition of a Kafka Produce request.
#[derive(Clone, Debug)]
pub struct KafkaRequest {
    pub topic: TopicName,
    pub partition: PartitionId,
    /// Exactly one record batch, as sent.
    pub records: Bytes,
    /// How long to wait for the outcome. Zero selects the node's default.
    pub timeout: Duration,
    /// The client id of the request header, for traces.
    pub client_id: Option<Arc<str>>,
    /// The transactional id of the request. Ignored unless the batch is transactional.
    pub transactional_id: Option<TransactionalId>,
    /// Whether the request has `acks=all`. Otherwise, a majority is enough regardless of `min.insync.replicas`.
    pub waits_for_all: bool,
}

impl Writer {
    pub async fn produce_kafka(
        self: &Arc<Self>,
        context: &Context,
        session: &KafkaSession,
        request: KafkaRequest,
        permit: Permit,
    ) -> Pending {
        let mut trace = self.start_trace(Carried::Absent, None);
        let KafkaRequest { topic, partition, records, timeout, client_id, transactional_id, waits_for_all } =
            request;
        trace.set_kafka(&topic, partition, client_id);
        let batch = match parse_kafka(&records, transactional_id.is_some()) {
            Ok(batch) => batch,
            Err(error) => {
                self.metrics.produce_requests.inc();
                let denied = self.permit(context, super::needs(&topic, None)).err();
                return self.reject(denied.map_or(error, Error::Denied)).with_trace(trace);
            }
        };
        let tracked = session.track(&topic, partition, &batch.header);
        let any_sequence = tracked.as_ref().is_some_and(|batch| batch.is_oldest);
        let request = Request {
            has_checksum: false,
            timeout,
            trace: Some(trace),
            transactional_id: transactional_id.filter(|_| batch.header.transactional),
            ..Request::new(topic, partition, batch)
        };
        self.submit(context, request, permit, Relaxed { any_sequence, majority_only: !waits_for_all })
            .await
            .with_tracked(tracked)
    }
}

fn parse_kafka(records: &Bytes, has_transactional_id: bool) -> Result<Batch, Error> {
    let mut batch = kafka::parse(records)?;
    if batch.header.transactional && !has_transactional_id {
        // As in Kafka, no ACL allows a missing id.
        let message = "the batch is transactional, but the request has no valid transactional id";
        let denied = Failure::new(Reason::PermissionDenied, message);
        return Err(Error::Transaction(Box::new(
            denied.with("resource", ResourceClass::TransactionalId.name()),
        )));
    }
    if let Some(stamp) = &mut batch.header.producer {
        stamp.epoch = ProducerEpoch::from_kafka(stamp.epoch.get() as u16);
    }
    Ok(batch)
}

#[cfg(test)]
mod tests;
