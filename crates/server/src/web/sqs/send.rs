//! Sends messages to a queue or to a topic.

use super::batch::{self, Batch};
use super::error::{Error, Kind, failed, invalid};
use super::message::{self, Attributes, TRACE_HEADER, WireAttributes};
use super::request::{Request, Target, has_fifo_name, is_fifo, name_in_url, required, text, within};
use super::x_ray;
use flotilla_broker::browse::Converter;
use flotilla_broker::produce::{NewRecord, Sent};
use flotilla_broker::routes::TopicRoute;
use flotilla_types::GroupId;
use flotilla_types::sqs::{DELAY_SECONDS, MESSAGE_HEADER, MESSAGE_MAX_BYTES, SqsAttributes};
use flotilla_types::trace::TRACEPARENT;
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;

/// Of a group ID and of a deduplication ID.
const ID_MAX_LEN: usize = 128;
const TRACE_HEADER_MAX_BYTES: usize = 4096;

/// The parameters of `SendMessage`, or an entry of a batch.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Input {
    queue_url: Option<String>,
    id: Option<String>,
    message_body: Option<String>,
    delay_seconds: Option<i64>,
    message_attributes: Option<WireAttributes>,
    message_system_attributes: Option<WireAttributes>,
    message_group_id: Option<String>,
    message_deduplication_id: Option<String>,
}

struct Destination {
    topic: Arc<TopicRoute>,
    /// `None` if the request names the topic.
    queue: Option<GroupId>,
    is_fifo: bool,
    attributes: SqsAttributes,
}

struct Message {
    record: NewRecord,
    /// The size by the rules of SQS.
    bytes: usize,
    /// The checksums in the response.
    fields: Value,
}

pub(super) async fn one(request: &Request<'_>, input: Input) -> Result<Value, Error> {
    let to = destination(request, input.queue_url.as_deref()).await?;
    let message = convert(request, &to, input)?;
    check_size(&to, &message)?;
    store(request, &to, vec![Ok(message)]).await?.remove(0)
}

pub(super) async fn batch(request: &Request<'_>, input: Batch<Input>) -> Result<Value, Error> {
    let to = destination(request, input.queue_url.as_deref()).await?;
    let (ids, entries) = input.split(|entry| entry.id.take())?;
    // As in SQS, this mistake fails the whole batch.
    let needs_id = !to.attributes.deduplicates_content;
    for (id, entry) in ids.iter().zip(&entries).filter(|_| to.is_fifo) {
        if entry.message_group_id.is_none() || (needs_id && entry.message_deduplication_id.is_none()) {
            return Err(invalid(format!(
                "entry {id} needs a MessageGroupId, and without ContentBasedDeduplication a MessageDeduplicationId"
            )));
        }
    }
    let messages: Vec<_> = entries.into_iter().map(|entry| convert(request, &to, entry)).collect();
    let bytes: usize = messages.iter().flatten().map(|message| message.bytes).sum();
    if bytes > MESSAGE_MAX_BYTES as usize {
        let message =
            format!("the batch has {bytes} bytes, limit {MESSAGE_MAX_BYTES}; send fewer messages in each");
        return Err(Error::new(Kind::BatchRequestTooLong, message));
    }
    let checked =
        messages.into_iter().map(|message| message.and_then(|valid| check_size(&to, &valid).map(|()| valid)));
    batch::response(ids, store(request, &to, checked.collect()).await?)
}

async fn destination(request: &Request<'_>, url: Option<&str>) -> Result<Destination, Error> {
    Ok(match request.target(&name_in_url(url)?, false).await? {
        Target::Queue(queue) => Destination {
            topic: Arc::clone(queue.default_topic().map_err(failed)?),
            is_fifo: is_fifo(&queue),
            attributes: queue.settings.sqs.unwrap_or_default(),
            queue: Some(queue.group),
        },
        Target::Topic(topic) => {
            let is_fifo = has_fifo_name(topic.name.as_str());
            Destination { topic, queue: None, is_fifo, attributes: SqsAttributes::default() }
        }
    })
}

fn convert(request: &Request<'_>, to: &Destination, input: Input) -> Result<Message, Error> {
    let now = request.broker.cluster_time();
    let body = required("MessageBody", input.message_body)?;
    message::check_body(&body)?;
    let (attributes, system) =
        (Attributes::parse(input.message_attributes)?, Attributes::parse(input.message_system_attributes)?);
    let mut fields = json!({"MD5OfMessageBody": message::checksum(&body)});
    for (name, of) in [("MD5OfMessageAttributes", &attributes), ("MD5OfMessageSystemAttributes", &system)] {
        if let Some(checksum) = of.checksum() {
            fields[name] = checksum.into();
        }
    }
    let has_context = attributes.has_context() || request.context.carried.is_some();
    let (bytes, mut headers) = (body.len() + attributes.bytes(), attributes.into_headers());
    headers.push((MESSAGE_HEADER.to_owned(), Vec::new()));
    let trace = text(request.head, "x-amzn-trace-id")
        .filter(|id| system.0.is_empty() && id.len() <= TRACE_HEADER_MAX_BYTES);
    headers.extend(trace.map(|id| (TRACE_HEADER.to_owned(), id.into())));
    for (name, (data_type, value)) in system.0 {
        if name != "AWSTraceHeader" || data_type != "String" || value.len() > TRACE_HEADER_MAX_BYTES {
            return Err(invalid(format!(
                "system attribute {name} is invalid, expected AWSTraceHeader with a String of at most \
                 {TRACE_HEADER_MAX_BYTES} bytes"
            )));
        }
        headers.push((TRACE_HEADER.to_owned(), value));
    }
    if !has_context {
        let context =
            headers.iter().find(|(name, _)| name == TRACE_HEADER).and_then(|(_, id)| x_ray::parse(id));
        headers.extend(context.map(|context| (TRACEPARENT.to_owned(), context.to_string().into_bytes())));
    }
    let group = check_id("MessageGroupId", input.message_group_id)?;
    let id = check_id("MessageDeduplicationId", input.message_deduplication_id)?;
    let message_id = message_id(to, group.as_deref(), id, &body)?;
    let delay = match within("DelaySeconds", input.delay_seconds, DELAY_SECONDS)? {
        Some(seconds @ 1..) if to.is_fifo => {
            return Err(invalid(format!(
                "DelaySeconds is {seconds}, but a FIFO queue has one delay; set it on the queue"
            )));
        }
        Some(seconds) if !to.is_fifo => seconds,
        _ => to.attributes.delay_seconds,
    };
    let record = NewRecord {
        key: group.map(String::into_bytes),
        value: Some(body.into_bytes()),
        headers,
        message_id,
        timestamp: Some(now),
        deliver_at: (delay > 0).then(|| now + i64::from(delay) * 1000),
        ..NewRecord::default()
    };
    Ok(Message { record, bytes, fields })
}

fn check_id(parameter: &str, id: Option<String>) -> Result<Option<String>, Error> {
    match id {
        Some(id)
            if !(1..=ID_MAX_LEN).contains(&id.len()) || !id.bytes().all(|byte| byte.is_ascii_graphic()) =>
        {
            Err(invalid(format!(
                "{parameter} is \"{id:.200}\", expected 1 to {ID_MAX_LEN} ASCII letters, digits or punctuation marks"
            )))
        }
        id => Ok(id),
    }
}

/// The ID by which the record is deduplicated.
fn message_id(
    to: &Destination,
    group: Option<&str>,
    id: Option<String>,
    body: &str,
) -> Result<Option<String>, Error> {
    if !to.is_fifo {
        return match (&id, &to.queue) {
            (Some(_), Some(_)) => Err(invalid("MessageDeduplicationId requires a FIFO queue; omit it")),
            _ => Ok(id),
        };
    }
    let (group, attributes) = (required("MessageGroupId", group)?, to.attributes);
    let id = id.or_else(|| attributes.deduplicates_content.then(|| message::hex(&Sha256::digest(body))));
    let id = id.ok_or_else(|| {
        invalid("the message has no MessageDeduplicationId; add one, or enable the queue's ContentBasedDeduplication")
    })?;
    Ok(Some(if attributes.deduplicates_per_group {
        message::scoped_deduplication_id(group, &id)
    } else {
        id
    }))
}

fn check_size(to: &Destination, Message { bytes, .. }: &Message) -> Result<(), Error> {
    let limit = to.attributes.max_message_bytes;
    if *bytes > limit as usize {
        return Err(invalid(format!(
            "the message has {bytes} bytes, but the queue's MaximumMessageSize is {limit}"
        )));
    }
    Ok(())
}

/// Stores the valid messages, and returns the result of each.
async fn store(
    request: &Request<'_>,
    to: &Destination,
    mut messages: Vec<Result<Message, Error>>,
) -> Result<Vec<Result<Value, Error>>, Error> {
    let (Request { broker, context, .. }, topic) = (request, &to.topic.name);
    if to.topic.resolved.schema_subject {
        let encode_all = move |converter: &Converter| {
            messages.into_iter().map(|message| encode(converter, message?)).collect()
        };
        messages = broker.with_converter(context, topic, encode_all).await.map_err(failed)?;
    }
    let (mut results, mut positions, mut records) =
        (Vec::with_capacity(messages.len()), Vec::new(), Vec::new());
    for (position, message) in messages.into_iter().enumerate() {
        results.push(message.map(|Message { record, fields, .. }| {
            positions.push(position);
            records.push(record);
            fields
        }));
    }
    while !records.is_empty() {
        let sent = match &to.queue {
            Some(queue) => broker.send_jobs(context, queue, topic, &records).await,
            None => broker.send_records(context, topic, &records).await,
        };
        match sent.map_err(failed) {
            Ok(sent) => {
                for ((position, record), sent) in positions.iter().zip(&records).zip(sent) {
                    results[*position].iter_mut().for_each(|fields| describe(to, record, sent, fields));
                }
                break;
            }
            // An invalid record prevents all others.
            Err(error) => match invalid_record(&error).filter(|index| *index < records.len()) {
                Some(index) => {
                    records.remove(index);
                    results[positions.remove(index)] = Err(error);
                }
                None => return Err(error),
            },
        }
    }
    Ok(results)
}

/// As in the HTTP API, a JSON body is encoded with the topic's schema.
fn encode(converter: &Converter, mut message: Message) -> Result<Message, Error> {
    if let Some(encoded) = converter.encode(message.record.value.as_deref().unwrap_or_default(), None) {
        encoded.map_err(|why| Error::new(Kind::InvalidMessageContents, why))?.apply_to(&mut message.record);
    }
    Ok(message)
}

/// The index of the record that has caused a request to store nothing.
fn invalid_record(error: &Error) -> Option<usize> {
    let (_, index) = error.failure.metadata.iter().find(|(key, _)| *key == "record")?;
    index.parse().ok().filter(|_| !error.is_retried() && !error.failure.outcome_unknown)
}

fn describe(to: &Destination, record: &NewRecord, Sent { partition, offset, .. }: Sent, fields: &mut Value) {
    let position = (to.topic.id, partition, offset);
    fields["MessageId"] =
        message::id(position, record.message_id.as_deref(), record.timestamp.unwrap_or_default()).into();
    if to.is_fifo {
        fields["SequenceNumber"] = message::sequence_number(partition, offset).into();
    }
}
