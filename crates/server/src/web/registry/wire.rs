//! The JSON bodies of requests and responses.

use crate::web::error::{Code, Error};
use axum::body::Body;
use flotilla_broker::schemas::{Format, NewSchema, SchemaInfo};
use flotilla_types::schema::SchemaReference;
use flotilla_types::{SchemaVersion, SubjectName};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

/// The values of `schemaType`.
pub(super) const FORMATS: [(&str, Format); 3] =
    [("JSON", Format::JsonSchema), ("PROTOBUF", Format::Protobuf), ("AVRO", Format::Avro)];

/// The body of a successful response.
pub(super) struct Reply(pub Body);

impl From<Value> for Reply {
    fn from(value: Value) -> Self {
        Self(value.to_string().into())
    }
}

/// The fields of a request body that have not been read yet.
pub(super) struct Fields(Map<String, Value>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

impl Fields {
    pub fn parse(body: &[u8]) -> Result<Self, Error> {
        flotilla_types::text::decode(body)
            .and_then(|text| serde_json::from_str(&text).map_err(|error| error.to_string()))
            .map(Self)
            .map_err(|why| {
                Error::new(Code::BadRequest, format!("the request body is not a JSON object: {why}"))
            })
    }

    /// Removes a field. `null` counts as absent.
    pub fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, Error> {
        serde_json::from_value(self.0.remove(name).unwrap_or_default())
            .map_err(|error| Error::new(Code::Unprocessable, format!("field {name}: {error}")))
    }

    /// Refuses the remaining fields, except for the empty values that clients send for unused features.
    pub fn finish(self) -> Result<(), Error> {
        let Some((name, _)) = self.0.iter().find(|(_, value)| !is_empty(value)) else { return Ok(()) };
        Err(Error::new(
            Code::Unprocessable,
            format!("field {name:.80} is not supported by this registry; remove it"),
        ))
    }

    /// Reads the remaining fields as a schema.
    pub fn into_schema(mut self, subject: SubjectName) -> Result<NewSchema, Error> {
        let definition: Option<String> = self.take("schema")?;
        let kind: String = self.take("schemaType")?.unwrap_or_default();
        let references: Vec<Reference> = self.take("references")?.unwrap_or_default();
        // Clients send back versions that they have read. These fields are not part of the schema.
        self.0.retain(|name, _| !matches!(name.as_str(), "subject" | "id" | "version"));
        self.finish()?;
        let format = match FORMATS.into_iter().find(|(name, _)| *name == kind) {
            Some((_, format)) => format,
            None if kind.is_empty() => Format::Avro,
            None => {
                let message = format!("schemaType is {kind:.80}, expected AVRO, JSON or PROTOBUF");
                return Err(Error::new(Code::InvalidSchema, message));
            }
        };
        Ok(NewSchema {
            subject,
            format: format.name().to_owned(),
            definition: definition
                .ok_or_else(|| Error::new(Code::InvalidSchema, "field schema is required"))?,
            references: references.into_iter().map(reference).collect::<Result<_, _>>()?,
            labels: Default::default(),
        })
    }
}

pub(super) fn subject(text: &str) -> Result<SubjectName, Error> {
    SubjectName::new(without_context(text)?)
        .map_err(|why| Error::new(Code::InvalidSubject, format!("subject {why}")))
}

/// Removes the prefix of the default context, and refuses other contexts.
pub(super) fn without_context(subject: &str) -> Result<&str, Error> {
    let name = subject.strip_prefix(":.:").unwrap_or(subject);
    if name.starts_with(":.") {
        let message = format!("subject {subject:.260} names a context, but contexts are not supported");
        return Err(Error::new(Code::InvalidSubject, message));
    }
    Ok(name)
}

/// A definition. Like Confluent, this omits the default type and empty references.
pub(super) fn schema(schema: &NewSchema) -> Value {
    let mut value = json!({"schema": schema.definition});
    if let Some((name, Format::JsonSchema | Format::Protobuf)) =
        FORMATS.into_iter().find(|(_, format)| format.name() == schema.format)
    {
        value["schemaType"] = name.into();
    }
    if !schema.references.is_empty() {
        let reference = |to: &SchemaReference| json!({"name": to.name, "subject": to.subject, "version": to.version.get()});
        value["references"] = schema.references.iter().map(reference).collect();
    }
    value
}

pub(super) fn version(info: &SchemaInfo) -> Value {
    let mut value = schema(&info.schema);
    value["subject"] = info.schema.subject.as_str().into();
    value["version"] = info.version.get().into();
    value["id"] = info.id.get().into();
    if info.is_deleted {
        value["deleted"] = true.into();
    }
    value
}

fn reference(wire: Reference) -> Result<SchemaReference, Error> {
    let version = match wire.version {
        -1 => 0,
        number @ 1.. => number as u32,
        number => {
            let message =
                format!("a reference has version {number}, expected at least 1, or -1 for the latest");
            return Err(Error::new(Code::InvalidSchema, message));
        }
    };
    Ok(SchemaReference { name: wire.name, subject: subject(&wire.subject)?, version: SchemaVersion(version) })
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
        _ => false,
    }
}
