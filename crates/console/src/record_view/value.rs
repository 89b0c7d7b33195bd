//! The panel that shows a value as JSON, text or hex.

use super::{as_text, hex, pretty};
use crate::error::Error;
use crate::request::Request;
use crate::subject_page;
use crate::ui::{self, Tone};
use crate::url::Url;
use flotilla_broker::browse::Decoded;
use flotilla_types::escape;
use flotilla_types::format::size;
use flotilla_types::limits::RECORD_MAX_BYTES;
use maud::{Markup, Render, html};

/// The part of a value that is shown by default. Longer JSON is neither indented nor highlighted.
const DEFAULT_MAX_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Notation {
    Json,
    Text,
    Hex,
}

/// The parameters `view` and `length` of a page.
pub(crate) struct ValueView {
    url: Url,
    notation: Option<Notation>,
    max_bytes: usize,
}

impl ValueView {
    pub fn parse(request: &Request) -> Result<Self, Error> {
        let notations = [("auto", None), ("text", Some(Notation::Text)), ("hex", Some(Notation::Hex))];
        Ok(Self {
            url: request.url.clone(),
            notation: request.params.choice("view", &notations)?,
            max_bytes: request
                .params
                .choice("length", &[("short", DEFAULT_MAX_BYTES), ("full", RECORD_MAX_BYTES)])?,
        })
    }

    /// Takes a while for a large value, so call it on the pool.
    pub fn panel(
        &self,
        value: Option<&[u8]>,
        decoded: Option<Result<Decoded, String>>,
        footer: Markup,
    ) -> Markup {
        let (decoded, problem) = match decoded.transpose() {
            Ok(decoded) => (decoded, Markup::default()),
            Err(cause) => (None, ui::notice(Tone::Warning, "The value cannot be decoded", ui::text(&cause))),
        };
        let Some(value) = value.filter(|value| !value.is_empty() || decoded.is_some()) else {
            let body = match value {
                None => ui::empty("Null value", "The record is a tombstone."),
                Some(_) => ui::empty("Empty value", "The value has 0 bytes."),
            };
            return ui::panel("Value", html! { (problem) (body) }).footer(footer).render();
        };
        let text = as_text(value);
        let json = decoded.as_ref().map(|decoded| decoded.json.as_str());
        let json = json.or_else(|| text.filter(|text| flotilla_export::json::is_valid(text)));
        let notation = self.notation.unwrap_or(match (json, text) {
            (Some(_), _) => Notation::Json,
            (None, Some(_)) => Notation::Text,
            (None, None) => Notation::Hex,
        });
        let source = json.filter(|_| notation == Notation::Json).map_or(value, str::as_bytes);
        let note =
            html! { (size(value.len() as u64)) @if let Some(decoded) = &decoded { " · " (schema(decoded)) } };
        ui::panel("Value", html! { (problem) (self.content(source, notation)) })
            .note(note)
            .actions(self.links(notation, json.is_some()))
            .footer(footer)
            .render()
    }

    fn content(&self, source: &[u8], notation: Notation) -> Markup {
        let length = std::str::from_utf8(source)
            .map_or(source.len().min(self.max_bytes), |text| text.floor_char_boundary(self.max_bytes));
        let shown = &source[..length];
        let block = match (notation, std::str::from_utf8(shown)) {
            (Notation::Hex, _) => html! { div.hex { (ui::code("Value", &hex::dump(shown))) } },
            (Notation::Json, Ok(json)) if length <= DEFAULT_MAX_BYTES => {
                ui::json("Value", &pretty::indent(json))
            }
            (_, Ok(text)) if as_text(shown).is_some() => ui::code("Value", text),
            _ => {
                let mut escaped = Vec::new();
                escape::record_field(shown, true, &mut escaped);
                ui::code("Value", &String::from_utf8_lossy(&escaped))
            }
        };
        html! {
            @if length < source.len() {
                p.muted {
                    "Showing the first " (size(length as u64)) " of " (size(source.len() as u64)) ". "
                    @if self.max_bytes < RECORD_MAX_BYTES { a href=(self.url.clone().with("length", "full")) { "Show more" } }
                }
            }
            (block)
        }
    }

    fn links(&self, current: Notation, has_json: bool) -> Markup {
        let links = [
            ("JSON", "auto", Notation::Json),
            ("Text", "text", Notation::Text),
            ("Hex", "hex", Notation::Hex),
        ];
        let url = |name: &str| self.url.clone().without("length").with("view", name).to_string();
        let links = links.map(|(label, name, notation)| (label, url(name), notation == current));
        ui::segments("Notation", &links[usize::from(!has_json)..])
    }
}

fn schema(decoded: &Decoded) -> Markup {
    let name = &decoded.schema;
    html! {
        (subject_page::format_label(decoded.format.name())) " " (subject_page::version_link(&name.subject, name.version))
        " (ID " (name.id) @if decoded.is_prefixed { ", Confluent prefix" } ")"
    }
}
