//! Blocks of untrusted multiline text, such as record values and schemas.

use flotilla_types::text::is_unsafe;
use maud::{Markup, html};

use super::icon::Icon;
use super::text::text;

const LAYOUT: [char; 2] = ['\n', '\t'];
const PROTOBUF_KEYWORDS: &str = "syntax package import option message enum oneof map repeated optional required reserved extend service rpc returns";

/// A CSS class and a length in bytes.
type Token = (Option<&'static str>, usize);

/// Keeps line feeds and tabs, and shows other control characters as code points.
pub(crate) fn code(label: &str, source: &str) -> Markup {
    block(label, source, &multiline(source))
}

/// Highlights serialized JSON without parsing it, so numbers stay exact and truncated input is acceptable.
pub(crate) fn json(label: &str, source: &str) -> Markup {
    highlight(label, source, next_token)
}

/// Highlights a `.proto` file in the colors of JSON.
pub(crate) fn protobuf(label: &str, source: &str) -> Markup {
    highlight(label, source, next_protobuf_token)
}

fn highlight(label: &str, source: &str, next_token: fn(&str) -> Option<Token>) -> Markup {
    let mut rest = source;
    let tokens = std::iter::from_fn(|| {
        let (class, length) = next_token(rest)?;
        let (token, after) = rest.split_at(length);
        rest = after;
        Some((class, token))
    });
    block(
        label,
        source,
        &html! { @for (class, token) in tokens { span class=[class] { (multiline(token)) } } },
    )
}

fn block(label: &str, source: &str, content: &Markup) -> Markup {
    html! {
        div.code {
            pre role="group" aria-label=(label) tabindex="0" { code { (content) } }
            button.icon-button.needs-script type="button" data-copy=(source) title="Copy" { (Icon::Copy) (Icon::Check) }
        }
    }
}

fn multiline(source: &str) -> Markup {
    // Without unsafe characters, a large value is a single text node.
    if !source.contains(|c: char| is_unsafe(c) && !LAYOUT.contains(&c)) {
        return html! { bdi { (source) } };
    }
    html! {
        @for run in source.split_inclusive(LAYOUT) {
            @let content = run.strip_suffix("\r\n").unwrap_or_else(|| run.trim_end_matches(LAYOUT));
            (text(content)) (&run[content.len()..])
        }
    }
}

fn next_token(source: &str) -> Option<Token> {
    let is_literal = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
    Some(match source.chars().next()? {
        '"' => {
            let mut is_escaped = true;
            let end = source.bytes().position(|byte| {
                let is_end = byte == b'"' && !is_escaped;
                is_escaped = byte == b'\\' && !is_escaped;
                is_end
            });
            let length = end.map_or(source.len(), |end| end + 1);
            (
                Some(if source[length..].trim_start().starts_with(':') { "json-key" } else { "json-string" }),
                length,
            )
        }
        c if is_literal(c) => (Some("json-literal"), source.find(|c| !is_literal(c)).unwrap_or(source.len())),
        _ => (None, source.find(|c| c == '"' || is_literal(c)).unwrap_or(source.len())),
    })
}

fn next_protobuf_token(source: &str) -> Option<Token> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let through = |end: &str| source.find(end).map_or(source.len(), |at| at + end.len());
    let word = &source[..source.find(|c| !is_word(c)).unwrap_or(source.len())];
    Some(match source.chars().next()? {
        '"' => next_token(source)?,
        '/' if source.starts_with("//") => (Some("muted"), through("\n")),
        '/' if source.starts_with("/*") => (Some("muted"), through("*/")),
        '/' => (None, 1),
        '0'..='9' => (Some("json-literal"), word.len()),
        c if is_word(c) => {
            (PROTOBUF_KEYWORDS.split(' ').any(|known| known == word).then_some("json-key"), word.len())
        }
        _ => (None, source.find(|c| is_word(c) || c == '"' || c == '/').unwrap_or(source.len())),
    })
}
