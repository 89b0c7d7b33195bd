//! The format of a dead letter: the failed record, with headers that describe its origin and its failure.

use super::inherit::Withheld;
use crate::forward::as_text;
use crate::queue::types::batch::LogRecord;
use crate::queue::types::stack;
use bytes::Bytes;
use flotilla_filter::key_hash::partition_with;
use flotilla_machine::queue::{Cause, Record};
use flotilla_types::trace::{CORRELATION_ID, Carried, TRACEPARENT, correlation_of};
use flotilla_types::{GroupId, LogIndex, Offset, PartitionId, TimestampMs, TopicId, TopicName, record};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

/// The prefix of all dead-letter headers.
const PREFIX: &str = "dlq.";

/// Names of the headers.
mod header {
    pub const TOPIC: &str = "dlq.topic";
    pub const TOPIC_ID: &str = "dlq.topic_id";
    pub const PARTITION: &str = "dlq.partition";
    /// The number of partitions among which the key selected this one, if the group orders by key.
    pub const PARTITIONS: &str = "dlq.partitions";
    pub const OFFSET: &str = "dlq.offset";
    pub const GROUP: &str = "dlq.group";
    pub const CAUSE: &str = "dlq.cause";
    pub const REASON: &str = "dlq.reason";
    /// Absent if the worker has reported none.
    pub const STACK: &str = "dlq.stack";
    pub const ATTEMPTS: &str = "dlq.attempts";
    pub const FIRST_DELIVERY: &str = "dlq.first_delivery_ms";
    pub const AT: &str = "dlq.at_ms";
    pub const TRACE_ID: &str = "dlq.trace_id";
    pub const DELIVER_AT: &str = "dlq.deliver_at_ms";
    pub const EXPIRE_AT: &str = "dlq.expire_at_ms";
    /// Whether the dead letter contains a copy of the failed record, or only refers to it.
    pub const COPY: &str = "dlq.copy";
}

/// A record that a group has dead-lettered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetter {
    /// The record's topic.
    pub topic: TopicName,
    /// The topic's id, which distinguishes it from a recreated topic of the same name.
    pub topic_id: TopicId,
    pub partition: PartitionId,
    /// The number of partitions among which its key selected that one, if the group orders by key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<u32>,
    pub offset: Offset,
    /// The group that dead-lettered it.
    pub group: GroupId,
    /// The cause, as named in the API, such as `REJECTED`.
    pub cause: String,
    /// The reason that the last worker reported.
    pub reason: String,
    /// The stack that it reported.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stack: String,
    /// The number of failed attempts.
    pub attempts: u32,
    /// When the first failed attempt was delivered.
    pub first_delivery: Option<TimestampMs>,
    /// When it was dead-lettered.
    pub at: TimestampMs,
    /// The id of the trace in which it was produced, or empty if there is none.
    pub trace_id: String,
    /// Whether [`DeadLetter::record`] is a copy of the record. Otherwise it has only headers.
    pub is_copy: bool,
    /// A serialized `flotilla.v1.Record`, without the dead-letter headers.
    #[serde(with = "as_text")]
    pub record: Bytes,
    /// The record's timestamp.
    pub timestamp: TimestampMs,
    /// The delivery time that the record's producer set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deliver_at: Option<TimestampMs>,
    /// The expiry time that the record's producer set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expire_at: Option<TimestampMs>,
    /// The schema id of the original batch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_id: Option<i32>,
    /// The topic and partition that store the dead letter.
    pub stored_in: (TopicName, PartitionId),
    /// The dead letter's offset in that partition.
    pub stored_offset: Offset,
}

/// What the headers of a delivered dead letter say about the record that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// As in [`DeadLetter`].
    pub topic: TopicName,
    /// As in [`DeadLetter`].
    pub group: GroupId,
    /// Its topic's ID, its partition and its offset.
    pub position: (TopicId, PartitionId, Offset),
    /// As in [`DeadLetter`].
    pub attempts: u32,
    /// As in [`DeadLetter`].
    pub is_copy: bool,
}

impl Origin {
    /// The start of the names of all headers that dead-lettering adds.
    pub const HEADER_PREFIX: &str = PREFIX;

    /// Returns `None` if the serialized record is not a dead letter.
    pub fn of(record: &[u8]) -> Option<Self> {
        let find = |name| std::str::from_utf8(record::find_header(record, name).ok()??).ok();
        Some(Self {
            topic: TopicName::new(find(header::TOPIC)?).ok()?,
            group: GroupId::new(find(header::GROUP)?).ok()?,
            position: (
                TopicId::from_wire(find(header::TOPIC_ID)?)?,
                PartitionId(find(header::PARTITION)?.parse().ok()?),
                Offset(find(header::OFFSET)?.parse().ok()?),
            ),
            attempts: find(header::ATTEMPTS).and_then(|attempts| attempts.parse().ok()).unwrap_or(0),
            is_copy: find(header::COPY) == Some("true"),
        })
    }
}

/// The origin of a dead-lettered record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source<'a> {
    pub topic: &'a TopicName,
    pub topic_id: TopicId,
    pub partition: PartitionId,
    pub offset: Offset,
    pub group: &'a GroupId,
    /// The topic's hash and number of partitions, if the group orders by key.
    pub partitions: Option<(flotilla_types::topic::KeyHash, u32)>,
}

impl Source<'_> {
    /// The deduplication id, which is the same for every attempt to store this dead letter. `death` is the log entry
    /// that dead-lettered the record, and distinguishes it from a later failure of the same record.
    pub fn id(&self, death: LogIndex) -> u128 {
        let mut hash = Xxh3::new();
        hash.update(self.group.as_str().as_bytes());
        for number in [self.topic_id.get(), u64::from(self.partition.get()), self.offset.get(), death.get()] {
            hash.update(&number.to_be_bytes());
        }
        hash.digest128()
    }
}

/// Strips the headers of an earlier dead-lettering, the timestamp delta, and the delivery and expiry times.
pub(super) fn bare(original: &[u8]) -> Option<Vec<u8>> {
    use record::field::{DELIVER_AT_MS, EXPIRE_AT_MS, HEADER, TIMESTAMP_DELTA};
    let is_dropped = |field, content: &[u8]| match field {
        TIMESTAMP_DELTA | DELIVER_AT_MS | EXPIRE_AT_MS => true,
        // A header starts with its key, after the key's tag and length.
        HEADER => content.get(2..).is_some_and(|key| key.starts_with(PREFIX.as_bytes())),
        _ => false,
    };
    record::without(original, is_dropped).ok()
}

/// Encodes a dead letter. If the original is missing or `copies` is false, it only refers to the record.
pub(super) fn write(
    source: &Source<'_>,
    state: &Record,
    original: Option<&LogRecord>,
    copies: bool,
) -> Bytes {
    let parts = original.and_then(|original| record::Parts::read(&original.record).ok());
    let copy = original.filter(|_| copies && parts.is_some()).and_then(|original| bare(&original.record));
    let is_copy = copy.is_some();
    let mut letter = copy.unwrap_or_default();
    let traceparent = parts.and_then(|parts| parts.traceparent);
    if let Some(traceparent) = traceparent.filter(|_| !is_copy) {
        record::add_header(&mut letter, TRACEPARENT, traceparent);
    }
    if !is_copy && let Some(id) = original.and_then(|original| correlation_of(&original.record)) {
        record::add_header(&mut letter, CORRELATION_ID, id.as_bytes());
    }
    let mut add = |name: &str, value: String| record::add_header(&mut letter, name, value.as_bytes());
    add(header::TOPIC, source.topic.to_string());
    add(header::TOPIC_ID, source.topic_id.to_wire());
    add(header::PARTITION, source.partition.to_string());
    if let Some((key, (hash, partitions))) = parts.and_then(|parts| parts.key).zip(source.partitions)
        && partition_with(hash, key, partitions) == source.partition
    {
        add(header::PARTITIONS, partitions.to_string());
    }
    add(header::OFFSET, source.offset.to_string());
    add(header::GROUP, source.group.to_string());
    add(header::ATTEMPTS, state.failures.to_string());
    add(header::COPY, is_copy.to_string());
    if let Some(death) = &state.dead {
        add(header::CAUSE, death.cause.name().to_owned());
        let (reason, stack) = stack::split(&death.reason);
        add(header::REASON, reason.to_owned());
        if !stack.is_empty() {
            add(header::STACK, stack.to_owned());
        }
        add(header::AT, death.at.to_string());
    }
    let (due, expiry) = parts.map(|parts| (parts.deliver_at_ms, parts.expire_at_ms)).unwrap_or_default();
    let times = [
        (header::DELIVER_AT, due),
        (header::EXPIRE_AT, expiry),
        (header::FIRST_DELIVERY, state.first_delivery),
    ];
    for (name, time) in times.into_iter().filter_map(|(name, time)| Some((name, time?))) {
        add(name, time.to_string());
    }
    if let Some(context) = traceparent.and_then(|header| Carried::read(header).context()) {
        add(header::TRACE_ID, context.trace.to_string());
    }
    letter.into()
}

/// Encodes a dead letter without any content of the record. That includes the worker's reason, which may quote it.
pub(super) fn write_withheld(source: &Source<'_>, state: &Record, why: &Withheld) -> Bytes {
    let mut state = state.clone();
    if let Some(death) = &mut state.dead {
        death.reason = format!("withheld with the record, because {why}");
    }
    write(source, &state, None, false)
}

/// Decodes a dead letter. Returns `None` if the record is not one.
pub(crate) fn read(
    original: &LogRecord,
    stored_in: (TopicName, PartitionId),
    offset: Offset,
) -> Option<DeadLetter> {
    let headers = record::headers(&original.record).ok()?;
    // If a record was dead-lettered twice, the last headers apply.
    let find = |name: &str| {
        let found = headers.iter().rev().find(|(key, _)| *key == name)?;
        std::str::from_utf8(found.1).ok()
    };
    let number = |name: &str| find(name)?.parse::<i64>().ok();
    let Origin { topic, group, position, attempts, is_copy } = Origin::of(&original.record)?;
    Some(DeadLetter {
        topic,
        topic_id: position.0,
        partition: position.1,
        partitions: find(header::PARTITIONS).and_then(|count| count.parse().ok()),
        offset: position.2,
        group,
        cause: find(header::CAUSE).unwrap_or_default().to_owned(),
        reason: find(header::REASON).unwrap_or_default().to_owned(),
        stack: find(header::STACK).unwrap_or_default().to_owned(),
        attempts,
        first_delivery: number(header::FIRST_DELIVERY),
        at: number(header::AT).unwrap_or(original.timestamp),
        trace_id: find(header::TRACE_ID).unwrap_or_default().to_owned(),
        is_copy,
        record: bare(&original.record)?.into(),
        timestamp: original.timestamp,
        deliver_at: number(header::DELIVER_AT),
        expire_at: number(header::EXPIRE_AT),
        schema_id: original.schema_id,
        stored_in,
        stored_offset: offset,
    })
}

impl DeadLetter {
    /// The record's correlation id, which is kept even without a copy of the record.
    pub fn correlation_id(&self) -> Option<String> {
        correlation_of(&self.record)
    }

    /// Its cause, if this version knows it.
    pub fn known_cause(&self) -> Option<Cause> {
        Cause::ALL.into_iter().find(|cause| cause.name() == self.cause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_machine::queue::Death;

    const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    fn original() -> LogRecord {
        let mut record = Vec::new();
        record::add_bytes(&mut record, record::field::VALUE, b"paid");
        record::add_header(&mut record, TRACEPARENT, TRACE.as_bytes());
        record::add_header(&mut record, CORRELATION_ID, b"trip-7");
        record::add_header(&mut record, "dlq.reason", b"of before");
        record::add_number(&mut record, record::field::EXPIRE_AT_MS, 5);
        LogRecord { timestamp: 7, record: record.into(), schema_id: None }
    }

    #[test]
    fn a_dead_letter_preserves_the_record_and_its_history() {
        let (topic, group) = (TopicName::new("orders").unwrap(), GroupId::new("g").unwrap());
        let (topic_id, partition, offset) = (TopicId(9), PartitionId(2), Offset(41));
        let source = Source { topic: &topic, topic_id, partition, offset, group: &group, partitions: None };
        let dead = Some(Death { cause: Cause::Rejected, reason: "päng".to_owned(), at: 1_000 });
        let state = Record { failures: 3, first_delivery: Some(900), dead, ..Record::default() };
        let place = || (TopicName::new("orders.g.dlq").unwrap(), PartitionId(0));
        for copies in [true, false] {
            let record = write(&source, &state, Some(&original()), copies);
            let letter =
                read(&LogRecord { timestamp: 7, record, schema_id: None }, place(), Offset(5)).unwrap();
            assert_eq!((&letter.topic, letter.topic_id, &letter.group), (&topic, topic_id, &group));
            assert_eq!((letter.partition, letter.offset), (partition, offset));
            assert_eq!((letter.known_cause(), letter.reason.as_str()), (Some(Cause::Rejected), "päng"));
            assert_eq!((letter.attempts, letter.first_delivery, letter.at), (3, Some(900), 1_000));
            assert_eq!((letter.deliver_at, letter.expire_at), (None, Some(5)));
            assert_eq!(letter.trace_id, &TRACE[3..35]);
            assert_eq!(
                (letter.is_copy, letter.record.windows(4).any(|four| four == b"paid")),
                (copies, copies)
            );
            let parts = record::Parts::read(&letter.record).unwrap();
            assert_eq!((parts.expire_at_ms, parts.traceparent), (None, Some(TRACE.as_bytes())));
            assert_eq!(record::headers(&letter.record).unwrap().len(), 2, "its own headers only");
            assert_eq!(letter.correlation_id().as_deref(), Some("trip-7"));
        }
        assert_ne!(source.id(LogIndex(7)), source.id(LogIndex(9)), "it may die again, and at the same time");
        assert!(
            read(&LogRecord { timestamp: 0, record: Bytes::new(), schema_id: None }, place(), Offset(0))
                .is_none()
        );
    }
}
