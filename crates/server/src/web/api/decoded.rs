//! Detects a resent record whose field `decoded` no longer describes its value.

use bytes::Bytes;
use flotilla_broker::browse::{Converter, Header, Record};
use flotilla_broker::produce::NewRecord;
use flotilla_export::json::is_same_document;

/// False if neither the record nor its topic has a schema.
pub(super) fn differs(converter: &Converter, record: &NewRecord, decoded: &[u8]) -> bool {
    let headers =
        record.headers.iter().map(|(key, value)| Header { key: key.clone(), value: value.clone().into() });
    let stored = Record {
        value: record.value.clone().map(Bytes::from),
        headers: headers.collect(),
        schema_id: record.schema_id,
        ..Record::default()
    };
    let Some(actual) = converter.decode_for_export(&stored) else { return false };
    if actual.is_ok_and(|actual| is_same_document(&actual.json, decoded)) {
        return false;
    }
    // Times and decimals have more than one JSON form.
    converter.encode(decoded, Some(&stored)).and_then(Result::ok).map(|encoded| encoded.value) != stored.value
}
