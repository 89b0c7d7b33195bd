//! `flotilla.v1.Messaging`: plain records through any node.

use super::requests::Messages;
use super::transport::frames;
use crate::grpc::call::Changes;
use crate::grpc::groups::wire::{group_id, named};
use crate::grpc::queue::wire::{filter_from_wire, optional_topic};
use crate::grpc::{Api, count};
use flotilla_broker::browse::Record;
use flotilla_broker::gateway::{Read, ReadLimits, ReadPage, Skipped, Subscribe, Update, with_keepalives};
use flotilla_broker::produce::{NewRecord, Sent};
use flotilla_proto::convert::{self, Invalid, errors};
use flotilla_proto::v1;
use flotilla_proto::v1::messaging_server::Messaging;
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, MemberId, TimestampMs, TopicName};
use futures::StreamExt;
use futures::stream::BoxStream;
use std::time::Duration;
use tonic::{Request, Response, Status, Streaming};

#[flotilla_macros::service]
impl Messaging for Api {
    async fn send(&self, request: Request<v1::SendRequest>) -> Result<Response<v1::SendResponse>, Status> {
        let propagated = Some(flotilla_otlp::propagation::extract(request.metadata().as_ref()).into());
        let (context, (destination, records)) =
            self.calls.accept("Send", request, |wire| send_from_wire(wire, self.broker.cluster_time()))?;
        let context = flotilla_broker::Context { propagated, ..context };
        let (queue, topic) = match destination {
            Destination::Topic(topic) => (None, topic),
            Destination::Queue(queue, topic) => {
                let topic = self.broker.queue_topic(&context, &queue, topic).await;
                (Some(queue), self.calls.checked("Send", &context, topic)?)
            }
        };
        let work = async {
            let sent = match &queue {
                Some(queue) => self.broker.send_jobs(&context, queue, &topic, &records).await?,
                None => self.broker.send_records(&context, &topic, &records).await?,
            };
            let warnings = self.broker.send_warnings(&context, &topic, &records).await;
            Ok::<_, flotilla_broker::admin::Error>(v1::SendResponse {
                results: sent.into_iter().map(sent_to_wire).collect(),
                warnings,
                topic: topic.to_string(),
            })
        };
        self.calls.unary("Send", &context, Changes::State, work).await
    }

    async fn read(&self, request: Request<v1::ReadRequest>) -> Result<Response<v1::ReadResponse>, Status> {
        let wait = Duration::from_millis(request.get_ref().max_wait_ms.max(0) as u64);
        let context = self.calls.context_with(&request, wait);
        let read = self.calls.checked("Read", &context, read_from_wire(request.into_inner()))?;
        let topic = read.topic.clone();
        let work =
            async { self.broker.read_records(&context, read).await.map(|page| page_to_wire(&topic, page)) };
        let response = self.calls.unary("Read", &context, Changes::Nothing, work).await?;
        Ok(frames::unary(self.broker.read_memory(), response))
    }

    type SubscribeStream = BoxStream<'static, Result<v1::SubscribeResponse, Status>>;

    async fn subscribe(
        &self,
        request: Request<Streaming<v1::SubscribeRequest>>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        const CALL: &str = "Subscribe";
        let (api, context, mut requests) =
            (self.clone(), self.calls.stream_context(&request), Messages::of(&request));
        // Some clients send the first message only after they have received the response's headers.
        let open = async move {
            let first = tokio::select! {
                reason = api.stream_end(&context, crate::shutdown::Phase::Draining) => return Err(Status::unavailable(reason)),
                first = requests.message() => first?,
            };
            let subscribe = api.calls.checked(CALL, &context, subscribe_from_wire(first))?;
            let acks = requests
                .until_error()
                .map(|message| acks_from_wire(message).map_err(|invalid| invalid.describe()));
            let updates = api.calls.checked(
                CALL,
                &context,
                std::sync::Arc::clone(&api.broker).subscribe(&context, subscribe, acks.boxed()).await,
            )?;
            Ok(with_keepalives(updates).map(move |update| {
                update.map(update_to_wire).map_err(|failure| api.calls.refuse(CALL, &context, &failure))
            }))
        };
        Ok(frames::streaming(
            self.broker.read_memory(),
            futures::TryFutureExt::try_flatten_stream(open).boxed(),
        ))
    }
}

/// Where records are sent.
enum Destination {
    Topic(TopicName),
    /// Without a topic, the queue's default topic.
    Queue(GroupId, Option<TopicName>),
}

fn send_from_wire(wire: v1::SendRequest, now: TimestampMs) -> Result<(Destination, Vec<NewRecord>), Invalid> {
    let after = |ms: i64| now.saturating_add(ms.max(0));
    let record = |wire: v1::NewRecord| {
        Ok(NewRecord {
            partition: wire.partition.map(convert::partition_id).transpose()?,
            key: wire.key.map(Vec::from),
            value: wire.value.map(Vec::from),
            headers: wire.headers.into_iter().map(|header| (header.key, header.value.into())).collect(),
            // Otherwise all records without an ID would be duplicates of each other.
            message_id: wire.message_id.filter(|id| !id.is_empty()),
            timestamp: wire.timestamp_ms,
            deliver_at: wire.delay_ms.map(after).or(wire.deliver_at_ms),
            expire_at: wire.expire_after_ms.map(after).or(wire.expire_at_ms),
            schema_id: wire.schema_id,
        })
    };
    let destination = match wire.queue.as_str() {
        "" => Destination::Topic(convert::topic_name(&wire.topic)?),
        queue => Destination::Queue(group_id(queue)?, optional_topic(&wire.topic)?),
    };
    Ok((destination, wire.records.into_iter().map(record).collect::<Result<_, Invalid>>()?))
}

fn sent_to_wire(sent: Sent) -> v1::SendResult {
    v1::SendResult {
        partition: sent.partition.get() as i32,
        offset: sent.offset.get() as i64,
        duplicate: sent.is_duplicate,
    }
}

fn read_from_wire(wire: v1::ReadRequest) -> Result<Read, Invalid> {
    Ok(Read {
        topic: convert::topic_name(&wire.topic)?,
        partition: wire.partition.map(convert::partition_id).transpose()?,
        cursor: wire.cursor,
        from: wire.from,
        max_records: count("max_records", wire.max_records)?,
        max_wait: Duration::from_millis(count("max_wait_ms", wire.max_wait_ms)?),
        filter: filter_from_wire("filter", wire.filter)?,
        limits: ReadLimits {
            max_bytes: count("max_bytes", wire.max_bytes)?,
            skip_deleted: wire.skip_deleted,
        },
    })
}

fn page_to_wire(topic: &TopicName, page: ReadPage) -> v1::ReadResponse {
    let unavailable = page.unavailable.iter().map(|(partition, failure)| v1::PartitionError {
        topic: topic.to_string(),
        partition: partition.get() as i32,
        error: Some(errors::to_wire(failure)),
    });
    v1::ReadResponse {
        records: page.records.into_iter().map(|record| record_to_wire(0, topic, record)).collect(),
        cursor: page.cursor,
        at_end: page.is_at_end,
        unavailable: unavailable.collect(),
        skipped: page.skipped.iter().map(skipped_to_wire).collect(),
    }
}

fn record_to_wire(ack_id: u64, topic: &TopicName, record: Record) -> v1::StoredRecord {
    v1::StoredRecord {
        topic: topic.to_string(),
        partition: record.partition.get() as i32,
        offset: record.offset.get() as i64,
        timestamp_ms: record.timestamp,
        key: record.key,
        value: record.value,
        headers: record
            .headers
            .into_iter()
            .map(|header| v1::Header { key: header.key, value: header.value })
            .collect(),
        message_id: record.message_id,
        deliver_at_ms: record.deliver_at,
        expire_at_ms: record.expire_at,
        schema_id: record.schema_id,
        ack_id: ack_id as i64,
    }
}

fn skipped_to_wire(skipped: &Skipped) -> v1::SkippedRange {
    v1::SkippedRange {
        topic: skipped.topic.to_string(),
        partition: skipped.partition.get() as i32,
        from_offset: skipped.from.get() as i64,
        to_offset: skipped.to.get() as i64,
    }
}

fn subscribe_from_wire(first: Option<v1::SubscribeRequest>) -> Result<Subscribe, Invalid> {
    let Some(v1::SubscribeRequest { open: Some(open), ack_ids }) = first else {
        return Err(Invalid::new("open", "is missing in the first message"));
    };
    if !ack_ids.is_empty() {
        return Err(Invalid::new(
            "ack_ids",
            "is set in the first message, but IDs are valid only in their own stream",
        ));
    }
    let member = (!open.member_id.is_empty()).then(|| named("member_id", MemberId::new(&open.member_id)));
    Ok(Subscribe {
        group: group_id(&open.group_id)?,
        topics: open.topics.iter().map(|topic| convert::topic_name(topic)).collect::<Result<_, _>>()?,
        member: member.transpose()?,
        client_id: open.client_id,
        start_at_end: open.start_at_end,
        filter: filter_from_wire("filter", open.filter)?,
        max_unacknowledged: count("max_unacknowledged", open.max_unacknowledged)?,
        ack_timeout: open
            .ack_timeout
            .map(|timeout| convert::duration_from_wire("ack_timeout", timeout))
            .transpose()?,
        limits: ReadLimits {
            max_bytes: count("max_bytes", open.max_bytes)?,
            skip_deleted: open.skip_deleted,
        },
    })
}

fn acks_from_wire(wire: v1::SubscribeRequest) -> Result<Vec<u64>, Invalid> {
    if wire.open.is_some() {
        return Err(Invalid::new("open", "was sent twice"));
    }
    wire.ack_ids.into_iter().map(|id| count("ack_ids", id)).collect()
}

fn update_to_wire(update: Update) -> v1::SubscribeResponse {
    let assignment = update.assignment.map(|partitions| {
        let partitions = partitions.iter().map(|(topic, partition)| v1::TopicPartition {
            topic: topic.to_string(),
            partition: partition.get() as i32,
        });
        v1::TopicPartitions { partitions: partitions.collect() }
    });
    v1::SubscribeResponse {
        records: update
            .records
            .into_iter()
            .map(|(id, topic, record)| record_to_wire(id, &topic, record))
            .collect(),
        assignment,
        skipped: update.skipped.iter().map(skipped_to_wire).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_idle_subscription_receives_empty_responses_until_it_ends() {
        let (sender, updates) = tokio::sync::mpsc::channel(1);
        let mut responses = with_keepalives(updates);
        let next = tokio::time::timeout(Duration::from_secs(30), responses.next()).await;
        assert_eq!(update_to_wire(next.unwrap().unwrap().unwrap()), v1::SubscribeResponse::default());
        drop(sender);
        assert!(responses.next().await.is_none());
    }
}
