//! Generates families of similar schemas, each with matching values in JSON.

use fastrand::Rng;
use serde_json::{Value, json};

/// Determines a schema. Each choice depends only on its position, so a variant differs from its family in few places.
#[derive(Clone, Copy)]
pub(super) struct Choices {
    pub family: u64,
    pub variant: u64,
}

impl Choices {
    fn at(self, position: u64) -> Self {
        Self { family: Rng::with_seed(self.family ^ (position << 32)).u64(..), ..self }
    }

    fn pick<T: Copy>(self, position: u64, options: &[T]) -> T {
        let mut shared = Rng::with_seed(self.at(position).family);
        let mut own = Rng::with_seed(shared.u64(..) ^ self.variant);
        options[if own.u8(..14) == 0 { own } else { shared }.usize(..options.len())]
    }
}

fn literal(text: &str) -> Value {
    serde_json::from_str(&super::quoted(text)).unwrap()
}

fn one_of(values: &str, rng: &mut Rng) -> Value {
    literal(rng.choice(values.split(' ').collect::<Vec<_>>()).unwrap())
}

/// Values have only declared properties. They are valid unless they match both branches of a `oneOf`.
pub(super) fn json_schema(choices: Choices, depth: u8, rng: &mut Rng) -> (Value, Value) {
    const LEAVES: &[(&str, &str)] = &[
        ("{}", "null 1 'a' {'a':1} [[]]"),
        ("{'type':'number'}", "-1 0.5 100"),
        ("{'type':'integer'}", "-1 3 100"),
        ("{'type':'integer','minimum':0,'multipleOf':2}", "0 2 100"),
        ("{'type':['string','null']}", "null '' 'long'"),
        ("{'type':'string','maxLength':2}", "'' 'ab'"),
        ("{'type':'string','pattern':'^a'}", "'a' 'abc'"),
        ("{'enum':['a',2]}", "'a' 2"),
        ("{'not':{'type':'string'}}", "null 1 {'b':'a'}"),
    ];
    let child = |position, rng: &mut Rng| json_schema(choices.at(position), depth - 1, rng);
    match if depth == 0 {
        "leaf"
    } else {
        choices.pick(0, &["object", "object", "allOf", "array", "anyOf", "oneOf", "leaf"])
    } {
        "leaf" => {
            let (schema, values) = choices.pick(1, LEAVES);
            (literal(schema), one_of(values, rng))
        }
        "array" => {
            let ((items, value), max) = (child(2, rng), choices.pick(3, &[1, 2]));
            (
                json!({ "type": "array", "items": items, "maxItems": max }),
                vec![value; rng.usize(..=max)].into(),
            )
        }
        keyword @ ("anyOf" | "oneOf") => {
            let (left, right) = (child(2, rng), child(4, rng));
            (json!({ keyword: [left.0, right.0] }), if rng.bool() { left.1 } else { right.1 })
        }
        kind => {
            let (mut schema, mut part, mut value, mut required) =
                (json!({ "type": "object" }), json!({}), json!({}), Vec::new());
            for (position, name) in (10..).zip(["a", "b", "c"]) {
                let Some(is_required) =
                    choices.pick(position + 10, &[None, Some(false), Some(false), Some(true)])
                else {
                    continue;
                };
                let (property, member) = child(position, rng);
                (if kind == "allOf" && name != "a" { &mut part } else { &mut schema })["properties"][name] =
                    property;
                required.extend(is_required.then_some(name));
                if is_required || rng.bool() {
                    value[name] = member;
                }
            }
            schema["required"] = required.into();
            if kind == "allOf" {
                schema["allOf"] = json!([part]);
            } else if choices.pick(5, &[false, false, true]) {
                schema["additionalProperties"] = false.into();
            }
            (schema, value)
        }
    }
}

/// A proto2 message named `M`.
pub(super) fn protobuf(choices: Choices, depth: u8, rng: &mut Rng) -> (String, Value) {
    const TYPES: &[(&str, &str)] = &[
        ("int32", "-1 7"),
        ("uint64", "0 99999999999"),
        ("bool", "true"),
        ("sint32", "-5"),
        ("fixed32", "1"),
        ("double", "0.5"),
        ("string", "'' 'é'"),
        ("bytes", "'/w=='"),
        ("E", "'A' 'B'"),
    ];
    let (mut body, mut value) = ("enum E { A = 0; B = 1; }".to_owned(), json!({}));
    for number in 1..=3 {
        let (mut kind, values) = choices.pick(number, TYPES);
        let mut member = one_of(values, rng);
        if number == 1 && depth > 0 && choices.pick(0, &[true, true, true, false]) {
            let (text, nested) = protobuf(choices.at(4), depth - 1, rng);
            body += &text;
            (kind, member) = ("M", nested);
        }
        let label = choices
            .pick(number + 10, &["absent", "absent", "optional", "optional", "required", "repeated", "map"]);
        let (declaration, member) = match label {
            "absent" => continue,
            "map" => (format!("map<string, {kind}>"), json!({ "k": member })),
            "repeated" => (format!("repeated {kind}"), json!([member, member])),
            _ => (format!("{label} {kind}"), member),
        };
        let name = format!("{}{number}", choices.pick(number + 20, &["f", "g"]));
        let is_packed = label == "repeated" && kind.contains("int") && choices.pick(5, &[true, false]);
        body +=
            &format!("{declaration} {name} = {number} {};", if is_packed { "[packed = true]" } else { "" });
        if label == "required" || rng.bool() {
            value[name] = member;
        }
    }
    (format!("message M {{ {body} }}"), value)
}

/// Every type is an object or a union of `null` and one object.
pub(super) fn avro(choices: Choices, depth: u8, rng: &mut Rng) -> (Value, Value) {
    const PRIMITIVES: &[(&str, &str)] = &[
        ("int", "-1 7"),
        ("long", "99999999999"),
        ("float", "0.5"),
        ("double", "1e99"),
        ("string", "'a'"),
        ("bytes", "'b'"),
    ];
    let name = format!("N{}", choices.family);
    let kinds: &[_] = if depth == 0 {
        &["primitive", "primitive", "enum", "fixed"]
    } else {
        &["record", "record", "array", "map"]
    };
    let (schema, value) = match choices.pick(0, kinds) {
        "primitive" => {
            let (kind, values) = choices.pick(1, PRIMITIVES);
            (json!({ "type": kind }), one_of(values, rng))
        }
        "enum" => {
            let (symbols, default) =
                (&["A", "B", "C"][..choices.pick(2, &[1, 2, 3])], choices.pick(3, &[None, Some("A")]));
            (
                json!({ "type": "enum", "name": name, "symbols": symbols, "default": default }),
                json!(rng.choice(symbols)),
            )
        }
        "fixed" => {
            let size = choices.pick(2, &[1, 2]);
            (json!({ "type": "fixed", "name": name, "size": size }), "x".repeat(size).into())
        }
        "record" => {
            let (mut fields, mut value) = (Vec::new(), json!({}));
            for position in 10..13 {
                let Some(has_default) = choices.pick(position + 10, &[None, Some(true), Some(false)]) else {
                    continue;
                };
                let (kind, member) = avro(choices.at(position), depth - 1, rng);
                let name = format!("{}{position}", choices.pick(position + 20, &["f", "g"]));
                let mut field = json!({ "name": name, "aliases": [format!("f{position}")], "type": kind });
                if has_default {
                    field["default"] = member.clone();
                }
                fields.push(field);
                value[name] = member;
            }
            (json!({ "type": "record", "name": name, "fields": fields }), value)
        }
        kind => {
            let (element, value) = avro(choices.at(4), depth - 1, rng);
            let (key, value) =
                if kind == "map" { ("values", json!({ "k": value })) } else { ("items", json!([value])) };
            (json!({ "type": kind, key: element }), value)
        }
    };
    if choices.pick(5, &[false, false, true]) {
        return (json!(["null", schema]), if rng.bool() { value } else { Value::Null });
    }
    (schema, value)
}
