//! The fields of a log line in the text format: `message key=value …`.
//!
//! The message and any value may contain untrusted text. If it could be mistaken for another field or line, it is written
//! as a JSON string, which logfmt parsers accept.

use super::escaping::{is_unsafe, write_json};
use serde_json::Value;
use std::fmt;
use tracing::field::{Field, Visit};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::Writer;

/// Formats the fields of events and spans.
#[derive(Debug)]
pub(super) struct TextFields;

impl<'w> FormatFields<'w> for TextFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut visitor = Visitor { writer, separator: "", result: Ok(()) };
        fields.record(&mut visitor);
        visitor.result?;
        if let Some(call) = flotilla_broker::current_call() {
            let context = call.context();
            write!(visitor.writer, " trace_id={} span_id={}", context.trace, context.span)?;
        }
        Ok(())
    }
}

struct Visitor<'w> {
    writer: Writer<'w>,
    separator: &'static str,
    result: fmt::Result,
}

impl Visitor<'_> {
    fn write(&mut self, name: &str, text: &str, is_string: bool) -> fmt::Result {
        self.writer.write_str(std::mem::replace(&mut self.separator, " "))?;
        let has_syntax = text.contains(|c: char| is_unsafe(c) || matches!(c, '=' | '"'));
        if name == "message" && !has_syntax {
            return self.writer.write_str(text);
        }
        write!(self.writer, "{name}=")?;
        // Braces enclose the fields of a span.
        let is_delimiter = |c: char| c.is_whitespace() || matches!(c, '\\' | '\'' | '{' | '}');
        if is_string || has_syntax || text.is_empty() || text.contains(is_delimiter) {
            write_json(&mut self.writer, &Value::from(text))
        } else {
            self.writer.write_str(text)
        }
    }
}

impl Visit for Visitor<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        if self.result.is_ok() {
            self.result = self.write(field.name(), value, true);
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if self.result.is_ok() {
            self.result = self.write(field.name(), &format!("{value:?}"), false);
        }
    }
}
