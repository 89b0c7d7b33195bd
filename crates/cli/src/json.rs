//! A record as one line of JSON, both ways: `consume -o jsonl` prints what `produce -f jsonl` reads.
//!
//! `null` is an absent key or value, `""` an empty one. Bytes that are no UTF-8 are base64, and `key_encoding`,
//! `value_encoding` or a header's `encoding` say so. What a record gets by being stored (topic, partition, offset and so
//! on) is printed, and passed over when read. The delivery and expiry times are printed only if they are set, because
//! earlier versions reject fields that they do not know.

pub use flotilla_export::input::ValueInfo;
pub(crate) use flotilla_export::input::quote_value;
pub use flotilla_export::json::inline;
pub(crate) use flotilla_export::json::{ENCODED_MAX_BYTES, parse};

use bytes::Bytes;
use flotilla_client::{ConsumedRecord, Header, Record, RecordTimes, TimedRecord};
use flotilla_export::Fields;
use flotilla_export::input::{self, Input};
use flotilla_export::json::base64_object;
use serde_json::{Map, Value};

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

/// Reads a record from a line of JSON, which may also be a dead letter as `dead-letter list` prints it.
pub fn from_json(line: &[u8]) -> Result<(TimedRecord, ValueInfo), String> {
    input::from_json(line).map(|(input, info)| (to_record(input), info))
}

/// Reads a record from the fields of a JSON object or the columns of a CSV row.
pub(crate) fn from_fields(fields: Map<String, Value>) -> Result<(TimedRecord, ValueInfo), String> {
    input::from_fields(fields).map(|(input, info)| (to_record(input), info))
}

/// Reads headers: a list as it is printed, or an object with a text for each name.
pub fn read_headers(given: Value) -> Result<Vec<Header>, String> {
    input::read_headers(given).map(to_headers)
}

fn to_record(input: Input) -> TimedRecord {
    let Input { key, value, headers, message_id, timestamp, deliver_at, expire_at, .. } = input;
    let (key, value, headers) = (key.map(Bytes::from), value.map(Bytes::from), to_headers(headers));
    TimedRecord {
        record: Record { key, value, headers, message_id, timestamp, parent: None },
        deliver_at,
        expire_at,
    }
}

fn to_headers(headers: Vec<(String, Vec<u8>)>) -> Vec<Header> {
    headers.into_iter().map(|(key, value)| Header { key, value: value.into() }).collect()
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
