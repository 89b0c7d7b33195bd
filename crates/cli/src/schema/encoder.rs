//! Converts the values of `flotilla produce` from JSON to a schema.

use super::registry::{self, VersionName};
use crate::exit::Failed;
use crate::json::ValueInfo;
use bytes::Bytes;
use clap::Args;
use flotilla_client::Admin;
use flotilla_schema::{Codec, Schema, ValueError, wire};

#[derive(Clone, Debug, Default, Args)]
pub struct EncodeOptions {
    /// Schema of the values, as SUBJECT or SUBJECT@VERSION. With --raw, the values must already be encoded, and get only
    /// its id [default: the latest version of the topic's subject]
    #[arg(long, value_name = "SCHEMA", help_heading = "Schema options")]
    schema: Option<VersionName>,
    /// Put the schema id before each value, for consumers that use Confluent's deserializers
    #[arg(long, help_heading = "Schema options")]
    confluent_prefix: bool,
    /// Protobuf message of the values. Requires --confluent-prefix, which stores it [default: the first message]
    #[arg(long, value_name = "NAME", requires = "confluent_prefix", help_heading = "Schema options")]
    message: Option<String>,
}

pub(crate) struct Encoder {
    pub(super) schema: Schema,
    pub(super) schema_id: i32,
    /// `SUBJECT@VERSION`.
    pub(super) name: String,
    pub(super) options: EncodeOptions,
    pub(super) is_raw: bool,
}

impl EncodeOptions {
    fn is_explicit(&self) -> bool {
        self.schema.is_some() || self.confluent_prefix
    }
}

impl Encoder {
    /// Returns `None` if all records are produced unchanged.
    pub(crate) async fn load(
        admin: &Admin,
        topic: &str,
        options: &EncodeOptions,
        is_raw: bool,
    ) -> Result<Option<Self>, Failed> {
        if is_raw && !options.is_explicit() {
            return Ok(None);
        }
        let subject = match &options.schema {
            Some(name) => Some(name.subject.clone()),
            None if options.confluent_prefix => {
                Some(registry::topic_subject(admin, topic).await?.ok_or_else(|| {
                    Failed::Usage(format!(
                        "--confluent-prefix: topic {topic} has no schema subject; specify --schema"
                    ))
                })?)
            }
            None => registry::probe_subject(admin, topic).await,
        };
        let Some(subject) = subject else { return Ok(None) };
        let name = VersionName { subject, version: options.schema.as_ref().and_then(|name| name.version) };
        let version = name.fetch(admin).await?;
        let encoder = Self {
            schema: registry::compile(admin, &version).await?,
            schema_id: version.schema_id,
            name: registry::name_of(&version),
            options: options.clone(),
            is_raw,
        };
        encoder.codec().map_err(|error| Failed::Usage(format!("{}: {}", encoder.name, error.message())))?;
        Ok(Some(encoder))
    }

    /// Converts a value in place, and returns the schema id for its batch.
    pub(crate) fn encode(&self, value: Option<&mut Bytes>, info: ValueInfo) -> Result<Option<i32>, String> {
        // JSON never starts with the zero byte of the prefix.
        let has_prefix = value.as_ref().is_some_and(|value| wire::split_id(value).is_some());
        if !self.options.is_explicit() && (info.schema_id.is_some() || has_prefix || info.is_copy) {
            return Ok(info.schema_id);
        }
        // A tombstone also gets the id, so that it does not end the batch.
        if let Some(value) = value {
            let input = info.decoded.as_ref().filter(|_| !self.is_raw).unwrap_or(value);
            let converted = self
                .convert(input)
                .map_err(|error| format!("the value does not match schema {}: {error}", self.name))?;
            *value = converted.into();
        }
        Ok((!self.options.confluent_prefix).then_some(self.schema_id))
    }

    fn convert(&self, input: &[u8]) -> Result<Vec<u8>, ValueError> {
        let codec = self.codec()?;
        let value = if self.is_raw { input.to_vec() } else { codec.encode(input)? };
        Ok(if self.options.confluent_prefix { [codec.prefix(self.schema_id), value].concat() } else { value })
    }

    fn codec(&self) -> Result<Codec<'_>, ValueError> {
        match &self.options.message {
            Some(name) => self.schema.message_codec(name),
            None => self.schema.codec(&[]),
        }
    }
}
