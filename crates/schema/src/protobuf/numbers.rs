//! Prepares JSON for `prost-reflect`, which would round integers that it receives as floats, and truncate times.

use super::type_name;
use crate::decimal::Decimal;
use crate::error::ValueError;
use crate::exact::{Json, nearest_number};
use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::{Kind, MessageDescriptor};
use serde_json::{Number, Value, json};
use std::collections::BTreeMap;

type Result<T = Value> = std::result::Result<T, ValueError>;

const NANOS_DIGITS: usize = 9;

/// The well-known types whose JSON form is not an object with their fields.
#[derive(Clone, Copy)]
enum Special {
    Any,
    Time,
    Wrapper,
    /// Its numbers are doubles.
    Untyped,
}

/// Converts a value of the type `kind`, or a list of them. A value of another type is left for `prost-reflect` to refuse.
pub(super) fn prepare(json: &Json, kind: &Kind) -> Result {
    match (json, kind) {
        (Json::Array(items), _) => {
            let item = |(index, item)| prepare(item, kind).map_err(|error| error.in_item(index));
            items.iter().enumerate().map(item).collect()
        }
        (_, Kind::Message(descriptor)) => message(json, descriptor),
        (Json::Number(_), Kind::Double | Kind::Bool | Kind::String | Kind::Bytes) => untyped(json),
        // Rounding to a double first could select another float.
        (Json::Number(text), Kind::Float) => match text.parse::<f32>() {
            Ok(number) if number.is_finite() => Ok(f64::from(number).into()),
            _ => untyped(json),
        },
        (Json::Number(text), _) => {
            json.integer().and_then(Number::from_i128).map(Value::Number).ok_or_else(|| {
                ValueError::new(format!(
                    "expected an integer in the range of {}, found {text}",
                    type_name(kind)
                ))
            })
        }
        _ => untyped(json),
    }
}

fn message(json: &Json, descriptor: &MessageDescriptor) -> Result {
    match (json, special(descriptor)) {
        (Json::Object(members), Some(Special::Any)) => any(members, descriptor),
        (Json::String(text), Some(Special::Time)) => check_time(text).and_then(|()| untyped(json)),
        (_, Some(Special::Wrapper)) => match descriptor.get_field(1).map(|field| field.kind()) {
            Some(Kind::Message(_)) | None => untyped(json),
            Some(scalar) => prepare(json, &scalar),
        },
        (Json::Object(members), None) if descriptor.is_map_entry() => {
            object(members, |_| descriptor.get_field(2).map(|field| field.kind()))
        }
        (Json::Object(members), None) => object(members, |name| field_kind(descriptor, name)),
        (Json::Number(text) | Json::String(text), None) => match descriptor.full_name() {
            "google.type.Decimal" => parse_decimal(text).map(|_| json!({ "value": text })),
            "confluent.type.Decimal" => confluent_decimal(&parse_decimal(text)?),
            _ => untyped(json),
        },
        _ => untyped(json),
    }
}

fn any(members: &BTreeMap<String, Json>, descriptor: &MessageDescriptor) -> Result {
    let content = match members.get("@type") {
        Some(Json::String(url)) => {
            url.rsplit('/').next().and_then(|name| descriptor.parent_pool().get_message_by_name(name))
        }
        _ => None,
    };
    object(members, |name| match content.as_ref()? {
        content if special(content).is_some() => (name == "value").then(|| Kind::Message(content.clone())),
        content => field_kind(content, name),
    })
}

fn object(members: &BTreeMap<String, Json>, kind_of: impl Fn(&str) -> Option<Kind>) -> Result {
    let member = |(name, value): (&String, &Json)| {
        let value = kind_of(name).map_or_else(|| untyped(value), |kind| prepare(value, &kind));
        Ok((name.clone(), value.map_err(|error| error.in_field(name))?))
    };
    members.iter().map(member).collect()
}

fn untyped(json: &Json) -> Result {
    json.to_value(&nearest_number)
}

fn field_kind(descriptor: &MessageDescriptor, name: &str) -> Option<Kind> {
    let field = descriptor.get_field_by_json_name(name).or_else(|| descriptor.get_field_by_name(name));
    field.map(|field| field.kind()).or_else(|| Some(descriptor.get_extension_by_json_name(name)?.kind()))
}

fn special(descriptor: &MessageDescriptor) -> Option<Special> {
    Some(match descriptor.full_name().strip_prefix("google.protobuf.")? {
        "Any" => Special::Any,
        "Timestamp" | "Duration" => Special::Time,
        "Int32Value" | "Int64Value" | "UInt32Value" | "UInt64Value" | "FloatValue" | "DoubleValue" => {
            Special::Wrapper
        }
        "Struct" | "Value" | "ListValue" => Special::Untyped,
        _ => return None,
    })
}

fn check_time(text: &str) -> Result<()> {
    let (whole, rest) = text.split_once('.').unwrap_or((text, ""));
    let fraction = rest.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
    let digits = fraction.trim_end_matches('0').len();
    if digits > NANOS_DIGITS {
        return Err(ValueError::new(format!(
            "{text:?} has {digits} digits after the second, but Protobuf allows {NANOS_DIGITS}; round the time"
        )));
    }
    if whole.split(':').nth(2).is_some_and(|second| second.starts_with("60")) {
        return Err(ValueError::new(format!(
            "{text:?} is a leap second, which Protobuf cannot represent; use a second from 00 to 59"
        )));
    }
    Ok(())
}

fn parse_decimal(text: &str) -> Result<Decimal> {
    Decimal::parse(text).ok_or_else(|| {
        ValueError::new(format!("{text:?} is not a valid decimal; write a number such as 12.50"))
    })
}

/// As in Confluent's clients, the precision is the number of digits of the unscaled value.
fn confluent_decimal(number: &Decimal) -> Result {
    let scale = number.scale();
    let value = BASE64_STANDARD.encode(number.to_bytes(scale)?);
    Ok(json!({ "value": value, "precision": number.precision(scale).max(1), "scale": scale }))
}
