//! Escaping of untrusted text, such as records, labels and error messages, for display and export.

pub mod csv;

use crate::text::is_unsafe;
use std::io::Write;

/// One line for a person to read, with U+FFFD in place of each unsafe character.
pub fn printable(text: &str) -> String {
    text.replace(is_unsafe, "\u{fffd}")
}

/// Escapes the unsafe characters that serialized JSON may contain. The parsed value does not change.
pub fn json(serialized: &str) -> String {
    let mut escaped = String::with_capacity(serialized.len());
    for c in serialized.chars() {
        // A line feed can occur only between tokens, and any other unsafe character only in a string.
        if c != '\n' && is_unsafe(c) {
            escaped.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Appends a field of a record for display. Unsafe characters and invalid UTF-8 become `\xNN`, except
/// for the tabs and line breaks of a multiline field.
pub fn record_field(bytes: &[u8], is_multiline: bool, out: &mut Vec<u8>) {
    for chunk in bytes.utf8_chunks() {
        let text = chunk.valid();
        for (at, c) in text.char_indices() {
            let encoded = &text.as_bytes()[at..at + c.len_utf8()];
            if !is_unsafe(c) || (is_multiline && starts_with_layout(&text[at..])) {
                out.extend_from_slice(encoded);
            } else {
                hex_escapes(encoded, out);
            }
        }
        hex_escapes(chunk.invalid(), out);
    }
}

fn hex_escapes(bytes: &[u8], out: &mut Vec<u8>) {
    for byte in bytes {
        let _ = write!(out, "\\x{byte:02x}");
    }
}

/// Whether text starts with a tab or a line break. A lone carriage return does not count: it overwrites the line.
fn starts_with_layout(text: &str) -> bool {
    text.starts_with(['\t', '\n']) || text.starts_with("\r\n")
}
