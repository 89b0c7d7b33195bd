//! Records as CSV (RFC 4180), in both directions. [`flotilla_export::csv`] defines the format.

use crate::{escape, json};
use flotilla_client::{ConsumedRecord, TimedRecord};
use flotilla_export::csv::{COLUMNS, ENCODED_COLUMNS, Layout, TOMBSTONE, decode_id};
use flotilla_export::json::DECODED;
use serde_json::{Map, Value};
use std::sync::atomic::{AtomicBool, Ordering};

/// The separators that input may use. No column name contains one, so the header row determines it.
const SEPARATORS: &[u8] = b",;\t";
/// Maximum number of cells in a row. Spreadsheets may append empty columns.
const CELLS_MAX: usize = 256;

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

    /// Appends a record to `out`, after the header row if that is due. `decoded` is its value as JSON.
    pub(crate) fn write(&self, record: &ConsumedRecord, decoded: Option<&str>, out: &mut Vec<u8>) {
        let layout = Layout { encodes_unsafe_text: !self.is_job_input };
        if self.needs_header.swap(self.is_job_input, Ordering::Relaxed) {
            layout.write_header(out);
        }
        layout.write(&json::fields_of(record), decoded, out);
    }
}

/// Parses rows into records.
#[derive(Debug, Default)]
pub(crate) struct CsvReader {
    /// Empty until the header row has been read.
    columns: Vec<String>,
    separator: Option<u8>,
    /// Whether a column name has surrounding spaces, so that those of other cells may be padding too.
    is_header_padded: bool,
    /// Whether a blank value without an encoding is a tombstone. Otherwise, it is refused.
    pub(crate) allows_blank_tombstones: bool,
}

impl CsvReader {
    /// The bytes that may separate the cells of the next row.
    pub(crate) fn separators(&self) -> &[u8] {
        self.separator.as_ref().map_or(SEPARATORS, std::slice::from_ref)
    }

    /// Parses a complete row without its line ending. Returns `None` for the header row and for an empty row.
    pub(crate) fn parse(&mut self, row: &[u8]) -> Result<Option<Vec<Cell>>, String> {
        let separator = self.separator.or_else(|| row.iter().copied().find(|byte| SEPARATORS.contains(byte)));
        let separator = separator.unwrap_or(b',');
        let cells = parse_row(row, separator)?;
        if cells.iter().all(Option::is_none)
            || (cells.len() != self.columns.len() && row.trim_ascii().is_empty())
        {
            return Ok(None);
        }
        if !self.columns.is_empty() {
            return Ok(Some(cells));
        }
        if !is_separator_hint(row) {
            self.is_header_padded = cells.iter().flatten().any(|name| is_padded(name));
            self.columns = parse_header(cells)?;
            self.separator = Some(separator);
        }
        Ok(None)
    }

    pub(crate) fn record(&self, cells: Vec<Cell>) -> Result<(TimedRecord, json::ValueInfo), String> {
        if cells.len() != self.columns.len() {
            return Err(format!(
                "the row has {} cells, but the header has {}",
                cells.len(),
                self.columns.len()
            ));
        }
        if self.is_header_padded
            && let Some(index) = cells.iter().position(|cell| cell.as_deref().is_some_and(is_padded))
        {
            return Err(format!(
                "cell {} and the header row have surrounding spaces; remove them from both, or only from the header \
                 row if they are part of the cell",
                index + 1
            ));
        }
        let mut fields = Map::new();
        for (index, (column, cell)) in self.columns.iter().zip(cells).enumerate() {
            // Some programs quote every cell, and only these columns can hold an empty string.
            let can_be_empty = matches!(column.as_str(), "key" | "value" | "message_id");
            let value = match cell.filter(|text| can_be_empty || !text.is_empty()) {
                None if column.is_empty() => continue,
                Some(_) if column.is_empty() => {
                    return Err(format!("cell {} has no name in the header row", index + 1));
                }
                None => Value::Null,
                Some(text) if column == "headers" => json::parse(text.as_bytes())
                    .map_err(|error| format!("headers is not valid JSON: {error}"))?,
                Some(text) if column.ends_with("_ms") => {
                    let ms: i64 =
                        text.parse().map_err(|_| format!("{column} {text:?} is not Unix milliseconds"))?;
                    Value::from(ms)
                }
                Some(text) if column == "message_id" => {
                    let decoded = decode_id(&text).and_then(|bytes| String::from_utf8(bytes).ok());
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
        self.resolve_blank_value(&mut fields)?;
        let decoded =
            fields.remove(DECODED).and_then(|cell| cell.as_str().map(|text| text.as_bytes().to_vec()));
        json::from_fields(fields).map(|(record, info)| (record, json::ValueInfo { decoded, ..info }))
    }

    /// A tombstone deletes its key, so a cell that was left blank must not become one by default.
    fn resolve_blank_value(&self, fields: &mut Map<String, Value>) -> Result<(), String> {
        let is_blank = fields.get("value").is_some_and(Value::is_null);
        let is_empty = fields.get("value").and_then(Value::as_str) == Some("");
        match fields.get("value_encoding").and_then(Value::as_str) {
            Some(TOMBSTONE) if is_blank || is_empty => {
                fields.remove("value_encoding");
                fields.insert("value".to_owned(), Value::Null);
            }
            Some(_) if is_blank => {
                fields.insert("value".to_owned(), "".into());
            }
            None if is_blank && !self.allows_blank_tombstones => {
                return Err(format!(
                    "the value is blank; for a tombstone, pass --tombstone or set the column value_encoding to \
                     {TOMBSTONE}; for an empty value, write \"\" or set it to utf-8"
                ));
            }
            _ => {}
        }
        Ok(())
    }
}

/// Whether `line` is Excel's declaration of the separator, such as `sep=;`.
pub(crate) fn is_separator_hint(line: &[u8]) -> bool {
    matches!(line.strip_prefix(b"sep="), Some([_]))
}

fn is_padded(text: &str) -> bool {
    text.trim() != text
}

fn parse_header(cells: Vec<Cell>) -> Result<Vec<String>, String> {
    let columns: Vec<String> =
        cells.into_iter().map(|cell| cell.unwrap_or_default().trim().to_ascii_lowercase()).collect();
    for (index, column) in columns.iter().enumerate().filter(|(_, column)| !column.is_empty()) {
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

fn parse_row(mut row: &[u8], separator: u8) -> Result<Vec<Cell>, String> {
    let mut cells = Vec::new();
    while cells.len() < CELLS_MAX {
        let (cell, len) = parse_cell(row, separator)?;
        cells.push(cell);
        match &row[len..] {
            [] => return Ok(cells),
            [next, rest @ ..] if *next == separator => row = rest,
            _ => {
                let separator = char::from(separator);
                return Err(format!(
                    "expected {separator:?} or the end of the line after cell {}",
                    cells.len()
                ));
            }
        }
    }
    Err(format!("the row has more than {CELLS_MAX} cells; quote cells that contain the separator"))
}

/// The first cell and its length in bytes.
fn parse_cell(input: &[u8], separator: u8) -> Result<(Cell, usize), String> {
    if input.first() != Some(&b'"') {
        let len = memchr::memchr(separator, input).unwrap_or(input.len());
        let cell = if len == 0 { None } else { Some(utf8(input[..len].to_vec())?) };
        return Ok((cell, len));
    }
    let mut content = Vec::new();
    let mut at = 1;
    loop {
        match input[at..] {
            [] => return Err("a quoted cell has no closing quote".to_owned()),
            [b'"', b'"', ..] => {
                content.push(b'"');
                at += 2;
            }
            [b'"', ..] => return Ok((Some(utf8(content)?), at + 1)),
            [byte, ..] => {
                content.push(byte);
                at += 1;
            }
        }
    }
}

fn utf8(bytes: Vec<u8>) -> Result<String, String> {
    String::from_utf8(bytes)
        .map_err(|_| "a cell is not UTF-8; save the file as UTF-8, or use base64 and set key_encoding or value_encoding".to_owned())
}
