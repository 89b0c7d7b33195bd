//! Records as CSV (RFC 4180), in both directions. The columns are the fields of [`crate::json`], named in a header row.
//!
//! As in PostgreSQL, an empty cell is null and `""` is an empty string. The `headers` cell contains JSON.
//!
//! The format is lossless, so a field that is unsafe in a spreadsheet or terminal is written in base64, not altered.

use crate::encoding::base64;
use crate::{escape, json};
use bytes::{Buf, Bytes, BytesMut};
use flotilla_client::{ConsumedRecord, TimedRecord};
use serde_json::{Map, Value};
use std::sync::atomic::{AtomicBool, Ordering};

const COLUMNS: [&str; 15] = [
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
];
/// The columns that may be in base64, each with the column that indicates it.
const ENCODED_COLUMNS: [(&str, &str); 2] = [("key", "key_encoding"), ("value", "value_encoding")];
/// The maximum size of a row. The largest record fits even if all of its bytes are escaped in JSON.
const ROW_MAX_BYTES: usize = 8 << 20;

/// A cell's text, or `None` for null.
type Cell = Option<String>;

/// Formats records as rows.
#[derive(Debug)]
pub(crate) struct CsvWriter {
    needs_header: AtomicBool,
    /// A job reads the output: each record has its own header row, and unsafe text is not encoded.
    is_job_input: bool,
}

impl CsvWriter {
    pub(crate) fn new(is_job_input: bool) -> Self {
        Self { needs_header: AtomicBool::new(true), is_job_input }
    }

    /// Appends a record to `out`, after the header row if that is due.
    pub(crate) fn write(&self, record: &ConsumedRecord, out: &mut Vec<u8>) {
        if self.needs_header.swap(self.is_job_input, Ordering::Relaxed) {
            out.extend_from_slice(COLUMNS.join(",").as_bytes());
            out.push(b'\n');
        }
        let mut fields = json::to_json(record);
        // Queue deliveries and dead letters have no leader epoch.
        if record.leader_epoch.get() == 0 {
            fields["leader_epoch"] = Value::Null;
        }
        let is_unsafe = |text: &str| !self.is_job_input && !escape::csv::is_safe(text);
        for (name, encoding) in ENCODED_COLUMNS {
            if fields[encoding].is_null()
                && let Some(encoded) =
                    fields[name].as_str().filter(|text| is_unsafe(text)).map(|text| base64(text.as_bytes()))
            {
                fields[name] = encoded.into();
                fields[encoding] = "base64".into();
            }
        }
        // It has no encoding column, and earlier versions reject unknown columns.
        if let Some(id) = record.message_id.as_deref().filter(|id| is_unsafe(id) || decode_id(id).is_some()) {
            fields["message_id"] = serde_json::json!({ "base64": base64(id.as_bytes()) });
        }
        let cells = COLUMNS.map(|column| match &fields[column] {
            Value::Null => String::new(),
            // Only a topic that starts with `-`, or base64 that starts with `+`.
            Value::String(text) if is_unsafe(text) => quote(&escape::csv::neutralize(text)),
            Value::String(text) => quote(text),
            other => quote(&escape::json(&other.to_string())),
        });
        out.extend_from_slice(cells.join(",").as_bytes());
        out.push(b'\n');
    }
}

fn quote(text: &str) -> String {
    if text.is_empty() { "\"\"".to_owned() } else { escape::csv::quote(text) }
}

/// Decodes a message id of the form `{"base64":"…"}`.
fn decode_id(cell: &str) -> Option<Bytes> {
    json::base64_object(&serde_json::from_str::<Value>(cell).ok()?)
}

/// Parses rows into records.
#[derive(Debug, Default)]
pub(crate) struct CsvReader {
    /// Empty until the header row has been read.
    columns: Vec<String>,
}

impl CsvReader {
    /// Takes the next record and its number of lines from the front of `buffer`. Returns `None` if it is incomplete.
    /// Adds the header row and blank lines to `skipped_lines`.
    pub(crate) fn read(
        &mut self,
        buffer: &mut BytesMut,
        last: bool,
        skipped_lines: &mut usize,
    ) -> Result<Option<(TimedRecord, usize)>, String> {
        while !buffer.is_empty() {
            let Some((cells, len)) = parse_row(buffer, last)? else {
                if buffer.len() > ROW_MAX_BYTES {
                    return Err(format!(
                        "the row exceeds {ROW_MAX_BYTES} bytes; check for a missing closing quote"
                    ));
                }
                break;
            };
            let lines = buffer[..len].split(|byte| *byte == b'\n').count() - 1;
            buffer.advance(len);
            if !matches!(cells.as_slice(), [None]) {
                if !self.columns.is_empty() {
                    return self.record(cells).map(|record| Some((record, lines)));
                }
                self.columns = parse_header(cells)?;
            }
            *skipped_lines += lines;
        }
        Ok(None)
    }

    fn record(&self, cells: Vec<Cell>) -> Result<TimedRecord, String> {
        if cells.len() != self.columns.len() {
            return Err(format!(
                "the row has {} cells, but the header has {}",
                cells.len(),
                self.columns.len()
            ));
        }
        let mut fields = Map::new();
        for (column, cell) in self.columns.iter().zip(cells) {
            let value = match cell {
                None => Value::Null,
                Some(text) if column == "headers" => serde_json::from_str(&text)
                    .map_err(|error| format!("headers is not valid JSON: {error}"))?,
                Some(text) if column.ends_with("_ms") => {
                    let ms: i64 =
                        text.parse().map_err(|_| format!("{column} {text:?} is not Unix milliseconds"))?;
                    Value::from(ms)
                }
                Some(text) if column == "message_id" => {
                    let decoded = decode_id(&text).and_then(|bytes| String::from_utf8(bytes.to_vec()).ok());
                    Value::String(decoded.unwrap_or(text))
                }
                Some(text) => Value::String(text),
            };
            fields.insert(column.clone(), value);
        }
        for (name, encoding) in ENCODED_COLUMNS {
            if fields.get(encoding).and_then(Value::as_str) == Some("base64")
                && let Some(Value::String(text)) = fields.get_mut(name)
                && text.starts_with(escape::csv::TEXT_PREFIX)
            {
                text.remove(0);
            }
        }
        json::from_fields(fields)
    }
}

fn parse_header(cells: Vec<Cell>) -> Result<Vec<String>, String> {
    let columns: Vec<String> = cells.into_iter().map(Option::unwrap_or_default).collect();
    for (index, column) in columns.iter().enumerate() {
        if !COLUMNS.contains(&column.as_str()) {
            let shown: String = column.chars().take(80).collect();
            return Err(format!(
                "the header row has the unknown column {shown:?}, expected {}",
                COLUMNS.join(", ")
            ));
        }
        if columns[..index].contains(column) {
            return Err(format!("the header row has the column {column} twice"));
        }
    }
    Ok(columns)
}

/// The cells of the first row and its length in bytes, or `None` if it is incomplete.
fn parse_row(input: &[u8], last: bool) -> Result<Option<(Vec<Cell>, usize)>, String> {
    let mut cells = Vec::new();
    let mut at = 0;
    loop {
        let Some((cell, len)) = parse_cell(&input[at..], last)? else { return Ok(None) };
        cells.push(cell);
        at += len;
        match input[at..] {
            [b',', ..] if cells.len() == COLUMNS.len() => {
                return Err(format!("the row has more than {} cells", COLUMNS.len()));
            }
            [b',', ..] => at += 1,
            [b'\n', ..] => return Ok(Some((cells, at + 1))),
            [b'\r', b'\n', ..] => return Ok(Some((cells, at + 2))),
            [] | [b'\r'] => return Ok(last.then_some((cells, input.len()))),
            _ => return Err(format!("expected a comma or the end of the line after cell {}", cells.len())),
        }
    }
}

/// The first cell and its length in bytes, or `None` if it is incomplete.
fn parse_cell(input: &[u8], last: bool) -> Result<Option<(Cell, usize)>, String> {
    if input.first() != Some(&b'"') {
        let len = match input.iter().position(|byte| matches!(byte, b',' | b'\r' | b'\n')) {
            Some(len) => len,
            None if last => input.len(),
            None => return Ok(None),
        };
        let cell = if len == 0 { None } else { Some(utf8(input[..len].to_vec())?) };
        return Ok(Some((cell, len)));
    }
    let mut content = Vec::new();
    let mut at = 1;
    loop {
        match input[at..] {
            // A final quote may be the first half of an escaped one.
            [] | [b'"'] if !last => return Ok(None),
            [] => return Err("a quoted cell has no closing quote".to_owned()),
            [b'"', b'"', ..] => {
                content.push(b'"');
                at += 2;
            }
            [b'"', ..] => return Ok(Some((Some(utf8(content)?), at + 1))),
            [byte, ..] => {
                content.push(byte);
                at += 1;
            }
        }
    }
}

fn utf8(bytes: Vec<u8>) -> Result<String, String> {
    String::from_utf8(bytes)
        .map_err(|_| "a cell is not UTF-8; use base64 and set key_encoding or value_encoding".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_client::Record;

    /// Reads input that arrives one byte at a time.
    fn read(input: &str) -> Result<Vec<Record>, String> {
        let (mut reader, mut buffer, mut records) = (CsvReader::default(), BytesMut::new(), Vec::new());
        for (index, byte) in input.bytes().enumerate() {
            buffer.extend_from_slice(&[byte]);
            while let Some((timed, _)) = reader.read(&mut buffer, index + 1 == input.len(), &mut 0)? {
                records.push(timed.record);
            }
        }
        Ok(records)
    }

    #[test]
    fn quotes_line_endings_and_null_are_parsed() {
        let input = "value,key\r\n\"a,\"\"b\"\"\r\né\",\r\n\r\n\"\",k\n,\"k\"";
        let expected = [Record::new("a,\"b\"\r\né"), Record::new("").key("k"), Record::tombstone("k")];
        assert_eq!(read(input).unwrap(), expected);
    }

    #[test]
    fn invalid_input_is_rejected_with_its_cause() {
        for (input, cause) in [
            ("k,v\n", "unknown column \"k\""),
            ("value,value\n", "column value twice"),
            ("key\nk\n", "missing value"),
            ("key,value\nk\n", "the row has 1 cells, but the header has 2"),
            ("value\n,,,,,,,,,,,,,,,,\n", "more than 15 cells"),
            ("value\n\"open\n", "no closing quote"),
            ("value\n\"a\"b\n", "expected a comma"),
            ("value,headers\nv,a=1\n", "headers is not valid JSON"),
            ("value,expire_at_ms\nv,soon\n", "expire_at_ms \"soon\" is not Unix milliseconds"),
        ] {
            let error = read(input).unwrap_err();
            assert!(error.contains(cause), "{input:?}: {error}");
        }
        let mut endless = BytesMut::from(&vec![b'x'; ROW_MAX_BYTES + 1][..]);
        let error = CsvReader::default().read(&mut endless, false, &mut 0).unwrap_err();
        assert!(error.contains("the row exceeds"), "{error}");
    }
}
