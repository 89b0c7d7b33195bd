//! Sends records to a topic or a queue, and reads those of a topic.

use super::error::{failed, invalid, to_json};
use super::json::{decode, parse};
use super::parameters::{self, Parameters};
use crate::web::error::Error;
use crate::web::long_polls::LongPolls;
use crate::web::records::render;
use bytes::Bytes;
use flotilla_broker::browse::{Converter, Record};
use flotilla_broker::gateway::{Read, ReadLimits};
use flotilla_broker::produce::{NewRecord, Sent};
use flotilla_broker::{Broker, Context};
use flotilla_export::input::{self, Input};
use flotilla_export::json as line;
use flotilla_filter::Filter;
use flotilla_types::{GroupId, PartitionId, TimestampMs, TopicName, limits};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::fmt::Write;

/// The usual size of a record's other fields, and of those of its response.
const LINE_OVERHEAD: usize = 2048;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SendBody {
    records: Vec<IgnoredAny>,
}

type Parsed = (NewRecord, Option<Document>);

/// The JSON form of a record's value.
enum Document {
    /// The topic's schema has to encode it.
    ToEncode(Vec<u8>),
    /// The field `decoded` of a record that keeps its bytes.
    ToCompare(Vec<u8>),
}

/// With a queue, the records are its jobs.
pub(super) async fn send(
    broker: &Broker,
    context: &Context,
    (topic, queue): (TopicName, Option<&GroupId>),
    parameters: &Parameters,
    body: Vec<u8>,
) -> Result<String, Error> {
    let has_schema = broker.routes().topics.get(&topic).is_some_and(|topic| topic.resolved.schema_subject);
    let is_raw = parameters.flag("raw")?;
    let parsed = parse_records(&body, has_schema && !is_raw, broker.cluster_time())?;
    drop(body);
    let records = if !is_raw && parsed.iter().any(|(_, document)| document.is_some()) {
        broker
            .with_converter(context, &topic, move |converter| encode(converter, parsed))
            .await
            .map_err(failed)??
    } else {
        parsed.into_iter().map(|(record, _)| record).collect()
    };
    let sent = match queue {
        Some(queue) => broker.send_jobs(context, queue, &topic, &records).await,
        None => broker.send_records(context, &topic, &records).await,
    };
    let describe = |sent: &Sent| {
        let mut result =
            json!({"partition": sent.partition, "offset": sent.offset, "duplicate": sent.is_duplicate});
        if queue.is_some() {
            result["topic"] = topic.as_str().into();
        }
        result
    };
    let results: Value = sent.map_err(failed)?.iter().map(describe).collect();
    let warnings = broker.send_warnings(context, &topic, &records).await;
    let warnings = warnings_field(&warnings);
    Ok(format!("{{\"results\":{results}{warnings}}}\n"))
}

/// The last field of a response, if there are any.
pub(super) fn warnings_field(warnings: &[String]) -> String {
    if warnings.is_empty() { String::new() } else { format!(",\"warnings\":{}", json!(warnings)) }
}

fn parse_records(body: &[u8], encodes: bool, now: TimestampMs) -> Result<Vec<Parsed>, Error> {
    let (count, limit) = (parse::<SendBody>(body)?.records.len(), limits::BATCH_MAX_RECORDS as usize);
    if !(1..=limit).contains(&count) {
        return Err(invalid(format!("the request has {count} records, expected 1 to {limit}")));
    }
    let text = decode(body)?;
    let items = input::items(text.as_bytes(), "records").ok_or_else(|| invalid("records is not an array"))?;
    let parse = |(index, item)| {
        parse_record(item, encodes, now).map_err(|why| invalid(format!("record {index}: {why}")))
    };
    items.into_iter().enumerate().map(parse).collect()
}

/// A copy of a stored record keeps its bytes, and its partition is selected again, as in `flotilla produce`.
fn parse_record(item: &[u8], encodes: bool, now: TimestampMs) -> Result<Parsed, String> {
    let quoted = input::quote_value(item);
    let (Input { key, value, headers, message_id, timestamp, deliver_at, expire_at, mut stored }, info) =
        input::from_json_at(quoted.as_deref().unwrap_or(item), now)?;
    let partition = match stored.remove("partition").filter(|partition| !info.is_copy && !partition.is_null())
    {
        Some(given) => Some(
            serde_json::from_value(given.clone())
                .map_err(|_| format!("partition is {given}, expected an integer of at least 0"))?,
        ),
        None => None,
    };
    if let Some(name) = stored.keys().next().filter(|_| !info.is_copy) {
        return Err(format!("{name} cannot be set"));
    }
    // JSON never starts with the zero byte of Confluent's prefix.
    let is_encoded = info.schema_id.is_some()
        || info.is_copy
        || value.as_ref().is_some_and(|value| value.first() == Some(&0));
    let document = if encodes && !is_encoded {
        value.clone().map(|value| Document::ToEncode(info.decoded.unwrap_or(value)))
    } else {
        info.decoded.filter(|json| json != b"null").map(Document::ToCompare)
    };
    let (message_id, schema_id) = (message_id.filter(|id| !id.is_empty()), info.schema_id);
    Ok((
        NewRecord { partition, key, value, headers, message_id, timestamp, deliver_at, expire_at, schema_id },
        document,
    ))
}

/// Refuses a copy whose value does not decode to its `decoded`.
fn encode(converter: &Converter, parsed: Vec<Parsed>) -> Result<Vec<NewRecord>, Error> {
    let mut records = Vec::with_capacity(parsed.len());
    for (index, (mut record, document)) in parsed.into_iter().enumerate() {
        match document {
            Some(Document::ToEncode(json)) => {
                if let Some(encoded) = converter.encode(&json, None) {
                    encoded.map_err(|why| invalid(format!("record {index}: {why}")))?.apply_to(&mut record);
                }
            }
            Some(Document::ToCompare(json)) if super::decoded::differs(converter, &record, &json) => {
                return Err(invalid(format!(
                    "record {index}: decoded differs from value; send it as the value of a record without offset, \
                     schema_id and value_encoding, or keep the value with raw=true"
                )));
            }
            _ => {}
        }
        records.push(record);
    }
    Ok(records)
}

pub(super) async fn read(
    broker: &Broker,
    long_polls: &LongPolls,
    context: &Context,
    topic: TopicName,
    parameters: &Parameters,
) -> Result<Bytes, Error> {
    let filter = Some(parameters.text("filter")).filter(|text| !text.is_empty());
    let poll = long_polls.admit(parameters::wait(parameters.text("wait"))?);
    let read = Read {
        topic: topic.clone(),
        partition: parameters.number("partition")?.map(PartitionId),
        cursor: parameters.text("cursor").to_owned(),
        from: parameters.text("from").to_owned(),
        max_records: parameters::limit(parameters.number("limit")?, limits::BATCH_MAX_RECORDS)? as usize,
        max_wait: poll.max_wait,
        filter: filter.map(Filter::parse).transpose().map_err(failed)?,
        limits: ReadLimits {
            max_bytes: parameters.number("max_bytes")?.unwrap_or(0) as usize,
            skip_deleted: parameters.flag("skip_deleted")?,
        },
    };
    let page = broker.read_records(context, read).await.map_err(failed)?;
    // Skipped offsets and the progress of a filter are results too.
    let has_progress = !page.skipped.is_empty() || (!page.is_at_end && page.unavailable.is_empty());
    poll.finish(page.records.is_empty() && !has_progress)?;
    let records = page.records.into_iter().map(|record| (record, ())).collect();
    let unavailable: Value = page
        .unavailable
        .iter()
        .map(|(partition, failure)| json!({"partition": partition, "error": to_json(failure)}))
        .collect();
    let skipped: Value =
        page.skipped.iter().map(|skipped| json!({"partition": skipped.partition, "from_offset": skipped.from, "to_offset": skipped.to})).collect();
    let (cursor, at_end) = (page.cursor, page.is_at_end);
    let rest = format!(
        ",\"cursor\":\"{cursor}\",\"at_end\":{at_end},\"unavailable\":{unavailable},\"skipped\":{skipped}"
    );
    let write = |converter: Option<&Converter>, topic: &TopicName, record: &Record, (): &()| {
        write_record(converter, topic, record, Value::Null)
    };
    render(broker, context, ("records", vec![(topic, records)]), &rest, write).await.map_err(failed)
}

/// The record with the fields of `more`, and with its value as JSON if it has a schema.
pub(super) fn write_record(
    converter: Option<&Converter>,
    topic: &TopicName,
    record: &Record,
    more: Value,
) -> String {
    let mut object = line::to_json(&flotilla_console::record_fields(topic, record));
    if let (Some(object), Value::Object(more)) = (object.as_object_mut(), more) {
        // A delivery has no leader epoch and no producer.
        object.retain(|name, _| !["leader_epoch", "producer_id", "producer_epoch"].contains(&name.as_str()));
        object.extend(more);
    }
    // Growing a large line would copy it.
    let mut text = String::with_capacity(record.value.as_deref().map_or(0, escaped_bound) + LINE_OVERHEAD);
    write!(text, "{object}").expect("writing to memory cannot fail");
    drop(object);
    if let Some(Ok(decoded)) = converter.and_then(|converter| converter.decode_for_export(record)) {
        line::append_decoded(&mut text, &decoded.json);
    }
    text
}

/// The most bytes of a value in JSON. Memory that is allocated but not written costs nothing.
const fn escaped_bound(value: &[u8]) -> usize {
    value.len() * "\\u0000".len()
}
