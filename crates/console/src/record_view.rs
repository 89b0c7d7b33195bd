//! Components for a record's key, headers and value, wherever the record comes from.

mod hex;
mod pretty;
mod value;

pub(crate) use pretty::indent;
pub(crate) use value::ValueView;

use crate::ui;
use flotilla_broker::browse::Header;
use flotilla_types::TimestampMs;
use flotilla_types::format::{rfc3339, size};
use maud::{Markup, html};

/// The number of bytes in a table cell.
const PREVIEW_BYTES: usize = 240;
/// The number of bytes of a key or a header on a record's page.
const FIELD_BYTES: usize = 4096;

/// The start of a key or a value, on one line.
pub(crate) fn preview(bytes: Option<&[u8]>) -> Markup {
    html! { div.preview { (excerpt(bytes, PREVIEW_BYTES)) } }
}

/// Like [`preview`], but without the line breaks and tabs of formatted text.
pub(crate) fn value_preview(bytes: Option<&[u8]>) -> Markup {
    let Some(text) = bytes.and_then(as_text) else { return preview(bytes) };
    let start = &text[..text.floor_char_boundary(2 * PREVIEW_BYTES)];
    preview(Some(start.replace(['\n', '\r', '\t'], " ").as_bytes()))
}

/// A key or the value of a header.
pub(crate) fn field(bytes: Option<&[u8]>) -> Markup {
    let length = bytes.map_or(0, <[u8]>::len);
    html! {
        span.record-field { (excerpt(bytes, FIELD_BYTES)) }
        @if length > FIELD_BYTES { " " (ui::tag(format!("truncated from {}", size(length as u64)))) }
    }
}

pub(crate) fn headers(headers: &[Header]) -> Markup {
    if headers.is_empty() {
        return html! { p.muted { "The record has no headers." } };
    }
    ui::properties(
        html! { @for header in headers { (ui::property(&header.key, field(Some(&header.value[..])))) } },
    )
}

/// A time in UTC with a fixed width, such as `2026-11-01 10:00:00.120`.
pub(crate) fn time(ms: TimestampMs) -> Markup {
    let exact = rfc3339(ms);
    let Some((seconds, _)) = exact.split_once(['.', 'Z']) else { return html! { (exact) } };
    ui::time(&exact, &format!("{}.{:03}", seconds.replace('T', " "), ms.rem_euclid(1000)))
}

/// Null, empty and binary fields get a tag, so that no text looks like them.
fn excerpt(bytes: Option<&[u8]>, max_bytes: usize) -> Markup {
    let Some(bytes) = bytes else { return ui::tag("null") };
    let start = match as_text(bytes) {
        Some("") => ui::tag("empty"),
        Some(text) => ui::text(&text[..text.floor_char_boundary(max_bytes)]),
        None => html! { (ui::tag("hex")) " " (hex::pairs(&bytes[..bytes.len().min(max_bytes)])) },
    };
    html! { (start) @if bytes.len() > max_bytes { "…" } }
}

/// Binary formats are often valid UTF-8, but contain control characters that text does not.
fn as_text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok().filter(|_| bytes.iter().take(FIELD_BYTES).all(|byte| *byte >= b'\t'))
}
