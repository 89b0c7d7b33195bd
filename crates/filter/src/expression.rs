//! The syntax tree of a filter, and its evaluation.

use crate::route::{Pattern, ROUTING_KEY};
use flotilla_types::TimestampMs;
use flotilla_types::record::{self, WalkError};
use regex::bytes::Regex;
use std::cmp::Ordering;
use std::str::FromStr;

#[derive(Debug)]
pub(crate) enum Expression {
    Constant(bool),
    Not(Box<Expression>),
    And(Vec<Expression>),
    Or(Vec<Expression>),
    Route(Vec<Pattern>),
    Has(Field),
    /// The literal has the operand's type.
    Compare(Operand, Operator, Literal),
    /// The literals have the operand's type, and are sorted.
    In(Operand, Vec<Literal>),
    Call(Field, Method),
}

#[derive(Debug)]
pub(crate) enum Field {
    Key,
    Header(String),
}

#[derive(Debug)]
pub(crate) enum Operand {
    Text(Field),
    Int(Field),
    Double(Field),
    Timestamp,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Literal {
    Text(Vec<u8>),
    Int(i64),
    /// Finite.
    Double(f64),
    /// In whole milliseconds.
    Time(jiff::Timestamp),
}

#[derive(Debug)]
pub(crate) enum Method {
    StartsWith(Vec<u8>),
    EndsWith(Vec<u8>),
    Contains(Vec<u8>),
    Matches(Regex),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// The value of an operand or a literal. It is never NaN.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(crate) enum Value<'a> {
    Text(&'a [u8]),
    Int(i64),
    Double(f64),
}

impl Expression {
    /// See [`crate::Filter::passes`].
    pub fn passes(&self) -> Option<usize> {
        match self {
            Self::Not(inner) => inner.passes(),
            Self::And(operands) | Self::Or(operands) => operands.iter().map(Self::passes).sum(),
            Self::Route(patterns) => (!patterns.iter().any(Pattern::backtracks)).then_some(patterns.len()),
            Self::Call(_, Method::Matches(_)) => None,
            Self::Constant(_) | Self::Has(_) | Self::Compare(..) | Self::In(..) | Self::Call(..) => Some(1),
        }
    }

    /// Returns `None` if the result is unknown because a header is missing or is not a number. Like an error in CEL and
    /// NULL in SQL, it propagates through `!`, and through `&&` and `||` unless another operand decides the result.
    pub fn evaluate(&self, record: &[u8], base_timestamp: TimestampMs) -> Result<Option<bool>, WalkError> {
        Ok(match self {
            Self::Constant(value) => Some(*value),
            Self::Not(inner) => inner.evaluate(record, base_timestamp)?.map(|value| !value),
            Self::And(operands) | Self::Or(operands) => {
                let decisive = matches!(self, Self::Or(_));
                let mut result = Some(!decisive);
                for operand in operands {
                    match operand.evaluate(record, base_timestamp)? {
                        Some(value) if value == decisive => return Ok(Some(decisive)),
                        Some(_) => {}
                        None => result = None,
                    }
                }
                result
            }
            Self::Route(patterns) => {
                let routing_key = record::find_header(record, ROUTING_KEY)?.unwrap_or_default();
                Some(patterns.iter().any(|pattern| pattern.matches(routing_key)))
            }
            Self::Has(Field::Key) => Some(record::find_key(record)?.is_some()),
            Self::Has(header) => Some(header.read(record)?.is_some()),
            Self::Compare(operand, operator, literal) => operand
                .read(record, base_timestamp)?
                .map(|value| operator.holds(value.compare(literal.value()))),
            Self::In(operand, literals) => operand
                .read(record, base_timestamp)?
                .map(|value| literals.binary_search_by(|literal| literal.value().compare(value)).is_ok()),
            Self::Call(field, method) => field.read(record)?.map(|text| match method {
                Method::StartsWith(prefix) => text.starts_with(prefix),
                Method::EndsWith(suffix) => text.ends_with(suffix),
                Method::Contains(part) => memchr::memmem::find(text, part).is_some(),
                Method::Matches(regex) => regex.is_match(text),
            }),
        })
    }
}

impl Field {
    /// A missing key is empty, like an unset Protobuf field in CEL.
    fn read<'a>(&self, record: &'a [u8]) -> Result<Option<&'a [u8]>, WalkError> {
        match self {
            Self::Key => Ok(Some(record::find_key(record)?.unwrap_or_default())),
            Self::Header(name) => record::find_header(record, name),
        }
    }

    fn read_number<N: FromStr>(&self, record: &[u8]) -> Result<Option<N>, WalkError> {
        Ok(self.read(record)?.and_then(|text| std::str::from_utf8(text).ok()?.parse().ok()))
    }
}

impl Operand {
    fn read<'a>(
        &self,
        record: &'a [u8],
        base_timestamp: TimestampMs,
    ) -> Result<Option<Value<'a>>, WalkError> {
        Ok(match self {
            Self::Text(field) => field.read(record)?.map(Value::Text),
            Self::Int(field) => field.read_number(record)?.map(Value::Int),
            Self::Double(field) => {
                field.read_number::<f64>(record)?.filter(|n| !n.is_nan()).map(Value::Double)
            }
            Self::Timestamp => {
                Some(Value::Int(base_timestamp.saturating_add(record::Parts::read(record)?.timestamp_delta)))
            }
        })
    }
}

impl Literal {
    pub fn value(&self) -> Value<'_> {
        match self {
            Self::Text(text) => Value::Text(text),
            Self::Int(number) => Value::Int(*number),
            Self::Double(number) => Value::Double(*number),
            Self::Time(time) => Value::Int(time.as_millisecond()),
        }
    }
}

impl Value<'_> {
    pub fn compare(self, other: Self) -> Ordering {
        self.partial_cmp(&other).unwrap_or(Ordering::Equal)
    }
}

impl Operator {
    pub const ALL: [Self; 6] =
        [Self::Equal, Self::NotEqual, Self::Less, Self::LessOrEqual, Self::Greater, Self::GreaterOrEqual];

    pub fn symbol(self) -> &'static str {
        match self {
            Self::Equal => "==",
            Self::NotEqual => "!=",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
        }
    }

    /// The operator that has the same result if its operands are swapped.
    pub fn swapped(self) -> Self {
        match self {
            Self::Equal | Self::NotEqual => self,
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
        }
    }

    fn holds(self, ordering: Ordering) -> bool {
        match self {
            Self::Equal => ordering.is_eq(),
            Self::NotEqual => ordering.is_ne(),
            Self::Less => ordering.is_lt(),
            Self::LessOrEqual => ordering.is_le(),
            Self::Greater => ordering.is_gt(),
            Self::GreaterOrEqual => ordering.is_ge(),
        }
    }
}
