//! Converts one value with its schema, by the same code as the node and the CLI.

use crate::failure::{Failure, Result};
use flotilla_client::admin::{RegisteredSchema, SchemaFormat};
use flotilla_client::{Admin, Header, ProducerRecord};
use flotilla_schema::value::{self, Encoded, Framed, Place};
use flotilla_schema::{Codec, Format, Reference, Schema, Style, Times, ValueError};
use flotilla_types::schema::VALUE_SCHEMA_ID;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{MessageName, SchemaFraming};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Protobuf's default values are included, so that a handler finds every field that was sent.
const STYLE: Style<'static> = Style { times: Times::Integers, has_defaults: true, types: &[] };

/// A value, with the other places that can have its schema ID.
#[derive(Clone, Copy)]
pub(super) struct Stored<'a> {
    pub(super) value: &'a [u8],
    pub(super) schema_id: Option<i32>,
    pub(super) header: Option<&'a [u8]>,
}

/// A version of a subject.
pub(super) struct Version {
    id: i32,
    subject: String,
    number: u32,
    schema: Schema,
}

impl<'a> Stored<'a> {
    /// At most two IDs, in the order in which a node tries them.
    pub(super) fn ids(self) -> impl Iterator<Item = i32> + use<'a> {
        Encoded::candidates(self.value, self.schema_id, self.header).map(|encoded| encoded.id)
    }

    /// `None` if the value is its own JSON text. `latest` applies to a value without an ID.
    pub(super) fn decode(
        self,
        by_id: impl Fn(i32) -> Result<Arc<Version>, String>,
        latest: Option<(&Version, &TopicSettings)>,
    ) -> Option<Result<String, String>> {
        let with_id = Encoded::candidates(self.value, self.schema_id, self.header).map(|encoded| {
            let version = by_id(encoded.id)?;
            let (codec, body) = encoded.codec(&version.schema).map_err(|error| version.mismatch(&error))?;
            version.decode(codec, body, encoded.place == Place::Prefix)
        });
        let without_id = latest.into_iter().map(|(version, settings)| {
            value::check_latest(version.schema.format(), version.number)?;
            let codec = version.codec(settings).map_err(|error| version.mismatch(&error))?;
            version.decode(codec, self.value, false)
        });
        value::first_success(with_id.chain(without_id))?.transpose()
    }
}

impl Version {
    /// Fetches the references of a schema, and compiles it.
    pub(super) async fn load(admin: &Admin, registered: RegisteredSchema) -> Result<Self> {
        let RegisteredSchema { schema_id: id, subject, version, format, definition, references, .. } =
            registered;
        let unsupported = |cause: &dyn std::fmt::Display| {
            Failure::new(
                "UNSUPPORTED_VERSION",
                format!("schema {subject}@{version}: {cause}; upgrade the package"),
            )
        };
        let format = match format {
            SchemaFormat::JsonSchema => Format::JsonSchema,
            SchemaFormat::Protobuf => Format::Protobuf,
            SchemaFormat::Avro => Format::Avro,
            _ => return Err(unsupported(&"unknown format")),
        };
        let (mut pending, mut seen, mut sources) = (references, BTreeSet::new(), Vec::new());
        while let Some(next) = pending.pop() {
            if seen.insert((next.name.clone(), next.subject.clone(), next.version)) {
                let found = admin.schema(&next.subject, Some(next.version)).await?;
                sources.push((next.name, found.definition));
                pending.extend(found.references);
            }
        }
        let references: Vec<_> =
            sources.iter().map(|(name, definition)| Reference { name, definition }).collect();
        let schema = Schema::parse(format, &definition, &references).map_err(|error| unsupported(&error))?;
        Ok(Self { id, subject, number: version.unsigned_abs(), schema })
    }

    /// Converts a job from JSON, in the topic's framing. After an error, it is unchanged.
    pub(super) fn encode(&self, settings: &TopicSettings, job: &mut ProducerRecord) -> Result<()> {
        let record = &mut job.timed.record;
        let Some(json) = &record.value else { return Ok(()) };
        let refusal = |error: ValueError| {
            let metadata = [
                ("subject", self.subject.clone()),
                ("schema_id", self.id.to_string()),
                ("path", error.path()),
            ];
            let metadata = BTreeMap::from(metadata.map(|(key, value)| (key.to_owned(), value)));
            Failure { metadata, ..Failure::new("INVALID_RECORD", self.mismatch(&error)) }
        };
        let codec = self.codec(settings).map_err(refusal)?;
        let body = codec.encode(json).map_err(refusal)?;
        let wanted = settings.schema_framing.map(|framing| match framing {
            SchemaFraming::Prefix => Place::Prefix,
            SchemaFraming::Batch => Place::Batch,
        });
        let Framed { value, batch_id, header } = Place::select(wanted, &codec).frame(&codec, self.id, body);
        record.value = Some(value.into());
        record.headers.retain(|header| header.key != VALUE_SCHEMA_ID);
        record
            .headers
            .extend(header.map(|value| Header { key: VALUE_SCHEMA_ID.to_owned(), value: value.into() }));
        job.schema_id = batch_id;
        Ok(())
    }

    /// A JSON value is not validated again. Without a prefix, it is its own text.
    fn decode(&self, codec: Codec, body: &[u8], had_prefix: bool) -> Result<Option<String>, String> {
        match self.schema.format() {
            Format::JsonSchema if body.first() == Some(&0) => {
                Err("the value starts with a zero byte".to_owned())
            }
            Format::JsonSchema if !had_prefix => Ok(None),
            Format::JsonSchema => {
                String::from_utf8(body.to_vec()).map(Some).map_err(|error| error.to_string())
            }
            _ => codec.decode_with(body, STYLE).map(Some).map_err(|error| self.mismatch(&error)),
        }
    }

    fn codec(&self, settings: &TopicSettings) -> Result<Codec<'_>, ValueError> {
        self.schema.codec_for(settings.schema_message.as_ref().map(MessageName::as_str))
    }

    fn mismatch(&self, error: &ValueError) -> String {
        format!("the value does not match schema {}@{}: {error}", self.subject, self.number)
    }
}
