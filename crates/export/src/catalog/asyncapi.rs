//! The catalog as an AsyncAPI 3.0 document.
//!
//! A channel has only the latest version of its subject, because AsyncAPI requires each value to match exactly one of
//! the channel's messages. The document has no addresses, times or schema ids, so equal catalogs give equal text.

use super::Entry;
use flotilla_schema::Bundle;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// By subject.
pub type Payloads = BTreeMap<String, Bundle>;

/// The version of each subject that the document needs as a payload.
pub fn latest_versions(entries: &[Entry]) -> BTreeMap<String, i32> {
    entries.iter().filter_map(|entry| Some((entry.subject.clone()?, *entry.versions.last()?))).collect()
}

/// The location of a subject's payload, for [`Bundle::new`].
pub fn schema_location(subject: &str) -> String {
    format!("#/components/messages/{}/payload/schema", key(subject))
}

/// Builds the document.
pub fn document(entries: &[Entry], payloads: Payloads) -> Value {
    let mut document = json!({
        "asyncapi": "3.0.0",
        "info": { "title": "Flotilla topics", "version": "1.0.0" },
        "channels": {},
        "operations": {},
    });
    for entry in entries {
        let id = key(&entry.topic);
        let mut channel = json!({ "address": entry.topic, "x-flotilla": extension(json!(entry), &["topic", "description", "groups"]) });
        if let Some(description) = &entry.description {
            channel["description"] = description.as_str().into();
        }
        if let Some(subject) = entry.subject.as_ref().filter(|subject| payloads.contains_key(*subject)) {
            channel["messages"][key(subject)] =
                json!({ "$ref": format!("#/components/messages/{}", key(subject)) });
        }
        document["channels"][&id] = channel;
        for group in &entry.groups {
            document["operations"][format!("{}:{id}", key(&group.group_id))] = json!({
                "action": "receive",
                "channel": { "$ref": format!("#/channels/{id}") },
                "summary": format!("The {} group {} reads {}", group.group_type.to_lowercase(), group.group_id, entry.topic),
                "x-flotilla": extension(json!(group), &[]),
            });
        }
    }
    for (subject, bundle) in payloads {
        document["components"]["messages"][key(&subject)] = message(&subject, bundle);
    }
    document
}

fn message(subject: &str, bundle: Bundle) -> Value {
    let (content_type, format, schema) = match bundle {
        Bundle::JsonSchema(schema) => {
            ("application/json", "application/schema+json;version=draft-07".to_owned(), schema)
        }
        Bundle::Avro(schema) => {
            ("application/avro", "application/vnd.apache.avro+json;version=1.9.0".to_owned(), schema)
        }
        // Tools would reject the whole document for a file without a message.
        Bundle::Protobuf { text, .. } if !text.contains("\nmessage ") => return json!({ "name": subject }),
        Bundle::Protobuf { text, syntax } => (
            "application/x-protobuf",
            format!("application/vnd.google.protobuf;version={syntax}"),
            text.into(),
        ),
    };
    json!({ "name": subject, "contentType": content_type, "payload": { "schemaFormat": format, "schema": schema } })
}

/// The fields that are set and that AsyncAPI has no place for.
fn extension(mut row: Value, omitted: &[&str]) -> Value {
    if let Value::Object(fields) = &mut row {
        fields.retain(|name, value| {
            !(omitted.contains(&name.as_str())
                || value.is_null()
                || value.as_array().is_some_and(Vec::is_empty))
        });
    }
    row
}

/// A distinct key for each name. Bytes that AsyncAPI does not allow become `_xHH`, as does the start of `_x`, of an
/// extension's prefix, and of `__proto__`, which JavaScript tools cannot use as a key.
pub fn key(name: &str) -> String {
    let is_reserved = name.starts_with("x-") || name == "__proto__";
    let mut key = String::new();
    for (index, byte) in name.bytes().enumerate() {
        let is_ambiguous = (index == 0 && is_reserved) || name.as_bytes()[index..].starts_with(b"_x");
        if !is_ambiguous && (byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) {
            key.push(byte.into());
        } else {
            key.push_str(&format!("_x{byte:02X}"));
        }
    }
    key
}
