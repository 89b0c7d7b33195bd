//! Queue records between the contract and this library.

use super::Key;
use super::leases::{Arrival, Start};
use crate::connection::DECODE_MAX_BYTES;
use crate::record::{ConsumedRecord, Header, RecordTimes};
use crate::traces::{Received, TracedChannel};
use flotilla_proto::convert::{partition_id, timestamp_from_wire, topic_name};
use flotilla_proto::v1;
use flotilla_proto::v1::queue_client::QueueClient;
use flotilla_types::{Offset, Term, TimestampMs};
use std::time::Duration;

/// A first lease is extended after this, or after half of what is said to be left of it. Another clock says when it
/// ends, and may be wrong; how long an extension lasts is known.
const FIRST_EXTENSION_MAX: Duration = Duration::from_secs(1);
const FIRST_EXTENSION_MIN: Duration = Duration::from_millis(100);

pub(super) fn queue(channel: TracedChannel) -> QueueClient<TracedChannel> {
    QueueClient::new(channel).max_decoding_message_size(DECODE_MAX_BYTES)
}

/// Reads a record that came for `key`; `None` where the message is none.
pub(super) fn arrival(key: &Key, delivery: v1::Delivery, now: TimestampMs) -> Option<Arrival> {
    let is_of = topic_name(&delivery.topic).ok()? == key.0 && partition_id(delivery.partition).ok()? == key.1;
    let content = delivery.record.filter(|_| is_of && !delivery.delivery_id.is_empty())?;
    let expires = delivery.lease_expires.and_then(|at| timestamp_from_wire("lease_expires", at).ok());
    let left = expires.map_or(0, |at| at.saturating_sub(now).max(0));
    let half = Duration::from_millis(left.unsigned_abs() / 2);
    let record = ConsumedRecord {
        topic: key.0.clone(),
        partition: key.1,
        offset: Offset(u64::try_from(delivery.offset).ok()?),
        leader_epoch: Term(0),
        timestamp: delivery.timestamp_ms,
        key: content.key,
        value: content.value,
        headers: headers(content.headers),
        message_id: content.message_id,
        producer: None,
        received: Received::new(
            RecordTimes { deliver_at: content.deliver_at_ms, expire_at: content.expire_at_ms },
            delivery.schema_id,
        ),
    };
    Some(Arrival {
        record,
        id: delivery.delivery_id,
        attempt: delivery.delivery_count.unsigned_abs(),
        hand_outs: delivery.acquire_count.unsigned_abs(),
        priority: delivery.priority,
        extend_in: half.clamp(FIRST_EXTENSION_MIN, FIRST_EXTENSION_MAX),
        start: if delivery.confirm_start { Start::Unconfirmed } else { Start::Allowed },
    })
}

pub(super) fn headers(headers: Vec<v1::Header>) -> Vec<Header> {
    headers.into_iter().map(|header| Header { key: header.key, value: header.value }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::{PartitionId, TopicName};

    fn delivery() -> v1::Delivery {
        v1::Delivery {
            topic: "orders".to_owned(),
            partition: 2,
            offset: 41,
            delivery_id: "id".into(),
            delivery_count: 3,
            acquire_count: 4,
            timestamp_ms: 1_000,
            record: Some(v1::Record { value: Some("paid".into()), ..v1::Record::default() }),
            ..v1::Delivery::default()
        }
    }

    fn read(delivery: v1::Delivery) -> Option<Arrival> {
        arrival(&(TopicName::new("orders").unwrap(), PartitionId(2)), delivery, 10_000)
    }

    #[test]
    fn a_record_keeps_what_it_had_in_the_log() {
        let read = read(delivery()).unwrap();
        assert_eq!((read.record.offset, read.record.timestamp), (Offset(41), 1_000));
        assert_eq!((read.record.value.as_deref(), read.record.key), (Some(&b"paid"[..]), None));
        assert_eq!((read.attempt, read.hand_outs), (3, 4));
    }

    #[test]
    fn a_clock_that_is_wrong_only_makes_the_first_extension_early() {
        let expires = |seconds| v1::Delivery {
            lease_expires: Some(prost_types::Timestamp { seconds, nanos: 0 }),
            ..delivery()
        };
        let extend_in = |seconds| read(expires(seconds)).unwrap().extend_in;
        assert_eq!(extend_in(40), FIRST_EXTENSION_MAX);
        assert_eq!(extend_in(11), Duration::from_millis(500));
        assert_eq!(extend_in(5), FIRST_EXTENSION_MIN);
        assert_eq!(extend_in(i64::MAX), FIRST_EXTENSION_MIN);
    }

    #[test]
    fn what_is_no_record_of_the_partition_is_left_out() {
        assert!(read(v1::Delivery { record: None, ..delivery() }).is_none());
        assert!(read(v1::Delivery { partition: 1, ..delivery() }).is_none());
        assert!(read(v1::Delivery { topic: "payments".to_owned(), ..delivery() }).is_none());
        assert!(read(v1::Delivery { offset: -1, ..delivery() }).is_none());
        assert!(read(v1::Delivery { delivery_id: "".into(), ..delivery() }).is_none());
    }
}
