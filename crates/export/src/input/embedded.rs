//! JSON documents inside a record line. They are handled as text, which keeps their numbers and the order of their keys,
//! and needs no memory for each nested value.

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Deserializer;
use std::ops::Range;

/// The position of the value of a top-level field. `None` if the field is missing or the line is malformed.
pub(super) fn find(line: &[u8], name: &str) -> Option<Range<usize>> {
    let mut rest = skip(line, b'{')?;
    loop {
        let (key, after) = next::<String>(rest)?;
        let value = skip(after, b':')?;
        let (_, after) = next::<IgnoredAny>(value)?;
        if key == name {
            return Some(line.len() - value.len()..line.len() - after.len());
        }
        rest = skip(after, b',')?;
    }
}

/// The elements of the array in a top-level field. `None` if the field is missing or is not an array.
pub fn items<'a>(document: &'a [u8], name: &str) -> Option<Vec<&'a [u8]>> {
    let (mut rest, mut items) = (skip(&document[find(document, name)?], b'[')?, Vec::new());
    while !rest.starts_with(b"]") {
        let (_, after) = next::<IgnoredAny>(rest)?;
        items.push(&rest[..rest.len() - after.len()]);
        rest = skip(after, b',').unwrap_or(after.trim_ascii_start());
    }
    Some(items)
}

pub(super) fn replace(line: &[u8], range: Range<usize>, value: &str) -> Vec<u8> {
    [&line[..range.start], value.as_bytes(), &line[range.end..]].concat()
}

fn skip(text: &[u8], separator: u8) -> Option<&[u8]> {
    Some(text.trim_ascii_start().strip_prefix(&[separator])?.trim_ascii_start())
}

fn next<T: DeserializeOwned>(text: &[u8]) -> Option<(T, &[u8])> {
    let mut values = Deserializer::from_slice(text).into_iter::<T>();
    let value = values.next()?.ok()?;
    Some((value, &text[values.byte_offset()..]))
}
