//! Checks the values of a batch against the subjects that its topic accepts.
//!
//! A value without an id is checked against the latest version, so an operator can enable validation without changing
//! producers. Trying every version would make invalid records expensive and errors ambiguous. Avro needs the id, because only
//! the writer's version can read a value. `schema_framing` and `schema_message` only restrict new records: if they changed
//! how a record is read, changing them or copying a record would change its meaning.

mod problem;

use super::RecordError;
use crate::routes::Routes;
use crate::schemas::cache::SchemaCache;
use flotilla_machine::controller::schemas::Schemas;
use flotilla_schema::value::{Encoded, Place};
use flotilla_schema::{Format, Schema};
use flotilla_types::record::{self, WalkError};
use flotilla_types::schema::VALUE_SCHEMA_ID;
use flotilla_types::topic::SubjectPatterns;
use flotilla_types::{
    Failure, MessageName, Reason, SchemaCheck, SchemaFraming, SchemaId, SubjectName, TopicName, limits,
};
use problem::{Problem, WrongMessage};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Once a batch's errors have this much text, further errors have no details. The response then fits in a message.
const DETAILS_MAX_BYTES: usize = 1 << 20;

/// The invalid records of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidRecords {
    /// The error of the batch.
    pub(super) failure: Failure,
    pub(super) records: Vec<RecordError>,
    /// A record has an id that the subject lacks, possibly because this node lags.
    pub(super) has_unknown_id: bool,
}

/// Validates one batch.
pub(crate) struct Validator {
    subject: SubjectName,
    extra_subjects: Option<SubjectPatterns>,
    check: SchemaCheck,
    framing: Option<SchemaFraming>,
    message: Option<MessageName>,
    schemas: Arc<Schemas>,
    cache: Arc<SchemaCache>,
    latest: Option<i32>,
    /// The ids in the batch so far, and whether a record named them.
    resolved: BTreeMap<(i32, bool), Result<Option<Compiled>, Problem>>,
    /// Whether a way to read the current record led to an id that the subject lacks.
    met_unknown_id: bool,
}

struct Compiled {
    schema: Schema,
    /// The indexes of the message that the topic requires.
    message: Option<Vec<u32>>,
    /// The extra subject that has this schema. The topic's message then does not apply.
    extra: Option<SubjectName>,
}

impl Validator {
    /// Returns `None` if the topic requires no schema.
    pub fn new(routes: &Routes, topic: &TopicName, cache: &Arc<SchemaCache>) -> Option<Self> {
        let topic = routes.topics.get(topic)?;
        let subject = topic.config.schema_subject.clone()?;
        let latest = routes.schemas.live(&subject).next_back().map(|(_, id)| id.get() as i32);
        let (schemas, cache) = (Arc::clone(&routes.schemas), Arc::clone(cache));
        Some(Self {
            subject,
            extra_subjects: topic.config.schema_extra_subjects.clone(),
            check: topic.resolved.schema_check,
            framing: topic.resolved.schema_framing,
            message: topic.config.schema_message.clone(),
            schemas,
            cache,
            latest,
            resolved: BTreeMap::new(),
            met_unknown_id: false,
        })
    }

    /// Whether validation needs compiled schemas, and therefore blocks.
    pub fn compiles_schemas(&self) -> bool {
        self.check == SchemaCheck::Body || self.message.is_some()
    }

    /// Checks each record of an uncompressed body, except tombstones.
    pub fn validate(
        mut self,
        body: &[u8],
        batch_id: Option<i32>,
    ) -> Result<Option<Box<InvalidRecords>>, WalkError> {
        let (mut records, mut has_unknown_id, mut detail_bytes) = (Vec::new(), false, 0);
        for (index, place) in (0..).zip(record::places(body)?) {
            let bytes = &body[place];
            let Some(value) = record::find_value(bytes)? else { continue };
            let header = match batch_id {
                Some(_) => None,
                // Headers are not validated on append.
                None => record::find_header(bytes, VALUE_SCHEMA_ID).unwrap_or_default(),
            };
            self.met_unknown_id = false;
            let Err(problem) = self.check_record(value, batch_id, header) else { continue };
            has_unknown_id |= self.met_unknown_id;
            let failure = if detail_bytes < DETAILS_MAX_BYTES {
                problem.failure(&self.subject, self.extra_subjects.as_ref())
            } else {
                Failure::new(Reason::InvalidRecord, "value failed the schema check")
            };
            detail_bytes +=
                failure.message.len() + failure.metadata.iter().map(|(_, text)| text.len()).sum::<usize>();
            records.push(RecordError { index, failure });
            // A Kafka batch has no limit on its record count.
            if records.len() >= limits::BATCH_MAX_RECORDS as usize {
                break;
            }
        }
        let Some(RecordError { index, failure: first }) = records.first() else { return Ok(None) };
        // Not INVALID_RECORD, which older clients take as proof that no earlier attempt was stored.
        let mut failure = Failure::new(Reason::InvalidArgument, format!("record {index}: {}", first.message));
        failure
            .metadata
            .extend(first.metadata.iter().filter(|(key, _)| ["subject", "path"].contains(key)).cloned());
        let failure = failure.with("record", index);
        Ok(Some(Box::new(InvalidRecords { failure, records, has_unknown_id })))
    }

    fn check_record(
        &mut self,
        value: &[u8],
        batch_id: Option<i32>,
        header: Option<&[u8]>,
    ) -> Result<(), Problem> {
        let in_header = header.and_then(|header| Encoded::in_header(value, header));
        let encoded = match (self.framing, batch_id) {
            (Some(SchemaFraming::Prefix), None) if header.is_none() => {
                Encoded::in_prefix(value).ok_or(Problem::NoPrefix)?
            }
            (Some(SchemaFraming::Prefix), None) => return Err(Problem::NotOnlyPrefix(Place::Header)),
            (Some(SchemaFraming::Prefix), Some(_)) => return Err(Problem::NotOnlyPrefix(Place::Batch)),
            (_, Some(id)) => Encoded::in_batch(value, id),
            (Some(SchemaFraming::Batch), None) => in_header.ok_or(Problem::NoBatchId)?,
            (None, None) => return self.check_any_framing(value, in_header),
        };
        self.check_encoded(encoded)
    }

    /// Accepts the value if one way to read it succeeds: a header may have been forwarded from another record, and an
    /// Avro value without a prefix can start with a zero byte too.
    fn check_any_framing(&mut self, value: &[u8], in_header: Option<Encoded<'_>>) -> Result<(), Problem> {
        let mut first = None;
        for encoded in [in_header, Encoded::in_prefix(value)].into_iter().flatten() {
            let Err(problem) = self.check_encoded(encoded) else { return Ok(()) };
            first.get_or_insert(problem);
        }
        let latest = self.latest.filter(|_| self.check == SchemaCheck::Body).ok_or(Problem::NoId);
        latest.and_then(|id| self.check_without_id(id, value)).map_err(|problem| first.unwrap_or(problem))
    }

    fn check_without_id(&mut self, latest: i32, value: &[u8]) -> Result<(), Problem> {
        let Some(compiled) = self.resolve(latest, false)? else { return Ok(()) };
        if compiled.schema.format() == Format::Avro {
            return Err(Problem::AvroWithoutId(latest));
        }
        let codec = compiled.schema.codec(compiled.message.as_deref().unwrap_or_default());
        let checked = codec.and_then(|codec| codec.validate(value));
        checked.map_err(|error| Problem::Mismatch { id: latest, place: None, extra: None, error })
    }

    fn check_encoded(&mut self, encoded: Encoded<'_>) -> Result<(), Problem> {
        let (Encoded { id, place, .. }, checks_body) = (encoded, self.check == SchemaCheck::Body);
        let framing = self.framing;
        let Some(compiled) = self.resolve(id, true)? else { return Ok(()) };
        let mismatch =
            |error| Problem::Mismatch { id, place: Some(place), extra: compiled.extra.clone(), error };
        let (codec, value) = encoded.codec(&compiled.schema).map_err(mismatch)?;
        let intended = match &compiled.message {
            Some(indexes) => Some(compiled.schema.codec(indexes).map_err(mismatch)?),
            // A batch cannot name a message, so its producer may have meant another one than the first.
            None if place == Place::Batch => codec.better_message(value),
            None => None,
        };
        if let Some(intended) = intended.filter(|intended| intended.message_name() != codec.message_name()) {
            return Err(Problem::WrongMessage(Box::new(WrongMessage {
                id,
                place,
                framing,
                selected: codec.message_name().unwrap_or_default().to_owned(),
                intended: intended.message_name().unwrap_or_default().to_owned(),
                is_required: compiled.message.is_some(),
                extra: compiled.extra.clone(),
                prefix: intended.prefix(id),
            })));
        }
        if checks_body { codec.validate(value).map_err(mismatch) } else { Ok(()) }
    }

    /// `None` if the id is valid and the topic does not need its schema. `is_named`: a record has this id.
    fn resolve(&mut self, given: i32, is_named: bool) -> Result<Option<&Compiled>, Problem> {
        let (id, compiles_schemas) = (SchemaId(given as u32), self.compiles_schemas());
        let resolved = self.resolved.entry((given, is_named)).or_insert_with(|| {
            let exists = self.schemas.definitions().contains_key(&id);
            let has_id = |subject: &SubjectName| self.schemas.live(subject).rev().any(|(_, live)| live == id);
            // Extra subjects take precedence, because the subjects of all messages of a Protobuf file share its id.
            let extra = self.extra_subjects.as_ref().filter(|_| exists && is_named).and_then(|list| {
                self.schemas.matching(list).find(|&name| *name != self.subject && has_id(name)).cloned()
            });
            if !exists || (extra.is_none() && !has_id(&self.subject)) {
                return Err(Problem::UnknownId(given));
            }
            if !compiles_schemas {
                return Ok(None);
            }
            let schema = self.cache.get(&self.schemas, id).map_err(Problem::Uncompilable)?;
            let message = self.message.as_ref().filter(|_| extra.is_none()).map(|name| {
                let indexes = schema.message_codec(name.as_str()).map(|codec| codec.indexes());
                indexes.map_err(|_| Problem::NoMessage(given, name.clone()))
            });
            let message = message.transpose()?;
            Ok(Some(Compiled { schema, message, extra }))
        });
        self.met_unknown_id |= matches!(resolved, Err(Problem::UnknownId(_)));
        resolved.as_ref().map(Option::as_ref).map_err(Problem::clone)
    }
}
