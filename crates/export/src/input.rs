//! Reads a record in the JSON form that [`crate::json`] writes.

mod embedded;

pub use embedded::items;

use crate::from_base64;
use crate::json::{DECODED, DECODED_KEY, base64_object, parse};
use flotilla_types::TimestampMs;
use serde_json::{Map, Value};

/// The fields that are read.
const READ: &str = "key, value, headers, timestamp_ms, message_id, deliver_at_ms, expire_at_ms, key_encoding, value_encoding, schema_id";
/// The fields that a record gets when it is stored or delivered.
const STORED: [&str; 10] = [
    "topic",
    "partition",
    "offset",
    "leader_epoch",
    "producer_id",
    "producer_epoch",
    "delivery_count",
    "acquire_count",
    "delivery_id",
    "lease_expires_ms",
];

/// What a JSON line or a CSV row specifies about the schema of its value.
#[derive(Debug, Default)]
pub struct ValueInfo {
    /// The schema that the value is encoded with.
    pub schema_id: Option<i32>,
    /// The text of the field `decoded`.
    pub decoded: Option<Vec<u8>>,
    /// Whether the record was read from a topic.
    pub is_copy: bool,
}

/// A record to produce.
#[derive(Debug)]
pub struct Input {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(String, Vec<u8>)>,
    pub message_id: Option<String>,
    pub timestamp: Option<TimestampMs>,
    pub deliver_at: Option<TimestampMs>,
    pub expire_at: Option<TimestampMs>,
    /// The fields that describe where it was stored or how it was delivered.
    pub stored: Map<String, Value>,
}

/// Returns the line with its value as a string, if the value is an object, an array, a number or a boolean.
pub fn quote_value(line: &[u8]) -> Option<Vec<u8>> {
    let range = embedded::find(line, "value")?;
    let document =
        std::str::from_utf8(&line[range.clone()]).ok().filter(|text| !text.starts_with(['"', 'n']))?;
    let is_bytes = embedded::find(document.as_bytes(), "base64").is_some()
        && parse(document.as_bytes()).is_ok_and(|value| base64_object(&value).is_some());
    (!is_bytes).then(|| embedded::replace(line, range, &Value::from(document).to_string()))
}

/// Reads a record from a line of JSON, which may also be a dead letter as `dead-letter list` prints it.
pub fn from_json(line: &[u8]) -> Result<(Input, ValueInfo), String> {
    read_json(line, None)
}

/// Like [`from_json`], but also accepts the durations `delay` and `expire_after`, which start at `now`.
pub fn from_json_at(line: &[u8], now: TimestampMs) -> Result<(Input, ValueInfo), String> {
    read_json(line, Some(now))
}

fn resolve_durations(fields: &mut Map<String, Value>, now: TimestampMs) -> Result<(), String> {
    for (name, absolute) in [("delay", "deliver_at_ms"), ("expire_after", "expire_at_ms")] {
        let duration = match fields.remove(name) {
            None | Some(Value::Null) => continue,
            Some(Value::String(text)) => {
                flotilla_types::duration::parse(&text).map_err(|why| format!("invalid {name}: {why}"))?
            }
            Some(other) => {
                return Err(format!("{name} is {}, expected a duration such as \"5m\"", kind(&other)));
            }
        };
        let time = now.saturating_add(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX));
        if fields.insert(absolute.to_owned(), time.into()).is_some_and(|given| !given.is_null()) {
            return Err(format!("set only one of {name} and {absolute}"));
        }
    }
    Ok(())
}

fn read_json(line: &[u8], now: Option<TimestampMs>) -> Result<(Input, ValueInfo), String> {
    let range = memchr::memmem::find(line, DECODED.as_bytes()).and_then(|_| embedded::find(line, DECODED));
    let decoded = range.clone().map(|range| line[range].to_vec());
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
    fields.remove(DECODED_KEY);
    now.map(|now| resolve_durations(&mut fields, now)).transpose()?;
    if !fields.contains_key("stored_offset") {
        return from_fields(fields).map(|(record, info)| (record, ValueInfo { decoded, ..info }));
    }
    let decoded = decoded.filter(|text| text != b"null");
    let info = ValueInfo { schema_id: read_schema_id(&mut fields)?, decoded, is_copy: true };
    match fields.remove("record") {
        Some(Value::Object(record)) => Ok((read_record(record, true)?, info)),
        _ => Err("the dead letter has no copy of its record".to_owned()),
    }
}

/// Reads a record from the fields of a JSON object or the columns of a CSV row.
pub fn from_fields(mut fields: Map<String, Value>) -> Result<(Input, ValueInfo), String> {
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
fn read_record(mut fields: Map<String, Value>, is_copy: bool) -> Result<Input, String> {
    let has_value = fields.contains_key("value");
    let input = Input {
        key: content(&mut fields, "key", "key_encoding")?,
        value: content(&mut fields, "value", "value_encoding")?,
        headers: fields.remove("headers").map_or(Ok(Vec::new()), read_headers)?,
        message_id: optional_text(fields.remove("message_id"), "message_id")?,
        timestamp: read_time(&mut fields, "timestamp_ms", is_copy)?,
        deliver_at: read_time(&mut fields, "deliver_at_ms", is_copy)?,
        expire_at: read_time(&mut fields, "expire_at_ms", is_copy)?,
        stored: fields,
    };
    match input.stored.keys().find(|name| !STORED.contains(&name.as_str())) {
        Some(unknown) => Err(format!("{unknown:?} is not a record field, expected {READ}")),
        // A value that was forgotten must not delete anything as a tombstone.
        None if !has_value => Err("missing value; use null for a tombstone".to_owned()),
        None => Ok(input),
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
    flotilla_types::position::unix_ms(text.trim()).map(Some).map_err(|why| format!("{name} {why}"))
}

/// Reads headers: a list as it is printed, or an object with a text for each name.
pub fn read_headers(given: Value) -> Result<Vec<(String, Vec<u8>)>, String> {
    let one = |item: Value| match item {
        Value::Object(mut fields) => {
            let key = optional_text(fields.remove("key"), "a header's key")?;
            let value = content(&mut fields, "value", "encoding")?;
            match (key, value, fields.keys().next()) {
                (_, _, Some(unknown)) => {
                    Err(format!("{unknown:?} is not a header field, expected key, value, encoding"))
                }
                (Some(key), Some(value), None) => Ok((key, value)),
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
                Value::String(value) => Ok((key, value.into())),
                other => Err(format!("header {key:?} is {}, expected a string", kind(&other))),
            })
            .collect(),
        other => Err(format!("expected an array or object of headers, found {}", kind(&other))),
    }
}

/// A key or a value: `null` is none.
fn content(fields: &mut Map<String, Value>, name: &str, encoding: &str) -> Result<Option<Vec<u8>>, String> {
    let given = fields.remove(name);
    let encoding = optional_text(fields.remove(encoding), encoding)?;
    if let Some(bytes) = given.as_ref().and_then(base64_object) {
        return Ok(Some(bytes));
    }
    let text = optional_text(given, name)?;
    match (text, encoding.as_deref()) {
        (None, _) => Ok(None),
        (Some(text), None | Some("utf-8")) => Ok(Some(text.into())),
        (Some(text), Some("base64")) => match from_base64(&text) {
            Some(bytes) => Ok(Some(bytes)),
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
