//! Records that a node appends on its own: once, however often it tries, and whichever node tries.
//!
//! Each has an id that follows from what it is made of. The partition remembers ids for a while, so that a try after a
//! crash, by another leader, finds that the record is there.

use super::QueueManager;
use super::error::Error;
use super::partition::await_applied;
use super::routing::PartitionLeader;
use crate::core::disk::DiskState;
use crate::forward::{RequestError, Retry, Wire, as_text, declare_request};
use bytes::Bytes;
use flotilla_machine::partitions::Refusal;
use flotilla_machine::{Append, Command, Outcome};
use flotilla_raft::Shard;
use flotilla_types::error::Describe;
use flotilla_types::{BatchHeader, FeatureLevel, ShardId, TimestampMs, record};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// For so long a partition remembers what was appended this way, in milliseconds.
const REMEMBERED_MS: u64 = 24 * 3600 * 1000;
/// A serialised `Records` has its records in this field.
const RECORDS: u64 = 1;

/// A record to append once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UniqueRecord {
    /// The same for every try.
    pub id: u128,
    pub timestamp: TimestampMs,
    /// A serialised `flotilla.v1.Record` without a time.
    #[serde(with = "as_text")]
    pub record: Bytes,
    /// The schema id of the original batch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_id: Option<i32>,
}

declare_request! {
    struct AppendOnce { shard: ShardId, records: Vec<UniqueRecord> }
    wire: Wire::queue("Append", "Done"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> () {
        queues.append_once(request.shard, request.records).await
    }
}

impl QueueManager {
    /// Appends records to a partition that this node leads, but for those that are there.
    pub(super) async fn append_once(&self, id: ShardId, records: Vec<UniqueRecord>) -> Result<(), Error> {
        let batches: Vec<_> =
            records.chunk_by(|a, b| a.schema_id == b.schema_id).map(<[_]>::to_vec).collect();
        for batch in batches {
            self.append_batch_once(id, batch).await?;
        }
        Ok(())
    }

    /// Appends records that have the same schema id.
    async fn append_batch_once(&self, id: ShardId, mut records: Vec<UniqueRecord>) -> Result<(), Error> {
        let (place, shard) = self.led_place(id)?;
        self.check_writable(id)?;
        if self.disk.state() != DiskState::Normal {
            return Err(Error::Unavailable("the disk of its leader is nearly full".to_owned()));
        }
        if self.is_compacted(&place.topic)
            && records.iter().any(|one| matches!(record::find_key(&one.record), Ok(None)))
        {
            return Err(Error::MissingKey(place.topic));
        }
        let mut remembers = true;
        while !records.is_empty() {
            match self.append_all(&shard, &records, remembers).await? {
                Outcome::Appended { .. } => return Ok(()),
                Outcome::AppendRefused(Refusal::MessageIdsKnown { known }) => {
                    let known: BTreeSet<u32> = known.into_iter().map(|known| known.record).collect();
                    records =
                        (0..).zip(records).filter(|(n, _)| !known.contains(n)).map(|(_, r)| r).collect();
                }
                Outcome::AppendRefused(Refusal::TooManyMessageIds { limit, .. }) if remembers => {
                    // To wait would hold up the queue for hours. A crash in this very moment may double a record.
                    tracing::warn!(topic = %place.topic, limit, "deduplication limit reached; appending records without deduplication");
                    remembers = false;
                }
                Outcome::AppendRefused(refusal) => return Err(Error::remote(refusal.describe())),
                _ => return Err(Error::unexpected("an append")),
            }
        }
        Ok(())
    }

    async fn append_all(
        &self,
        shard: &Shard,
        records: &[UniqueRecord],
        remembers: bool,
    ) -> Result<Outcome, Error> {
        let base_timestamp = records.iter().map(|one| one.timestamp).min().unwrap_or(0).max(1);
        let mut body = Vec::new();
        for UniqueRecord { timestamp, record, .. } in records {
            let mut dated = record.to_vec();
            let delta = timestamp.saturating_sub(base_timestamp);
            record::add_number(&mut dated, record::field::TIMESTAMP_DELTA, delta);
            record::add_bytes(&mut body, RECORDS, &dated);
        }
        let schema_id = records.first().and_then(|one| one.schema_id);
        let header = BatchHeader { base_timestamp, schema_id, ..BatchHeader::new(records.len() as u32) };
        let max_timestamp = records.iter().map(|one| one.timestamp).max();
        let append = Append {
            append_time: self.clock.wall(),
            expected_offset: None,
            batch: header.with_checksum(&body),
            body_bytes: body.len() as u32,
            message_ids: (0..).zip(records).filter(|_| remembers).map(|(n, one)| (n, one.id)).collect(),
            dedup_window_ms: remembers.then_some(REMEMBERED_MS),
            joins: None,
            max_timestamp: max_timestamp.filter(|_| self.has_level(FeatureLevel::KAFKA)),
            any_sequence: false,
        };
        let proposal = shard.propose(Command::Append(append), body.into());
        await_applied(proposal, self.config.forward_timeout).await
    }
}
