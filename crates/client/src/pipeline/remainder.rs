//! Divides a batch after a response that concerns only some of its records, so that a record's outcome does not depend
//! on which records share its batch.
//!
//! | Response | Records that end | Sent again |
//! | --- | --- | --- |
//! | two records have the same message id | each repeat, as a duplicate of its first copy | the others |
//! | some message ids are known, or records are invalid or skipped by their queue | those records | the others |
//! | the batch exceeds the topic's limit | | all, in smaller batches |
//! | duplicate, by the ids of only some records | the records with ids | the records without |
//!
//! Only the first row applies to an atomic batch. A batch that an earlier attempt may have stored is not divided.

use super::{Pipeline, Sent, State};
use crate::batcher::{Settled, Stored, pack};
use crate::error::{Error, Result};
use bytes::Bytes;
use flotilla_proto::v1;
use flotilla_types::{Batch, BatchHeader, Offset, Reason, compression};
use parking_lot::Mutex;
use prost::Message;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tokio::sync::oneshot;

/// Metadata of an `ALREADY_EXISTS` record error: the offset of the first copy.
const FIRST_OFFSET: &str = "offset";

/// Where a batch in the window reports its outcome.
#[derive(Debug)]
pub(super) enum Completion {
    /// The batch is undivided.
    Whole(oneshot::Sender<Settled>),
    /// The batch holds the records at `indices` of the original batch. The last part to end reports all outcomes.
    Part { outcomes: Arc<Mutex<Outcomes>>, indices: Vec<usize> },
}

/// The outcomes of a divided batch, by index in the original batch.
#[derive(Debug)]
pub(super) struct Outcomes {
    records: Vec<Option<Result<Stored>>>,
    /// Records that repeat a message id, each with its first copy.
    repeats: Vec<(usize, usize)>,
    done: oneshot::Sender<Settled>,
}

impl Outcomes {
    fn report(self) {
        let Self { mut records, repeats, done } = self;
        for (repeat, first) in repeats {
            let duplicate = |stored: Stored| Stored { duplicate: true, ..stored };
            records[repeat] = records[first].clone().map(|outcome| outcome.map(duplicate));
        }
        let missing = || Err(Error::outcome_unknown("no outcome was reported for this record"));
        let records = records.into_iter().map(|outcome| outcome.unwrap_or_else(missing)).collect();
        let _ = done.send(Settled::Each(Arc::new(records)));
    }
}

/// How to divide a batch. Each index into `records` is in exactly one of the other fields.
#[derive(Debug, Default)]
pub(super) struct Division {
    records: Vec<v1::Record>,
    ended: Vec<(usize, Result<Stored>)>,
    /// Records that repeat a message id, each with its first copy.
    repeats: Vec<(usize, usize)>,
    /// The batches to send instead, in order. None is empty.
    parts: Vec<Vec<usize>>,
}

impl Division {
    /// For a refused batch with these record errors; `None` if the refusal applies to the whole batch.
    pub(super) fn after_refusal(sent: &Sent, error: &Error, record_errors: &[(u32, Error)]) -> Option<Self> {
        if sent.outcome_unknown {
            return None;
        }
        if record_errors.is_empty() {
            let limit = exceeded_limit(error).filter(|_| !sent.atomic)?;
            return Self::by_size(decode(sent)?, limit);
        }
        let records = decode(sent)?;
        // The node names one repeat only, so all of them are found here.
        let has_repeats = error.reason() == Some(Reason::InvalidRecord) && !error.is_schema_refusal();
        let repeats = if has_repeats { repeats(&records) } else { Vec::new() };
        if !repeats.is_empty() {
            return Some(Self::without(records, Vec::new(), repeats));
        }
        let named = record_errors.iter().map(|(index, error)| (*index as usize, record_outcome(error)));
        let ended: Vec<_> = named.filter(|(index, _)| *index < records.len()).collect();
        if ended.is_empty() || (sent.atomic && !error.is_schema_refusal()) {
            return None;
        }
        let mut division = Self::without(records, ended, Vec::new());
        if sent.atomic {
            let error = error.clone().context("another record of the atomic batch is invalid");
            let rest = division.parts.drain(..).flatten();
            division.ended.extend(rest.map(|index| (index, Err(error.clone()))));
        }
        Some(division)
    }

    /// For an acknowledged batch; `None` unless [`Sent::is_partial_duplicate`].
    pub(super) fn after_duplicate(sent: &Sent, stored: &Stored) -> Option<Self> {
        if !sent.is_partial_duplicate(stored) {
            return None;
        }
        let records = decode(sent)?;
        let with_id = (0..records.len()).filter(|index| records[*index].message_id.is_some());
        let ended = with_id.map(|index| (index, Ok(stored.record(index)))).collect();
        Some(Self::without(records, ended, Vec::new()))
    }

    /// One part with the records that neither end nor repeat.
    fn without(
        records: Vec<v1::Record>,
        ended: Vec<(usize, Result<Stored>)>,
        repeats: Vec<(usize, usize)>,
    ) -> Self {
        let removed: HashSet<usize> =
            ended.iter().map(|(index, _)| *index).chain(repeats.iter().map(|(index, _)| *index)).collect();
        let rest: Vec<usize> = (0..records.len()).filter(|index| !removed.contains(index)).collect();
        let parts = if rest.is_empty() { Vec::new() } else { vec![rest] };
        Self { records, ended, repeats, parts }
    }

    /// Parts of at most `limit` bytes. A larger record gets a part of its own.
    fn by_size(records: Vec<v1::Record>, limit: usize) -> Option<Self> {
        let mut parts: Vec<Vec<usize>> = Vec::new();
        let mut part_bytes = 0;
        for (index, record) in records.iter().enumerate() {
            let len = record.encoded_len();
            let bytes = 1 + prost::length_delimiter_len(len) + len;
            part_bytes += bytes;
            match parts.last_mut() {
                Some(part) if part_bytes <= limit => part.push(index),
                _ => {
                    parts.push(vec![index]);
                    part_bytes = bytes;
                }
            }
        }
        (parts.len() > 1).then(|| Self { records, parts, ..Self::default() })
    }
}

impl Sent {
    /// Whether the partition reported a duplicate because the message ids match an earlier batch, although some records
    /// have no id. Those records were not stored.
    pub(super) fn is_partial_duplicate(&self, stored: &Stored) -> bool {
        stored.duplicate && self.mixes_ids && !self.outcome_unknown
    }
}

impl Pipeline {
    /// Ends the records that have an outcome, and returns batches with the others. These still have the stamp and the
    /// number of `sent`.
    pub(super) fn divide(&self, mut sent: Sent, division: Division) -> Vec<Sent> {
        let Division { records, ended, repeats, parts } = division;
        let failed = ended.iter().find_map(|(_, outcome)| outcome.as_ref().err());
        self.note(failed);
        if parts.is_empty()
            && let Some(outcome) = failed.map(Err).or(ended.first().map(|(_, outcome)| outcome.as_ref()))
        {
            self.traced(&mut sent, outcome);
        }
        let (outcomes, indices) = match sent.completion {
            Completion::Whole(done) => {
                let outcomes = Outcomes { records: vec![None; records.len()], repeats: Vec::new(), done };
                (Arc::new(Mutex::new(outcomes)), (0..records.len()).collect::<Vec<_>>())
            }
            Completion::Part { outcomes, indices } => (outcomes, indices),
        };
        {
            let mut outcomes = outcomes.lock();
            for (index, outcome) in ended {
                outcomes.records[indices[index]] = Some(outcome);
            }
            outcomes
                .repeats
                .extend(repeats.iter().map(|(repeat, first)| (indices[*repeat], indices[*first])));
        }
        let mut batches = Vec::with_capacity(parts.len());
        for part in parts {
            let kept: Vec<v1::Record> = part.iter().map(|index| records[*index].clone()).collect();
            let with_id = kept.iter().filter(|record| record.message_id.is_some()).count();
            let body = v1::Records { records: kept }.encode_to_vec();
            let (compression, body) = pack(self.shared.options.compression, body.into());
            let header = BatchHeader { record_count: part.len() as u32, compression, ..sent.batch.header };
            batches.push(Sent {
                id: sent.id,
                number: sent.number,
                since: sent.since,
                tried: sent.tried,
                held: sent.held,
                atomic: sent.atomic,
                mixes_ids: !sent.atomic && (1..part.len()).contains(&with_id),
                expected_offset: sent.expected_offset,
                queue: sent.queue.clone(),
                completion: Completion::Part {
                    outcomes: Arc::clone(&outcomes),
                    indices: part.iter().map(|index| indices[*index]).collect(),
                },
                batch: Batch { header: header.with_checksum(&body), body },
                state: State::Pending,
                outcome_unknown: false,
                trace: sent.trace.take(),
            });
        }
        self.release(outcomes, sent.id, sent.held);
        batches
    }

    /// Reports the outcome of a batch or of a part.
    pub(super) fn complete(&self, sent: Sent, outcome: Result<Stored>) {
        let name_topic =
            |error| if exceeded_limit(&error).is_some() { error.with("topic", &self.topic) } else { error };
        let outcome = outcome.map_err(name_topic);
        if let Err(error) = &outcome {
            self.log_failure(error);
        }
        match sent.completion {
            Completion::Whole(done) => {
                let _ = done.send(Settled::All(outcome));
                self.shared.settled(&self.queue, sent.id, sent.held);
            }
            Completion::Part { outcomes, indices } => {
                for (index, original) in indices.into_iter().enumerate() {
                    outcomes.lock().records[original] =
                        Some(outcome.clone().map(|stored| stored.record(index)));
                }
                self.release(outcomes, sent.id, sent.held);
            }
        }
    }

    /// Ends the original batch unless another part of it is still in the window.
    fn release(&self, outcomes: Arc<Mutex<Outcomes>>, id: u64, held: usize) {
        if let Some(outcomes) = Arc::into_inner(outcomes) {
            outcomes.into_inner().report();
            self.shared.settled(&self.queue, id, held);
        }
    }
}

/// The limit in bytes, if the batch was refused for its size.
pub(super) fn exceeded_limit(error: &Error) -> Option<usize> {
    let limit = error.metadata().get("limit").filter(|_| error.reason() == Some(Reason::BatchTooLarge))?;
    limit.parse().ok()
}

/// The records that repeat a message id, each with its first copy.
fn repeats(records: &[v1::Record]) -> Vec<(usize, usize)> {
    let mut first_copies: HashMap<&str, usize> = HashMap::new();
    let mut repeats = Vec::new();
    for (index, record) in records.iter().enumerate() {
        let Some(id) = record.message_id.as_deref() else { continue };
        let first = *first_copies.entry(id).or_insert(index);
        if first != index {
            repeats.push((index, first));
        }
    }
    repeats
}

fn record_outcome(error: &Error) -> Result<Stored> {
    let first = error.metadata().get(FIRST_OFFSET).and_then(|offset| offset.parse().ok());
    match first.filter(|_| error.reason() == Some(Reason::AlreadyExists)) {
        Some(offset) => Ok(Stored { base_offset: Offset(offset), append_time: 0, duplicate: true }),
        None => Err(error.clone()),
    }
}

/// The records of a batch that this producer encoded.
fn decode(sent: &Sent) -> Option<Vec<v1::Record>> {
    let mut raw = Vec::new();
    compression::decompress(sent.batch.header.compression, &sent.batch.body, &mut raw).ok()?;
    Some(v1::Records::decode(Bytes::from(raw)).ok()?.records)
}
