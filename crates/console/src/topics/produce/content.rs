//! A key or a value in the form: a text field, and a field that selects its format.

use crate::error::Error;
use crate::params::Params;
use crate::topics::escapes;
use crate::ui;
use flotilla_export::{base64, from_base64};
use flotilla_types::text::is_unsafe;
use maud::Markup;

pub(super) const TEXT: &str = "text";
/// JSON that a schema encodes.
pub(super) const JSON: &str = "json";
const ESCAPED: &str = "escaped";
const BASE64: &str = "base64";
const EMPTY: &str = "empty";
const NULL: &str = "null";

/// A blank key is null, and a blank value is empty. Each has a format for the other case.
pub(super) struct Content {
    name: &'static str,
    format_field: &'static str,
    is_key: bool,
}

pub(super) const KEY: Content = Content { name: "key", format_field: "key_format", is_key: true };
pub(super) const VALUE: Content = Content { name: "value", format_field: "value_format", is_key: false };

impl Content {
    pub fn format<'a>(&self, params: &'a Params) -> Option<&'a str> {
        params.text(self.format_field)
    }

    /// Errors do not quote the content, because spans include them.
    pub fn parse(&self, params: &Params) -> Result<Option<Vec<u8>>, Error> {
        let invalid = |why: &str| Error::invalid(format!("invalid {}: {why}", self.name));
        let text = escapes::normalize(params.text(self.name).unwrap_or_default());
        let bytes = match params.required::<String>(self.format_field)?.as_str() {
            format @ (NULL | EMPTY) if text.is_empty() => return Ok((format == EMPTY).then(Vec::new)),
            format @ (NULL | EMPTY) => {
                return Err(invalid(&format!("its format is {format}, so the field must be blank")));
            }
            TEXT => text.into_bytes(),
            JSON if !self.is_key => text.into_bytes(),
            ESCAPED => escapes::unescape(&text).map_err(|why| invalid(&why))?,
            BASE64 => from_base64(&text.split_whitespace().collect::<String>())
                .ok_or_else(|| invalid("expected base64 with padding, such as aGk="))?,
            other => return Err(invalid(&format!("unknown format {other:?}"))),
        };
        Ok(Some(bytes).filter(|bytes| !(self.is_key && bytes.is_empty())))
    }

    /// Fills in both fields, in the most readable format that a browser submits unchanged.
    pub fn fill(&self, params: &mut Params, bytes: Option<&[u8]>) {
        let Some(bytes) = bytes else { return self.set(params, if self.is_key { TEXT } else { NULL }, "") };
        let is_plain = |c: char| !is_unsafe(c) || (!self.is_key && matches!(c, '\n' | '\t'));
        match std::str::from_utf8(bytes) {
            Ok("") if self.is_key => self.set(params, EMPTY, ""),
            Ok(text) if text.chars().all(is_plain) => self.set(params, TEXT, text),
            Ok(_) => self.set(params, ESCAPED, &escapes::escape(bytes, !self.is_key)),
            Err(_) => self.set(params, BASE64, &base64(bytes)),
        }
    }

    pub fn set(&self, params: &mut Params, format: &str, text: &str) {
        params.set(self.name, text);
        params.set(self.format_field, format);
    }

    pub fn select(&self, label: &str, params: &Params, default: &str) -> Markup {
        let current = self.format(params).unwrap_or(default);
        let mut options =
            vec![(TEXT, "Text"), (ESCAPED, r"Text with escapes (\r, \xNN)"), (BASE64, "Base64")];
        options.push(if self.is_key { (EMPTY, "Empty (0 bytes)") } else { (NULL, "Null (tombstone)") });
        if [default, current].contains(&JSON) {
            options.insert(0, (JSON, "JSON, encoded by the schema"));
        }
        ui::select(self.format_field, label, &options, current)
    }
}
