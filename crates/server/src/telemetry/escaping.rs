//! Escaping of untrusted text in log lines, error messages and HTTP responses.

pub(super) use flotilla_types::text::is_unsafe;
use serde_json::Value;
use std::fmt;

/// The first `limit` characters of `text` as one line, with unsafe characters escaped.
pub fn escape(text: &str, limit: usize) -> String {
    let mut out = String::new();
    for c in text.chars().take(limit) {
        if is_unsafe(c) {
            out.extend(c.escape_unicode());
        } else {
            out.push(c);
        }
    }
    out
}

/// Writes a value as JSON without unsafe characters.
pub(super) fn write_json(writer: &mut impl fmt::Write, value: &Value) -> fmt::Result {
    // Compact JSON has unsafe characters only in strings, and all of them fit in four digits.
    value.to_string().chars().try_for_each(|c| {
        if is_unsafe(c) { write!(writer, "\\u{:04x}", u32::from(c)) } else { writer.write_char(c) }
    })
}
