//! JSON documents that can report the line and column of each of their values.

use crate::error::{ParseError, too_deep};
use crate::limits::DEPTH_MAX;
use crate::source::Source;
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt::Display;

pub(crate) struct Document<'a> {
    pub source: Source<'a>,
    pub root: Value,
    /// The text of the source, with spaces in place of comments.
    json: Cow<'a, str>,
}

#[derive(PartialEq)]
enum Segment {
    Key(String),
    Index(usize),
}

impl<'a> Document<'a> {
    /// Also refuses duplicate keys, because `serde_json` would silently drop one of them.
    pub fn parse(source: Source<'a>) -> Result<Self, ParseError> {
        let document = Self::read(source, source.text.into())?;
        match document.duplicate_key() {
            Some(offset) => Err(source.error_at(offset, "duplicate key")),
            None => Ok(document),
        }
    }

    /// Like Avro's Java parser, skips comments and uses the last value of a duplicate key.
    pub fn parse_like_java(source: Source<'a>) -> Result<Self, ParseError> {
        Self::read(source, blank_comments(source.text))
    }

    fn read(source: Source<'a>, json: Cow<'a, str>) -> Result<Self, ParseError> {
        if let Some(offset) = excess_nesting(json.as_bytes(), DEPTH_MAX) {
            return Err(source.error_at(offset, too_deep()));
        }
        let root = serde_json::from_str(&json).map_err(|error| {
            let offset = source.offset(error.line().saturating_sub(1), error.column().saturating_sub(1));
            source.error_at(offset, format!("invalid JSON: {}", without_position(&error)))
        })?;
        Ok(Self { source, root, json })
    }

    /// The offset of the first comment.
    pub fn comment(&self) -> Option<usize> {
        self.json.bytes().zip(self.source.text.bytes()).position(|(read, written)| read != written)
    }

    /// The offset of the first value whose key is a duplicate.
    pub fn duplicate_key(&self) -> Option<usize> {
        let mut keys: Vec<BTreeSet<String>> = Vec::new();
        find_value(&self.json, |path| {
            keys.resize_with(path.len(), BTreeSet::new);
            matches!(path.last(), Some(Segment::Key(key)) if !keys[path.len() - 1].insert(key.clone()))
        })
    }

    /// An error at `value`, which must be borrowed from this document.
    pub fn error(&self, value: &Value, message: impl Display) -> ParseError {
        let offset =
            path_to(&self.root, value).and_then(|target| find_value(&self.json, |path| path == target));
        self.source.error_at(offset.unwrap_or(0), message)
    }
}

/// The offset of the first bracket that is nested too deeply.
pub(crate) fn excess_nesting(json: &[u8], depth_max: usize) -> Option<usize> {
    // Most values have few brackets. The compiler vectorizes this count.
    let count = |chunk: &[u8]| chunk.iter().map(|&byte| u8::from(byte | 0x20 == b'{')).sum::<u8>();
    if json.chunks(128).map(|chunk| usize::from(count(chunk))).sum::<usize>() <= depth_max {
        return None;
    }
    let (mut offset, mut depth) = (0, 0);
    while let Some(byte) = json.get(offset) {
        match byte {
            b'"' => offset = closing_quote(json, offset),
            b'{' | b'[' if depth == depth_max => return Some(offset),
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        offset += 1;
    }
    None
}

/// The offset of the quote that matches the one at `start`. It is past the end if the string is unterminated.
pub(crate) fn closing_quote(text: &[u8], start: usize) -> usize {
    let mut offset = start + 1;
    while offset < text.len() && text[offset] != text[start] {
        offset += if text[offset] == b'\\' { 2 } else { 1 };
    }
    offset
}

/// Keeps the offsets and the lines of everything else.
fn blank_comments(text: &str) -> Cow<'_, str> {
    let (mut json, mut offset) = (Cow::Borrowed(text), 0);
    while offset < text.len() {
        let end_of = |end: &str| text[offset + 2..].find(end).map(|found| offset + 2 + found + end.len());
        let comment_end = match text.as_bytes()[offset..] {
            [b'/', b'/', ..] => end_of("\n").or(Some(text.len())),
            [b'/', b'*', ..] => match end_of("*/") {
                None => break,
                end => end,
            },
            [b'"', ..] => {
                offset = closing_quote(text.as_bytes(), offset);
                None
            }
            _ => None,
        };
        if let Some(end) = comment_end {
            let blank: String =
                text[offset..end].bytes().map(|byte| if byte == b'\n' { '\n' } else { ' ' }).collect();
            json.to_mut().replace_range(offset..end, &blank);
        }
        offset = comment_end.unwrap_or(offset + 1);
    }
    json
}

fn without_position(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.rsplit_once(" at line ").map_or(text.as_str(), |(message, _)| message).to_owned()
}

fn path_to(from: &Value, target: &Value) -> Option<Vec<Segment>> {
    let (mut path, segment) = match from {
        _ if std::ptr::eq(from, target) => return Some(Vec::new()),
        Value::Object(members) => members
            .iter()
            .find_map(|(key, value)| Some((path_to(value, target)?, Segment::Key(key.clone()))))?,
        Value::Array(items) => items
            .iter()
            .enumerate()
            .find_map(|(index, item)| Some((path_to(item, target)?, Segment::Index(index))))?,
        _ => return None,
    };
    path.insert(0, segment);
    Some(path)
}

/// The offset of the first value whose path matches. `text` must be valid JSON.
fn find_value(text: &str, mut matches: impl FnMut(&[Segment]) -> bool) -> Option<usize> {
    let bytes = text.as_bytes();
    let (mut offset, mut path, mut expects_value) = (0, Vec::new(), true);
    while let Some(&byte) = bytes.get(offset) {
        let is_value = !byte.is_ascii_whitespace() && std::mem::take(&mut expects_value) && byte != b']';
        if is_value && matches(&path) {
            return Some(offset);
        }
        match (byte, path.last_mut()) {
            (b'"', Some(Segment::Key(key))) if !is_value => {
                let end = closing_quote(bytes, offset);
                *key = serde_json::from_str(&text[offset..=end]).ok()?;
                offset = end;
            }
            (b'"', _) => offset = closing_quote(bytes, offset),
            (b':', _) => expects_value = true,
            (b',', Some(Segment::Index(index))) => {
                *index += 1;
                expects_value = true;
            }
            (b'[', _) => {
                path.push(Segment::Index(0));
                expects_value = true;
            }
            (b'{', _) => path.push(Segment::Key(String::new())),
            (b']' | b'}', _) => drop(path.pop()),
            _ => {}
        }
        offset += 1;
    }
    None
}

/// Whether data contains what looks like a JSON Reference. Many tools would fetch it, even from an example.
pub(crate) fn contains_reference(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(contains_reference),
        Value::Object(members) => members.contains_key("$ref") || members.values().any(contains_reference),
        _ => false,
    }
}
