//! YAML without unsafe characters, whose strings are also strings for a YAML 1.1 parser.
//!
//! The serializer has no option to quote a string. Such a string therefore passes through it as a placeholder, which is
//! the quoted form in base64 between two markers.

pub mod document;

use crate::{base64, from_base64};
use flotilla_types::escape;
use flotilla_types::text::is_unsafe;
use serde::Serialize;
use serde_json::Value;
use serde_yaml_ng::{Error, Value as Yaml};

/// A private-use character. A string that contains it becomes a placeholder too.
const MARKER: char = '\u{e000}';

/// The booleans, the merge key and the value key of YAML 1.1.
const KEYWORDS: [&str; 8] = ["y", "n", "yes", "no", "on", "off", "<<", "="];

/// Serializes a value.
pub fn to_string(value: &impl Serialize) -> Result<String, Error> {
    let serialized = serde_yaml_ng::to_string(&with_placeholders(serde_yaml_ng::to_value(value)?))?;
    let mut text = String::with_capacity(serialized.len());
    for (part, is_placeholder) in serialized.split(MARKER).zip([false, true].into_iter().cycle()) {
        if is_placeholder {
            let quoted = from_base64(part).expect("a scalar without spaces is not folded");
            text.push_str(&String::from_utf8_lossy(&quoted));
        } else {
            text.push_str(part);
        }
    }
    Ok(text)
}

fn with_placeholders(value: Yaml) -> Yaml {
    match value {
        Yaml::String(text) if needs_quotes(&text) => {
            Yaml::String(format!("{MARKER}{}{MARKER}", base64(quote(text).as_bytes())))
        }
        Yaml::Sequence(items) => Yaml::Sequence(items.into_iter().map(with_placeholders).collect()),
        Yaml::Mapping(fields) => Yaml::Mapping(
            fields
                .into_iter()
                .map(|(key, value)| (with_placeholders(key), with_placeholders(value)))
                .collect(),
        ),
        other => other,
    }
}

/// A JSON string is valid YAML, except that YAML does not allow two noncharacters.
fn quote(text: String) -> String {
    escape::json(&Value::String(text).to_string())
        .replace('\u{fffe}', "\\ufffe")
        .replace('\u{ffff}', "\\uffff")
}

fn needs_quotes(text: &str) -> bool {
    text.contains(|c: char| c == MARKER || (c != '\n' && is_unsafe(c)))
        || text.contains(document::COLON_AND_NO_BREAK_SPACE)
        || KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(text))
        || resembles_number_or_date(text)
}

/// YAML 1.1 also parses `1_000`, `0x_f`, `1:30` and `2026-01-02`. The times of results stay unquoted.
fn resembles_number_or_date(text: &str) -> bool {
    if text.ends_with('Z') && text.parse::<jiff::Timestamp>().is_ok() {
        return false;
    }
    let unsigned = text.trim_start_matches(['+', '-', '.']);
    let is_decimal = unsigned.starts_with(|c: char| c.is_ascii_digit())
        && unsigned.contains(['_', ':', '-'])
        && unsigned.matches('.').count() <= 1
        && unsigned.chars().all(|c| c.is_ascii_digit() || "_:.-+ eEtTZ".contains(c));
    is_decimal || unsigned.starts_with("0x") || (unsigned.starts_with("0b") && unsigned.contains('_'))
}
