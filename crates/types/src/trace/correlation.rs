//! Correlation ids: the application's name for the conversation that a record belongs to.

use crate::record;

/// The record header that contains a correlation id.
pub const CORRELATION_ID: &str = "correlation-id";
/// The span attribute for a correlation id, from OpenTelemetry's messaging conventions.
pub const CONVERSATION_ID: &str = "messaging.message.conversation_id";
/// Spans are kept in memory, and a header can be as large as a record.
const MAX_BYTES: usize = 256;

/// Converts the header's value to text: UTF-8 as it is, and other bytes as hexadecimal digits. A value of more than
/// 256 bytes is shortened, and an empty one is no id.
pub fn correlation_text(value: &[u8]) -> Option<String> {
    let mut text = match std::str::from_utf8(value) {
        Ok("") => return None,
        Ok(text) => text[..text.floor_char_boundary(MAX_BYTES)].to_owned(),
        Err(_) => value.iter().take(MAX_BYTES).fold(String::new(), |hex, byte| hex + &format!("{byte:02x}")),
    };
    if value.len() > MAX_BYTES {
        text.push_str("...");
    }
    Some(text)
}

/// The correlation id of a serialized record.
pub fn correlation_of(record: &[u8]) -> Option<String> {
    correlation_text(record::find_header(record, CORRELATION_ID).ok()??)
}

/// The correlation id of an uncompressed batch body, if all of its records have the same one.
pub fn correlation_of_batch(body: &[u8]) -> Option<String> {
    correlation_text(record::find_shared_header(body, CORRELATION_ID).ok()??)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_value_becomes_bounded_text() {
        let long = "\u{20ac}".repeat(100);
        for (value, text) in [
            (&b"order 7"[..], Some("order 7".to_owned())),
            (b"", None),
            (b"\x00\xff", Some("00ff".to_owned())),
            (long.as_bytes(), Some("\u{20ac}".repeat(85) + "...")),
        ] {
            assert_eq!(correlation_text(value), text);
        }
    }

    #[test]
    fn a_batch_has_an_id_only_if_all_records_share_it() {
        // The header values of each record.
        for (records, id) in
            [("a a", Some("a")), ("ba a", Some("a")), ("a b", None), ("a ", None), (" a", None)]
        {
            let mut body = Vec::new();
            for values in records.split(' ') {
                let mut bytes = Vec::new();
                values.bytes().for_each(|value| record::add_header(&mut bytes, CORRELATION_ID, &[value]));
                record::add_bytes(&mut body, record::RECORDS_FIELD, &bytes);
            }
            assert_eq!(correlation_of_batch(&body).as_deref(), id, "{records:?}");
        }
    }
}
