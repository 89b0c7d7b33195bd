//! Results as JSON, JSON lines and CSV, without unsafe characters.

use flotilla_types::escape;
use serde_json::Value;

/// An indented document.
pub fn json(value: &Value) -> String {
    escape::json(&format!("{value:#}\n"))
}

/// One line for each item.
pub fn json_lines(items: &[Value]) -> String {
    items.iter().fold(String::new(), |text, item| text + &escape::json(&item.to_string()) + "\n")
}

/// A header row, and these fields of each item.
pub fn csv(fields: &[&str], items: &[Value]) -> String {
    let quote = |text: String| escape::csv::quote(&escape::csv::neutralize(&text));
    let mut text = fields.join(",") + "\n";
    for item in items {
        // A dash could be a value.
        let plain = |value: &Value| if is_empty(value) { String::new() } else { cell(value) };
        let row: Vec<String> = fields.iter().map(|path| quote(plain(field(item, path)))).collect();
        text.push_str(&(row.join(",") + "\n"));
    }
    text
}

/// The field at a dotted path, or null.
pub fn field<'a>(item: &'a Value, path: &str) -> &'a Value {
    path.split('.').try_fold(item, |value, name| value.get(name)).unwrap_or(&Value::Null)
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        _ => false,
    }
}

/// A value as the text of a table cell.
pub fn cell(value: &Value) -> String {
    match value {
        empty if is_empty(empty) => "-".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(","),
        Value::Object(fields) => {
            fields.iter().map(|(name, value)| format!("{name}={}", cell(value))).collect::<Vec<_>>().join(",")
        }
        other => other.to_string(),
    }
}
