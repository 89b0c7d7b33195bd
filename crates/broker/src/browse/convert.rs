//! Converts values to and from JSON, with the schemas that a caller may read.

use super::{Browser, Record};
use crate::admin::Error;
use crate::admin::schemas::Visibility;
use crate::context::Context;
use crate::routes::Routes;
use crate::schema_cache::SchemaCache;
use bytes::Bytes;
use flotilla_machine::controller::schemas::Schemas;
use flotilla_schema::{Format, Schema, value};
use flotilla_types::{SchemaId, SchemaVersion, SubjectName, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// Converts the values of one topic. Its methods block.
pub struct Converter {
    schemas: Arc<Schemas>,
    cache: Arc<SchemaCache>,
    readable: BTreeMap<i32, SchemaName>,
    /// The id of the latest version of the topic's subject.
    latest: Option<i32>,
}

/// A registered version, displayed as `SUBJECT@VERSION`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaName {
    /// The schema id.
    pub id: i32,
    /// The topic's subject, if that has the schema.
    pub subject: SubjectName,
    /// The version in that subject.
    pub version: SchemaVersion,
}

/// A value that was converted to JSON.
#[derive(Clone, Debug)]
pub struct Decoded {
    /// The serialized document.
    pub json: String,
    /// The schema.
    pub schema: SchemaName,
    /// The schema's format.
    pub format: Format,
    /// Whether the stored value starts with Confluent's prefix.
    pub is_prefixed: bool,
}

/// A value that was converted from JSON.
#[derive(Clone, Debug)]
pub struct Encoded {
    /// The bytes to produce.
    pub value: Bytes,
    /// `None` if the id is in the value's prefix.
    pub batch_schema_id: Option<i32>,
    /// The schema.
    pub schema: SchemaName,
}

impl Browser {
    pub async fn with_converter<T: Send + 'static>(
        &self,
        context: &Context,
        topic: &TopicName,
        work: impl FnOnce(&Converter) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (core, cache) = (Arc::clone(&self.reader.core), Arc::clone(&self.schema_cache));
        let (context, topic) = (context.clone(), topic.clone());
        self.run_on_pool(move || {
            let routes = core.routes();
            let visibility = Visibility::new(&core, &context, &routes);
            let may_read = |name: &SchemaName| visibility.may_read_version(&name.subject, name.version);
            work(&Converter::new(&routes, cache, &topic, may_read))
        })
        .await
    }
}

impl Converter {
    pub(super) fn new(
        routes: &Routes,
        cache: Arc<SchemaCache>,
        topic: &TopicName,
        may_read: impl Fn(&SchemaName) -> bool,
    ) -> Self {
        let own = routes.topics.get(topic).and_then(|topic| topic.config.schema_subject.as_ref());
        let mut readable = BTreeMap::new();
        for (subject, version, stored) in routes.schemas.versions() {
            let name = SchemaName { id: stored.id.get() as i32, subject: subject.clone(), version };
            if (own == Some(subject) || !readable.contains_key(&name.id)) && may_read(&name) {
                readable.insert(name.id, name);
            }
        }
        let latest = own.and_then(|own| routes.schemas.live(own).next_back()).map(|(_, id)| id.get() as i32);
        Self { schemas: Arc::clone(&routes.schemas), cache, readable, latest }
    }

    pub(super) fn readable_ids(&self) -> BTreeSet<i32> {
        self.readable.keys().copied().collect()
    }

    /// Converts a value as `flotilla consume --decode` does. `None` if it is null or has no schema.
    pub fn decode(&self, record: &Record) -> Option<Result<Decoded, String>> {
        let bytes = record.value.as_deref()?;
        let decode_with = |id| value::Encoded::split(bytes, id).map(|encoded| self.decode_by_id(encoded));
        let latest = self.latest.filter(|_| record.schema_id.is_none());
        value::or_latest(decode_with(record.schema_id), || decode_with(Some(latest?)))
    }

    /// Converts JSON with the schema and the prefix of `original` if that can be decoded, and otherwise with the latest
    /// version of the topic's subject. `None` if there is neither.
    pub fn encode(&self, json: &[u8], original: Option<&Record>) -> Option<Result<Encoded, String>> {
        let template = match original.and_then(|record| self.decode(record)?.ok()) {
            Some(decoded) if decoded.is_prefixed => value::Encoded::split(original?.value.as_deref()?, None),
            Some(decoded) => value::Encoded::split(&[], Some(decoded.schema.id)),
            None => value::Encoded::split(&[], self.latest),
        };
        Some(self.encode_like(template?, json))
    }

    fn decode_by_id(&self, encoded: value::Encoded<'_>) -> Result<Decoded, String> {
        let (name, schema) = self.compile(encoded.id)?;
        let json = encoded.decode(&schema)?;
        Ok(Decoded { json, schema: name, format: schema.format(), is_prefixed: encoded.is_prefixed })
    }

    fn encode_like(&self, template: value::Encoded<'_>, json: &[u8]) -> Result<Encoded, String> {
        let (name, schema) = self.compile(template.id)?;
        let (codec, _) = template.codec(&schema).map_err(|error| format!("{name}: {error}"))?;
        let body =
            codec.encode(json).map_err(|error| format!("the value does not match schema {name}: {error}"))?;
        let (value, batch_schema_id) = if template.is_prefixed {
            ([codec.prefix(name.id), body].concat(), None)
        } else {
            (body, Some(name.id))
        };
        Ok(Encoded { value: value.into(), batch_schema_id, schema: name })
    }

    fn compile(&self, id: i32) -> Result<(SchemaName, Schema), String> {
        let name = self.readable.get(&id).ok_or_else(|| value::unknown_id(id))?;
        Ok((name.clone(), self.cache.get(&self.schemas, SchemaId(id as u32))?))
    }
}

impl fmt::Display for SchemaName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.subject, self.version)
    }
}
