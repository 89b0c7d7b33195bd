//! The records of jobs, from the log or from their copies in the store.
//!
//! A copy saves loading a large batch for one small record, and lets retention pass the job. It has the record's append time,
//! its batch's base timestamp, term and schema ID, and then the record as the body of a batch. That is a native body, unless
//! the native format would lose a part of a Kafka record. The body then follows the record's offset delta.

use crate::fetch::FetchedBatch;
use crate::memory::IfFull;
use crate::queue::partition::QueuePartition;
use crate::queue::types::batch::{DecodedBatch, LogRecord};
use crate::queue::types::error::Error;
use bytes::{Buf, BufMut, Bytes};
use flotilla_types::{BatchHeader, Offset, Term};
use std::collections::BTreeMap;
use std::sync::Arc;

/// `None` if the record is missing, or if only [`QueuePartition::copy_kafka_record`] can copy it exactly.
pub(super) fn encode_copy(batch: &DecodedBatch, offset: Offset) -> Option<Bytes> {
    let part = batch.cut(offset, 1, usize::MAX).filter(|part| part.base_offset == offset);
    part.filter(|_| batch.is_lossless(offset)).map(|part| encode_part(&part, offset))
}

/// `part` has only the record at `offset`.
fn encode_part(part: &FetchedBatch, offset: Offset) -> Bytes {
    let mut copy = Vec::with_capacity(32 + part.body.len());
    copy.put_i64_le(part.append_time);
    copy.put_i64_le(part.header.base_timestamp);
    copy.put_u64_le(part.term.get());
    copy.put_u8(part.header.schema_id.is_some().into());
    part.header.schema_id.into_iter().for_each(|id| copy.put_i32_le(id));
    if part.header.is_kafka() {
        copy.put_u32_le((offset.get() - part.base_offset.get()) as u32);
    }
    copy.put_slice(&part.body);
    copy.into()
}

fn decode_copy(offset: Offset, mut copy: Bytes) -> Option<FetchedBatch> {
    let (append_time, base_timestamp) = (copy.try_get_i64_le().ok()?, copy.try_get_i64_le().ok()?);
    let term = Term(copy.try_get_u64_le().ok()?);
    let schema_id = if copy.try_get_u8().ok()? == 0 { None } else { Some(copy.try_get_i32_le().ok()?) };
    let header = BatchHeader { base_timestamp, schema_id, ..BatchHeader::new(1) };
    let delta = if header.is_kafka() { copy.try_get_u32_le().ok()? } else { 0 };
    Some(FetchedBatch {
        base_offset: Offset(offset.get().checked_sub(delta.into())?),
        last_offset_delta: (delta > 0).then_some(delta),
        term,
        append_time,
        header: header.with_checksum(&copy),
        body: copy,
    })
}

impl QueuePartition {
    /// Reads the copies of those of the open jobs that have one and whose batch is not cached. It stops after `max_bytes`.
    pub(in crate::queue) async fn copies_of(
        &self,
        offsets: impl Iterator<Item = Offset>,
        max_bytes: usize,
    ) -> Result<BTreeMap<Offset, FetchedBatch>, Error> {
        let mut copied: Vec<(Offset, u32)> = self.read_state(|state| {
            let copied =
                offsets.filter_map(|offset| Some((offset, state.residents().get(&offset)?.copy?.bytes)));
            if state.residents().is_empty() { Vec::new() } else { copied.collect() }
        })?;
        if copied.is_empty() {
            return Ok(BTreeMap::new());
        }
        let (log_start, mut bytes) = (self.shard.progress().log_start, 0);
        copied.retain(|(offset, size)| {
            let is_needed = bytes <= max_bytes
                && (*offset < log_start || self.log.reader.find_cached(&self.shard, *offset).is_none());
            bytes += if is_needed { *size as usize } else { 0 };
            is_needed
        });
        self.read_copies(copied.into_iter().map(|(offset, _)| offset).collect()).await
    }

    /// A job that has been settled or deleted in the meantime has none.
    async fn read_copies(&self, offsets: Vec<Offset>) -> Result<BTreeMap<Offset, FetchedBatch>, Error> {
        if offsets.is_empty() {
            return Ok(BTreeMap::new());
        }
        self.read_rows(move |rows| {
            let mut copies = BTreeMap::new();
            for offset in offsets {
                let Some(copy) = rows.copy(offset)? else { continue };
                let copy = decode_copy(offset, copy)
                    .ok_or_else(|| rows.corrupt(offset, "has an unreadable copy"))?;
                copies.insert(offset, copy);
            }
            Ok(copies)
        })
        .await
    }

    /// The copy of a job's record, if it has one.
    pub(in crate::queue) async fn read_copy(
        &self,
        offset: Offset,
    ) -> Result<Option<Arc<DecodedBatch>>, Error> {
        Ok(self.read_copies(vec![offset]).await?.get(&offset).map(|copy| self.decode(offset, copy)))
    }

    /// A batch that spans only the offset of a copy.
    pub(in crate::queue) fn decode(&self, offset: Offset, copy: &FetchedBatch) -> Arc<DecodedBatch> {
        let mut batch = DecodedBatch::new(copy, self.core.memory.charge(0));
        batch.base_offset = offset;
        Arc::new(batch)
    }

    /// A copy with the exact bytes of a Kafka record. Unlike [`encode_copy`], it reads the whole stored batch.
    #[crate::boxed]
    pub(super) async fn copy_kafka_record(&self, offset: Offset) -> Result<Option<Bytes>, Error> {
        if offset < self.shard.progress().log_start {
            return Ok(None);
        }
        let (batches, _) =
            self.log.reader.read_committed_stored(&self.shard, offset, self.version().end, 1).await?;
        let Some(batch) = batches.into_iter().next().filter(|batch| batch.header.is_kafka()) else {
            return Ok(None);
        };
        let part = self.log.keep_records(self.id(), batch, vec![offset]).await?;
        Ok(part.map(|part| encode_part(&part, offset)))
    }

    /// A batch with a job's record, or `None` if that is gone. With `has_copy`, the copy is preferred to loading a batch.
    pub(in crate::queue) async fn batch_of(
        &self,
        offset: Offset,
        has_copy: bool,
    ) -> Result<Option<Arc<DecodedBatch>>, Error> {
        let is_logged = offset >= self.shard.progress().log_start;
        if has_copy
            && !(is_logged && self.log.reader.find_cached(&self.shard, offset).is_some())
            && let Some(copy) = self.read_copy(offset).await?
        {
            return Ok(Some(copy));
        }
        self.logged_batch_of(offset, IfFull::Wait).await
    }

    /// Like `batch_of`, from the log unless retention has passed the job in the meantime.
    pub(in crate::queue) async fn logged_batch_of(
        &self,
        offset: Offset,
        if_full: IfFull,
    ) -> Result<Option<Arc<DecodedBatch>>, Error> {
        let logged = self.log.batch_of(&self.shard, offset, if_full).await;
        if matches!(logged, Ok(Some(_))) || offset >= self.shard.progress().log_start {
            return logged;
        }
        let copy = self.read_copy(offset).await?;
        if copy.is_none() && self.read_state(|state| state.residents().contains_key(&offset))? {
            let why = "with the only copy of its record is missing";
            return self.read_rows(move |rows| Err(rows.corrupt(offset, why))).await;
        }
        Ok(copy)
    }

    /// The record of an open job, for its dead letter, which must not wait for slow readers.
    pub(in crate::queue) async fn original(&self, offset: Offset) -> Result<Option<LogRecord>, Error> {
        let has_copy =
            self.read_state(|state| state.residents().get(&offset).is_some_and(|job| job.copy.is_some()))?;
        let Some(batch) = self.batch_of(offset, has_copy).await? else { return Ok(None) };
        self.log.take_record(&batch, offset, IfFull::Exceed).await
    }
}
