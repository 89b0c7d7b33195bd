//! Checks the values of a batch against the subject that its topic requires.

use super::RecordError;
use crate::routes::Routes;
use crate::schema_cache::SchemaCache;
use flotilla_machine::controller::schemas::Schemas;
use flotilla_schema::{Schema, ValueError, wire};
use flotilla_types::record::{self, WalkError};
use flotilla_types::{Failure, Reason, SchemaCheck, SchemaId, SchemaReason, SubjectName, TopicName, limits};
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
    check: SchemaCheck,
    schemas: Arc<Schemas>,
    cache: Arc<SchemaCache>,
    latest: Option<i32>,
    /// The ids in the batch so far. Schemas are compiled only for [`SchemaCheck::Body`].
    resolved: BTreeMap<i32, Result<Option<Schema>, Problem>>,
}

#[derive(Clone)]
enum Problem {
    NoId,
    UnknownId(i32),
    Uncompilable(String),
    Mismatch(i32, ValueError),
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
            check: topic.resolved.schema_check,
            schemas,
            cache,
            latest,
            resolved: BTreeMap::new(),
        })
    }

    pub fn checks_bodies(&self) -> bool {
        self.check == SchemaCheck::Body
    }

    /// Checks each record of an uncompressed body, except tombstones.
    pub fn validate(
        mut self,
        body: &[u8],
        batch_id: Option<i32>,
    ) -> Result<Option<Box<InvalidRecords>>, WalkError> {
        let (mut records, mut has_unknown_id, mut detail_bytes) = (Vec::new(), false, 0);
        for (index, place) in (0..).zip(record::places(body)?) {
            let Some(value) = record::find_value(&body[place])? else { continue };
            let Err(problem) = self.check_value(value, batch_id) else { continue };
            has_unknown_id |= matches!(problem, Problem::UnknownId(_));
            let failure = if detail_bytes < DETAILS_MAX_BYTES {
                problem.failure(&self.subject)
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

    fn check_value(&mut self, value: &[u8], batch_id: Option<i32>) -> Result<(), Problem> {
        if let Some(id) = batch_id {
            return self.check_plain(id, value);
        }
        let latest = self.latest.filter(|_| self.checks_bodies());
        let Some((id, rest)) = wire::split_id(value) else {
            return self.check_plain(latest.ok_or(Problem::NoId)?, value);
        };
        let result = self.check_prefixed(id, rest);
        // An Avro value without a prefix can start with a zero byte too.
        if result.is_err() && latest.is_some_and(|latest| self.check_plain(latest, value).is_ok()) {
            return Ok(());
        }
        result
    }

    fn check_plain(&mut self, id: i32, value: &[u8]) -> Result<(), Problem> {
        let Some(schema) = self.resolve(id)? else { return Ok(()) };
        schema
            .codec(&[])
            .and_then(|codec| codec.validate(value))
            .map_err(|error| Problem::Mismatch(id, error))
    }

    fn check_prefixed(&mut self, id: i32, rest: &[u8]) -> Result<(), Problem> {
        let Some(schema) = self.resolve(id)? else { return Ok(()) };
        let result = schema.split_codec(rest).and_then(|(codec, value)| codec.validate(value));
        result.map_err(|error| Problem::Mismatch(id, error))
    }

    fn resolve(&mut self, given: i32) -> Result<Option<&Schema>, Problem> {
        let (id, checks_bodies) = (SchemaId(given as u32), self.checks_bodies());
        let resolved = self.resolved.entry(given).or_insert_with(|| {
            let exists = self.schemas.definitions().contains_key(&id);
            if !exists || !self.schemas.live(&self.subject).rev().any(|(_, live)| live == id) {
                return Err(Problem::UnknownId(given));
            }
            checks_bodies
                .then(|| self.cache.get(&self.schemas, id))
                .transpose()
                .map_err(Problem::Uncompilable)
        });
        resolved.as_ref().map(Option::as_ref).map_err(Problem::clone)
    }
}

impl Problem {
    fn failure(self, subject: &SubjectName) -> Failure {
        let failure = match self {
            Self::NoId => SchemaReason::Unknown.failure(format!(
                "value has no schema id, but the topic requires one of subject {subject}; send an id, or set the \
                 topic's schema_check to body"
            )),
            Self::UnknownId(id) => {
                let message = format!("schema {id} is not a version of subject {subject}, or was deleted");
                SchemaReason::Unknown.failure(message).with("schema_id", id)
            }
            Self::Uncompilable(why) => SchemaReason::Unknown.failure(why),
            Self::Mismatch(id, error) => {
                let message = format!("value does not match schema {id} of subject {subject}: {error}");
                Failure::new(Reason::InvalidRecord, message).with("schema_id", id).with("path", error.path())
            }
        };
        failure.with("subject", subject)
    }
}
