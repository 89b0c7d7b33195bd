//! Whatever is valid for a writer is valid for every reader that was reported compatible.

use super::generators::{self, Choices};
use super::parse;
use crate::{Format, Strictness};
use fastrand::Rng;
use serde_json::Value;

const PAIRS: usize = 400;
const VALUES: u64 = 16;

/// The variable also seeds the other property tests of the workspace.
pub(super) fn seeded() -> Rng {
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("PROPTEST_RNG_SEED={seed}");
    Rng::with_seed(seed)
}

#[test]
fn compatible_json_schema_readers_accept_values_with_declared_properties() {
    check(Format::JsonSchema, Strictness::Lenient);
}

#[test]
fn strictly_compatible_json_schema_readers_accept_all_values() {
    check(Format::JsonSchema, Strictness::Strict);
}

#[test]
fn compatible_protobuf_readers_decode_all_values() {
    check(Format::Protobuf, Strictness::Lenient);
}

#[test]
fn compatible_avro_readers_resolve_all_values() {
    check(Format::Avro, Strictness::Lenient);
}

pub(super) fn generate(format: Format, choices: Choices, rng: &mut Rng) -> (String, Value) {
    let (schema, value) = match format {
        Format::Protobuf => return generators::protobuf(choices, 2, rng),
        Format::JsonSchema => generators::json_schema(choices, 2, rng),
        Format::Avro => generators::avro(choices, 2, rng),
    };
    (schema.to_string(), value)
}

fn check(format: Format, strictness: Strictness) {
    let rng = &mut seeded();
    // Pairs of different schemas: compatible with valid values, and incompatible with a counterexample.
    let (mut confirmed, mut refuted) = (0, 0);
    for _ in 0..PAIRS {
        let family = rng.u64(..);
        let texts =
            [0, 1].map(|variant| generate(format, Choices { family, variant }, &mut Rng::with_seed(0)).0);
        if texts[0] == texts[1] {
            continue;
        }
        let [writer, reader] = texts.each_ref().map(|text| parse(format, text));
        let is_compatible = reader.check_reader(std::slice::from_ref(&writer), strictness).is_empty();
        let [writer, reader] = [&writer, &reader].map(|schema| schema.codec(&[]).unwrap());
        let mut results = Vec::new();
        for index in 0..VALUES {
            // The values of other variants have properties that the writer does not declare.
            let variant = if strictness == Strictness::Strict && index % 2 == 1 { index } else { 0 };
            let value = generate(format, Choices { family, variant }, rng).1;
            let bytes = match writer.encode(value.to_string().as_bytes()) {
                Err(_) if format == Format::JsonSchema => continue,
                result => result.unwrap(),
            };
            let json = writer.decode(&bytes).unwrap();
            assert_eq!(writer.encode(json.as_bytes()).unwrap(), bytes, "{json}");
            let error = match format {
                Format::Avro => {
                    reader.encode(resolve(&texts[1].parse().unwrap(), &value).to_string().as_bytes()).err()
                }
                _ => reader.decode(&bytes).err(),
            };
            assert!(
                !is_compatible || error.is_none(),
                "writer {}\nreader {}\n{value}: {error:?}",
                texts[0],
                texts[1]
            );
            results.push(error.is_none());
        }
        confirmed += usize::from(is_compatible && !results.is_empty());
        refuted += usize::from(results.contains(&false));
    }
    println!("{format:?}: {confirmed} compatible and {refuted} incompatible pairs");
    assert!(confirmed.min(refuted) >= PAIRS / 16);
}

/// An Avro reader does not read the writer's bytes directly. This applies the steps of schema resolution that change a
/// value: it renames and drops fields, and replaces unknown symbols.
fn resolve(reader: &Value, value: &Value) -> Value {
    match (reader["type"].as_str(), value) {
        (None, _) => resolve(&reader[1], value),
        (Some("array"), Value::Array(items)) => {
            items.iter().map(|item| resolve(&reader["items"], item)).collect()
        }
        (Some("map"), Value::Object(members)) => {
            members.iter().map(|(key, item)| (key, resolve(&reader["values"], item))).collect()
        }
        (Some("enum"), Value::String(_))
            if reader["default"].is_string() && !reader["symbols"].as_array().unwrap().contains(value) =>
        {
            reader["default"].clone()
        }
        (Some("record"), Value::Object(members)) => {
            let member = |field: &Value| {
                let found = [&field["name"], &field["aliases"][0]]
                    .iter()
                    .find_map(|name| members.get(name.as_str()?))?;
                Some((field["name"].as_str()?.to_owned(), resolve(&field["type"], found)))
            };
            reader["fields"].as_array().unwrap().iter().filter_map(member).collect()
        }
        _ => value.clone(),
    }
}
