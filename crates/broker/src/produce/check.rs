//! Is this batch what it says it is? Everything that `machine` takes for granted is checked here.
//!
//! The body is walked once. A compressed one is decompressed into a scratch that cannot outgrow its bound
//! and is given back afterwards; nothing of it is kept but the hashes of message ids.

use super::keys::KeyPlacement;
use super::schema::{InvalidRecords, Validator};
use super::{Error, Request};
use bytes::Bytes;
use flotilla_types::position::is_in_seconds;
use flotilla_types::record::{field, kafka};
use flotilla_types::trace::{Carried, LINKS_MAX, TraceContext, correlation_of_batch};
use flotilla_types::{
    BatchHeader, Compression, Mutant, Offset, StoredBatch, Term, TimestampMs, compression, limits, planted,
    record,
};
use flotilla_types::{Failure, PartitionId, Reason};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::{xxh3_128, xxh3_128_with_seed};

/// Keeps the hashes of bodies apart from those of message ids.
const BATCH_ID_SEED: u64 = 1;

/// The checks that depend on the topic's settings.
#[derive(Clone, Copy, Default)]
pub(crate) struct Rules {
    pub hash_ids: bool,
    pub require_keys: bool,
    /// The topic's limit on a native record, if it is above [`limits::RECORD_MAX_BYTES`].
    pub max_record_bytes: usize,
    /// Whether a Kafka batch may decompress to any size up to [`limits::BODY_MAX_BYTES`].
    pub allow_large: bool,
    /// The codec in which a Kafka batch is stored.
    pub codec: Option<kafka::Codec>,
    /// Whether the records of a native batch lose their own timestamps.
    pub clear_timestamps: bool,
    /// The time at which the durations of records start.
    pub now: TimestampMs,
    /// Set if every key must map to the batch's partition.
    pub placement: Option<KeyPlacement>,
}

/// What the check found out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checked {
    /// With its checksum.
    pub header: BatchHeader,
    /// Record number and hash of its message id, where the topic has a window.
    pub message_ids: Vec<(u32, u128)>,
    /// Sampled contexts of records, the first few.
    pub creation: Vec<TraceContext>,
    /// Contexts that are none.
    pub malformed: u32,
    /// The correlation id that all records share.
    pub correlation_id: Option<String>,
    /// See [`flotilla_machine::Append::max_timestamp`].
    pub max_timestamp: TimestampMs,
    /// The lowest record timestamp, in the same terms.
    pub min_timestamp: TimestampMs,
    /// The body to store, if the rules have changed it. `header` describes it.
    pub rewritten: Option<Bytes>,
    /// The records that failed the topic's schema check.
    pub invalid: Option<Box<InvalidRecords>>,
    /// The indexes of the records without a key, if the topic requires keys.
    pub keyless: Vec<u32>,
    /// The first record whose key belongs to another partition, and that partition.
    pub misplaced: Option<(u32, PartitionId)>,
    /// Whether a record has a delivery time or an expiry time.
    pub has_queue_times: bool,
    /// The latest delivery time, or 0.
    pub last_due: TimestampMs,
}

/// What the walk is to look for, and finds.
#[derive(Default)]
struct Found {
    rules: Rules,
    keyless: Vec<u32>,
    misplaced: Option<(u32, PartitionId)>,
    has_queue_times: bool,
    /// The latest delivery time that the producer has computed.
    last_due: TimestampMs,
    /// The times that result from durations, by record and field.
    times: BTreeMap<(u32, u64), TimestampMs>,
    in_seconds: Vec<super::RecordError>,
    message_ids: Vec<(u32, u128)>,
    creation: Vec<TraceContext>,
    malformed: u32,
    /// The lowest and the highest.
    timestamp_deltas: Option<(i64, i64)>,
}

impl record::Visit<'_> for Found {
    fn message_id(&mut self, index: u32, id: &[u8]) {
        if self.rules.hash_ids {
            self.message_ids.push((index, xxh3_128(id)));
        }
    }

    fn missing_key(&mut self, index: u32) {
        // A Kafka batch has no limit on its record count.
        if self.rules.require_keys && self.keyless.len() < limits::BATCH_MAX_RECORDS as usize {
            self.keyless.push(index);
        }
    }

    fn key(&mut self, index: u32, key: &[u8]) {
        if let Some(placement) = self.rules.placement.filter(|_| self.misplaced.is_none()) {
            self.misplaced = placement.other_partition(key).map(|partition| (index, partition));
        }
    }

    fn queue_duration(&mut self, index: u32, field: u64, ms: i64) {
        self.has_queue_times = true;
        self.times.insert((index, field), self.rules.now.saturating_add(ms.max(0)));
    }

    fn queue_time(&mut self, index: u32, field: &'static str, time: i64) {
        self.has_queue_times = true;
        if field == "deliver_at_ms" {
            self.last_due = self.last_due.max(time);
        }
        if is_in_seconds(time) && self.in_seconds.last().is_none_or(|last| last.index != index) {
            let message = format!("{field} {time} is in seconds, expected Unix milliseconds: {time}000");
            self.in_seconds
                .push(super::RecordError { index, failure: Failure::new(Reason::InvalidArgument, message) });
        }
    }

    fn timestamp_delta(&mut self, delta: i64) {
        let (min, max) = self.timestamp_deltas.unwrap_or((delta, delta));
        self.timestamp_deltas = Some((min.min(delta), max.max(delta)));
    }

    fn traceparent(&mut self, _: u32, carried: Carried) {
        match carried {
            Carried::Context(context) if context.sampled && self.creation.len() < LINKS_MAX => {
                self.creation.push(context);
            }
            Carried::Malformed => self.malformed += 1,
            Carried::Context(_) | Carried::Absent => {}
        }
    }
}

/// Cheap checks, before anything is reserved or waited for.
pub(crate) fn before(request: &Request, max_batch_bytes: usize) -> Result<(), Error> {
    let bytes = request.body.len();
    if bytes > limits::largest_body(max_batch_bytes) {
        return Err(Error::TooLarge { bytes, limit: max_batch_bytes });
    }
    let header = &request.header;
    if header.record_count == 0 {
        return Err(Error::Header("record_count is 0, expected at least 1"));
    }
    if header.record_count > limits::BATCH_MAX_RECORDS && !header.is_kafka() {
        return Err(Error::Body(record::WalkError::TooManyRecords));
    }
    if header.base_timestamp < 0 && !header.is_kafka() {
        return Err(Error::Header("base_timestamp is negative"));
    }
    match (header.transactional, &request.transactional_id, header.producer) {
        (true, None, _) => Err(Error::Header("is transactional, transactional_id is missing")),
        (false, Some(_), _) => Err(Error::Header("is not transactional, transactional_id is set")),
        (true, _, None) => Err(Error::Header("is transactional, producer_id is missing")),
        _ => Ok(()),
    }?;
    Ok(())
}

/// The dear checks. Blocks for as long as the CRC and, for compressed bodies, the decompression take.
pub(crate) fn check(request: &Request, rules: Rules, validator: Option<Validator>) -> Result<Checked, Error> {
    let mut header = request.header;
    let found = header.checksum(&request.body);
    if request.has_checksum && header.crc32c != found && !planted(Mutant::ChecksumUnchecked) {
        return Err(Error::Checksum { said: header.crc32c, found });
    }
    header.crc32c = found;
    if header.is_kafka() {
        return check_kafka(header, &request.body, rules, validator);
    }
    let mut found = Found { rules, ..Found::default() };
    let (mut scratch, max_record_bytes) = (Vec::new(), rules.max_record_bytes.max(limits::RECORD_MAX_BYTES));
    let plain = decompressed(request, max_record_bytes, &mut scratch)?;
    record::walk_within(plain, header.record_count, max_record_bytes, &mut found)?;
    let has_duration = |index: u32| found.times.range((index, 0)..=(index, u64::MAX)).next().is_some();
    found.in_seconds.retain(|error| !has_duration(error.index));
    if !found.in_seconds.is_empty() {
        return Err(Error::TimeUnit(found.in_seconds));
    }
    let invalid = validator.map_or(Ok(None), |validator| validator.validate(plain, header.schema_id))?;
    let Found {
        mut message_ids, creation, malformed, timestamp_deltas, keyless, has_queue_times, times, ..
    } = found;
    let (min_delta, max_delta) = timestamp_deltas.unwrap_or_default();
    add_batch_id(&mut message_ids, header.record_count, &request.body);
    let clears_timestamps = rules.clear_timestamps && (min_delta, max_delta) != (0, 0);
    let mut rewritten = None;
    if clears_timestamps || !times.is_empty() {
        rewritten = Some(rewrite(&mut header, plain, clears_timestamps, &times)?);
    }
    let due = times.iter().filter(|((_, field), _)| *field == field::DELIVER_AT_MS).map(|(_, time)| *time);
    let last_due = due.max().unwrap_or(found.last_due);
    Ok(Checked {
        header,
        message_ids,
        creation,
        malformed,
        correlation_id: correlation_of_batch(plain),
        max_timestamp: header.base_timestamp.saturating_add(max_delta),
        min_timestamp: header.base_timestamp.saturating_add(min_delta),
        rewritten,
        invalid,
        keyless,
        misplaced: found.misplaced,
        has_queue_times,
        last_due,
    })
}

/// The records of a native batch, which are in `scratch` if it is compressed.
pub(super) fn decompressed<'a>(
    request: &'a Request,
    max_record_bytes: usize,
    scratch: &'a mut Vec<u8>,
) -> Result<&'a [u8], Error> {
    let codec = request.header.compression;
    if codec == Compression::None {
        return Ok(&request.body[..]);
    }
    compression::check_frame(codec, &request.body)?;
    let limit = limits::largest_body(max_record_bytes).max(limits::BATCH_MAX_DECOMPRESSED_BYTES);
    let limit = limit.min(compression::expansion_limit(request.body.len()));
    compression::decompress_within(codec, &request.body, limit, scratch)?;
    Ok(&scratch[..])
}

/// A native body with `times` in place of the durations. With `clears_timestamps`, all its records have the batch's base
/// timestamp. Updates the header.
fn rewrite(
    header: &mut BatchHeader,
    plain: &[u8],
    clears_timestamps: bool,
    times: &BTreeMap<(u32, u64), TimestampMs>,
) -> Result<Bytes, Error> {
    let mut body = Vec::with_capacity(plain.len());
    for (index, place) in (0..).zip(record::places(plain)?) {
        let mut fields = record::without(&plain[place], |number, _| match number {
            field::TIMESTAMP_DELTA => clears_timestamps,
            field::DELIVER_AT_MS | field::EXPIRE_AT_MS => times.contains_key(&(index, number)),
            _ => matches!(number, field::DELAY_MS | field::EXPIRE_AFTER_MS),
        })?;
        for ((_, number), time) in times.range((index, 0)..=(index, u64::MAX)) {
            record::add_number(&mut fields, *number, *time);
        }
        record::add_bytes(&mut body, record::RECORDS_FIELD, &fields);
    }
    if header.compression != Compression::None {
        // LZ4 cannot exceed the ratio that readers accept.
        (header.compression, body) = (Compression::Lz4, compression::compress(Compression::Lz4, &body));
    }
    *header = header.with_checksum(&body);
    Ok(body.into())
}

/// The most memory that the decompressed body can take, without reading it.
pub(super) fn expansion_bound(request: &Request) -> usize {
    const GZIP_MAX_RATIO: usize = 1032;
    let (header, body) = (request.header, request.body.clone());
    let batch = StoredBatch {
        base_offset: Offset(0),
        last_offset_delta: None,
        term: Term(0),
        append_time: 0,
        header,
        body,
    };
    let bound = if !batch.is_compressed() {
        0
    } else if header.is_kafka() && kafka::codec(&batch.body) == Ok(kafka::Codec::Gzip) {
        batch.body.len().saturating_mul(GZIP_MAX_RATIO)
    } else {
        batch.decompressed_bound()
    };
    bound.min(limits::BODY_MAX_BYTES)
}

/// The records are converted only for a schema check.
fn check_kafka(
    header: BatchHeader,
    body: &[u8],
    rules: Rules,
    validator: Option<Validator>,
) -> Result<Checked, Error> {
    let mut found = Found { rules, ..Found::default() };
    let summary = kafka::walk_within(body, rules.allow_large, &mut found)?;
    let invalid = match validator {
        Some(validator) => validator.validate(&kafka::to_records(body)?, None)?,
        None => None,
    };
    let codec = rules.codec.filter(|codec| kafka::codec(body) != Ok(*codec));
    let rewritten = codec.map(|codec| kafka::with_codec(body, codec)).transpose()?;
    Ok(Checked {
        header: rewritten.as_ref().map_or(header, |body| header.with_checksum(body)),
        rewritten: rewritten.map(Bytes::from),
        min_timestamp: summary.min_timestamp.unwrap_or(kafka::NO_TIMESTAMP),
        message_ids: Vec::new(),
        creation: found.creation,
        malformed: found.malformed,
        correlation_id: summary.correlation_id,
        max_timestamp: summary.max_timestamp.unwrap_or(kafka::NO_TIMESTAMP),
        invalid,
        keyless: found.keyless,
        misplaced: found.misplaced,
        has_queue_times: found.has_queue_times,
        last_due: 0,
    })
}

/// In a batch where only some records have an id, gives the first one without an id the hash of the body. Otherwise
/// another batch with the same ids would count as a repeat, and its other records would be lost.
fn add_batch_id(message_ids: &mut Vec<(u32, u128)>, record_count: u32, body: &[u8]) {
    let first_without = message_ids.iter().zip(0..).take_while(|((record, _), n)| record == n).count();
    if !message_ids.is_empty() && first_without < record_count as usize {
        message_ids.insert(first_without, (first_without as u32, xxh3_128_with_seed(body, BATCH_ID_SEED)));
    }
}

#[cfg(test)]
mod tests;
