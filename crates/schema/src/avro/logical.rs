//! Avro's logical types: which annotations are valid, and which binary values each type allows.
//!
//! Logical types change only output that would be unusable: a decimal is printed as a number, but a timestamp stays an
//! integer unless text is requested. Defaults are checked when they are used, because every node must be able to compile
//! every stored schema.

mod json;

pub(super) use json::Datum;

use super::Kind;
use super::time::Time;
use crate::cursor::Cursor;
use crate::decimal::Decimal;
use crate::error::ValueError;
use serde_json::Value;
use std::fmt;

type Result<T = ()> = std::result::Result<T, ValueError>;

#[derive(Clone, Copy)]
pub(super) enum Logical {
    Decimal { precision: u32, scale: u32 },
    BigDecimal,
    Uuid,
    Duration,
    Time(Time),
}

impl Logical {
    /// `None` if the annotation is missing, unknown or invalid. The specification then requires the underlying type.
    pub fn parse(declaration: &Value, kind: &Kind) -> Option<Self> {
        Some(match (declaration["logicalType"].as_str()?, kind) {
            ("decimal", Kind::Bytes | Kind::Fixed(_)) => {
                let integer = |value: &Value| u32::try_from(value.as_u64()?).ok();
                let precision = integer(&declaration["precision"])?;
                let scale = declaration.get("scale").map_or(Some(0), integer)?;
                let digits_max = match kind {
                    Kind::Fixed(size) => ((*size as f64 * 8.0 - 1.0) * std::f64::consts::LOG10_2) as u32,
                    _ => u32::MAX,
                };
                let is_valid = (1..=digits_max).contains(&precision) && scale <= precision;
                is_valid.then_some(Self::Decimal { precision, scale })?
            }
            ("big-decimal", Kind::Bytes) => Self::BigDecimal,
            ("uuid", Kind::String | Kind::Fixed(16)) => Self::Uuid,
            ("duration", Kind::Fixed(12)) => Self::Duration,
            ("date", Kind::Int) => Self::Time(Time::Date),
            ("time-millis", Kind::Int) => Self::Time(Time::OfDay(3)),
            ("time-micros", Kind::Long) => Self::Time(Time::OfDay(6)),
            ("timestamp-millis", Kind::Long) => Self::Time(Time::Instant(3)),
            ("timestamp-micros", Kind::Long) => Self::Time(Time::Instant(6)),
            ("timestamp-nanos", Kind::Long) => Self::Time(Time::Instant(9)),
            ("local-timestamp-millis", Kind::Long) => Self::Time(Time::Local(3)),
            ("local-timestamp-micros", Kind::Long) => Self::Time(Time::Local(6)),
            ("local-timestamp-nanos", Kind::Long) => Self::Time(Time::Local(9)),
            _ => return None,
        })
    }

    /// Checks a value of the type `bytes` or `fixed`.
    pub fn check_bytes(self, bytes: &[u8]) -> Result {
        match self {
            Self::Decimal { precision, scale } => match Decimal::count_digits(bytes)? {
                digits if digits > precision.into() => {
                    Err(self.too_many_digits(&Decimal::from_bytes(bytes, scale.into())?, digits, precision))
                }
                _ => Ok(()),
            },
            Self::BigDecimal => Decimal::count_digits(split_big_decimal(bytes)?.0).map(drop),
            Self::Uuid | Self::Duration | Self::Time(_) => Ok(()),
        }
    }

    fn too_many_digits(self, number: &Decimal, digits: u64, precision: u32) -> ValueError {
        ValueError::new(format!(
            "{number} needs {digits} digits, but {self} allows {precision}; use a smaller number, or a field with a \
             larger precision"
        ))
    }
}

impl fmt::Display for Logical {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decimal { precision, scale } => write!(f, "decimal({precision}, {scale})"),
            Self::BigDecimal => f.write_str("big-decimal"),
            Self::Uuid => f.write_str("uuid"),
            Self::Duration => f.write_str("duration"),
            Self::Time(time) => f.write_str(&time.name()),
        }
    }
}

/// Parses the notation of RFC 4122.
pub(super) fn parse_uuid(text: &[u8]) -> Result<u128> {
    let append = |number: u128, (index, &byte): (usize, &u8)| match index {
        8 | 13 | 18 | 23 => (byte == b'-').then_some(number),
        _ => Some((number << 4) | u128::from(char::from(byte).to_digit(16)?)),
    };
    let number = if text.len() == 36 { text.iter().enumerate().try_fold(0, append) } else { None };
    number.ok_or_else(|| {
        ValueError::new(format!(
            "{:?} is not a valid uuid; write 32 hexadecimal digits in groups of 8-4-4-4-12",
            String::from_utf8_lossy(text)
        ))
    })
}

/// The unscaled value and the scale, which are encoded as Avro's `bytes` and `int`.
fn split_big_decimal(bytes: &[u8]) -> Result<(&[u8], i32)> {
    let split = || {
        let mut input = Cursor(bytes);
        let length = u64::try_from(input.zigzag().ok()?).ok()?;
        let parts = (input.take(length).ok()?, i32::try_from(input.zigzag().ok()?).ok()?);
        input.0.is_empty().then_some(parts)
    };
    split().ok_or_else(|| {
        ValueError::new(format!(
            "the {} bytes are not a valid big-decimal; encode its unscaled value as bytes, then its scale as an int",
            bytes.len()
        ))
    })
}
