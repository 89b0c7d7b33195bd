//! Records as CSV (RFC 4180), in both directions. [`flotilla_export::csv`] defines the format.

use crate::warnings::warn;
use crate::{escape, json};
use flotilla_client::{ConsumedRecord, TimedRecord};
use flotilla_export::csv::{COLUMNS, ENCODED_COLUMNS, Layout, decode_id};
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
    has_schema_column: AtomicBool,
    has_warned: AtomicBool,
    /// A job reads the output: each record has its own header row, and unsafe text is not encoded.
    is_job_input: bool,
}

impl CsvWriter {
    pub(crate) fn new(is_job_input: bool) -> Self {
        Self {
            needs_header: AtomicBool::new(true),
            has_schema_column: AtomicBool::new(false),
            has_warned: AtomicBool::new(false),
            is_job_input,
        }
    }

    /// Whether the next record is preceded by a header row.
    pub(crate) fn needs_header(&self) -> bool {
        self.needs_header.load(Ordering::Relaxed)
    }

    /// Must be called before the header row is written.
    pub(crate) fn add_schema_column(&self) {
        self.has_schema_column.store(true, Ordering::Relaxed);
    }

    /// Appends a record to `out`, after the header row if that is due.
    pub(crate) fn write(&self, record: &ConsumedRecord, out: &mut Vec<u8>) {
        let has_schema_column = self.has_schema_column.load(Ordering::Relaxed);
        if !has_schema_column
            && record.schema_id().is_some()
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            warn(
                "schema ids are omitted, because the header row has no column for them; use --decode or JSON output",
            );
        }
        let layout = Layout { has_schema_column, encodes_unsafe_text: !self.is_job_input };
        if self.needs_header.swap(self.is_job_input, Ordering::Relaxed) {
            layout.write_header(out);
        }
        layout.write(&json::fields_of(record), out);
    }
}

/// A row of the input.
pub(crate) enum Row {
    Cells(Vec<Cell>),
    /// Only separators, as a spreadsheet saves an empty row.
    AllNull,
    /// The header row or a blank line.
    Skipped,
}

/// Parses rows into records.
#[derive(Debug, Default)]
pub(crate) struct CsvReader {
    /// Empty until the header row has been read.
    columns: Vec<String>,
    separator: Option<u8>,
}

impl CsvReader {
    /// The bytes that may separate the cells of the next row.
    pub(crate) fn separators(&self) -> &[u8] {
        self.separator.as_ref().map_or(SEPARATORS, std::slice::from_ref)
    }

    /// Parses a complete row without its line ending.
    pub(crate) fn parse(&mut self, row: &[u8]) -> Result<Row, String> {
        let separator = self.separator.or_else(|| row.iter().copied().find(|byte| SEPARATORS.contains(byte)));
        let separator = separator.unwrap_or(b',');
        let cells = parse_row(row, separator)?;
        let is_null = cells.iter().all(Option::is_none);
        if row.is_empty() || (cells.len() != self.columns.len() && row.trim_ascii().is_empty()) {
            return Ok(Row::Skipped);
        }
        if !self.columns.is_empty() {
            return Ok(if is_null { Row::AllNull } else { Row::Cells(cells) });
        }
        if !is_null && !is_separator_hint(row) {
            self.columns = parse_header(cells)?;
            self.separator = Some(separator);
        }
        Ok(Row::Skipped)
    }

    pub(crate) fn record(&self, cells: Vec<Cell>) -> Result<(TimedRecord, json::ValueInfo), String> {
        if cells.len() != self.columns.len() {
            return Err(format!(
                "the row has {} cells, but the header has {}",
                cells.len(),
                self.columns.len()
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
        json::from_fields(fields)
    }
}

/// Whether `line` is Excel's declaration of the separator, such as `sep=;`.
pub(crate) fn is_separator_hint(line: &[u8]) -> bool {
    matches!(line.strip_prefix(b"sep="), Some([_]))
}

fn parse_header(cells: Vec<Cell>) -> Result<Vec<String>, String> {
    let is_padded = cells.iter().flatten().any(|name| name.trim() != name);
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
    if is_padded {
        warn("the header row has spaces around a name; in the other rows, such spaces are part of the cell");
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
