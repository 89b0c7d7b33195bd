//! Stores records that only an earlier release would accept.

use crate::broker::Broker;
use flotilla_machine::{Append, Command, Outcome};
use flotilla_types::{BatchHeader, TopicName};

/// Appends a serialized record to partition 0 without validating it.
pub async fn append_unchecked(leader: &Broker, topic: &TopicName, record: Vec<u8>) {
    let shard = leader.core.led(leader.routes().topics[topic].partitions[0].shard).unwrap();
    let (body, now) = (super::body(&[record]), leader.core.clock.wall());
    let append = Append {
        append_time: now,
        expected_offset: None,
        batch: BatchHeader { base_timestamp: now, ..BatchHeader::new(1) }.with_checksum(&body),
        body_bytes: body.len() as u32,
        message_ids: Vec::new(),
        dedup_window_ms: None,
        joins: None,
        max_timestamp: None,
        any_sequence: false,
    };
    let outcome = shard.propose(Command::Append(append), body.into()).await.unwrap();
    assert!(matches!(outcome, Outcome::Appended { .. }), "{outcome:?}");
}
