//! Records that a node appends on its own: once, however often it tries, and whichever node tries.
//!
//! Each has an id that follows from what it is made of. The partition remembers ids for a while, so that a try after a
//! crash, by another leader, finds that the record is there.

use super::routing::PartitionLeader;
use crate::forward::{RequestError, Retry, Wire, as_text, declare_request};
use crate::produce::{self, Answer};
use crate::queue::QueueManager;
use crate::queue::partition::TopicPartition;
use crate::queue::types::error::Error;
use bytes::Bytes;
use flotilla_machine::partitions::Refusal;
use flotilla_types::error::Describe;
use flotilla_types::{Batch, BatchHeader, ShardId, TimestampMs, record};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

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
        let batches = request.records.chunk_by(|a, b| a.schema_id == b.schema_id).map(<[_]>::to_vec).collect::<Vec<_>>();
        for batch in batches {
            queues.append_batch_once(request.shard, batch).await?;
        }
        Ok(())
    }
}

impl QueueManager {
    /// Appends records with the same schema id to a partition that this node leads, except for those that it has.
    async fn append_batch_once(&self, id: ShardId, mut records: Vec<UniqueRecord>) -> Result<(), Error> {
        let (place, _) = self.led_place(id)?;
        if self.is_compacted(&place.topic)
            && records.iter().any(|one| matches!(record::find_key(&one.record), Ok(None)))
        {
            return Err(Error::MissingKey(place.topic));
        }
        let mut remembers = true;
        while !records.is_empty() {
            match self.append_all(&place, &records, remembers).await {
                Ok(_) => return Ok(()),
                Err(produce::Error::Refused(Refusal::MessageIdsKnown { known })) => {
                    let known: BTreeSet<u32> = known.into_iter().map(|known| known.record).collect();
                    records =
                        (0..).zip(records).filter(|(n, _)| !known.contains(n)).map(|(_, r)| r).collect();
                }
                Err(produce::Error::Refused(Refusal::TooManyMessageIds { limit, .. })) if remembers => {
                    // To wait would hold up the queue for hours. A crash in this very moment may double a record.
                    tracing::warn!(topic = %place.topic, limit, "deduplication limit reached; appending records without deduplication");
                    remembers = false;
                }
                Err(error) => return Err(Error::remote(error.describe())),
            }
        }
        Ok(())
    }

    async fn append_all(
        &self,
        place: &TopicPartition,
        records: &[UniqueRecord],
        remembers: bool,
    ) -> Result<Answer, produce::Error> {
        let base_timestamp = records.iter().map(|one| one.timestamp).min().unwrap_or(0).max(1);
        let mut body = Vec::new();
        for UniqueRecord { timestamp, record, .. } in records {
            let mut dated = record.to_vec();
            let delta = timestamp.saturating_sub(base_timestamp);
            record::add_number(&mut dated, record::field::TIMESTAMP_DELTA, delta);
            record::add_bytes(&mut body, record::RECORDS_FIELD, &dated);
        }
        let schema_id = records.first().and_then(|one| one.schema_id);
        let header = BatchHeader { base_timestamp, schema_id, ..BatchHeader::new(records.len() as u32) };
        let batch = Batch { header: header.with_checksum(&body), body: body.into() };
        let request = produce::Request {
            topic_id: Some(place.topic_id),
            timeout: self.config.forward_timeout,
            ..produce::Request::new(place.topic.clone(), place.partition, batch)
        };
        let ids = records.iter().filter(|_| remembers).map(|one| one.id).collect();
        let max_timestamp = records.iter().map(|one| one.timestamp).max().unwrap_or(0);
        std::sync::Arc::clone(&self.writer).append_copy(request, ids, max_timestamp).await
    }
}
