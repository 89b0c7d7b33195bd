//! The canonical form of a filter. It is one line without control characters, and parses to the same filter.

use crate::expression::{Expression, Field, Literal, Method, Operand};
use flotilla_types::text::is_unsafe;
use std::fmt::{Display, Formatter, Result};

impl Display for Expression {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Self::Constant(value) => write!(f, "{value}"),
            Self::Not(inner) => match **inner {
                Self::And(_) | Self::Or(_) | Self::Compare(..) | Self::In(..) => {
                    write!(f, "!({inner})")
                }
                _ => write!(f, "!{inner}"),
            },
            Self::And(operands) => {
                let grouped = operands.iter().map(|operand| match operand {
                    Self::Or(_) => format!("({operand})"),
                    _ => operand.to_string(),
                });
                f.write_str(&join(grouped, " && "))
            }
            Self::Or(operands) => f.write_str(&join(operands, " || ")),
            Self::Route(patterns) => {
                write!(
                    f,
                    "route({})",
                    join(patterns.iter().map(|pattern| Quoted(pattern.text.as_bytes())), ", ")
                )
            }
            Self::Has(field) => write!(f, "has({field})"),
            Self::Compare(operand, operator, literal) => {
                write!(f, "{operand} {} {literal}", operator.symbol())
            }
            Self::In(operand, literals) => write!(f, "{operand} in [{}]", join(literals, ", ")),
            Self::Call(field, method) => {
                let (name, argument): (&str, &[u8]) = match method {
                    Method::StartsWith(prefix) => ("startsWith", prefix),
                    Method::EndsWith(suffix) => ("endsWith", suffix),
                    Method::Contains(part) => ("contains", part),
                    Method::Matches(regex) => ("matches", regex.as_str().as_bytes()),
                };
                write!(f, "{field}.{name}({})", Quoted(argument))
            }
        }
    }
}

fn join(items: impl IntoIterator<Item = impl Display>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

impl Display for Field {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Self::Key => f.write_str("key"),
            Self::Header(name) => write!(f, "headers[{}]", Quoted(name.as_bytes())),
        }
    }
}

impl Display for Operand {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Self::Text(field) => write!(f, "{field}"),
            Self::Int(field) => write!(f, "int({field})"),
            Self::Double(field) => write!(f, "double({field})"),
            Self::Timestamp => f.write_str("timestamp"),
        }
    }
}

impl Display for Literal {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Self::Text(text) => write!(f, "{}", Quoted(text)),
            Self::Int(number) => write!(f, "{number}"),
            Self::Double(number) => write!(f, "{number:?}"),
            Self::Time(time) => write!(f, "timestamp(\"{time}\")"),
        }
    }
}

/// A string literal, or a bytes literal if the content is not UTF-8.
pub(crate) struct Quoted<'a>(pub &'a [u8]);

impl Display for Quoted<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let Ok(text) = std::str::from_utf8(self.0) else {
            return write!(f, "b\"{}\"", self.0.escape_ascii());
        };
        f.write_str("\"")?;
        for c in text.chars() {
            match c {
                '"' | '\\' | '\n' | '\r' | '\t' => write!(f, "{}", c.escape_default())?,
                _ if is_unsafe(c) => write!(f, "\\u{:04x}", u32::from(c))?,
                _ => write!(f, "{c}")?,
            }
        }
        f.write_str("\"")
    }
}
