//! Inline values, above all text that other users control.

use flotilla_types::text::is_unsafe;
use maud::{Markup, html};

/// Untrusted text. Control and bidirectional characters are shown as code points, and right-to-left text cannot
/// reorder its surroundings.
pub(crate) fn text(untrusted: &str) -> Markup {
    html! {
        bdi {
            @for run in untrusted.split_inclusive(is_unsafe) {
                (run.trim_end_matches(is_unsafe))
                @if let Some(last) = run.chars().next_back().filter(|&c| is_unsafe(c)) {
                    span.code-point { (code_point(last)) }
                }
            }
        }
    }
}

/// Like [`text`], for places that cannot contain elements, such as attributes.
pub(crate) fn plain(untrusted: &str) -> String {
    let mut visible = String::with_capacity(untrusted.len());
    for c in untrusted.chars() {
        if is_unsafe(c) {
            visible.push_str(&format!("[{}]", code_point(c)));
        } else {
            visible.push(c);
        }
    }
    visible
}

/// A rounded or relative time, with the exact one as its tooltip.
pub(crate) fn time(rfc3339: &str, label: &str) -> Markup {
    html! { time datetime=(rfc3339) title=(rfc3339) { (label) } }
}

/// Stands for a value that is unknown or does not apply.
pub(crate) fn missing() -> Markup {
    html! { span.muted role="img" aria-label="No value" { "–" } }
}

fn code_point(c: char) -> String {
    format!("U+{:04X}", u32::from(c))
}
