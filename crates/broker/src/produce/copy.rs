//! Appends the cluster's copies of stored records: dead letters and their replays.
//!
//! A copy completes accepted work, so it takes its turn for the disks but is never refused there. It is also exempt from the
//! rules about content and from backpressure by groups, because a record is often a dead letter for breaking such a rule, and
//! no producer could correct it: the size limits, the encoding, the schema, the timestamp rules, `max_backlog` and
//! `min.insync.replicas`.

use super::join::Prepared;
use super::{Answer, Error, Pending, ProduceTrace, Request, Writer, dedup};
use flotilla_machine::Append;
use flotilla_types::TimestampMs;
use flotilla_types::trace::Carried;
use std::sync::Arc;

impl Writer {
    /// `ids` are the deduplication IDs of the records, or empty.
    #[crate::boxed]
    pub async fn append_copy(
        self: Arc<Self>,
        request: Request,
        ids: Vec<u128>,
        max_timestamp: TimestampMs,
    ) -> Result<Answer, Error> {
        let (bytes, timeout, now) = (request.body.len(), request.timeout, || self.clock.monotonic());
        let (begun, permit) = (now(), self.admission.admit(bytes, timeout).await?);
        let routes = self.routes();
        let located = self.locate(&routes, &request.topic, request.partition, request.topic_id)?;
        self.check_writable(located.topic, &located.shard)?;
        let (shard, term) = (located.shard, located.leadership.term);
        let paced =
            self.pace((&shard, &located.leadership.voters), located.topic.id, bytes, timeout / 2).await;
        let mut held = (permit, self.admission.enter(shard.id(), bytes, timeout, now).await?);
        held.1.ticket = paced.unwrap_or_default();
        let append = Append {
            append_time: self.clock.wall(),
            expected_offset: None,
            batch: request.header,
            body_bytes: bytes as u32,
            dedup_window_ms: (!ids.is_empty()).then_some(dedup::COPY_WINDOW.as_millis() as u64),
            message_ids: (0..).zip(ids).collect(),
            joins: None,
            max_timestamp: Some(max_timestamp),
            any_sequence: false,
        };
        let journey =
            self.start_sampling(&mut ProduceTrace::new(begun, Carried::Absent, None), shard.id(), term, 0.0);
        let prepared = Prepared { shard, append, body: request.body, held, begun, journey, join: None };
        Pending::waiting(prepared.propose(&self, timeout)).await
    }
}
