//! How a record is printed: text with letters.
//!
//! | Letter | Prints | | Letter | Prints |
//! | --- | --- | --- | --- | --- |
//! | `%t` | topic | | `%T` | length of the topic's name |
//! | `%p` | partition | | `%K` | length of the key |
//! | `%o` | offset | | `%V` | length of the value |
//! | `%k` | key | | `%x` | producer id |
//! | `%v` | value | | `%y` | producer epoch |
//! | `%h` | headers, `k=v,k=v` | | `%e` | leader epoch |
//! | `%d` | timestamp, Unix milliseconds | | `%i`, `%{id}` | message id |
//! | `%D` | delivery time, Unix milliseconds | | `%E` | expiry time, Unix milliseconds |
//!
//! `%%` is a percent sign; `\n \t \r \0 \\ \xNN` are bytes. Key, value and headers take `{hex}`, `{base64}`
//! or `{json}`: `%v{hex}`. A time takes `{rfc3339}`, `{s}`, `{ms}` or a strftime layout: `%d{%H:%M:%S}`. An
//! absent key, value, producer, id or time prints as nothing (`null` with `{json}`, which also writes bytes that are
//! not UTF-8 as `{"base64":…}`).
//!
//! `%d` is the time that the producer gave; places such as `@-1h` go by the time when the log took the record.

use crate::encoding::{base64, escape, hex};
use flotilla_client::{ConsumedRecord, Header};
use std::io::Write;

/// A parsed format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Format {
    pieces: Vec<Piece>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(Vec<u8>),
    Field(char, Style),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Style {
    Plain,
    Hex,
    Base64,
    Json,
    Layout(String),
}

impl Format {
    /// Reads a format.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut pieces = Vec::new();
        let mut plain = Vec::new();
        let mut rest = text;
        while let Some(letter) = rest.chars().next() {
            if letter == '\\' {
                let (byte, after) = escape(rest)
                    .ok_or_else(|| format!("format {text:?}: invalid escape sequence at {rest:?}"))?;
                plain.push(byte);
                rest = after;
                continue;
            }
            let after = &rest[letter.len_utf8()..];
            if letter != '%' {
                plain.extend_from_slice(letter.to_string().as_bytes());
                rest = after;
                continue;
            }
            if let Some(after) = after.strip_prefix('%') {
                plain.push(b'%');
                rest = after;
                continue;
            }
            let (piece, after) = field(after).map_err(|why| format!("format {text:?}: {why}"))?;
            if !plain.is_empty() {
                pieces.push(Piece::Text(std::mem::take(&mut plain)));
            }
            pieces.push(piece);
            rest = after;
        }
        if !plain.is_empty() {
            pieces.push(Piece::Text(plain));
        }
        Ok(Self { pieces })
    }

    /// The first of these letters that it has.
    pub fn uses(&self, letters: &[char]) -> Option<char> {
        let letter = |piece: &Piece| match piece {
            Piece::Field(letter, _) => letters.contains(letter).then_some(*letter),
            Piece::Text(_) => None,
        };
        self.pieces.iter().find_map(letter)
    }

    /// Whether it prints the value, and never in hex or base64.
    pub(crate) fn has_text_value(&self) -> bool {
        let is_binary = |piece: &Piece| matches!(piece, Piece::Field('v', Style::Hex | Style::Base64));
        self.uses(&['v']).is_some() && !self.pieces.iter().any(is_binary)
    }

    /// Whether it prints the key, and only as plain text. The other styles keep the stored bytes for `flotilla produce`.
    pub(crate) fn has_text_key(&self) -> bool {
        let is_styled = |piece: &Piece| matches!(piece, Piece::Field('k', style) if *style != Style::Plain);
        self.uses(&['k']).is_some() && !self.pieces.iter().any(is_styled)
    }

    /// Prints a record into `out`.
    pub fn print(&self, record: &ConsumedRecord, out: &mut Vec<u8>) {
        for piece in &self.pieces {
            match piece {
                Piece::Text(text) => out.extend_from_slice(text),
                Piece::Field(letter, style) => print_field(*letter, style, record, out),
            }
        }
    }

    /// Like [`Self::print`], but escapes the fields for a terminal. The text of the format itself is unchanged.
    pub(crate) fn print_escaped(&self, record: &ConsumedRecord, out: &mut Vec<u8>) {
        for piece in &self.pieces {
            match piece {
                Piece::Text(text) => out.extend_from_slice(text),
                Piece::Field(letter, style) => {
                    let mut field = Vec::new();
                    print_field(*letter, style, record, &mut field);
                    match style {
                        Style::Layout(_) => out.append(&mut field),
                        Style::Json => out.extend_from_slice(
                            crate::escape::json(&String::from_utf8_lossy(&field)).as_bytes(),
                        ),
                        Style::Plain | Style::Hex | Style::Base64 => {
                            crate::escape::record_field(&field, *letter == 'v', out);
                        }
                    }
                }
            }
        }
    }
}

fn field(text: &str) -> Result<(Piece, &str), String> {
    if let Some(rest) = text.strip_prefix("{id}") {
        return Ok((Piece::Field('i', Style::Plain), rest));
    }
    let letter = text.chars().next().ok_or("ends with a single %")?;
    if !"tpokvhdexyiTKVDE".contains(letter) {
        return Err(format!("%{letter} is not a valid placeholder"));
    }
    let rest = &text[1..];
    let Some(inside) = rest.strip_prefix('{') else { return Ok((Piece::Field(letter, Style::Plain), rest)) };
    let (name, rest) = inside.split_once('}').ok_or_else(|| format!("%{letter}{{ is not closed"))?;
    let style = match (letter, name) {
        ('k' | 'v' | 'h' | 'i', "hex") => Style::Hex,
        ('k' | 'v' | 'h' | 'i', "base64") => Style::Base64,
        ('k' | 'v' | 'h' | 'i' | 't', "json") => Style::Json,
        ('d' | 'D' | 'E', layout) => Style::Layout(layout.to_owned()),
        _ => return Err(format!("%{letter} does not support the modifier {{{name}}}")),
    };
    Ok((Piece::Field(letter, style), rest))
}

fn print_field(letter: char, style: &Style, record: &ConsumedRecord, out: &mut Vec<u8>) {
    let number = |out: &mut Vec<u8>, number: Option<u64>| {
        if let Some(number) = number {
            let _ = write!(out, "{number}");
        }
    };
    let len = |bytes: &Option<bytes::Bytes>| Some(bytes.as_ref().map_or(0, bytes::Bytes::len) as u64);
    match letter {
        't' => print_bytes(Some(record.topic.as_str().as_bytes()), style, out),
        'k' => print_bytes(record.key.as_deref(), style, out),
        'v' => print_bytes(record.value.as_deref(), style, out),
        'i' => print_bytes(record.message_id.as_deref().map(str::as_bytes), style, out),
        'h' => print_headers(&record.headers, style, out),
        'd' => print_time(Some(record.timestamp), style, out),
        'D' => print_time(record.times().deliver_at, style, out),
        'E' => print_time(record.times().expire_at, style, out),
        'p' => number(out, Some(u64::from(record.partition.get()))),
        'o' => number(out, Some(record.offset.get())),
        'e' => number(out, Some(record.leader_epoch.get())),
        'x' => number(out, record.producer.map(|(id, _)| id.get())),
        'y' => number(out, record.producer.map(|(_, epoch)| epoch.get())),
        'T' => number(out, Some(record.topic.as_str().len() as u64)),
        'K' => number(out, len(&record.key)),
        _ => number(out, len(&record.value)),
    }
}

fn print_bytes(bytes: Option<&[u8]>, style: &Style, out: &mut Vec<u8>) {
    match (bytes, style) {
        (bytes, Style::Json) => {
            let _ = write!(out, "{}", crate::json::inline(bytes));
        }
        (None, _) => {}
        (Some(bytes), Style::Hex) => hex(bytes, out),
        (Some(bytes), Style::Base64) => out.extend_from_slice(base64(bytes).as_bytes()),
        (Some(bytes), Style::Plain | Style::Layout(_)) => out.extend_from_slice(bytes),
    }
}

fn print_headers(headers: &[Header], style: &Style, out: &mut Vec<u8>) {
    if *style == Style::Json {
        let _ = write!(out, "{}", crate::json::headers(headers));
        return;
    }
    for (place, header) in headers.iter().enumerate() {
        if place > 0 {
            out.push(b',');
        }
        out.extend_from_slice(header.key.as_bytes());
        out.push(b'=');
        print_bytes(Some(&header.value), style, out);
    }
}

fn print_time(ms: Option<i64>, style: &Style, out: &mut Vec<u8>) {
    let Some(ms) = ms else { return };
    let time = jiff::Timestamp::from_millisecond(ms).unwrap_or_default();
    let _ = match style {
        Style::Layout(layout) if layout == "s" => write!(out, "{}", ms.div_euclid(1_000)),
        Style::Layout(layout) if layout == "rfc3339" => write!(out, "{time}"),
        Style::Layout(layout) if layout != "ms" => {
            write!(out, "{}", time.strftime(layout.as_str()))
        }
        _ => write!(out, "{ms}"),
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::tests::record;

    fn printed(format: &str) -> String {
        let mut out = Vec::new();
        Format::parse(format).unwrap().print(&record(), &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn every_letter_prints_its_field() {
        assert_eq!(printed("%t/%p@%o e%e x%x y%y i%i"), "orders/2@41 e7 x9223372036854775807 y3 im-1");
        assert_eq!(printed("%T %K %V %%\\n"), "6 3 2 %\n");
        assert_eq!(printed("%k %v{hex} %v{base64}"), "k\"1 ff00 /wA=");
        assert_eq!(printed("%k{json} %h %h{hex}"), "\"k\\\"1\" a=1,b=2 a=31,b=32");
        assert_eq!(printed("%v{json}"), "{\"base64\":\"/wA=\"}", "nothing is lost");
        assert_eq!(printed("%{id}\\x41"), "m-1A");
        assert_eq!(printed("%d %d{s}"), "1793527200123 1793527200");
        assert_eq!(printed("%d{rfc3339}"), "2026-11-01T10:00:00.123Z");
        assert_eq!(printed("%d{%H:%M}"), "10:00");
    }

    #[test]
    fn what_is_absent_prints_as_nothing() {
        let bare = ConsumedRecord { key: None, value: None, producer: None, message_id: None, ..record() };
        let mut out = Vec::new();
        Format::parse("[%k%v%x%y%i%D%E|%v{json}|%V]").unwrap().print(&bare, &mut out);
        assert_eq!(out, b"[|null|0]");
    }

    #[test]
    fn slips_are_named() {
        for (format, why) in [
            ("%q", "%q"),
            ("%", "single %"),
            ("%v{hex", "not closed"),
            ("%p{hex}", "%p does not support"),
            ("\\q", "escape"),
        ] {
            let error = Format::parse(format).unwrap_err();
            assert!(error.contains(why), "{format}: {error}");
        }
    }
}
