//! Produce: proposes each batch in request order, and responds when all outcomes are known.

use crate::call::{Call, Handler, Reply, Response};
use crate::connection_error::ConnectionError;
use crate::errors::{self, Code, Error};
use crate::guard::Kind::{Blob, Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids::{self, Endpoint};
use crate::output::Output;
use crate::transactions;
use bytes::Bytes;
use flotilla_broker::Broker;
use flotilla_broker::produce::{self, Answer, KafkaRequest, Pending, Permit, ProduceTrace};
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

pub(super) const LAYOUT: &[Field] = &[
    field("transactional_id", Text),
    field("acks", Fixed(2)),
    field("timeout_ms", Fixed(4)),
    field("topic_data", Structs(TOPIC)),
];
const TOPIC: &[Field] = &[field("name", Text), field("partition_data", Structs(PARTITION))];
const PARTITION: &[Field] = &[field("index", Fixed(4)), field("records", Blob)];

/// The limit on `record_errors` in one response.
const RECORD_ERRORS_MAX: usize = 1000;
/// The timeout of a batch whose request has used up its own. The broker would replace zero with its default.
const TIMEOUT_MIN: Duration = Duration::from_millis(100);

/// A batch whose outcome is not in the response yet.
struct Proposal {
    /// The position of its topic in the request.
    topic: usize,
    partition: i32,
    result: Result<Pending, Error>,
}

impl Handler for ProduceRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let service = call.service;
        let mut permit = service.broker.admit_frame(call.frame_bytes).await;
        // As in Kafka, the request's timeout does not apply with acks=0.
        let timeout = if self.acks != 0 && self.timeout_ms > 0 {
            ids::millis(self.timeout_ms)
        } else {
            service.broker.settings().produce_timeout
        };
        let deadline = service.clock.monotonic().plus(timeout);
        let mut builder = ResponseBuilder {
            broker: Arc::clone(&service.broker),
            version: call.version,
            listener: Arc::clone(call.listener),
            proposals: VecDeque::new(),
            response: ProduceResponse::default(),
            error: None,
            record_errors_left: RECORD_ERRORS_MAX,
        };
        for (position, topic) in self.topic_data.iter().enumerate() {
            builder.response.responses.push(TopicProduceResponse::default().with_name(topic.name.clone()));
            for data in &topic.partition_data {
                let left = deadline.since(service.clock.monotonic()).max(TIMEOUT_MIN).min(timeout);
                // Earlier batches must release their permits while this one waits, or requests could deadlock.
                let collect = async {
                    builder.collect_outcomes().await;
                    std::future::pending().await
                };
                let result = tokio::select! {
                    biased;
                    result = propose(&mut call, &self, &topic.name, data, &mut permit, left) => result,
                    never = collect => never,
                };
                builder.proposals.push_back(Proposal { topic: position, partition: data.index, result });
            }
        }
        builder.response.throttle_time_ms = call.throttle_ms();
        call.respond_later(builder.complete(self.acks))
    }
}

async fn propose(
    call: &mut Call<'_>,
    request: &ProduceRequest,
    topic: &str,
    data: &PartitionProduceData,
    permit: &mut Permit,
    timeout: Duration,
) -> Result<Pending, Error> {
    if !(-1..=1).contains(&request.acks) {
        return Err(Error::new(
            Code::InvalidRequiredAcks,
            format!("acks is {}, but must be -1, 0 or 1", request.acks),
        ));
    }
    let (topic, partition) = (ids::topic(topic)?, ids::partition(data.index)?);
    let mut records = data.records.clone().unwrap_or_default();
    // A slice would keep the whole frame in the tail cache, which accounts only for the batch.
    if records.len() < call.frame_bytes - call.frame_bytes / 8 {
        records = Bytes::copy_from_slice(&records);
    }
    let permit = permit.split(records.len());
    let client_id = Some(Arc::clone(call.client_id));
    // The broker rejects a transactional batch without an id, and ignores the id for other batches.
    let transactional_id =
        request.transactional_id.as_ref().and_then(|id| transactions::transactional_id(id).ok());
    let batch = KafkaRequest {
        topic,
        partition,
        records,
        timeout,
        client_id,
        transactional_id,
        waits_for_all: request.acks == -1,
    };
    let pending = call.service.broker.produce_kafka(&call.context, call.session, batch, permit).await;
    call.throttle = call.throttle.max(pending.throttle_time());
    Ok(pending)
}

/// Collects the outcomes of a request's batches.
struct ResponseBuilder {
    broker: Arc<Broker>,
    version: i16,
    listener: Arc<str>,
    proposals: VecDeque<Proposal>,
    response: ProduceResponse,
    error: Option<Error>,
    record_errors_left: usize,
}

impl ResponseBuilder {
    /// Moves the outcomes of all proposals into the response. It is safe to cancel.
    async fn collect_outcomes(&mut self) {
        while let Some(proposal) = self.proposals.front_mut() {
            let (topic, index) = (proposal.topic, proposal.partition);
            let partition = match &mut proposal.result {
                Ok(pending) => {
                    let outcome = (&mut *pending).await;
                    let trace = pending.take_trace();
                    let time = outcome.as_ref().ok().and_then(|answer| pending.log_append_time(answer));
                    self.outcome(outcome, trace.as_deref()).with_log_append_time_ms(time.unwrap_or(-1))
                }
                Err(error) => {
                    let error = error.clone();
                    self.failed(error)
                }
            };
            self.proposals.pop_front();
            self.response.responses[topic].partition_responses.push(partition.with_index(index));
        }
    }

    async fn complete(mut self, acks: i16) -> Response {
        self.collect_outcomes().await;
        let body = match (acks, &self.error) {
            (0, None) => Ok(None),
            (0, Some(error)) => Err(ConnectionError::Unacknowledged(error.failure.message.clone())),
            _ => Output::encoded(&self.response, self.version).map(Some),
        };
        Response { body, error: self.error }
    }

    fn outcome(
        &mut self,
        outcome: Result<Answer, produce::Error>,
        trace: Option<&ProduceTrace>,
    ) -> PartitionProduceResponse {
        let outcome = outcome.map_err(|error| (transactions::batch_error(&error), error.record_errors()));
        if let Some(trace) = trace {
            self.broker.record_produce_span(trace, outcome.as_ref().map_err(|(error, _)| &*error.failure));
        }
        match outcome {
            Ok(appended) => PartitionProduceResponse::default()
                .with_base_offset(appended.base_offset.get() as i64)
                .with_log_start_offset(appended.log_start.get() as i64),
            Err((error, mut records)) => {
                records.truncate(self.record_errors_left);
                self.record_errors_left -= records.len();
                let records = records.iter().map(|record| {
                    BatchIndexAndErrorMessage::default()
                        .with_batch_index(record.index as i32)
                        .with_batch_index_error_message(Some(errors::message(&record.failure)))
                });
                self.failed(error).with_record_errors(records.collect())
            }
        }
    }

    fn failed(&mut self, error: Error) -> PartitionProduceResponse {
        let error = error.downgrade_if(self.version < 4);
        let mut partition = PartitionProduceResponse::default()
            .with_error_code(error.code.code())
            .with_base_offset(-1)
            .with_error_message(Some(errors::message(&error.failure)));
        if self.version >= 10
            && let Some((leader, epoch)) = Endpoint::redirect(&self.broker.routes(), &error, &self.listener)
        {
            partition.current_leader.leader_id = leader.id;
            partition.current_leader.leader_epoch = epoch;
            if self.response.node_endpoints.iter().all(|known| known.node_id != leader.id) {
                let endpoint = NodeEndpoint::default().with_node_id(leader.id).with_host(leader.host);
                self.response.node_endpoints.push(endpoint.with_port(leader.port).with_rack(leader.rack));
            }
        }
        self.error.get_or_insert(error);
        partition
    }
}
