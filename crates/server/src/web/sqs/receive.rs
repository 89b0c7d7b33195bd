//! Receives messages.

use super::batch::ENTRIES_MAX;
use super::error::{Error, failed};
use super::message::{self, Attributes, TRACE_HEADER, WireAttributes};
use super::receipts::{self, VISIBILITY_SECONDS};
use super::request::{ACCOUNT, Request, is_fifo, within};
use super::x_ray;
use crate::web::records::{of_deliveries, render};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use flotilla_broker::QueuePull;
use flotilla_broker::browse::{Converter, Record};
use flotilla_broker::queue::{Delivery, Origin, Side};
use flotilla_broker::routes::Routes;
use flotilla_types::sqs::WAIT_SECONDS;
use flotilla_types::trace::{TRACEPARENT, TraceContext};
use flotilla_types::{TimestampMs, TopicId, TopicName, limits};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The attribute of a job whose value is not text.
const BODY_ENCODING: &str = "sqs.body_encoding";
/// The attribute of a job whose queue reads several topics.
const TOPIC: &str = "sqs.topic";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Input {
    queue_url: Option<String>,
    max_number_of_messages: Option<i64>,
    visibility_timeout: Option<i64>,
    wait_time_seconds: Option<i64>,
    /// The former name of `message_system_attribute_names`.
    attribute_names: Option<Vec<String>>,
    message_system_attribute_names: Option<Vec<String>>,
    message_attribute_names: Option<Vec<String>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Received<'a> {
    message_id: String,
    receipt_handle: String,
    #[serde(rename = "MD5OfBody")]
    body_checksum: String,
    body: Cow<'a, str>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<&'static str, String>,
    #[serde(rename = "MD5OfMessageAttributes", skip_serializing_if = "Option::is_none")]
    attributes_checksum: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    message_attributes: WireAttributes,
}

/// What the response needs besides the deliveries.
struct Format {
    routes: Arc<Routes>,
    has_several_topics: bool,
    is_fifo: bool,
    system_names: Vec<String>,
    names: Vec<String>,
    arn_prefix: String,
    now: TimestampMs,
}

pub(super) async fn receive(request: &Request<'_>, input: Input) -> Result<Bytes, Error> {
    let Request { broker, context, .. } = *request;
    let queue = request.queue(input.queue_url.as_deref()).await?;
    let wait = within("WaitTimeSeconds", input.wait_time_seconds, WAIT_SECONDS)?;
    let lease =
        within("VisibilityTimeout", input.visibility_timeout, VISIBILITY_SECONDS)?.map(receipts::lease);
    let wait = wait.unwrap_or(queue.settings.sqs.unwrap_or_default().wait_seconds);
    let poll = request.long_polls.admit(Duration::from_secs(wait.into()));
    let pull = QueuePull {
        group: queue.group.clone(),
        topic: None,
        max_records: within("MaxNumberOfMessages", input.max_number_of_messages, 1..=ENTRIES_MAX as u32)?
            .unwrap_or(1),
        max_wait: poll.max_wait,
        lease,
        side: Side::Stable,
    };
    let deliveries = broker.pull_queue(context, pull).await.map_err(failed)?.deliveries;
    poll.finish(deliveries.is_empty())?;
    if deliveries.is_empty() {
        return Ok(Bytes::from_static(b"{}"));
    }
    if lease.unwrap_or(Duration::from_millis(queue.policy.lease_ms)) == limits::QUEUE_LEASE_MIN {
        // The timeout is 0. If this fails, the leases expire shortly.
        let expired = deliveries.iter().map(|delivery| receipts::expiry(delivery.id.clone())).collect();
        Box::pin(broker.settle(context, &queue.group, expired)).await.ok();
    }
    let format = Format {
        routes: broker.routes(),
        has_several_topics: queue.topics.len() > 1,
        is_fifo: is_fifo(&queue),
        system_names: [input.attribute_names, input.message_system_attribute_names]
            .into_iter()
            .flatten()
            .flatten()
            .collect(),
        names: input.message_attribute_names.unwrap_or_default(),
        arn_prefix: request.arn_prefix(),
        now: broker.cluster_time(),
    };
    let write = move |converter: Option<&Converter>, _: &TopicName, record: &Record, delivery: &Delivery| {
        serde_json::to_string(&format.convert(converter, delivery, record)).expect("all keys are strings")
    };
    render(broker, context, ("Messages", of_deliveries(deliveries)), "", write).await.map_err(failed)
}

impl Format {
    fn convert<'a>(
        &self,
        converter: Option<&Converter>,
        delivery: &Delivery,
        record: &'a Record,
    ) -> Received<'a> {
        let (origin, value) = (Origin::of(&delivery.record), record.value.as_deref().unwrap_or_default());
        let mut attributes = Attributes::of_headers(&record.headers, &self.names);
        if self.has_several_topics {
            attributes.insert(TOPIC, delivery.topic.as_str());
        }
        let body = match (
            converter.and_then(|converter| converter.decode_for_export(record)),
            std::str::from_utf8(value),
        ) {
            (Some(Ok(decoded)), _) => Cow::Owned(decoded.json),
            (_, Ok(text)) => Cow::Borrowed(text),
            (_, Err(_)) => {
                attributes.insert(BODY_ENCODING, "base64");
                Cow::Owned(BASE64_STANDARD.encode(value))
            }
        };
        let topic = self.routes.topics.get(&delivery.topic).map_or(TopicId(0), |topic| topic.id);
        // A dead letter keeps the ID of its message.
        let position =
            origin.as_ref().map_or((topic, record.partition, record.offset), |origin| origin.position);
        Received {
            message_id: message::id(position, record.message_id.as_deref(), record.timestamp),
            receipt_handle: receipts::handle(&delivery.id),
            body_checksum: message::checksum(&body),
            body,
            attributes: self.system_attributes(delivery, record, origin.as_ref()),
            attributes_checksum: attributes.checksum(),
            message_attributes: attributes.into_wire(),
        }
    }

    fn system_attributes(
        &self,
        delivery: &Delivery,
        record: &Record,
        origin: Option<&Origin>,
    ) -> BTreeMap<&'static str, String> {
        if self.system_names.is_empty() {
            return BTreeMap::new();
        }
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        let (group, id) =
            (record.key.as_ref().map(text), record.message_id.as_deref().filter(|_| self.is_fifo));
        let id = id.map(|id| {
            message::unscoped_deduplication_id(group.as_deref().unwrap_or_default(), id).to_owned()
        });
        let count = delivery.delivery_count.saturating_add(origin.map_or(0, |origin| origin.attempts));
        let header = |name: &str| record.headers.iter().rfind(|of| of.key == name).map(|of| &of.value);
        let context = || TraceContext::parse(header(TRACEPARENT)?).map(x_ray::format);
        let all = [
            ("SenderId", Some(ACCOUNT.to_owned())),
            ("SentTimestamp", Some(record.timestamp.to_string())),
            ("ApproximateReceiveCount", Some(count.to_string())),
            (
                "ApproximateFirstReceiveTimestamp",
                Some(delivery.first_delivery.unwrap_or(self.now).to_string()),
            ),
            (
                "SequenceNumber",
                self.is_fifo.then(|| message::sequence_number(record.partition, record.offset)),
            ),
            ("MessageDeduplicationId", id),
            ("MessageGroupId", group),
            ("AWSTraceHeader", header(TRACE_HEADER).map(text).or_else(context)),
            ("DeadLetterQueueSourceArn", origin.map(|origin| format!("{}{}", self.arn_prefix, origin.group))),
        ];
        let is_requested = |name: &str| self.system_names.iter().any(|given| given == name || given == "All");
        all.into_iter()
            .filter(|(name, _)| is_requested(name))
            .filter_map(|(name, value)| Some((name, value?)))
            .collect()
    }
}
