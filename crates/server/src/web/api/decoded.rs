//! Detects a resent record whose field `decoded` no longer describes its value.

use bytes::Bytes;
use flotilla_broker::browse::{Converter, Header, Record};
use flotilla_broker::produce::NewRecord;
use serde_json::Value;

/// False if the value cannot be decoded.
pub(super) fn differs(converter: &Converter, record: &NewRecord, decoded: &[u8]) -> bool {
    let headers =
        record.headers.iter().map(|(key, value)| Header { key: key.clone(), value: value.clone().into() });
    let stored = Record {
        value: record.value.clone().map(Bytes::from),
        headers: headers.collect(),
        schema_id: record.schema_id,
        ..Record::default()
    };
    let Some(Ok(actual)) = converter.decode_for_export(&stored) else { return false };
    let parsed =
        serde_json::from_str::<Value>(&actual.json).ok().zip(serde_json::from_slice::<Value>(decoded).ok());
    if parsed.is_none_or(|(actual, given)| is_equivalent(&actual, &given)) {
        return false;
    }
    // Times and decimals have more than one JSON form.
    converter.encode(decoded, Some(&stored)).and_then(Result::ok).map(|encoded| encoded.value) != stored.value
}

/// Many JSON libraries round every number to a 64-bit float.
fn is_equivalent(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::Number(a), Value::Number(b)) => {
            a.as_f64().zip(b.as_f64()).is_none_or(|(a, b)| (a - b).abs() <= a.abs() * 2.0 * f64::EPSILON)
        }
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_equivalent(a, b))
        }
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len() && a.iter().all(|(name, a)| b.get(name).is_some_and(|b| is_equivalent(a, b)))
        }
        _ => left == right,
    }
}
