//! Converts consumed values to JSON, each with the schema that it was written with.

use super::registry;
use crate::exit::{Failed, is_not_found};
use crate::warnings::warn;
use clap::Args;
use flotilla_client::{Admin, ConsumedRecord};
use flotilla_schema::Schema;
use flotilla_schema::value::{self, Encoded};
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Binary values can resemble Confluent's prefix. After this many unknown ids, prefixes cause no further requests.
const UNKNOWN_IDS_MAX: usize = 1_000;
const WARNINGS_MAX: u64 = 10;

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct DecodeOptions {
    /// Do not convert values with a schema to JSON
    #[arg(long)]
    pub(super) raw: bool,
    /// Also convert values with a schema id in topics without a subject, and values without an id, using the latest
    /// version of their topic's subject
    #[arg(long, conflicts_with = "raw")]
    pub(super) decode: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Decoder {
    options: DecodeOptions,
    cache: Mutex<Cache>,
}

#[derive(Debug, Default)]
struct Cache {
    /// Whether each topic has a schema subject.
    topics: HashMap<String, bool>,
    /// With `--decode`, the schema of the values without an id in each topic.
    latest: HashMap<String, Option<Schema>>,
    /// `None` for an id that is not registered or not readable.
    schemas: HashMap<i32, Option<Schema>>,
    unknown_ids: usize,
    failures: u64,
}

impl Decoder {
    pub(crate) fn new(options: DecodeOptions) -> Self {
        Self { options, cache: Mutex::default() }
    }

    /// Fetches what [`Self::decode`] needs for a record. By default, one without a schema id causes no request.
    pub(crate) async fn prepare(&self, admin: &Admin, record: &ConsumedRecord) -> Result<(), Failed> {
        let topic = record.topic.as_str();
        if self.options.decode && !self.cache().latest.contains_key(topic) {
            let latest = match registry::topic_subject(admin, topic).await? {
                Some(subject) => {
                    Some(registry::compile(admin, &admin.schema(subject.as_str(), None).await?).await?)
                }
                None => None,
            };
            self.cache().latest.insert(topic.to_owned(), latest);
        }
        let Some(Encoded { id, is_prefixed, .. }) = self.split(record) else { return Ok(()) };
        if !self.has_schema(admin, record).await? {
            return Ok(());
        }
        {
            let cache = self.cache();
            if cache.schemas.contains_key(&id) || (is_prefixed && cache.unknown_ids >= UNKNOWN_IDS_MAX) {
                return Ok(());
            }
        }
        let schema = match admin.schema_by_id(id).await {
            Ok(version) => registry::compile(admin, &version).await.map(Some),
            Err(error) if is_not_found(&error) => Ok(None),
            Err(error) => Err(error.into()),
        };
        let hint = format!(
            "{} has schema id {id}; use --raw to read values without their schemas",
            location(record)
        );
        self.insert(id, schema.map_err(|failed| failed.hinted(hint))?);
        Ok(())
    }

    /// Whether the schema ids in a record's topic refer to the cluster's registry.
    pub(crate) async fn has_schema(&self, admin: &Admin, record: &ConsumedRecord) -> Result<bool, Failed> {
        let topic = record.topic.as_str();
        if let Some(known) = self.cached_topic(topic) {
            return Ok(known);
        }
        let subject = match record.schema_id() {
            Some(_) => registry::topic_subject(admin, topic).await?,
            None => registry::probe_subject(admin, topic).await,
        };
        self.cache().topics.insert(topic.to_owned(), subject.is_some());
        Ok(subject.is_some())
    }

    /// The value as JSON. `None` if it has no schema, or, with a warning, if it cannot be converted.
    pub(crate) fn decode(&self, record: &ConsumedRecord) -> Option<String> {
        let encoded = self.split(record).filter(|_| self.cached_topic(record.topic.as_str()) == Some(true));
        let by_id = encoded.map(|encoded| self.decode_by_id(&encoded));
        let decoded = value::or_latest(by_id, || self.decode_as_latest(record))?;
        decoded.inspect_err(|cause| self.report(record, cause)).ok()
    }

    fn decode_by_id(&self, encoded: &Encoded<'_>) -> Result<String, String> {
        let schema = self.cache().schemas.get(&encoded.id).cloned().flatten();
        encoded.decode(&schema.ok_or_else(|| value::unknown_id(encoded.id))?)
    }

    fn decode_as_latest(&self, record: &ConsumedRecord) -> Option<Result<String, String>> {
        let value =
            record.value.as_deref().filter(|_| self.options.decode && record.schema_id().is_none())?;
        let schema = self.cache().latest.get(record.topic.as_str()).cloned().flatten()?;
        let decoded = schema.codec(&[]).and_then(|codec| codec.decode(value));
        Some(decoded.map_err(|error| format!("latest version: {error}")))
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

    fn split<'a>(&self, record: &'a ConsumedRecord) -> Option<Encoded<'a>> {
        let value = record.value.as_deref().filter(|_| !self.options.raw)?;
        Encoded::split(value, record.schema_id())
    }

    fn cached_topic(&self, topic: &str) -> Option<bool> {
        if self.options.decode { Some(true) } else { self.cache().topics.get(topic).copied() }
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn location(record: &ConsumedRecord) -> String {
    format!("{}/{}@{}", record.topic, record.partition, record.offset)
}
