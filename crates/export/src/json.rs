//! A record as one line of JSON. `null` is an absent key or value, and bytes that are not UTF-8 are in base64.

use crate::{Fields, base64, from_base64};
use flotilla_types::limits::RECORD_MAX_HEADERS;
use serde_json::{Value, json};

/// The field with the value as JSON, if it has a schema. `value` always has the stored bytes.
pub const DECODED: &str = "decoded";
/// The same for the key. Input ignores it.
pub const DECODED_KEY: &str = "decoded_key";

/// Maximum size of a record before decoding. The largest record fits even if all of its bytes are escaped in JSON.
pub const ENCODED_MAX_BYTES: usize = 8 << 20;

/// Maximum number of JSON values in a record. A parsed value can take a hundred times the memory of its text.
const VALUES_MAX: usize = 20 * RECORD_MAX_HEADERS;

/// Parses a record or one of its fields in bounded memory.
pub fn parse(text: &[u8]) -> serde_json::Result<Value> {
    if text.len() > VALUES_MAX && count_values(text) > VALUES_MAX {
        return Err(serde::de::Error::custom(format!(
            "exceeds the limit of {VALUES_MAX} JSON values; expected one record per line, with a string as its value and \
             at most {RECORD_MAX_HEADERS} headers"
        )));
    }
    serde_json::from_slice(text)
}

/// An upper bound on the number of nested values: each one follows a comma or an opening bracket.
fn count_values(text: &[u8]) -> usize {
    let (mut count, mut is_in_string, mut is_escaped) = (0, false, false);
    for byte in text {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            b',' | b'[' | b'{' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

fn text(bytes: &[u8]) -> (Value, &'static str) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (json!(text), "utf-8"),
        Err(_) => (json!(base64(bytes)), "base64"),
    }
}

fn header(&(key, value): &(&str, &[u8])) -> Value {
    let (value, encoding) = text(value);
    json!({ "key": key, "value": value, "encoding": encoding })
}

/// A record's headers.
pub fn headers(headers: &[(&str, &[u8])]) -> Value {
    headers.iter().map(header).collect()
}

/// A key or a value as `{json}` prints it: text, `null`, or an object with base64 for bytes that are not UTF-8.
pub fn inline(bytes: Option<&[u8]>) -> Value {
    match bytes.map(|bytes| (std::str::from_utf8(bytes), bytes)) {
        None => Value::Null,
        Some((Ok(text), _)) => json!(text),
        Some((Err(_), bytes)) => json!({ "base64": base64(bytes) }),
    }
}

/// Decodes `{"base64": "…"}`. Returns `None` for any other value.
pub fn base64_object(value: &Value) -> Option<Vec<u8>> {
    let fields = value.as_object().filter(|fields| fields.len() == 1)?;
    from_base64(fields.get("base64")?.as_str()?)
}

/// A record as one JSON value. An id of 64 bits is text: many readers of JSON have numbers of 53.
pub fn to_json(record: &Fields<'_>) -> Value {
    let key = record.key.map(text);
    let value = record.value.map(text);
    let mut json = json!({
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "timestamp_ms": record.timestamp,
        "leader_epoch": record.leader_epoch,
        "key": key.as_ref().map(|(key, _)| key),
        "value": value.as_ref().map(|(value, _)| value),
        "headers": headers(&record.headers),
        "message_id": record.message_id,
        "producer_id": record.producer.map(|(id, _)| id.to_string()),
        "producer_epoch": record.producer.map(|(_, epoch)| epoch),
    });
    for (name, content) in [("key_encoding", key), ("value_encoding", value)] {
        if let Some((_, "base64")) = content {
            json[name] = json!("base64");
        }
    }
    for (name, time) in [("deliver_at_ms", record.deliver_at), ("expire_at_ms", record.expire_at)] {
        if let Some(ms) = time {
            json[name] = json!(ms);
        }
    }
    if let Some(id) = record.schema_id {
        json["schema_id"] = json!(id);
    }
    json
}

/// Adds the field [`DECODED`] to a serialized record. Returns false, and adds nothing, if the line would be too long to read.
pub fn append_decoded(line: &mut String, document: &str) -> bool {
    let fits = line.len() + DECODED.len() + document.len() + 4 < ENCODED_MAX_BYTES;
    if fits {
        line.pop();
        line.push_str(&format!(",\"{DECODED}\":{}}}", one_line(document)));
    }
    fits
}

/// Valid JSON has line breaks and tabs only between tokens.
pub(crate) fn one_line(document: &str) -> String {
    document.trim_ascii().replace(['\n', '\r', '\t'], " ")
}

/// Whether the field [`DECODED`] has the content of the document `actual`, possibly after other programs have rewritten it.
pub fn is_same_document(actual: &str, decoded: &[u8]) -> bool {
    one_line(actual).as_bytes() == decoded
        || serde_json::from_str::<Value>(actual)
            .ok()
            .zip(serde_json::from_slice::<Value>(decoded).ok())
            .is_some_and(|(actual, decoded)| is_equivalent(&actual, &decoded))
}

fn is_equivalent(actual: &Value, decoded: &Value) -> bool {
    // Many JSON libraries round every number to a 64-bit float.
    let is_near = |a: Option<f64>, b: Option<f64>| {
        a.zip(b).is_some_and(|(a, b)| (a - b).abs() <= a.abs() * 2.0 * f64::EPSILON)
    };
    match (actual, decoded) {
        (Value::Number(a), Value::Number(b)) => is_near(a.as_f64(), b.as_f64()),
        // A dead letter has a long decimal as a string.
        (Value::Number(a), Value::String(b)) => is_near(a.as_f64(), b.parse().ok()),
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_equivalent(a, b))
        }
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len() && a.iter().all(|(name, a)| b.get(name).is_some_and(|b| is_equivalent(a, b)))
        }
        _ => actual == decoded,
    }
}

/// Whether the text is one JSON document. It builds no values, so numbers of any size are valid.
pub fn is_valid(text: &str) -> bool {
    serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}
