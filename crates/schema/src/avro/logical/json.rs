//! The JSON forms of Avro's logical types.

use super::{Logical, Result, parse_uuid, split_big_decimal};
use crate::avro::Kind;
use crate::cursor::put_zigzag;
use crate::decimal::Decimal;
use crate::error::ValueError;
use crate::exact::Json;
use std::collections::BTreeMap;

const DURATION_FIELDS: [&str; 3] = ["months", "days", "milliseconds"];

/// A value of the underlying type.
pub(in crate::avro) enum Datum {
    Integer(i64),
    /// A decimal may be shorter than its `fixed` type.
    Bytes(Vec<u8>),
}

impl Logical {
    /// Converts a value of the type `bytes` or `fixed`. It ignores the precision, so that stored records stay readable.
    pub fn format_bytes(self, bytes: &[u8]) -> Result<String> {
        Ok(match self {
            Self::Decimal { scale, .. } => Decimal::from_bytes(bytes, scale.into())?.to_string(),
            Self::BigDecimal => {
                let (unscaled, scale) = split_big_decimal(bytes)?;
                Decimal::from_bytes(unscaled, scale.into())?.to_string()
            }
            Self::Uuid => {
                let hex: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
                let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex[group].concat());
                format!("\"{}\"", groups.join("-"))
            }
            Self::Duration => {
                let numbers = bytes.as_chunks().0.iter().map(|bytes| u32::from_le_bytes(*bytes));
                let members: Vec<_> =
                    DURATION_FIELDS.iter().zip(numbers).map(|(name, n)| format!("\"{name}\":{n}")).collect();
                format!("{{{}}}", members.join(","))
            }
            Self::Time(_) => unreachable!("times are integers"),
        })
    }

    /// Whether the type has a form with the JSON type of `value`.
    pub fn has_form_of(self, value: &Json) -> bool {
        match value {
            Json::String(_) => true,
            Json::Number(_) => matches!(self, Self::Decimal { .. } | Self::BigDecimal | Self::Time(_)),
            Json::Object(_) => matches!(self, Self::Duration),
            Json::Null | Json::Bool(_) | Json::Array(_) => false,
        }
    }

    /// Converts and checks a value. `kind` is the underlying type.
    pub fn convert(self, kind: &Kind, value: &Json) -> Result<Datum> {
        let mismatch = || ValueError::new(format!("expected {self}, found {value}"));
        let bytes = match (self, value) {
            (Self::Time(time), Json::String(text)) => return time.parse(text).map(Datum::Integer),
            (Self::Time(time), _) => {
                return time.check(value.integer().ok_or_else(mismatch)?).map(Datum::Integer);
            }
            (Self::Uuid, Json::String(text)) if matches!(kind, Kind::String) => {
                parse_uuid(text.as_bytes()).map(|_| text.as_bytes().to_vec())?
            }
            (Self::Uuid, Json::String(text)) => match raw_bytes(kind, text) {
                Some(bytes) => bytes,
                None => parse_uuid(text.as_bytes())?.to_be_bytes().to_vec(),
            },
            (Self::Duration, Json::Object(members)) => duration(members)?,
            (Self::Duration, Json::String(text)) => raw_bytes(kind, text).ok_or_else(|| {
                ValueError::new(format!(
                    "{value} is not a valid duration; write an object with months, days and milliseconds"
                ))
            })?,
            (Self::Decimal { .. } | Self::BigDecimal, Json::Number(text) | Json::String(text)) => {
                match (Decimal::parse(text), raw_bytes(kind, text)) {
                    (Some(number), _) => self.decimal(&number)?,
                    (None, Some(bytes)) => self.check_bytes(&bytes).map(|()| bytes)?,
                    (None, None) => {
                        let message = format!("{value} is not a valid {self}; write a number such as 12.50");
                        return Err(ValueError::new(message));
                    }
                }
            }
            _ => return Err(mismatch()),
        };
        Ok(Datum::Bytes(bytes))
    }

    /// Checks the bytes of a default, which the specification defines in the underlying type.
    pub fn check_default(self, bytes: &[u8]) -> Result {
        match str::from_utf8(bytes) {
            Ok(text) if matches!(self, Self::Decimal { .. }) && Decimal::parse(text).is_some() => {
                Err(ValueError::new(format!(
                    "the default {text:?} means {}, because Avro reads its characters as bytes; specify the field, or \
                     correct the default in the schema",
                    self.format_bytes(bytes)?
                )))
            }
            _ => self.check_bytes(bytes),
        }
    }

    fn decimal(self, number: &Decimal) -> Result<Vec<u8>> {
        let Self::Decimal { precision, scale } = self else { return big_decimal(number) };
        if number.scale_min() > scale.into() {
            return Err(ValueError::new(format!(
                "{number} has {} digits after the point, but {self} allows {scale}; round the number, or use a field \
                 with a larger scale",
                number.scale_min()
            )));
        }
        match number.precision(scale.into()) {
            digits if digits > precision.into() => Err(self.too_many_digits(number, digits, precision)),
            _ => number.to_bytes(scale.into()),
        }
    }
}

fn big_decimal(number: &Decimal) -> Result<Vec<u8>> {
    let scale = i32::try_from(number.scale())
        .map_err(|_| ValueError::new(format!("the scale of {number} exceeds 32 bits; round the number")))?;
    let (unscaled, mut bytes) = (number.to_bytes(scale.into())?, Vec::new());
    put_zigzag(unscaled.len() as i64, &mut bytes);
    bytes.extend(unscaled);
    put_zigzag(scale.into(), &mut bytes);
    Ok(bytes)
}

/// A missing member is zero.
fn duration(members: &BTreeMap<String, Json>) -> Result<Vec<u8>> {
    if let Some(unknown) = members.keys().find(|key| !DURATION_FIELDS.contains(&key.as_str())) {
        return Err(
            ValueError::new("unknown field; a duration has months, days and milliseconds").in_field(unknown)
        );
    }
    let mut bytes = Vec::new();
    for name in DURATION_FIELDS {
        let number = members.get(name).map_or(Ok(0), |value| {
            let invalid = || format!("expected an integer from 0 to {}, found {value}", u32::MAX);
            value.integer::<u32>().ok_or_else(|| ValueError::new(invalid()).in_field(name))
        })?;
        bytes.extend(number.to_le_bytes());
    }
    Ok(bytes)
}

/// Reads Avro's JSON encoding of bytes, which has one character for each. `None` if the string could be a mistyped value,
/// such as `12,50` or `£12`.
fn raw_bytes(kind: &Kind, text: &str) -> Option<Vec<u8>> {
    let is_printable_ascii = text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    let is_text_with_digit = text.contains(|c: char| c.is_ascii_digit())
        && !text.contains(|c: char| c.is_control() && !c.is_ascii_whitespace());
    let bytes: Vec<u8> = text.chars().map(|c| u8::try_from(c).ok()).collect::<Option<_>>()?;
    let has_size = !matches!(kind, Kind::Fixed(size) if *size != bytes.len() as u64);
    (has_size && !is_printable_ascii && !is_text_with_digit).then_some(bytes)
}
