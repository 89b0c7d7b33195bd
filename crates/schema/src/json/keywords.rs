//! Translates the keywords of each draft to those of draft 2020-12.

use jsonschema::{Draft, ValidationError};
use serde_json::{Map, Value};

/// A schema without `$schema` may use the keywords of draft 7 and all later drafts, so that none is silently ignored.
pub(super) const UNDECLARED: Draft = Draft::Unknown;

const ASSERTIONS: &[&str] = &[
    "type",
    "enum",
    "const",
    "multipleOf",
    "maximum",
    "exclusiveMaximum",
    "minimum",
    "exclusiveMinimum",
    "maxLength",
    "minLength",
    "pattern",
    "format",
    "maxItems",
    "minItems",
    "uniqueItems",
    "maxContains",
    "minContains",
    "maxProperties",
    "minProperties",
    "required",
    "dependentRequired",
];
const APPLICATORS: &[&str] = &[
    "allOf",
    "anyOf",
    "oneOf",
    "not",
    "if",
    "then",
    "else",
    "properties",
    "patternProperties",
    "additionalProperties",
    "propertyNames",
    "dependencies",
    "dependentSchemas",
    "unevaluatedProperties",
    "prefixItems",
    "items",
    "additionalItems",
    "contains",
    "unevaluatedItems",
];

/// How a keyword contains its subschemas.
pub(super) enum Shape {
    Single,
    List,
    Map,
}

pub(super) fn shape(keyword: &str) -> Shape {
    match keyword {
        "allOf" | "anyOf" | "oneOf" | "prefixItems" => Shape::List,
        "properties" | "patternProperties" | "dependentSchemas" => Shape::Map,
        _ => Shape::Single,
    }
}

/// The draft for a value of `$schema`.
pub(super) fn draft(uri: &str) -> Option<Draft> {
    match uri.trim_end_matches('#').split_once("://json-schema.org/")?.1 {
        "draft-04/schema" => Some(Draft::Draft4),
        "draft-06/schema" => Some(Draft::Draft6),
        "draft-07/schema" => Some(Draft::Draft7),
        "draft/2019-09/schema" => Some(Draft::Draft201909),
        "draft/2020-12/schema" => Some(Draft::Draft202012),
        "schema" => Some(UNDECLARED),
        _ => None,
    }
}

pub(super) fn check_syntax(schema: &Value, draft: Draft) -> Result<(), ValidationError<'_>> {
    match draft {
        Draft::Draft4 => jsonschema::draft4::meta::validate(schema),
        Draft::Draft6 => jsonschema::draft6::meta::validate(schema),
        Draft::Draft201909 => jsonschema::draft201909::meta::validate(schema),
        Draft::Draft202012 => jsonschema::draft202012::meta::validate(schema),
        _ => jsonschema::draft7::meta::validate(schema),
    }
}

/// Whether the meta-schema that [`check_syntax`] uses for an undeclared draft ignores this keyword.
pub(super) fn is_after_draft_seven(keyword: &str) -> bool {
    UNDECLARED.is_known_keyword(keyword) && !Draft::Draft7.is_known_keyword(keyword)
}

/// Checks a keyword of a later draft without its subschemas, which may use the syntax of draft 7.
pub(super) fn check_later_keyword(schema: &Value, keyword: &str) -> Result<(), String> {
    let shallow = match (keyword, &schema[keyword]) {
        ("prefixItems", _) if schema["items"].is_array() => return Err("items is also an array".to_owned()),
        ("prefixItems", Value::Array(_))
        | ("$defs" | "dependentSchemas" | "unevaluatedItems" | "unevaluatedProperties", Value::Object(_)) => {
            return Ok(());
        }
        (_, value) => serde_json::json!({ keyword: value }),
    };
    check_syntax(&shallow, Draft::Draft202012).map_err(|error| error.to_string())
}

/// Up to draft 7, the keywords next to a `$ref` have no effect.
pub(super) fn is_only_reference(schema: &Value, draft: Draft) -> bool {
    matches!(draft, Draft::Draft4 | Draft::Draft6 | Draft::Draft7) && schema.get("$ref").is_some()
}

pub(super) fn assertions(schema: &Value, draft: Draft) -> Map<String, Value> {
    let mut found: Map<_, _> = present(ASSERTIONS, schema, draft)
        .map(|(keyword, value)| (keyword.to_owned(), value.clone()))
        .collect();
    if matches!(draft, Draft::Draft201909 | Draft::Draft202012) {
        found.remove("format");
    }
    for (exclusive, inclusive) in [("exclusiveMinimum", "minimum"), ("exclusiveMaximum", "maximum")] {
        if let Some(is_exclusive) = schema[exclusive].as_bool() {
            found.remove(exclusive);
            if is_exclusive && let Some(bound) = found.remove(inclusive) {
                found.insert(exclusive.to_owned(), bound);
            }
        }
    }
    for (name, names) in members(&schema["dependencies"]).filter(|(_, names)| names.is_array()) {
        if let Value::Object(required) = found.entry("dependentRequired").or_insert_with(|| Map::new().into())
        {
            required.insert(name.to_owned(), names.clone());
        }
    }
    found
}

/// Each subschema that applies to a value, with its keyword and its property name or pattern.
pub(super) fn subschemas(schema: &Value, draft: Draft) -> Vec<(&'static str, &str, &Value)> {
    let is_tuple = schema["items"].is_array();
    let mut found = Vec::new();
    for (written, value) in present(APPLICATORS, schema, draft) {
        let keyword = match written {
            "items" if is_tuple => "prefixItems",
            "additionalItems" if is_tuple => "items",
            "additionalItems" => continue,
            "dependencies" => "dependentSchemas",
            other => other,
        };
        match shape(keyword) {
            Shape::Single => found.push((keyword, "", value)),
            Shape::List => {
                found.extend(value.as_array().into_iter().flatten().map(|item| (keyword, "", item)));
            }
            Shape::Map => {
                let schemas =
                    members(value).filter(|(_, member)| !(written == "dependencies" && member.is_array()));
                found.extend(schemas.map(|(key, member)| (keyword, key, member)));
            }
        }
    }
    found
}

pub(super) fn members(object: &Value) -> impl Iterator<Item = (&str, &Value)> {
    object.as_object().into_iter().flatten().map(|(key, value)| (key.as_str(), value))
}

fn present<'a>(
    keywords: &'static [&'static str],
    schema: &'a Value,
    draft: Draft,
) -> impl Iterator<Item = (&'static str, &'a Value)> {
    members(schema).filter(move |(key, _)| draft.is_known_keyword(key)).filter_map(move |(key, value)| {
        Some((keywords.iter().copied().find(|keyword| *keyword == key)?, value))
    })
}
