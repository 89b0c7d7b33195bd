//! Converts consumed values to JSON, each with the schema that it was written with.

use super::any_types::AnyTypes;
use super::{default_message, registry};
use crate::exit::Failed;
use crate::warnings::{is_transient, warn};
use clap::Args;
use flotilla_client::{Admin, ConsumedRecord};
use flotilla_schema::value::{self, Encoded, Place};
use flotilla_schema::{Format, Schema, Style, Times};
use flotilla_types::MessageName;
use flotilla_types::schema::VALUE_SCHEMA_ID;
use flotilla_types::topic::TopicSettings;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Binary values can resemble Confluent's prefix. After this many unknown ids, prefixes cause no further requests.
const UNKNOWN_IDS_MAX: usize = 1_000;
/// Binary keys resemble it more often, and must leave requests for the values.
const UNKNOWN_KEY_IDS_MAX: usize = UNKNOWN_IDS_MAX / 2;
const WARNINGS_MAX: u64 = 10;

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct DecodeOptions {
    /// Do not convert values with a schema to JSON
    #[arg(long)]
    pub(super) raw: bool,
    /// Also convert values with a schema id in topics without a subject, and values without an id, using the latest
    /// version of their topic's subject, and keys with Confluent's prefix
    #[arg(long, conflicts_with = "raw")]
    pub(super) decode: bool,
    /// Print Avro dates, times and timestamps as ISO 8601 text instead of integers
    #[arg(long, conflicts_with = "raw")]
    pub(super) iso_times: bool,
    /// Also print the Protobuf fields that have their default value, such as false, 0 or the first enum value
    #[arg(long, conflicts_with = "raw")]
    pub(super) print_defaults: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Decoder {
    options: DecodeOptions,
    cache: Mutex<Cache>,
    any_types: AnyTypes,
}

#[derive(Debug, Default)]
struct Cache {
    topics: HashMap<String, Topic>,
    /// With `--decode`, the schema of the values without an id in each topic, and its version.
    latest: HashMap<String, Option<(Schema, u32)>>,
    /// `None` for an id that is not registered or not readable.
    schemas: HashMap<i32, Option<Schema>>,
    unknown_ids: usize,
    failures: u64,
}

#[derive(Debug)]
struct Topic {
    has_subject: bool,
    message: Option<MessageName>,
}

impl From<TopicSettings> for Topic {
    fn from(settings: TopicSettings) -> Self {
        Self { has_subject: settings.schema_subject.is_some(), message: settings.schema_message }
    }
}

impl Decoder {
    pub(crate) fn new(options: DecodeOptions) -> Self {
        Self { options, ..Self::default() }
    }

    /// Fetches what [`Self::decode`] needs for a record. By default, one without a schema id causes no request.
    pub(crate) async fn prepare(&self, admin: &Admin, record: &ConsumedRecord) -> Result<(), Failed> {
        let topic = record.topic.as_str();
        if self.options.decode && !self.cache().latest.contains_key(topic) {
            let settings = admin.describe_topic(topic).await?.settings;
            let latest = match &settings.schema_subject {
                Some(subject) => {
                    let registered = admin.schema(subject.as_str(), None).await?;
                    Some((registry::compile(admin, &registered).await?, registered.version as u32))
                }
                None => None,
            };
            let mut cache = self.cache();
            cache.latest.insert(topic.to_owned(), latest);
            cache.topics.insert(topic.to_owned(), settings.into());
        }
        for encoded in self.candidates(record) {
            if !self.has_schema(admin, record).await? {
                break;
            }
            self.fetch(admin, record, encoded.id, encoded.place).await?;
            self.fetch_types(admin, &encoded).await?;
        }
        if let Some(((schema, _), value)) = self.latest(record)
            && let Ok(codec) = schema.codec_for(self.message(record).as_ref().map(MessageName::as_str))
        {
            self.any_types.fetch(admin, codec, value).await?;
        }
        Ok(())
    }

    /// Fetches what [`Self::decode_key`] needs for a record.
    pub(crate) async fn prepare_key(&self, admin: &Admin, record: &ConsumedRecord) -> Result<(), Failed> {
        let Some(key) = self.key(record) else { return Ok(()) };
        if self.cache().unknown_ids < UNKNOWN_KEY_IDS_MAX {
            self.fetch(admin, record, key.id, key.place).await?;
        }
        self.fetch_types(admin, &key).await
    }

    async fn fetch_types(&self, admin: &Admin, encoded: &Encoded<'_>) -> Result<(), Failed> {
        let Some(schema) = self.schema(encoded.id) else { return Ok(()) };
        let Ok((codec, value)) = encoded.codec(&schema) else { return Ok(()) };
        self.any_types.fetch(admin, codec, value).await
    }

    async fn fetch(
        &self,
        admin: &Admin,
        record: &ConsumedRecord,
        id: i32,
        place: Place,
    ) -> Result<(), Failed> {
        {
            let cache = self.cache();
            if cache.schemas.contains_key(&id)
                || (place != Place::Batch && cache.unknown_ids >= UNKNOWN_IDS_MAX)
            {
                return Ok(());
            }
        }
        let schema = registry::compile_by_id(admin, id).await;
        let hint = format!(
            "{} has schema id {id}; use --raw to read values without their schemas",
            location(record)
        );
        let schema = schema.map_err(|failed| failed.hinted(hint))?;
        if let Some(schema) = schema.as_ref().filter(|_| place == Place::Batch)
            && self.message(record).is_none()
        {
            default_message::warn_if_ambiguous(schema, &format!("schema id {id}"), "Confluent's prefix");
        }
        self.insert(id, schema);
        Ok(())
    }

    /// Whether the schema ids in a record's topic refer to the cluster's registry.
    async fn has_schema(&self, admin: &Admin, record: &ConsumedRecord) -> Result<bool, Failed> {
        let topic = record.topic.as_str();
        if let Some(known) = self.cached_topic(topic) {
            return Ok(known);
        }
        let settings = match admin.describe_topic(topic).await {
            Ok(described) => described.settings,
            // The value may only resemble a prefix.
            Err(error) if record.schema_id().is_none() && !is_transient(&error) => TopicSettings::default(),
            Err(error) => return Err(error.into()),
        };
        let has_subject = settings.schema_subject.is_some();
        self.cache().topics.insert(topic.to_owned(), settings.into());
        Ok(has_subject)
    }

    /// The value as JSON. `None` if it has no schema, or, with a warning, if it cannot be converted.
    pub(crate) fn decode(&self, record: &ConsumedRecord) -> Option<String> {
        self.convert(record).map(|(json, _)| json)
    }

    /// Like [`Self::decode`], for output that is not built from text.
    pub(crate) fn decode_to_value(&self, record: &ConsumedRecord) -> Option<serde_json::Value> {
        self.convert(record).and_then(|(json, format)| value::parse_decoded(&json, format))
    }

    /// The key as JSON. A binary key can resemble the prefix, so a mismatch causes no warning.
    pub(crate) fn decode_key(&self, record: &ConsumedRecord) -> Option<String> {
        self.decode_by_id(&self.key(record)?).ok().map(|(json, _)| json)
    }

    /// Like [`Self::decode_key`], for output that is not built from text.
    pub(crate) fn decode_key_to_value(&self, record: &ConsumedRecord) -> Option<serde_json::Value> {
        let (json, format) = self.decode_by_id(&self.key(record)?).ok()?;
        value::parse_decoded(&json, format)
    }

    fn convert(&self, record: &ConsumedRecord) -> Option<(String, Format)> {
        let by_id = self
            .candidates(record)
            .into_iter()
            .filter(|_| self.cached_topic(record.topic.as_str()) == Some(true))
            .map(|encoded| self.decode_by_id(&encoded));
        let as_latest = std::iter::once_with(|| self.decode_as_latest(record)).flatten();
        value::first_success(by_id.chain(as_latest))?.inspect_err(|cause| self.report(record, cause)).ok()
    }

    fn decode_by_id(&self, encoded: &Encoded<'_>) -> Result<(String, Format), String> {
        let schema = self.schema(encoded.id).ok_or_else(|| value::unknown_id(encoded.id))?;
        Ok((encoded.decode(&schema, self.style(&self.any_types.found()))?, schema.format()))
    }

    fn decode_as_latest(&self, record: &ConsumedRecord) -> Option<Result<(String, Format), String>> {
        let ((schema, version), value) = self.latest(record)?;
        if let Err(cause) = value::check_latest(schema.format(), version) {
            return Some(Err(cause));
        }
        let codec = schema.codec_for(self.message(record).as_ref().map(MessageName::as_str));
        let decoded = codec.and_then(|codec| codec.decode_with(value, self.style(&self.any_types.found())));
        Some(decoded.map(|json| (json, schema.format())).map_err(|error| format!("latest version: {error}")))
    }

    /// Warns that a value is not converted.
    pub(crate) fn report(&self, record: &ConsumedRecord, cause: &str) {
        let mut cache = self.cache();
        cache.failures += 1;
        if cache.failures <= WARNINGS_MAX {
            let end = if cache.failures == WARNINGS_MAX { "; further values are not reported" } else { "" };
            warn(&format!("the value of {} is not converted to JSON: {cause}{end}", location(record)));
        }
    }

    pub(super) fn insert(&self, id: i32, schema: Option<Schema>) {
        let mut cache = self.cache();
        cache.unknown_ids += usize::from(schema.is_none());
        cache.schemas.insert(id, schema);
    }

    fn candidates<'a>(&self, record: &'a ConsumedRecord) -> Vec<Encoded<'a>> {
        let Some(value) = record.value.as_deref().filter(|_| !self.options.raw) else {
            return Vec::new();
        };
        let header = record.headers.iter().rfind(|header| header.key == VALUE_SCHEMA_ID);
        let header = header.map(|header| &header.value[..]);
        Encoded::candidates(value, record.schema_id(), header).collect()
    }

    fn message(&self, record: &ConsumedRecord) -> Option<MessageName> {
        self.cache().topics.get(record.topic.as_str())?.message.clone()
    }

    fn key<'a>(&self, record: &'a ConsumedRecord) -> Option<Encoded<'a>> {
        Encoded::candidates(record.key.as_deref().filter(|_| self.options.decode)?, None, None).next()
    }

    fn schema(&self, id: i32) -> Option<Schema> {
        self.cache().schemas.get(&id).cloned().flatten()
    }

    /// With `--decode`, the schema and the version for a value whose batch has no id, and that value.
    fn latest<'a>(&self, record: &'a ConsumedRecord) -> Option<((Schema, u32), &'a [u8])> {
        let value =
            record.value.as_deref().filter(|_| self.options.decode && record.schema_id().is_none())?;
        Some((self.cache().latest.get(record.topic.as_str()).cloned().flatten()?, value))
    }

    fn style<'a>(&self, types: &'a [Schema]) -> Style<'a> {
        let times = if self.options.iso_times { Times::Text } else { Times::Integers };
        Style { times, has_defaults: self.options.print_defaults, types }
    }

    fn cached_topic(&self, topic: &str) -> Option<bool> {
        if self.options.decode {
            Some(true)
        } else {
            self.cache().topics.get(topic).map(|topic| topic.has_subject)
        }
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn location(record: &ConsumedRecord) -> String {
    format!("{}/{}@{}", record.topic, record.partition, record.offset)
}
