//! The Kafka configs `message.timestamp.*`: bounds on the timestamps of records, or their replacement by the append time.

use super::Error;
use super::check::Checked;
use crate::routes::KafkaConfigs;
use bytes::Bytes;
use flotilla_machine::Append;
use flotilla_types::TimestampMs;
use flotilla_types::record::kafka;

/// Fails if a record's timestamp is too far from `now`.
pub(super) fn check_bounds(configs: &KafkaConfigs, checked: &Checked, now: TimestampMs) -> Result<(), Error> {
    let (header, min, max) = (&checked.header, checked.min_timestamp, checked.max_timestamp);
    if configs.has_append_time
        || (header.is_kafka() && (min, max) == (kafka::NO_TIMESTAMP, kafka::NO_TIMESTAMP))
    {
        return Ok(());
    }
    // A native base timestamp of 0 stands for the append time.
    let base = if header.base_timestamp == 0 { now } else { 0 };
    let (min, max) = (min.saturating_add(base), max.saturating_add(base));
    for (side, timestamp, distance, limit) in [
        ("before", min, now.saturating_sub(min), configs.max_before_ms),
        ("after", max, max.saturating_sub(now), configs.max_after_ms),
    ] {
        if let Some(limit) = limit.filter(|limit| distance > *limit) {
            return Err(Error::Timestamp { timestamp, side, distance, limit });
        }
    }
    Ok(())
}

/// Gives all records the append time. The records of a native batch have no timestamps of their own at this point.
pub(super) fn apply_append_time(append: &mut Append, body: &mut Bytes) -> Result<(), Error> {
    if append.batch.is_kafka() {
        *body = kafka::with_append_time(body, append.append_time)?.into();
    } else {
        append.batch.base_timestamp = append.append_time;
    }
    append.batch = append.batch.with_checksum(body);
    append.max_timestamp = append.max_timestamp.map(|_| append.append_time);
    Ok(())
}
