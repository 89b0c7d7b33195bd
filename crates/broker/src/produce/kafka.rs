//! Parses a batch in Kafka's format, and passes it to the produce path that both APIs share.

use super::{Error, KafkaSession, Pending, Permit, Request, Writer};
use crate::context::Context;
use bytes::Bytes;
use flotilla_types::record::kafka;
use flotilla_types::trace::Carried;
use flotilla_types::{Batch, Failure, Operation, PartitionId, ProducerEpoch, Reason, Resource, TopicName};
use std::sync::Arc;
use std::time::Duration;

/// One partition of a Kafka Produce request.
#[derive(Clone, Debug)]
pub struct KafkaRequest {
    /// The topic.
    pub topic: TopicName,
    /// The partition.
    pub partition: PartitionId,
    /// Exactly one record batch, as sent.
    pub records: Bytes,
    /// How long to wait for the outcome. Zero selects the node's default.
    pub timeout: Duration,
    /// The client id of the request header, for traces.
    pub client_id: Option<Arc<str>>,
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
        let KafkaRequest { topic, partition, records, timeout, client_id } = request;
        trace.set_kafka(&topic, partition, client_id);
        let batch = match parse(&records) {
            Ok(batch) => batch,
            Err(error) => {
                self.metrics.produce_requests.inc();
                let denied =
                    self.permit(context, [(Operation::Write, Resource::topic(topic.as_str()))]).err();
                return self.reject(denied.map_or(error, Error::Denied)).with_trace(trace);
            }
        };
        let tracked = session.track(&topic, partition, &batch.header);
        let any_sequence = tracked.as_ref().is_some_and(|batch| batch.is_oldest);
        let request = Request {
            has_checksum: false,
            timeout,
            trace: Some(trace),
            ..Request::new(topic, partition, batch)
        };
        self.submit(context, request, permit, any_sequence).await.with_tracked(tracked)
    }
}

fn parse(records: &Bytes) -> Result<Batch, Error> {
    let mut batch = kafka::parse(records)?;
    if batch.header.transactional {
        let message = "the Kafka listener does not support transactions; remove transactional.id";
        return Err(Error::Transaction(Box::new(Failure::new(Reason::InvalidTxnState, message))));
    }
    if let Some(stamp) = &mut batch.header.producer {
        // Kafka's epoch is the upper half of the stored one, which is also incremented by each transaction.
        stamp.epoch = ProducerEpoch(stamp.epoch.get() << 32);
    }
    Ok(batch)
}

#[cfg(test)]
mod tests;
