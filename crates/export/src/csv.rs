//! A record as a CSV row (RFC 4180). The columns are the fields of [`crate::json`].
//!
//! As in PostgreSQL, an empty cell is null and `""` is an empty string. Spreadsheets do not keep that difference, so
//! `value_encoding` also marks an empty or null value. The cells `headers` and `decoded` contain JSON.
//!
//! The format is lossless, so a field that is unsafe in a spreadsheet or terminal is written in base64, not altered.

use crate::{Fields, base64, json};
use flotilla_types::escape;
use serde_json::Value;

/// The names in the header row.
pub const COLUMNS: [&str; 17] = [
    "topic",
    "partition",
    "offset",
    "timestamp_ms",
    "key",
    "key_encoding",
    "value",
    "value_encoding",
    "headers",
    "message_id",
    "deliver_at_ms",
    "expire_at_ms",
    "leader_epoch",
    "producer_id",
    "producer_epoch",
    "schema_id",
    json::DECODED,
];
/// The `value_encoding` of a null value.
pub const TOMBSTONE: &str = "tombstone";
/// The columns that may be in base64, each with the column that indicates it.
pub const ENCODED_COLUMNS: [(&str, &str); 2] = [("key", "key_encoding"), ("value", "value_encoding")];

/// The options of a file.
#[derive(Clone, Copy, Debug)]
pub struct Layout {
    /// False only if a program reads the output.
    pub encodes_unsafe_text: bool,
}

impl Layout {
    /// Appends the header row.
    pub fn write_header(self, out: &mut Vec<u8>) {
        out.extend_from_slice(COLUMNS.join(",").as_bytes());
        out.push(b'\n');
    }

    /// Appends a record's row. `decoded` is its value as JSON, which is omitted if the row would be too long to read.
    pub fn write(self, record: &Fields<'_>, decoded: Option<&str>, out: &mut Vec<u8>) {
        let mut fields = json::to_json(record);
        // Queue deliveries and dead letters have no leader epoch.
        if record.leader_epoch.get() == 0 {
            fields["leader_epoch"] = Value::Null;
        }
        match record.value {
            None => fields["value_encoding"] = TOMBSTONE.into(),
            Some([]) => fields["value_encoding"] = "utf-8".into(),
            Some(_) => {}
        }
        let is_unsafe = |text: &str| self.encodes_unsafe_text && !escape::csv::is_safe(text);
        for (name, encoding) in ENCODED_COLUMNS {
            if fields[encoding].is_null()
                && let Some(encoded) =
                    fields[name].as_str().filter(|text| is_unsafe(text)).map(|text| base64(text.as_bytes()))
            {
                fields[name] = encoded.into();
                fields[encoding] = "base64".into();
            }
        }
        // It has no encoding column.
        if let Some(id) = record.message_id.filter(|id| is_unsafe(id) || decode_id(id).is_some()) {
            fields["message_id"] = serde_json::json!({ "base64": base64(id.as_bytes()) });
        }
        let json_cell = |document: &str| {
            let text = escape::json(document);
            // Only a semicolon can precede a formula here, and JSON has it only in strings.
            quote(&if is_unsafe(&text) { text.replace(';', "\\u003b") } else { text })
        };
        let cells = COLUMNS.map(|column| match &fields[column] {
            Value::Null => String::new(),
            // Only a topic that starts with `-`, or base64 that starts with `+`.
            Value::String(text) if is_unsafe(text) => quote(&escape::csv::neutralize(text)),
            Value::String(text) => quote(text),
            other => json_cell(&other.to_string()),
        });
        let row = cells.join(",");
        out.extend_from_slice(row.as_bytes());
        if let Some(cell) = decoded.map(|document| json_cell(&json::one_line(document)))
            && row.len() + cell.len() < json::ENCODED_MAX_BYTES
        {
            out.extend_from_slice(cell.as_bytes());
        }
        out.push(b'\n');
    }
}

fn quote(text: &str) -> String {
    if text.is_empty() { "\"\"".to_owned() } else { escape::csv::quote(text) }
}

/// Decodes a message id of the form `{"base64":"…"}`.
pub fn decode_id(cell: &str) -> Option<Vec<u8>> {
    json::base64_object(&json::parse(cell.as_bytes()).ok()?)
}
