//! Converts the values of `flotilla produce` from JSON to a schema.

use super::default_message;
use super::registry::{self, VersionName};
use crate::exit::Failed;
use crate::json::ValueInfo;
use clap::Args;
use flotilla_client::{Admin, Header, Record};
use flotilla_schema::value::{Framed, Place};
use flotilla_schema::{Codec, Schema, ValueError, wire};
use flotilla_types::schema::VALUE_SCHEMA_ID;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{MessageName, SchemaFraming};
use serde::de::IgnoredAny;

#[derive(Clone, Debug, Default, Args)]
pub struct EncodeOptions {
    /// Schema of the values, as SUBJECT or SUBJECT@VERSION. With --raw, the values must already be encoded, and get only
    /// its id [default: the latest version of the topic's subject]
    #[arg(long, value_name = "SCHEMA", help_heading = "Schema options")]
    schema: Option<VersionName>,
    /// Put the schema id before each value, as Confluent's serializers do [default: the topic's schema_framing]
    #[arg(long, help_heading = "Schema options")]
    confluent_prefix: bool,
    /// Protobuf message of the values [default: the topic's schema_message, or the first message]
    #[arg(long, value_name = "NAME", help_heading = "Schema options")]
    message: Option<String>,
}

pub(crate) struct Encoder {
    schema: Schema,
    schema_id: i32,
    /// `SUBJECT@VERSION`.
    name: String,
    /// The Protobuf message.
    indexes: Vec<u32>,
    place: Place,
    /// Whether an option asks to encode also the values that already have a schema.
    is_explicit: bool,
    is_raw: bool,
}

impl EncodeOptions {
    fn is_explicit(&self) -> bool {
        self.schema.is_some() || self.confluent_prefix || self.message.is_some()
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
        let mut settings = if options.is_explicit() && options.schema.is_none() {
            admin.describe_topic(topic).await?.settings
        } else {
            registry::probe_settings(admin, topic).await
        };
        let name = match (&options.schema, &settings.schema_subject) {
            (Some(name), _) => name.clone(),
            (None, Some(subject)) => VersionName { subject: subject.clone(), version: None },
            (None, None) if options.is_explicit() => {
                let flag = if options.confluent_prefix { "--confluent-prefix" } else { "--message" };
                return Err(Failed::Usage(format!(
                    "{flag}: topic {topic} has no schema subject; specify --schema"
                )));
            }
            (None, None) => return Ok(None),
        };
        // The topic's message does not apply to its extra subjects.
        if settings.schema_subject.as_ref() != Some(&name.subject)
            && settings.schema_extra_subjects.as_ref().is_some_and(|list| list.matches(name.subject.as_str()))
        {
            settings.schema_message = None;
        }
        let version = name.fetch(admin).await?;
        let (schema, name) = (registry::compile(admin, &version).await?, registry::name_of(&version));
        let encoder = Self::new(schema, version.schema_id, name, options, &settings, is_raw)?;
        if options.message.is_none() && settings.schema_message.is_none() {
            default_message::warn_if_ambiguous(&encoder.schema, &encoder.name, "--message");
        }
        Ok(Some(encoder))
    }

    /// Selects the message and the place of the id from the options and the topic's settings.
    pub(super) fn new(
        schema: Schema,
        schema_id: i32,
        name: String,
        options: &EncodeOptions,
        settings: &TopicSettings,
        is_raw: bool,
    ) -> Result<Self, Failed> {
        let wanted = match (settings.schema_framing, options.confluent_prefix) {
            (Some(SchemaFraming::Batch), true) => {
                let message = "--confluent-prefix: the topic's schema_framing is batch; omit the option";
                return Err(Failed::Usage(message.to_owned()));
            }
            (Some(SchemaFraming::Batch), false) => Some(Place::Batch),
            (Some(SchemaFraming::Prefix), _) | (None, true) => Some(Place::Prefix),
            (None, false) => None,
        };
        let message =
            options.message.as_deref().or(settings.schema_message.as_ref().map(MessageName::as_str));
        let codec = schema
            .codec_for(message)
            .map_err(|error| Failed::Usage(format!("{name}: {}", error.message())))?;
        let (indexes, place) = (codec.indexes(), Place::select(wanted, &codec));
        Ok(Self { schema, schema_id, name, indexes, place, is_explicit: options.is_explicit(), is_raw })
    }

    /// The codec of the selected message.
    pub(crate) fn codec(&self) -> Option<Codec<'_>> {
        self.schema.codec(&self.indexes).ok()
    }

    /// Whether a record is produced unchanged, because its value is already encoded.
    pub(crate) fn keeps(&self, record: &Record, info: &ValueInfo) -> bool {
        // JSON never starts with the zero byte of the prefix.
        let has_prefix = record.value.as_ref().is_some_and(|value| wire::split_id(value).is_some());
        !self.is_explicit && (info.schema_id.is_some() || has_prefix || info.is_copy)
    }

    /// Converts the value of a record in place, and returns the schema id for its batch.
    pub(crate) fn encode(&self, record: &mut Record, info: ValueInfo) -> Result<Option<i32>, String> {
        if self.keeps(record, &info) {
            return Ok(info.schema_id);
        }
        if let Some(value) = &record.value {
            let input = info.decoded.as_deref().filter(|_| !self.is_raw).unwrap_or(value);
            let Framed { value, header, .. } = self.convert(input).map_err(|error| {
                let is_partial =
                    serde_json::from_slice::<IgnoredAny>(input).is_err_and(|error| error.is_eof());
                let hint =
                    if is_partial { "; each value must be on one line, which `jq -c .` ensures" } else { "" };
                format!("the value does not match schema {}: {error}{hint}", self.name)
            })?;
            record.value = Some(value.into());
            record.headers.retain(|header| header.key != VALUE_SCHEMA_ID);
            let header = header.map(|value| Header { key: VALUE_SCHEMA_ID.to_owned(), value: value.into() });
            record.headers.extend(header);
        }
        // A tombstone also gets the id, so that it does not end the batch.
        Ok((self.place == Place::Batch).then_some(self.schema_id))
    }

    fn convert(&self, input: &[u8]) -> Result<Framed, ValueError> {
        let codec = self.schema.codec(&self.indexes)?;
        let value = if self.is_raw { input.to_vec() } else { codec.encode(input)? };
        Ok(self.place.frame(&codec, self.schema_id, value))
    }
}
