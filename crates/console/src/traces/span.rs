//! Interprets the names and attributes of spans. `docs/operating/observing.md#traces` lists them.

use flotilla_input::trace_target::RecordPosition;
use flotilla_types::trace::TraceSpan;
use flotilla_types::{Offset, PartitionId, TimestampMs, TopicName};

pub(super) const GROUP: &str = "messaging.consumer.group.name";
pub(super) const TOPIC: &str = "messaging.destination.name";
pub(super) const OFFSET: &str = "messaging.flotilla.offset";
pub(super) const NANOS_PER_MS: i128 = 1_000_000;

pub(super) fn attribute<'a>(span: &'a TraceSpan, key: &str) -> Option<&'a str> {
    span.attributes.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
}

pub(super) fn number(span: &TraceSpan, key: &str) -> Option<u64> {
    attribute(span, key)?.parse().ok()
}

/// The first word of the name, such as `deliver` in `deliver orders`.
pub(super) fn operation(span: &TraceSpan) -> &str {
    span.name.split(' ').next().unwrap_or_default()
}

/// Whether the span covers the time that a record waited for a consumer, during which a node does no work for it.
pub(super) fn is_delivery(span: &TraceSpan) -> bool {
    operation(span) == "deliver"
}

/// In nanoseconds.
pub(super) fn duration(span: &TraceSpan) -> i128 {
    span.end.saturating_sub(span.start).into()
}

pub(super) fn start_ms(span: &TraceSpan) -> TimestampMs {
    (i128::from(span.start) / NANOS_PER_MS) as TimestampMs
}

/// The span's record, or the first record of its batch.
pub(super) fn position(span: &TraceSpan) -> Option<RecordPosition> {
    Some(RecordPosition {
        topic: TopicName::new(attribute(span, TOPIC)?).ok()?,
        partition: PartitionId(number(span, "messaging.destination.partition.id")? as u32),
        offset: Offset(number(span, OFFSET)?),
    })
}

/// Whether the span belongs to the record or to its batch.
pub(super) fn covers(span: &TraceSpan, record: &RecordPosition) -> bool {
    let count = number(span, "messaging.batch.message_count").unwrap_or(1);
    position(span).is_some_and(|first| {
        (&first.topic, first.partition) == (&record.topic, record.partition)
            && record.offset.get().checked_sub(first.offset.get()).is_some_and(|index| index < count)
    })
}
