//! Records out of a stream of bytes: lines, lines of JSON, CSV, or what a format such as `%k\t%v\n` describes.
//!
//! Placeholders: `%k` key, `%v` value, `%i` message id, `%h{json}` headers, `%d` timestamp, `%D` delivery time and `%E`
//! expiry time. As in `consume --format`, the first three accept `{hex}`, `{base64}` or `{json}`, and times accept `{ms}` or
//! `{rfc3339}`. Only `{json}` distinguishes an absent key or value from an empty one. An empty `%i`, `%D` or `%E` is absent.
//!
//! Each field goes on to the text that follows it, so two fields need text between them and the format must end in
//! text. The last record may lack that end.
//!
//! Text that Windows has written is read like any other: see [`Records`].

use crate::csv::CsvReader;
use crate::encoding::{escape, from_base64, from_hex};
use crate::json;
use bytes::{Buf, Bytes, BytesMut};
use flotilla_client::{Record, TimedRecord};

/// How a field is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Style {
    Plain,
    Hex,
    Base64,
    Json,
    /// A time whose unit is explicit, so it is not checked for plausibility.
    Ms,
    Rfc3339,
}

/// A field of the input and the text that ends it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Field {
    letter: char,
    style: Style,
    end: Vec<u8>,
}

/// A parsed input format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InputFormat(Shape);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Shape {
    /// A line is a value.
    Lines,
    /// A line is a record as `consume -o jsonl` prints it.
    Json,
    /// Rows as `consume --output csv` prints them.
    Csv,
    /// Never empty.
    Fields(Vec<Field>),
}

impl Default for InputFormat {
    fn default() -> Self {
        Self(Shape::Lines)
    }
}

impl InputFormat {
    /// Reads a format.
    pub fn parse(text: &str) -> Result<Self, String> {
        let wrong = |why: &str| format!("input format {text:?}: {why}");
        if ["json", "jsonl"].iter().any(|name| text.eq_ignore_ascii_case(name)) {
            return Ok(Self(Shape::Json));
        }
        if text.eq_ignore_ascii_case("csv") {
            return Ok(Self(Shape::Csv));
        }
        let mut fields: Vec<Field> = Vec::new();
        let mut rest = text;
        while let Some(letter) = rest.chars().next() {
            if let Some(after) = rest.strip_prefix('%').filter(|after| !after.starts_with('%')) {
                let (letter, style, after) = field(after).map_err(|why| wrong(&why))?;
                if fields.last().is_some_and(|last| last.end.is_empty()) {
                    return Err(wrong("adjacent fields need a delimiter between them"));
                }
                if fields.iter().any(|known| known.letter == letter) {
                    return Err(wrong(&format!("%{letter} appears twice")));
                }
                fields.push(Field { letter, style, end: Vec::new() });
                rest = after;
                continue;
            }
            let end = fields
                .last_mut()
                .map(|last| &mut last.end)
                .ok_or_else(|| wrong("must start with a field such as %v, or be json or csv"))?;
            if letter == '\\' {
                let (byte, after) = escape(rest).ok_or_else(|| wrong("invalid escape sequence"))?;
                end.push(byte);
                rest = after;
            } else {
                end.extend_from_slice(letter.to_string().as_bytes());
                rest = &rest[letter.len_utf8()..];
                rest = if letter == '%' { rest.strip_prefix('%').unwrap_or(rest) } else { rest };
            }
        }
        match fields.last() {
            Some(last) if last.end.is_empty() => Err(wrong("must end with a delimiter, such as \\n")),
            None => Err(wrong("contains no fields")),
            Some(Field { letter: 'v', style: Style::Plain, end }) if fields.len() == 1 && end == b"\n" => {
                Ok(Self::default())
            }
            Some(_) => Ok(Self(Shape::Fields(fields))),
        }
    }
}

/// Reads a letter and how it is written.
fn field(text: &str) -> Result<(char, Style, &str), String> {
    let letter = text.chars().next().ok_or("ends with a single %")?;
    if !"kvidhDE".contains(letter) {
        return Err(format!(
            "%{letter} is not supported in input, expected one of %k %v %i %d %D %E %h{{json}}"
        ));
    }
    let rest = &text[1..];
    let (style, rest) = match rest.strip_prefix('{').map(|inside| inside.split_once('}')) {
        None => (Style::Plain, rest),
        Some(Some(("hex", rest))) => (Style::Hex, rest),
        Some(Some(("base64", rest))) => (Style::Base64, rest),
        Some(Some(("json", rest))) => (Style::Json, rest),
        Some(Some(("ms", rest))) if "dDE".contains(letter) => (Style::Ms, rest),
        Some(Some(("rfc3339", rest))) if "dDE".contains(letter) => (Style::Rfc3339, rest),
        Some(Some((other, _))) => return Err(format!("%{letter}{{{other}}} is not supported in input")),
        Some(None) => return Err(format!("%{letter}{{ is not closed")),
    };
    match (letter, style) {
        ('k' | 'v' | 'i', _)
        | ('d' | 'D' | 'E', Style::Plain | Style::Ms | Style::Rfc3339)
        | ('h', Style::Json) => Ok((letter, style, rest)),
        ('h', _) => Err("headers must be specified as %h{json}".to_owned()),
        _ => {
            Err(format!("%{letter} does not support this modifier in input, expected {{ms}} or {{rfc3339}}"))
        }
    }
}

/// Takes the next record from the front of `buffer`; `None` if it is not all there. At the end of the input (`last`) the
/// final text may be missing. Memory is shared with the buffer, not copied.
fn next_of_fields(
    fields: &[Field],
    buffer: &mut BytesMut,
    last: bool,
    windows: &mut Option<bool>,
) -> Result<Option<(TimedRecord, usize)>, String> {
    let Some(last_field) = fields.last().filter(|_| !buffer.is_empty()) else { return Ok(None) };
    let mut at = 0;
    // Where the record ends, if its final text is there. Other fields may end in the same text.
    let mut end = None;
    let mut found = Vec::with_capacity(fields.len());
    for (place, field) in fields.iter().enumerate() {
        if end.is_none_or(|end| end < at) {
            end = find(&buffer[at..], &last_field.end).map(|len| at + len);
        }
        let is_last = place + 1 == fields.len();
        let within = if is_last { end } else { find(&buffer[at..], &field.end).map(|len| at + len) };
        match (within, end) {
            (Some(to), Some(end)) if to <= end => {
                found.push((field, at, to));
                at = to + field.end.len();
            }
            (Some(to), None) => {
                found.push((field, at, to));
                at = to + field.end.len();
            }
            (_, Some(end)) => return Err(missing(field, &buffer[..end])),
            (None, None) if last && is_last => {
                found.push((field, at, buffer.len()));
                at = buffer.len();
            }
            (None, None) if last => return Err(missing(field, buffer)),
            (None, None) => return Ok(None),
        }
    }
    let whole: Bytes = buffer.split_to(at).freeze();
    let mut record = Record::default();
    let (mut deliver_at, mut expire_at) = (None, None);
    for (field, from, to) in found {
        let mut bytes = whole.slice(from..to);
        if field.end == b"\n" {
            bytes.truncate(without_return(&bytes, to < whole.len(), windows));
        }
        let content = match field.style {
            Style::Plain | Style::Ms | Style::Rfc3339 => Some(bytes.clone()),
            Style::Json if field.letter == 'h' => None,
            Style::Json => json::from_inline(&bytes)?,
            Style::Hex | Style::Base64 => {
                let read = if field.style == Style::Hex { from_hex } else { from_base64 };
                let decoded = std::str::from_utf8(&bytes).ok().and_then(read);
                let name = if field.style == Style::Hex { "hex" } else { "base64" };
                let wrong =
                    || format!("%{}: {:?} is not {name}", field.letter, String::from_utf8_lossy(&bytes));
                Some(decoded.ok_or_else(wrong)?.into())
            }
        };
        match field.letter {
            'k' => record.key = content,
            'v' => record.value = content,
            // Otherwise all records without an id would be duplicates of each other.
            'i' | 'D' | 'E' if bytes.is_empty() => {}
            'i' => record.message_id = content.as_deref().map(utf8).transpose()?,
            'D' => {
                deliver_at = Some(time(&bytes, field.style).map_err(|why| format!("delivery time {why}"))?);
            }
            'E' => expire_at = Some(time(&bytes, field.style).map_err(|why| format!("expiry time {why}"))?),
            'h' => {
                let headers = serde_json::from_slice(&bytes).map_err(|error| format!("headers: {error}"))?;
                record.headers = json::read_headers(headers)?;
            }
            _ => {
                record.timestamp = Some(time(&bytes, field.style).map_err(|why| format!("timestamp {why}"))?);
            }
        }
    }
    let record = TimedRecord { record, deliver_at, expire_at };
    Ok(Some((record, whole.split(|byte| *byte == b'\n').count() - 1)))
}

/// The length of a line without the `\r` of Windows. Whether there is one is decided by the first line.
fn without_return(line: &[u8], has_end: bool, windows: &mut Option<bool>) -> usize {
    let has_one = line.last() == Some(&b'\r');
    let strips = if has_end { *windows.get_or_insert(has_one) } else { *windows == Some(true) };
    line.len() - usize::from(has_one && strips)
}

/// Says what is not there, of a record without its end.
fn missing(field: &Field, record: &[u8]) -> String {
    let shown = String::from_utf8_lossy(&record[..record.len().min(80)]).into_owned();
    let end = String::from_utf8_lossy(&field.end).into_owned();
    format!("missing delimiter {end:?} after %{} in {shown:?}", field.letter)
}

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";
const UTF16_MARKS: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];

/// The records of an input, one after the other.
///
/// Text files from Windows begin with a byte order mark or end their lines in `\r\n`. Neither is a part of records, unless
/// they are to be taken byte for byte. Whether lines end so is decided by the first one.
#[derive(Debug)]
pub struct Records {
    format: InputFormat,
    csv: CsvReader,
    /// Lines that the records so far have ended.
    lines: usize,
    /// The first bytes have been looked at.
    begun: bool,
    /// Whether lines end in `\r\n`, once one is known.
    windows: Option<bool>,
    /// What was left out, until it is told.
    left_out: Option<&'static str>,
}

impl Records {
    /// Before the first.
    pub fn new(format: InputFormat, raw: bool) -> Self {
        let windows = raw.then_some(false);
        Self { format, csv: CsvReader::default(), lines: 0, begun: raw, windows, left_out: None }
    }

    /// Takes the next record from the front of `buffer`; `None` if it is not all there. An error names its line.
    pub fn next(&mut self, buffer: &mut BytesMut, last: bool) -> Result<Option<TimedRecord>, String> {
        if !self.begun && !self.begin(buffer, last)? {
            return Ok(None);
        }
        let knew = self.windows;
        let next = match &self.format.0 {
            Shape::Lines => {
                let line = next_line(buffer, last);
                Ok(line.map(|(mut line, has_end)| {
                    line.truncate(without_return(&line, has_end, &mut self.windows));
                    (TimedRecord::from(Record::new(line)), 1)
                }))
            }
            Shape::Json => loop {
                let Some((line, _)) = next_line(buffer, last) else { break Ok(None) };
                if line.iter().all(u8::is_ascii_whitespace) {
                    self.lines += 1;
                    continue;
                }
                break json::from_json(&line).map(|record| Some((record, 1)));
            },
            Shape::Csv => self.csv.read(buffer, last, &mut self.lines),
            Shape::Fields(fields) => next_of_fields(fields, buffer, last, &mut self.windows),
        };
        if knew.is_none() && self.windows == Some(true) {
            self.left_out = Some(match self.left_out {
                Some(_) => "the byte order mark and the \\r of CRLF line endings",
                None => "the \\r of CRLF line endings",
            });
        }
        let next = next.map_err(|why| format!("line {} of the input: {why}", self.lines + 1))?;
        Ok(next.map(|(record, lines)| {
            self.lines += lines;
            record
        }))
    }

    /// What was in the input and is no part of the records; told once.
    pub fn left_out(&mut self) -> Option<&'static str> {
        self.left_out.take()
    }

    /// Looks at the first bytes; false if more must come first.
    fn begin(&mut self, buffer: &mut BytesMut, last: bool) -> Result<bool, String> {
        if UTF16_MARKS.iter().any(|mark| buffer.starts_with(mark)) {
            let why = "the input is UTF-16 text: convert it with `iconv -f UTF-16 -t UTF-8`, or use --raw to send it unchanged";
            return Err(why.to_owned());
        }
        let mut marks = UTF16_MARKS.into_iter().chain([UTF8_MARK]);
        if !last && marks.any(|mark| mark.starts_with(buffer)) {
            return Ok(false);
        }
        if buffer.starts_with(UTF8_MARK) {
            buffer.advance(UTF8_MARK.len());
            self.left_out = Some("the byte order mark");
        }
        self.begun = true;
        Ok(true)
    }
}

/// Takes the next line without its end, and whether it had one.
fn next_line(buffer: &mut BytesMut, last: bool) -> Option<(Bytes, bool)> {
    match find(buffer, b"\n") {
        Some(len) => {
            let line = buffer.split_to(len).freeze();
            buffer.advance(1);
            Some((line, true))
        }
        None if last && !buffer.is_empty() => Some((buffer.split().freeze(), false)),
        None => None,
    }
}

fn find(bytes: &[u8], text: &[u8]) -> Option<usize> {
    match text {
        [one] => bytes.iter().position(|byte| byte == one),
        _ => bytes.windows(text.len()).position(|window| window == text),
    }
}

fn utf8(bytes: &[u8]) -> Result<String, String> {
    String::from_utf8(bytes.to_vec()).map_err(|_| format!("message id {bytes:?} is not UTF-8"))
}

fn time(bytes: &[u8], style: Style) -> Result<i64, String> {
    let text = String::from_utf8_lossy(bytes);
    let text = text.trim();
    match style {
        Style::Ms => text.parse().map_err(|_| format!("{text:?} is not Unix milliseconds")),
        Style::Rfc3339 => match text.parse::<jiff::Timestamp>() {
            Ok(time) => Ok(time.as_millisecond()),
            Err(_) => Err(format!("{text:?} is not an RFC 3339 time, such as 2026-11-01T10:00:00Z")),
        },
        _ => crate::offset::unix_ms(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(format: &str, input: &str) -> Result<Vec<Record>, String> {
        read_bytes(Records::new(InputFormat::parse(format)?, false), input.as_bytes())
    }

    fn read_bytes(mut format: Records, input: &[u8]) -> Result<Vec<Record>, String> {
        let mut buffer = BytesMut::from(input);
        let mut records = Vec::new();
        while let Some(timed) = format.next(&mut buffer, true)? {
            records.push(timed.record);
        }
        Ok(records)
    }

    #[test]
    fn lines_are_values_and_the_last_may_lack_its_end() {
        let mut buffer = BytesMut::from("a\n\nb");
        assert_eq!(next_line(&mut buffer, false).unwrap(), ("a".into(), true));
        assert_eq!(next_line(&mut buffer, false).unwrap(), ("".into(), true));
        assert_eq!(next_line(&mut buffer, false), None, "more may come");
        assert_eq!(next_line(&mut buffer, true).unwrap(), ("b".into(), false));
        assert_eq!(next_line(&mut buffer, true), None);
    }

    #[test]
    fn a_format_names_fields() {
        let records = read("%k\\t%v\\n", "k1\tv1\nk2\t\nk3\tv3").unwrap();
        let pairs: Vec<(&[u8], &[u8])> =
            records.iter().map(|r| (r.key.as_deref().unwrap(), r.value.as_deref().unwrap())).collect();
        assert_eq!(pairs, [(&b"k1"[..], &b"v1"[..]), (b"k2", b""), (b"k3", b"v3")]);
        let records = read("%d %i: %v;;", "17 a: x;y;;18 b: z;;").unwrap();
        assert_eq!((records[0].timestamp, records[0].message_id.as_deref()), (Some(17), Some("a")));
        assert_eq!(records[0].value.as_deref(), Some(&b"x;y"[..]));
        assert_eq!(records.len(), 2);
    }

    #[test]
    fn slips_are_named() {
        for (format, why) in [
            ("%k%v\\n", "delimiter between"),
            ("%v", "end with a delimiter"),
            ("x%v\\n", "start with a field"),
            ("%q\\n", "%q is not supported in input"),
            ("", "no field"),
            ("%v,%v\\n", "twice"),
        ] {
            let error = InputFormat::parse(format).unwrap_err();
            assert!(error.contains(why), "{format}: {error}");
        }
    }

    #[test]
    fn a_separator_is_looked_for_within_its_record_only() {
        let error = read("%k\\t%v\\n", "a\t1\nno tab\nb\t2\n").unwrap_err();
        assert_eq!(error, "line 2 of the input: missing delimiter \"\\t\" after %k in \"no tab\"");
        assert!(read("%k\\t%v\\n", "a\t1\n\nno tab").unwrap_err().starts_with("line 2 "), "an empty line");
        assert!(read("%k\\t%v\\n", "a\t1\nno tab").unwrap_err().starts_with("line 2 "));
        assert!(read("%d %v\\n", "17 a\n18 b\nx c\n").unwrap_err().starts_with("line 3 "));
        assert!(read("csv", "key,value\n\"a\nb\",1\n\nc\n").unwrap_err().starts_with("line 5 "));
        // Fields may end in the text that ends the record, and hold a part of it.
        let records = read("%k\\n%v\\n", "a\n1\nb\n\n").unwrap();
        assert_eq!((records.len(), records[1].value.as_deref()), (2, Some(&b""[..])));
        let records = read("%k:%v::", "a:1:2::b:3::").unwrap();
        assert_eq!((records.len(), records[0].value.as_deref()), (2, Some(&b"1:2"[..])));
    }

    #[test]
    fn a_record_that_comes_in_pieces_is_waited_for() {
        let mut records = Records::new(InputFormat::parse("%k\\t%v\\n").unwrap(), false);
        let mut buffer = BytesMut::from("a");
        for more in ["", "b\t", "1"] {
            buffer.extend_from_slice(more.as_bytes());
            assert!(records.next(&mut buffer, false).unwrap().is_none());
        }
        buffer.extend_from_slice(b"\n");
        assert_eq!(
            records.next(&mut buffer, false).unwrap().unwrap().record.key.as_deref(),
            Some(&b"ab"[..])
        );
        assert!(records.next(&mut buffer, true).unwrap().is_none());
    }

    #[test]
    fn what_consume_prints_can_be_read() {
        let records =
            read("%k{json}\\t%v{hex}\\t%h{json}\\n", "null\t00ff\t[]\n\"a\\tb\"\t\t{\"x\":\"1\"}\n").unwrap();
        assert_eq!((records[0].key.as_deref(), records[0].value.as_deref()), (None, Some(&[0, 0xff][..])));
        assert_eq!(
            (records[1].key.as_deref(), records[1].value.as_deref()),
            (Some(&b"a\tb"[..]), Some(&b""[..]))
        );
        assert_eq!(records[1].headers[0].key, "x");
        let records = read("JSON", "{\"value\": \"a\"}\r\n\n{\"value\": null, \"key\": \"k\"}").unwrap();
        assert_eq!((records.len(), records[1].value.as_deref()), (2, None));
        assert!(
            read("json", "{\"value\": \"a\"}\n\n{}\n")
                .unwrap_err()
                .starts_with("line 3 of the input: missing value")
        );
        for (format, why) in [
            ("%h\\n", "%h{json}"),
            ("%v{xml}\\n", "%v{xml}"),
            ("%v{hex\\n", "closed"),
            ("%d{hex}\\n", "%d does not support"),
        ] {
            assert!(InputFormat::parse(format).unwrap_err().contains(why), "{format}");
        }
    }

    #[test]
    fn text_from_windows_reads_like_any_other() {
        let values = |raw, format: &str, input: &[u8]| {
            let records = read_bytes(Records::new(InputFormat::parse(format).unwrap(), raw), input).unwrap();
            records.iter().map(|record| record.value.as_deref().unwrap().to_vec()).collect::<Vec<_>>()
        };
        let saved = b"\xef\xbb\xbfa\r\n\r\nb\r\n";
        assert_eq!(values(false, "%v\\n", saved), [&b"a"[..], b"", b"b"]);
        assert_eq!(values(true, "%v\\n", saved), [&b"\xef\xbb\xbfa\r"[..], b"\r", b"b\r"]);
        assert_eq!(values(false, "%v\\n", b"a\nb\r\n"), [&b"a"[..], b"b\r"], "the first line decides");
        assert_eq!(values(false, "%v\\n", b"10%\r20%\r"), [&b"10%\r20%\r"[..]], "no line ends there");
        assert_eq!(values(false, "%k,%v\\n", b"k,a\r\nk,b\r"), [&b"a"[..], b"b"]);
        let mut records = Records::new(InputFormat::default(), false);
        let mut buffer = BytesMut::from(&b"\xef\xbb"[..]);
        assert!(records.next(&mut buffer, false).unwrap().is_none(), "the mark is not all there");
        let utf16 = read_bytes(Records::new(InputFormat::default(), false), b"\xff\xfea\0\n\0");
        assert!(utf16.unwrap_err().contains("iconv"));
    }
}
