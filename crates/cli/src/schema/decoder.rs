//! Converts consumed values to JSON, each with the schema that it was written with.

use super::registry;
use crate::exit::{Failed, is_not_found};
use crate::warnings::warn;
use clap::Args;
use flotilla_client::{Admin, ConsumedRecord};
use flotilla_schema::{Schema, wire};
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
    latest_ids: HashMap<String, Option<i32>>,
    /// `None` for an id that is not registered.
    schemas: HashMap<i32, Option<Schema>>,
    unknown_ids: usize,
    failures: u64,
}

struct Encoded<'a> {
    id: i32,
    /// The value, after the id if that is in a prefix.
    bytes: &'a [u8],
    is_prefixed: bool,
}

impl Decoder {
    pub(crate) fn new(options: DecodeOptions) -> Self {
        Self { options, cache: Mutex::default() }
    }

    /// Fetches what [`Self::decode`] needs for a record. By default, one without a schema id causes no request.
    pub(crate) async fn prepare(&self, admin: &Admin, record: &ConsumedRecord) -> Result<(), Failed> {
        let topic = record.topic.as_str();
        if self.options.decode && !self.cache().latest_ids.contains_key(topic) {
            let latest = match registry::topic_subject(admin, topic).await? {
                Some(subject) => Some(admin.schema(subject.as_str(), None).await?.schema_id),
                None => None,
            };
            self.cache().latest_ids.insert(topic.to_owned(), latest);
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
        let Encoded { id, bytes, is_prefixed } =
            self.split(record).filter(|_| self.cached_topic(record.topic.as_str()) == Some(true))?;
        let schema = self.cache().schemas.get(&id).cloned().flatten();
        let Some(schema) = schema else {
            self.report(record, &format!("schema id {id} is unknown"));
            return None;
        };
        let codec = if is_prefixed {
            schema.split_codec(bytes)
        } else {
            schema.codec(&[]).map(|codec| (codec, bytes))
        };
        let decoded = codec.and_then(|(codec, value)| codec.decode(value));
        decoded.inspect_err(|error| self.report(record, &format!("schema id {id}: {error}"))).ok()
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

    /// Selects the schema in the same order as a node's validation.
    fn split<'a>(&self, record: &'a ConsumedRecord) -> Option<Encoded<'a>> {
        let value = record.value.as_deref().filter(|_| !self.options.raw)?;
        let id = match (record.schema_id(), wire::split_id(value)) {
            (Some(id), _) => id,
            (None, Some((id @ 1.., bytes))) => return Some(Encoded { id, bytes, is_prefixed: true }),
            (None, _) if self.options.decode => (*self.cache().latest_ids.get(record.topic.as_str())?)?,
            (None, _) => return None,
        };
        (id > 0).then_some(Encoded { id, bytes: value, is_prefixed: false })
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
