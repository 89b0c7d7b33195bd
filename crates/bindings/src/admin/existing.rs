//! Compares an existing topic or queue with the settings that a creation has requested.

use super::is_given;
use crate::args::{Args, Dialect};
use crate::failure::{Failure, Result};
use crate::value::Value;

/// The name of an option, its existing value and its requested value.
pub(super) type Comparison = (String, Value, Value);

/// Pairs the fields of two results of one class, for the options that the caller has given.
pub(super) fn given_fields(args: &Args, actual: Value, wanted: Value) -> Vec<Comparison> {
    let (Value::Struct(_, actual), Value::Struct(_, wanted)) = (actual, wanted) else { return Vec::new() };
    let pairs =
        actual.into_iter().zip(wanted).filter(|((name, _), _)| *name != "name" && is_given(args, name));
    pairs.map(|((name, actual), (_, wanted))| (name.to_owned(), actual, wanted)).collect()
}

/// Fails if a difference is unsafe, and otherwise warns. `method` changes the settings.
pub(super) fn report(dialect: Dialect, what: &str, mut values: Vec<Comparison>, method: &str) -> Result<()> {
    values.retain(|(_, actual, wanted)| show(dialect, actual) != show(dialect, wanted));
    if values.is_empty() {
        return Ok(());
    }
    let differences = join(&values, ", ", |(name, actual, wanted)| {
        let name = if name.contains('.') { name.clone() } else { dialect.spell(name) };
        let unit =
            if dialect == Dialect::JavaScript && matches!(actual, Value::Duration(_)) { "Ms" } else { "" };
        format!("{name}{unit} is {} instead of {}", show(dialect, actual), show(dialect, wanted))
    });
    let message =
        format!("{what} already exists and was not changed: {differences}; use {}", dialect.spell(method));
    if values.iter().any(is_unsafe) {
        return Err(Failure::new("ALREADY_EXISTS", message));
    }
    tracing::warn!("{message}");
    Ok(())
}

/// Whether a difference would lose, repeat or reorder records. The other settings are tuning, which operators change while
/// applications restart.
fn is_unsafe((name, actual, wanted): &Comparison) -> bool {
    let is = |value: &Value, expected: &str| matches!(value, Value::Text(text) if text == expected);
    let amount = |value: &Value| match *value {
        Value::Duration(duration) => duration.map(|duration| duration.as_millis()),
        Value::Int(number) => Some(number as u128),
        _ => None,
    };
    match name.as_str() {
        "cleanup" | "filter" | "topics" => true,
        "retention" | "retention_bytes" => {
            amount(actual).unwrap_or(u128::MAX) < amount(wanted).unwrap_or(u128::MAX)
        }
        "dedup_window" => amount(wanted).is_none() || amount(actual) < amount(wanted),
        "order" => is(wanted, "key"),
        "settings.unique" => is(actual, "true") || is(wanted, "true"),
        "settings.hold_retention" | "settings.dead_letters" => is(actual, "false"),
        _ => false,
    }
}

/// Formats the whole value of a setting as Python's `repr` or as JSON.
pub(super) fn show(dialect: Dialect, value: &Value) -> String {
    let is_python = dialect == Dialect::Python;
    let space = if is_python { " " } else { "" };
    let comma = format!(",{space}");
    match value {
        Value::Bool(flag) if is_python => if *flag { "True" } else { "False" }.to_owned(),
        Value::Bool(flag) => flag.to_string(),
        Value::Int(number) => number.to_string(),
        Value::Float(number) if is_python => format!("{number:?}"),
        Value::Float(number) => number.to_string(),
        Value::Duration(Some(duration)) => show(dialect, &dialect.number(*duration).into()),
        Value::Text(text) if is_python && !text.contains(['\'', '\\']) => format!("'{text}'"),
        Value::Text(text) => format!("{text:?}"),
        Value::List(items) => format!("[{}]", join(items, &comma, |item| show(dialect, item))),
        Value::Map(entries) => {
            let entry = |(key, value): &_| format!("{}:{space}{}", show(dialect, key), show(dialect, value));
            format!("{{{}}}", join(entries, &comma, entry))
        }
        _ => if is_python { "None" } else { "null" }.to_owned(),
    }
}

fn join<T>(items: &[T], separator: &str, show: impl Fn(&T) -> String) -> String {
    items.iter().map(show).collect::<Vec<_>>().join(separator)
}
