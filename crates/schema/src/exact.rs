//! The JSON form of a record value. Its numbers stay text, because `serde_json` would round them to floats.
//!
//! The `serde_json` feature for exact numbers would affect the whole program, so each number is replaced with an index before
//! parsing.

use crate::decimal::Decimal;
use crate::document::{Document, closing_quote};
use crate::error::ValueError;
use crate::source::Source;
use serde_json::{Number, Value};
use std::collections::BTreeMap;
use std::fmt;

#[derive(PartialEq)]
pub(crate) enum Json {
    Null,
    Bool(bool),
    Number(String),
    String(String),
    Array(Vec<Self>),
    Object(BTreeMap<String, Self>),
}

impl Json {
    /// Refuses duplicate keys and deep nesting, like a [`Document`].
    pub fn parse(json: &[u8]) -> Result<Self, ValueError> {
        let text = str::from_utf8(json).map_err(|error| ValueError::new(format!("invalid JSON: {error}")))?;
        let parse = |text: &str| Document::parse(Source { name: None, text }).map(|document| document.root);
        let (indexed, numbers) = index_numbers(text);
        // Only the original text has the right position for an error.
        let root = parse(&indexed).map_err(|error| ValueError::new(parse(text).err().unwrap_or(error)))?;
        let literal = |index: &Number| {
            let index = index.as_u64().expect("every valid number was replaced with its index");
            numbers[index as usize].to_owned()
        };
        Ok(Self::new(root, &literal))
    }

    /// The exact value of a number without a fraction, such as `2`, `2.0` or `2e3`.
    pub fn integer<T: TryFrom<i128>>(&self) -> Option<T> {
        let Self::Number(text) = self else { return None };
        let integer = text.parse::<i128>().ok().or_else(|| Decimal::parse(text)?.to_integer())?;
        integer.try_into().ok()
    }

    /// Converts each number with `number`.
    pub fn to_value(&self, number: &impl Fn(&str) -> Option<Value>) -> Result<Value, ValueError> {
        Ok(match self {
            Self::Null => Value::Null,
            Self::Bool(flag) => Value::Bool(*flag),
            Self::Number(text) => {
                number(text).ok_or_else(|| ValueError::new(format!("the number {text} is out of range")))?
            }
            Self::String(text) => text.as_str().into(),
            Self::Array(items) => items.iter().map(|item| item.to_value(number)).collect::<Result<_, _>>()?,
            Self::Object(members) => {
                let members = members.iter().map(|(key, value)| Ok((key.clone(), value.to_value(number)?)));
                members.collect::<Result<_, ValueError>>()?
            }
        })
    }

    fn new(value: Value, literal: &impl Fn(&Number) -> String) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Bool(flag) => Self::Bool(flag),
            Value::Number(number) => Self::Number(literal(&number)),
            Value::String(text) => Self::String(text),
            Value::Array(items) => {
                Self::Array(items.into_iter().map(|item| Self::new(item, literal)).collect())
            }
            Value::Object(members) => Self::Object(
                members.into_iter().map(|(key, value)| (key, Self::new(value, literal))).collect(),
            ),
        }
    }
}

impl From<&Value> for Json {
    fn from(value: &Value) -> Self {
        Self::new(value.clone(), &Number::to_string)
    }
}

/// A value as messages show it.
impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(flag) => write!(f, "{flag}"),
            Self::Number(text) => f.write_str(text),
            Self::String(text) => write!(f, "{}", Value::from(text.as_str())),
            Self::Array(_) => f.write_str("an array"),
            Self::Object(_) => f.write_str("an object"),
        }
    }
}

/// A 64-bit integer, or else the nearest float, which the parser of `serde_json` can miss by one bit.
pub(crate) fn nearest_number(text: &str) -> Option<Value> {
    let integer = text.parse::<i128>().ok().filter(|_| text != "-0").and_then(Number::from_i128);
    integer.or_else(|| Number::from_f64(text.parse().ok()?)).map(Value::Number)
}

/// Replaces each valid number with its index in the returned list.
fn index_numbers(text: &str) -> (String, Vec<&str>) {
    let bytes = text.as_bytes();
    let (mut indexed, mut numbers, mut copied, mut offset) = (String::new(), Vec::new(), 0, 0);
    while let Some(byte) = bytes.get(offset) {
        match byte {
            b'"' => offset = closing_quote(bytes, offset) + 1,
            b'-' | b'0'..=b'9' => {
                let start = offset;
                offset += bytes[start..].iter().take_while(|byte| b"0123456789+-.eE".contains(byte)).count();
                if is_number(&text[start..offset]) {
                    indexed.extend([&text[copied..start], &numbers.len().to_string()]);
                    numbers.push(&text[start..offset]);
                    copied = offset;
                }
            }
            _ => offset += 1,
        }
    }
    (indexed + &text[copied..], numbers)
}

/// The grammar of RFC 8259.
fn is_number(text: &str) -> bool {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
    [whole, fraction, exponent.strip_prefix(['+', '-']).unwrap_or(exponent)].into_iter().all(is_digits)
        && (whole == "0" || !whole.starts_with('0'))
}
