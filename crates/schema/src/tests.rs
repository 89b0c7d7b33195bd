//! Tests of the public API. JSON in these tests is written with single quotes.

mod bounds;
mod bundled;
mod changes;
mod generators;
mod logical;
mod normalized;
mod property;
mod refused;
mod tools;
mod values;

use crate::{Format, ParseError, Reference, Schema};

fn quoted(text: &str) -> String {
    text.replace('\'', "\"")
}

fn try_parse(format: Format, text: &str, references: &[(&str, &str)]) -> Result<Schema, ParseError> {
    let texts: Vec<_> = references.iter().map(|&(name, text)| (name, quoted(text))).collect();
    let references: Vec<_> = texts.iter().map(|(name, definition)| Reference { name, definition }).collect();
    Schema::parse(format, &quoted(text), &references)
}

fn parse(format: Format, text: &str) -> Schema {
    try_parse(format, text, &[]).unwrap_or_else(|error| panic!("{error}: {text:.2000}"))
}

/// A proto3 file with the message `M`.
fn message(body: &str) -> String {
    format!("syntax = 'proto3'; message M {{ {body} }}")
}

/// The Avro record `R`.
fn record(fields: &str) -> String {
    format!("{{'type':'record','name':'R','fields':[{fields}]}}")
}

/// A JSON Schema for objects.
fn object(properties: &str) -> String {
    format!("{{'type':'object','properties':{{{properties}}}}}")
}

fn nested(open: &str, inner: &str, close: &str, depth: usize) -> String {
    open.repeat(depth) + inner + &close.repeat(depth)
}

fn joined(count: usize, separator: &str, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(separator)
}
