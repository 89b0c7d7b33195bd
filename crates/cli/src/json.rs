//! A record as one line of JSON, both ways: `consume -o jsonl` prints what `produce -f jsonl` reads.
//!
//! `null` is an absent key or value, `""` an empty one. Bytes that are no UTF-8 are base64, and `key_encoding`,
//! `value_encoding` or a header's `encoding` say so. What a record gets by being stored (topic, partition, offset and so
//! on) is printed, and passed over when read. The delivery and expiry times are printed only if they are set, because
//! earlier versions reject fields that they do not know.

mod embedded;

pub use flotilla_export::json::inline;
pub(crate) use flotilla_export::json::{ENCODED_MAX_BYTES, parse};

use crate::encoding::from_base64;
use bytes::Bytes;
use flotilla_client::{ConsumedRecord, Header, Record, RecordTimes, TimedRecord};
use flotilla_export::Fields;
use flotilla_export::json::{DECODED, base64_object};
use flotilla_types::TimestampMs;
use serde_json::{Map, Value};

/// What is read of a line.
const READ: &str = "key, value, headers, timestamp_ms, message_id, deliver_at_ms, expire_at_ms, key_encoding, value_encoding, schema_id";
/// What is printed besides; the last two of records from a queue.
const STORED: [&str; 8] = [
    "topic",
    "partition",
    "offset",
    "leader_epoch",
    "producer_id",
    "producer_epoch",
    "delivery_count",
    "acquire_count",
];

/// What a JSON line or a CSV row specifies about the schema of its value.
#[derive(Debug, Default)]
pub struct ValueInfo {
    pub schema_id: Option<i32>,
    /// The text of the field `decoded`.
    pub decoded: Option<Bytes>,
    /// Whether the record was read from a topic.
    pub is_copy: bool,
}

/// A record's headers.
pub fn headers(headers: &[Header]) -> Value {
    flotilla_export::json::headers(&pairs(headers))
}

fn pairs(headers: &[Header]) -> Vec<(&str, &[u8])> {
    headers.iter().map(|header| (header.key.as_str(), &header.value[..])).collect()
}

/// Reads what [`inline`] gave.
pub fn from_inline(text: &[u8]) -> Result<Option<Bytes>, String> {
    let wrong = || format!("{:?} is not a JSON string or null", String::from_utf8_lossy(text));
    match parse(text).map_err(|_| wrong())? {
        Value::Null => Ok(None),
        Value::String(text) => Ok(Some(text.into())),
        other => base64_object(&other).map(|bytes| Some(bytes.into())).ok_or_else(wrong),
    }
}

/// A record as one JSON value.
pub fn to_json(record: &ConsumedRecord) -> Value {
    flotilla_export::json::to_json(&fields_of(record))
}

pub(crate) fn fields_of(record: &ConsumedRecord) -> Fields<'_> {
    let RecordTimes { deliver_at, expire_at } = record.times();
    Fields {
        topic: record.topic.as_str(),
        partition: record.partition,
        offset: record.offset,
        leader_epoch: record.leader_epoch,
        timestamp: record.timestamp,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: pairs(&record.headers),
        message_id: record.message_id.as_deref(),
        producer: record.producer,
        deliver_at,
        expire_at,
        schema_id: record.schema_id(),
    }
}

/// Returns the line with its value as a string, if the value is an object, an array, a number or a boolean.
pub(crate) fn quote_value(line: &[u8]) -> Option<Vec<u8>> {
    let range = embedded::find(line, "value")?;
    let document =
        std::str::from_utf8(&line[range.clone()]).ok().filter(|text| !text.starts_with(['"', 'n']))?;
    let is_bytes = embedded::find(document.as_bytes(), "base64").is_some()
        && parse(document.as_bytes()).is_ok_and(|value| base64_object(&value).is_some());
    (!is_bytes).then(|| embedded::replace(line, range, &Value::from(document).to_string()))
}

/// Reads a record from a line of JSON, which may also be a dead letter as `dead-letter list` prints it.
pub fn from_json(line: &[u8]) -> Result<(TimedRecord, ValueInfo), String> {
    let range = memchr::memmem::find(line, DECODED.as_bytes()).and_then(|_| embedded::find(line, DECODED));
    let decoded = range.clone().map(|range| Bytes::copy_from_slice(&line[range]));
    let shortened = range.map(|range| embedded::replace(line, range, "null"));
    let parsed = parse(shortened.as_deref().unwrap_or(line)).map_err(|error| {
        let hint =
            if error.is_eof() { "; each record must be on one line, which `jq -c .` ensures" } else { "" };
        format!("invalid JSON: {error}{hint}")
    })?;
    let Value::Object(mut fields) = parsed else {
        return Err(format!("expected a record object with the fields {READ}, found {}", kind(&parsed)));
    };
    fields.remove(DECODED);
    if !fields.contains_key("stored_offset") {
        return from_fields(fields).map(|(record, info)| (record, ValueInfo { decoded, ..info }));
    }
    let decoded = decoded.filter(|text| text != "null");
    let info = ValueInfo { schema_id: read_schema_id(&mut fields)?, decoded, is_copy: true };
    match fields.remove("record") {
        Some(Value::Object(record)) => Ok((read_record(record, true)?, info)),
        _ => Err("the dead letter has no copy of its record".to_owned()),
    }
}

/// Reads a record from the fields of a JSON object or the columns of a CSV row.
pub(crate) fn from_fields(mut fields: Map<String, Value>) -> Result<(TimedRecord, ValueInfo), String> {
    let is_copy = fields.contains_key("offset");
    let info = ValueInfo { schema_id: read_schema_id(&mut fields)?, decoded: None, is_copy };
    Ok((read_record(fields, is_copy)?, info))
}

fn read_schema_id(fields: &mut Map<String, Value>) -> Result<Option<i32>, String> {
    let text = match fields.remove("schema_id") {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::String(text)) => text,
        Some(other) => other.to_string(),
    };
    text.parse().map(Some).map_err(|_| format!("schema_id {text:?} is not a 32-bit integer"))
}

/// The times of a copy of a stored record are kept even if they appear to be in another unit.
fn read_record(mut fields: Map<String, Value>, is_copy: bool) -> Result<TimedRecord, String> {
    // A value that was forgotten must not delete anything as a tombstone.
    if !fields.contains_key("value") {
        return Err("missing value; use null for a tombstone".to_owned());
    }
    let record = Record {
        key: content(&mut fields, "key", "key_encoding")?,
        value: content(&mut fields, "value", "value_encoding")?,
        headers: fields.remove("headers").map_or(Ok(Vec::new()), read_headers)?,
        message_id: optional_text(fields.remove("message_id"), "message_id")?,
        timestamp: read_time(&mut fields, "timestamp_ms", is_copy)?,
        parent: None,
    };
    let deliver_at = read_time(&mut fields, "deliver_at_ms", is_copy)?;
    let expire_at = read_time(&mut fields, "expire_at_ms", is_copy)?;
    match fields.keys().find(|name| !STORED.contains(&name.as_str())) {
        Some(unknown) => Err(format!("{unknown:?} is not a record field, expected {READ}")),
        None => Ok(TimedRecord { record, deliver_at, expire_at }),
    }
}

fn read_time(
    fields: &mut Map<String, Value>,
    name: &str,
    is_copy: bool,
) -> Result<Option<TimestampMs>, String> {
    let text = match fields.remove(name) {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::Number(ms)) if is_copy && ms.is_i64() => return Ok(ms.as_i64()),
        Some(Value::String(text)) => text,
        Some(other) => other.to_string(),
    };
    flotilla_types::position::unix_ms(&text).map(Some).map_err(|why| format!("{name} {why}"))
}

/// Reads headers: a list as it is printed, or an object with a text for each name.
pub fn read_headers(given: Value) -> Result<Vec<Header>, String> {
    let one = |item: Value| match item {
        Value::Object(mut fields) => {
            let key = optional_text(fields.remove("key"), "a header's key")?;
            let value = content(&mut fields, "value", "encoding")?;
            match (key, value, fields.keys().next()) {
                (_, _, Some(unknown)) => {
                    Err(format!("{unknown:?} is not a header field, expected key, value, encoding"))
                }
                (Some(key), Some(value), None) => Ok(Header { key, value }),
                _ => Err("a header must have a key and a value".to_owned()),
            }
        }
        other => Err(format!("expected a header object with key and value, found {}", kind(&other))),
    };
    match given {
        Value::Null => Ok(Vec::new()),
        Value::Array(items) => items.into_iter().map(one).collect(),
        Value::Object(fields) => fields
            .into_iter()
            .map(|(key, value)| match value {
                Value::String(value) => Ok(Header { key, value: value.into() }),
                other => Err(format!("header {key:?} is {}, expected a string", kind(&other))),
            })
            .collect(),
        other => Err(format!("expected an array or object of headers, found {}", kind(&other))),
    }
}

/// A key or a value: `null` is none.
fn content(fields: &mut Map<String, Value>, name: &str, encoding: &str) -> Result<Option<Bytes>, String> {
    let given = fields.remove(name);
    let encoding = optional_text(fields.remove(encoding), encoding)?;
    if let Some(bytes) = given.as_ref().and_then(base64_object) {
        return Ok(Some(bytes.into()));
    }
    let text = optional_text(given, name)?;
    match (text, encoding.as_deref()) {
        (None, _) => Ok(None),
        (Some(text), None | Some("utf-8")) => Ok(Some(text.into())),
        (Some(text), Some("base64")) => match from_base64(&text) {
            Some(bytes) => Ok(Some(bytes.into())),
            None => Err(format!("{name} is not base64")),
        },
        (_, Some(other)) => Err(format!("the encoding of {name} is {other:?}, expected utf-8 or base64")),
    }
}

fn optional_text(value: Option<Value>, name: &str) -> Result<Option<String>, String> {
    match value {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(other) => Err(format!("{name} is {}, expected a string or null", kind(&other))),
    }
}

/// What a value is, with its article.
const fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "an array",
        Value::Object(_) => "an object",
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use flotilla_types::{Offset, PartitionId, ProducerEpoch, ProducerId, Term, TopicName};

    pub(crate) fn record() -> ConsumedRecord {
        ConsumedRecord {
            topic: TopicName::new("orders").unwrap(),
            partition: PartitionId(2),
            offset: Offset(41),
            leader_epoch: Term(7),
            timestamp: 1_793_527_200_123,
            key: Some("k\"1".into()),
            value: Some(vec![0xff, 0x00].into()),
            headers: vec![
                Header { key: "a".to_owned(), value: "1".into() },
                Header { key: "b".to_owned(), value: "2".into() },
            ],
            message_id: Some("m-1".to_owned()),
            producer: Some((ProducerId(i64::MAX as u64), ProducerEpoch(3))),
            received: Default::default(),
        }
    }

    #[test]
    fn json_keeps_bytes_that_are_no_text_and_whole_ids() {
        let json = to_json(&record());
        assert_eq!((json["value"].as_str(), json["value_encoding"].as_str()), (Some("/wA="), Some("base64")));
        assert_eq!(json["offset"], 41);
        assert_eq!(json["producer_id"], "9223372036854775807");
        assert!(json.get("key_encoding").is_none());
    }

    #[test]
    fn what_is_printed_can_be_read() {
        let odd = Header { key: "odd".to_owned(), value: vec![0x80].into() };
        for printed in [
            record(),
            ConsumedRecord { key: None, message_id: None, producer: None, ..record() },
            ConsumedRecord { key: Some("".into()), value: None, ..record() },
            ConsumedRecord {
                key: Some(vec![0xc3].into()),
                value: Some("".into()),
                headers: vec![odd],
                ..record()
            },
            ConsumedRecord { value: Some("line\r\n\t\u{feff}é".into()), headers: Vec::new(), ..record() },
        ] {
            let read = from_json(to_json(&printed).to_string().as_bytes()).unwrap().0.record;
            assert_eq!((&read.key, &read.value), (&printed.key, &printed.value));
            assert_eq!((&read.headers, &read.message_id), (&printed.headers, &printed.message_id));
            assert_eq!(read.timestamp, Some(printed.timestamp));
        }
        let typed = from_json(br#" {"value": "v", "headers": {"a": "1"}} "#).unwrap().0.record;
        assert_eq!((typed.key, typed.timestamp, typed.headers.len()), (None, None, 1));
    }

    #[test]
    fn none_empty_text_and_bytes_are_kept_apart() {
        for bytes in [None, Some(&b""[..]), Some(b"a\"\n"), Some(&[0xff])] {
            assert_eq!(from_inline(inline(bytes).to_string().as_bytes()).unwrap().as_deref(), bytes);
        }
        assert_eq!(inline(Some(&[0xff, 0])).to_string(), "{\"base64\":\"/wA=\"}");
        for text in ["", "x", "5", "{}", "{\"base64\":\"?\"}"] {
            assert!(from_inline(text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn slips_are_named() {
        for (line, why) in [
            ("{", "each record must be on one line"),
            ("plain text", "invalid JSON"),
            ("[]", "an array"),
            (r#"{"key": "k"}"#, "missing value"),
            (r#"{"value": {"a": 1}}"#, "value is an object, expected a string"),
            (r#"{"value": 5}"#, "value is a number"),
            (r#"{"value": "v", "kye": "k"}"#, "\"kye\" is not a record field"),
            (r#"{"value": "?", "value_encoding": "base64"}"#, "value is not base64"),
            (r#"{"value": "v", "value_encoding": "latin-1"}"#, "expected utf-8 or base64"),
            (r#"{"value": "v", "timestamp_ms": 1793527200}"#, "in seconds"),
            (r#"{"value": "v", "timestamp_ms": "now"}"#, "timestamp_ms"),
            (r#"{"value": "v", "deliver_at_ms": 1793527200}"#, "deliver_at_ms 1793527200 is in seconds"),
            (r#"{"value": "v", "expire_at_ms": "soon"}"#, "expire_at_ms"),
            (r#"{"stored_offset": 7, "record": null}"#, "has no copy"),
            (r#"{"value": "v", "headers": [{"key": "a"}]}"#, "a key and a value"),
            (r#"{"value": "v", "headers": {"a": 1}}"#, "header \"a\" is a number"),
        ] {
            let error = from_json(line.as_bytes()).unwrap_err();
            assert!(error.contains(why), "{line}: {error}");
        }
    }
}
