//! Parses a stream of bytes into records: lines, JSON lines, CSV, or a format string such as `%k\t%v\n`.
//!
//! Every format takes the same steps. The scanner finds the end of a record, its size is checked, and only then is it
//! decoded. Memory is therefore bounded, and time is linear however the input is split into reads.

mod fields;
mod format;
mod line_endings;
mod scanner;
#[cfg(test)]
mod tests;

pub use format::InputFormat;

use crate::csv::CsvReader;
use crate::json::{self, ENCODED_MAX_BYTES, ValueInfo};
use bytes::{Buf, Bytes, BytesMut};
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use flotilla_client::{Record, TimedRecord};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::limits::RECORD_MAX_BYTES;
use flotilla_types::text::abbreviate;
use format::Shape;
use line_endings::LineEndings;
use memchr::{memchr, memchr_iter};
use scanner::{Frame, Scanner};

/// An error may quote a field of any size.
const ERROR_MAX_BYTES: usize = 400;

const SPLIT_RECORD: &str = "split it into smaller records";
const NUL_BYTE: &str = "a NUL byte is not text; save the input as UTF-8, or as UTF-16 with a byte order mark, or send \
                        binary records with `flotilla produce --raw`";

/// Invalid input.
#[derive(Debug, thiserror::Error)]
#[error("line {line} of the input: {cause}")]
pub struct InputError {
    line: usize,
    cause: String,
    /// Whether the record exceeds a size limit.
    pub is_too_large: bool,
}

/// The parser of one input.
pub struct Records {
    format: InputFormat,
    /// Maximum size of a decoded record.
    record_max_bytes: usize,
    /// Maximum size of a record in this format.
    max_bytes: usize,
    scanner: Scanner,
    csv: CsvReader,
    endings: LineEndings,
    utf16: Option<Utf16>,
    refuses_nul: bool,
    /// The line on which the current record starts, counted from 1.
    line: usize,
    next_line: usize,
    is_encoding_known: bool,
    /// What was removed from the input, until it is reported.
    removed: Option<&'static str>,
    skips_blank_lines: bool,
    has_json_values: bool,
    value_info: ValueInfo,
}

/// An input in UTF-16, which is converted to UTF-8 as it is read.
struct Utf16 {
    /// `None` after the end of the input or an error.
    decoder: Option<Decoder>,
    /// Converted text that has not been parsed yet.
    text: BytesMut,
    is_malformed: bool,
}

impl Utf16 {
    fn convert(&mut self, input: &[u8], last: bool) {
        let Some(decoder) = &mut self.decoder else { return };
        let capacity = decoder.max_utf8_buffer_length_without_replacement(input.len());
        let mut text = String::with_capacity(capacity.expect("the input is in memory"));
        let (result, _) = decoder.decode_to_string_without_replacement(input, &mut text, last);
        self.text.extend_from_slice(text.as_bytes());
        self.is_malformed = result != DecoderResult::InputEmpty;
        if last || self.is_malformed {
            self.decoder = None;
        }
    }
}

impl Records {
    /// With `raw`, lines and the fields of a format string are arbitrary bytes, including a byte order mark, CR and NUL.
    pub fn new(format: InputFormat, raw: bool) -> Self {
        let is_text = matches!(format.0, Shape::Json | Shape::Csv);
        Self {
            refuses_nul: !raw && !is_text && !format.has_nul_delimiter(),
            record_max_bytes: RECORD_MAX_BYTES,
            max_bytes: encoded_limit(&format, RECORD_MAX_BYTES),
            format,
            scanner: Scanner::default(),
            csv: CsvReader::default(),
            endings: LineEndings::new(raw),
            utf16: None,
            line: 1,
            next_line: 1,
            is_encoding_known: raw && !is_text,
            removed: None,
            skips_blank_lines: false,
            has_json_values: false,
            value_info: ValueInfo::default(),
        }
    }

    /// Accepts the larger records that a topic with this `max_batch_bytes` allows.
    pub fn allow_records_of(&mut self, max_batch_bytes: usize) {
        self.record_max_bytes = max_batch_bytes.max(RECORD_MAX_BYTES);
        self.max_bytes = encoded_limit(&self.format, self.record_max_bytes);
    }

    /// Declares that values are JSON documents. Blank lines are then skipped, and in the JSON format a value does not
    /// have to be a string.
    pub fn expect_json_values(&mut self) {
        self.has_json_values = true;
        self.skip_blank_lines();
    }

    /// Skips blank lines in the default format too.
    pub fn skip_blank_lines(&mut self) {
        self.skips_blank_lines = true;
    }

    /// Reads a blank value in CSV as a tombstone, instead of refusing it.
    pub fn allow_blank_tombstones(&mut self) {
        self.csv.allows_blank_tombstones = true;
    }

    /// Takes the next record from the front of `buffer`, or returns `None` if it is incomplete. Between calls, the caller
    /// may only append to `buffer`. `last` means that the input has ended.
    pub fn next(&mut self, buffer: &mut BytesMut, last: bool) -> Result<Option<TimedRecord>, InputError> {
        if !self.is_encoding_known {
            if !last && matches!(buffer[..], [] | [0xef | 0xfe | 0xff] | [0xef, 0xbb]) {
                return Ok(None);
            }
            self.is_encoding_known = true;
            if let Some((encoding, mark_len)) = Encoding::for_bom(buffer) {
                buffer.advance(mark_len);
                self.removed = Some("the byte order mark");
                self.utf16 = (encoding != UTF_8).then(|| Utf16 {
                    decoder: Some(encoding.new_decoder_without_bom_handling()),
                    text: BytesMut::new(),
                    is_malformed: false,
                });
            }
        }
        let Some(mut utf16) = self.utf16.take() else { return self.parse(buffer, last) };
        if last || !buffer.is_empty() {
            utf16.convert(buffer, last);
            buffer.clear();
        }
        let is_malformed = utf16.is_malformed;
        let parsed = self.parse(&mut utf16.text, last && !is_malformed);
        self.utf16 = Some(utf16);
        match parsed {
            Ok(None) if is_malformed => Err(self.invalid("invalid UTF-16: the file is damaged or truncated")),
            parsed => parsed,
        }
    }

    /// The line on which the record that [`Self::next`] has just returned starts.
    pub fn line(&self) -> usize {
        self.line
    }

    /// Describes the value of the record that [`Self::next`] has just returned.
    pub fn take_value_info(&mut self) -> ValueInfo {
        std::mem::take(&mut self.value_info)
    }

    /// What was removed from the input. Returned once.
    pub fn take_removed(&mut self) -> Option<&'static str> {
        self.removed.take()
    }

    fn parse(&mut self, buffer: &mut BytesMut, last: bool) -> Result<Option<TimedRecord>, InputError> {
        loop {
            self.line = self.next_line;
            let frame = match &self.format.0 {
                _ if buffer.is_empty() => None,
                Shape::Lines => self.scanner.line(buffer, last),
                Shape::Json => self.scanner.json_line(buffer, last),
                Shape::Csv => self.scanner.csv_row(buffer, self.csv.separators(), last),
                Shape::Fields(fields) => self.scanner.fields(buffer, fields, last),
            };
            if frame.map_or(buffer.len(), |frame| frame.len) > self.max_bytes {
                return Err(self.unterminated(&buffer[..self.max_bytes]));
            }
            let Some(frame) = frame else { return Ok(None) };
            let bytes = buffer.split_to(frame.len + frame.terminator).freeze();
            self.next_line += match self.format.0 {
                Shape::Lines | Shape::Json => 1,
                _ => memchr_iter(b'\n', &bytes).count() + usize::from(bytes.ends_with(b"\r")),
            };
            let was_crlf = self.endings.is_crlf;
            let decoded = self.decode(bytes, frame);
            self.scanner.reset();
            self.report_line_endings(was_crlf);
            match decoded.map_err(|cause| self.invalid(&cause))? {
                Some(timed) if size(&timed.record) > self.record_max_bytes => {
                    let detail = format!(" with {} bytes", size(&timed.record));
                    return Err(self.too_large(&detail, SPLIT_RECORD));
                }
                Some(timed) => return Ok(Some(timed)),
                None => {}
            }
        }
    }

    /// Returns `None` for a header row, and for a blank line unless it is a valid record.
    fn decode(&mut self, mut bytes: Bytes, frame: Frame) -> Result<Option<TimedRecord>, String> {
        let content = &bytes[..frame.len];
        if self.refuses_nul && memchr(0, content).is_some() {
            return Err(NUL_BYTE.to_owned());
        }
        match &self.format.0 {
            Shape::Lines if self.skips_blank_lines && content.trim_ascii().is_empty() => Ok(None),
            Shape::Lines => {
                let len = self.endings.content_len(content, frame.terminator > 0)?;
                bytes.truncate(len);
                Ok(Some(Record::new(bytes).into()))
            }
            Shape::Json if content.trim_ascii().is_empty() => Ok(None),
            Shape::Json => {
                let quoted = if self.has_json_values { json::quote_value(content) } else { None };
                let (record, info) = json::from_json(quoted.as_deref().unwrap_or(content))?;
                self.value_info = info;
                Ok(Some(record))
            }
            Shape::Csv => {
                let Some(cells) = self.csv.parse(content)? else { return Ok(None) };
                let (record, info) = self.csv.record(cells)?;
                self.value_info = info;
                Ok(Some(record))
            }
            Shape::Fields(fields) => {
                let ends = &self.scanner.field_ends;
                let decoded = match fields.get(ends.len()) {
                    Some(field) => Err(fields::missing(field, content)),
                    None => fields::decode(fields, ends, &bytes, &mut self.endings),
                };
                if decoded.is_err() && content.trim_ascii().is_empty() { Ok(None) } else { decoded.map(Some) }
            }
        }
    }

    fn report_line_endings(&mut self, was_crlf: Option<bool>) {
        if was_crlf.is_none() && self.endings.is_crlf == Some(true) {
            self.removed = Some(match self.removed {
                Some(_) => "the byte order mark and the \\r of CRLF line endings",
                None => "the \\r of CRLF line endings",
            });
        }
    }

    /// The error for a record that does not end within `start`.
    fn unterminated(&self, start: &[u8]) -> InputError {
        let remedy = match self.format.0 {
            Shape::Csv if self.scanner.is_quoted() => "check for a missing closing quote",
            Shape::Csv => "check that the input is CSV",
            Shape::Json => "put each record on its own line (`jq -c '.[]'` converts an array)",
            _ if memchr(b'\n', start).is_none() && memchr(b'\r', start).is_some() => {
                "convert CR line endings with `tr '\\r' '\\n'`"
            }
            _ => "specify the input's delimiters with --format",
        };
        let encoded = match self.format.overhead() {
            Some(_) => String::new(),
            None => format!(" ({} before decoding)", ByteSize(self.max_bytes as u64)),
        };
        self.too_large(&encoded, &format!("{SPLIT_RECORD}, or {remedy}"))
    }

    fn too_large(&self, detail: &str, remedy: &str) -> InputError {
        let cause = format!(
            "the record exceeds the limit of {}{detail}; {remedy}",
            ByteSize(self.record_max_bytes as u64)
        );
        InputError { line: self.line, cause, is_too_large: true }
    }

    /// An error in the current record.
    pub fn invalid(&self, cause: &str) -> InputError {
        InputError { line: self.line, cause: abbreviate(cause, ERROR_MAX_BYTES), is_too_large: false }
    }
}

/// The maximum size in `format` of a record of `record_bytes`.
fn encoded_limit(format: &InputFormat, record_bytes: usize) -> usize {
    let escaped = record_bytes * (ENCODED_MAX_BYTES / RECORD_MAX_BYTES);
    format.overhead().map_or(escaped, |overhead| record_bytes + overhead)
}

/// The size to which the record limit applies.
fn size(record: &Record) -> usize {
    let headers: usize = record.headers.iter().map(|header| header.key.len() + header.value.len()).sum();
    let len = |bytes: Option<&Bytes>| bytes.map_or(0, Bytes::len);
    headers
        + len(record.key.as_ref())
        + len(record.value.as_ref())
        + record.message_id.as_ref().map_or(0, String::len)
}
