//! Converts values to and from JSON, with the schemas that a caller may read.

use super::{Browser, Record};
use crate::admin::Error;
use crate::context::Context;
use crate::core::Core;
use crate::routes::Routes;
use crate::schemas::Visibility;
use crate::schemas::cache::SchemaCache;
use bytes::Bytes;
use flotilla_schema::value::{self, Framed, Place};
use flotilla_schema::{Format, Schema, Times};
use flotilla_types::schema::VALUE_SCHEMA_ID;
use flotilla_types::{MessageName, SchemaFraming, SchemaId, SchemaVersion, SubjectName, TopicName};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// Converts the values of one topic. Its methods block.
pub struct Converter {
    routes: Arc<Routes>,
    topic: TopicName,
    cache: Arc<SchemaCache>,
    access: Access,
    /// The name of each registered id that was looked up, or `None` if the caller may not read it.
    names: Mutex<BTreeMap<i32, Option<SchemaName>>>,
    /// The id of the latest version of the topic's subject.
    latest: Option<i32>,
    /// The number of that version, or 0.
    latest_version: u32,
    framing: Option<SchemaFraming>,
    message: Option<MessageName>,
}

/// The schemas that a converter may use.
pub(super) enum Access {
    Caller(Arc<Core>, Box<Context>),
    /// The caller's node has checked these.
    Ids(BTreeSet<i32>),
}

type Reading<'r> = (Decoded, Option<value::Encoded<'r>>);

/// A registered version, displayed as `SUBJECT@VERSION`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaName {
    pub id: i32,
    /// A subject that has the schema: preferably the topic's own, or else one of its extra subjects.
    pub subject: SubjectName,
    /// The version in that subject.
    pub version: SchemaVersion,
}

/// A value that was converted to JSON.
#[derive(Clone, Debug)]
pub struct Decoded {
    /// The serialized document.
    pub json: String,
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
    /// `None` if the id is in the value's prefix or in `header`.
    pub batch_schema_id: Option<i32>,
    /// The content of the header [`VALUE_SCHEMA_ID`], which the record must not have otherwise.
    pub header: Option<Vec<u8>>,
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
            work(&Converter::new(core.routes(), cache, topic, Access::Caller(core, Box::new(context))))
        })
        .await
    }
}

impl Record {
    /// Whether its batch, a header or the prefix of its value may name a schema.
    pub fn may_name_schema(&self) -> bool {
        self.schema_ids().next().is_some()
    }

    fn schema_ids(&self) -> impl Iterator<Item = value::Encoded<'_>> {
        let header = self.headers.iter().rfind(|header| header.key == VALUE_SCHEMA_ID);
        let header = header.map(|header| &header.value[..]);
        let candidates = move |bytes| value::Encoded::candidates(bytes, self.schema_id, header);
        self.value.as_deref().into_iter().flat_map(candidates)
    }
}

impl Converter {
    pub(super) fn new(
        routes: Arc<Routes>,
        cache: Arc<SchemaCache>,
        topic: TopicName,
        access: Access,
    ) -> Self {
        let config = routes.topics.get(&topic).map(|topic| &topic.config);
        let own = config.and_then(|config| config.schema_subject.as_ref());
        let latest = own.and_then(|own| routes.schemas.live(own).next_back());
        let latest_version = latest.map_or(0, |(version, _)| version.get());
        let latest = latest.map(|(_, id)| id.get() as i32);
        let framing = config.and_then(|config| config.schema_framing);
        let message = config.and_then(|config| config.schema_message.clone());
        let names = Mutex::default();
        Self { routes, topic, cache, access, names, latest, latest_version, framing, message }
    }

    pub(super) fn readable_ids(&self) -> BTreeSet<i32> {
        self.readable(|_| true).into_iter().map(|name| name.id).collect()
    }

    /// The versions of the selected ids that the caller may read. Only those cost an access check.
    fn readable(&self, is_selected: impl Fn(i32) -> bool) -> Vec<SchemaName> {
        let versions = self
            .routes
            .schemas
            .versions()
            .map(|(subject, version, of)| (of.id.get() as i32, subject, version));
        let names = versions.filter(|(id, ..)| is_selected(*id)).map(|(id, subject, version)| SchemaName {
            id,
            subject: subject.clone(),
            version,
        });
        match &self.access {
            Access::Caller(core, context) => {
                let visibility = Visibility::new(core, context, &self.routes);
                names.filter(|name| visibility.may_read_version(&name.subject, name.version)).collect()
            }
            Access::Ids(ids) => names.filter(|name| ids.contains(&name.id)).collect(),
        }
    }

    /// Prefers the topic's own subject, and then its extra subjects.
    fn name_of(&self, id: i32) -> Option<SchemaName> {
        self.routes.schemas.definitions().get(&SchemaId(id as u32))?;
        let config = self.routes.topics.get(&self.topic).map(|topic| &topic.config);
        let own = config.and_then(|config| config.schema_subject.as_ref());
        let extra = config.and_then(|config| config.schema_extra_subjects.as_ref());
        let is_extra = |subject: &SubjectName| extra.is_some_and(|list| list.matches(subject.as_str()));
        let prefer = |known: SchemaName, name: SchemaName| {
            let is_better =
                own == Some(&name.subject) || (own != Some(&known.subject) && is_extra(&name.subject));
            if is_better { name } else { known }
        };
        let find = || self.readable(|other| other == id).into_iter().reduce(prefer);
        self.names.lock().entry(id).or_insert_with(find).clone()
    }

    /// Converts a value as `flotilla consume --decode --iso-times` does. `None` if it is null or has no schema.
    pub fn decode(&self, record: &Record) -> Option<Result<Decoded, String>> {
        self.read(record, Times::Text).map(|result| result.map(|(decoded, _)| decoded))
    }

    /// Converts a value as `flotilla consume --decode` does.
    pub fn decode_for_export(&self, record: &Record) -> Option<Result<Decoded, String>> {
        self.read(record, Times::Integers).map(|result| result.map(|(decoded, _)| decoded))
    }

    /// Converts JSON with the schema and the framing of `original` if that can be decoded, and otherwise with the latest
    /// version of the topic's subject. The topic's own framing takes precedence. `None` if there is no schema.
    pub fn encode(&self, json: &[u8], original: Option<&Record>) -> Option<Result<Encoded, String>> {
        let like = original.and_then(|record| self.read(record, Times::Integers)?.ok()?.1);
        let id = like.map(|like| like.id).or(self.latest)?;
        Some(self.encode_like(id, like, json))
    }

    /// Also returns the id that the value was decoded by, unless that is the latest version for lack of one.
    fn read<'r>(&self, record: &'r Record, times: Times) -> Option<Result<Reading<'r>, String>> {
        let bytes = record.value.as_deref()?;
        let by_id = record
            .schema_ids()
            .map(|encoded| self.decode_by_id(encoded, times).map(|decoded| (decoded, Some(encoded))));
        let latest = self.latest.filter(|_| record.schema_id.is_none()).into_iter();
        let as_latest =
            latest.map(|id| self.decode_without_id(id, bytes, times).map(|decoded| (decoded, None)));
        value::first_success(by_id.chain(as_latest))
    }

    fn decode_by_id(&self, encoded: value::Encoded<'_>, times: Times) -> Result<Decoded, String> {
        let (name, schema) = self.compile(encoded.id)?;
        let json = encoded.decode(&schema, times)?;
        Ok(Decoded {
            json,
            schema: name,
            format: schema.format(),
            is_prefixed: encoded.place == Place::Prefix,
        })
    }

    fn decode_without_id(&self, latest: i32, bytes: &[u8], times: Times) -> Result<Decoded, String> {
        let (name, schema) = self.compile(latest)?;
        value::check_latest(schema.format(), self.latest_version)?;
        let json = schema
            .codec_for(self.message.as_ref().map(MessageName::as_str))
            .and_then(|codec| codec.decode_with(bytes, times))
            .map_err(|error| format!("schema id {latest}: {error}"))?;
        Ok(Decoded { json, schema: name, format: schema.format(), is_prefixed: false })
    }

    fn encode_like(&self, id: i32, like: Option<value::Encoded<'_>>, json: &[u8]) -> Result<Encoded, String> {
        let (name, schema) = self.compile(id)?;
        let codec = match like {
            Some(like) => like.codec(&schema).map(|(codec, _)| codec),
            None => schema.codec_for(self.message.as_ref().map(MessageName::as_str)),
        };
        let codec = codec.map_err(|error| format!("{name}: {error}"))?;
        let body =
            codec.encode(json).map_err(|error| format!("the value does not match schema {name}: {error}"))?;
        let wanted = match self.framing {
            Some(SchemaFraming::Prefix) => Some(Place::Prefix),
            Some(SchemaFraming::Batch) => Some(Place::Batch),
            None => like.map(|like| like.place),
        };
        let Framed { value, batch_id, header } = Place::select(wanted, &codec).frame(&codec, id, body);
        Ok(Encoded { value: value.into(), batch_schema_id: batch_id, header, schema: name })
    }

    fn compile(&self, id: i32) -> Result<(SchemaName, Schema), String> {
        let name = self.name_of(id).ok_or_else(|| value::unknown_id(id))?;
        Ok((name, self.cache.get(&self.routes.schemas, SchemaId(id as u32))?))
    }
}

impl Encoded {
    /// Makes this the value of a record.
    pub fn apply_to(self, record: &mut crate::produce::NewRecord) {
        record.headers.retain(|(name, _)| name != VALUE_SCHEMA_ID);
        record.headers.extend(self.header.map(|content| (VALUE_SCHEMA_ID.to_owned(), content)));
        (record.value, record.schema_id) = (Some(self.value.into()), self.batch_schema_id);
    }
}

impl fmt::Display for SchemaName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.subject, self.version)
    }
}
