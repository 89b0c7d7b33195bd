//! Inlines the types that an Avro schema takes from its references.

use super::parse::parse;
use crate::document::contains_reference;
use crate::error::ParseError;
use crate::limits::DEPTH_MAX;
use crate::source::Source;
use serde_json::Value;
use std::collections::BTreeMap;

/// Named types by their full name. They refer to each other only by name.
type Definitions = BTreeMap<String, Value>;

pub(crate) fn bundle(sources: &[Source<'_>]) -> Result<Value, ParseError> {
    let (mut root, mut definitions) = (Value::Null, Definitions::new());
    for (index, text) in parse(sources)?.1 {
        let mut schema: Value = serde_json::from_str(&text).map_err(|error| sources[index].error(error))?;
        extract(&mut schema, &mut definitions);
        if index == 0 {
            root = schema;
        }
    }
    inline(&mut root, &mut definitions, 0).map_err(|message| sources[0].error(message))?;
    Ok(root)
}

/// Replaces each definition in a normalized schema with its name.
fn extract(schema: &mut Value, definitions: &mut Definitions) {
    children(schema).into_iter().for_each(|child| extract(child, definitions));
    schema.get_mut("fields").and_then(Value::as_array_mut).into_iter().flatten().for_each(remove_references);
    remove_references(schema);
    if let Some("record" | "error" | "enum" | "fixed") = schema["type"].as_str() {
        let full_name = schema["name"].as_str().unwrap_or_default().to_owned();
        let (namespace, name) = full_name.rsplit_once('.').unwrap_or(("", &full_name));
        schema["name"] = name.into();
        schema["namespace"] = namespace.into();
        let definition = std::mem::replace(schema, full_name.as_str().into());
        definitions.insert(full_name, definition);
    }
}

/// Replaces the first use of each name with its definition.
fn inline(schema: &mut Value, definitions: &mut Definitions, depth: usize) -> Result<(), String> {
    if depth > DEPTH_MAX {
        return Err(format!(
            "with its references inlined, the schema exceeds the limit of {DEPTH_MAX} levels"
        ));
    }
    let name = schema.as_str().or_else(|| schema["type"].as_str());
    if let Some(definition) = name.and_then(|name| definitions.remove(name)) {
        *schema = definition;
    }
    children(schema).into_iter().try_for_each(|child| inline(child, definitions, depth + 1))
}

fn children(schema: &mut Value) -> Vec<&mut Value> {
    match schema["type"].as_str() {
        Some("array") => vec![&mut schema["items"]],
        Some("map") => vec![&mut schema["values"]],
        Some("record" | "error") => {
            schema["fields"].as_array_mut().into_iter().flatten().map(|field| &mut field["type"]).collect()
        }
        _ => schema.as_array_mut().into_iter().flatten().collect(),
    }
}

fn remove_references(declaration: &mut Value) {
    if let Value::Object(attributes) = declaration {
        attributes.retain(|key, value| key != "$ref" && !contains_reference(value));
    }
}
