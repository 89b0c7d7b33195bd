//! A batch with its position in a partition, in either format: decoding, thinning and conversion.

use crate::batch::{Batch, BatchFormat, BatchHeader, Compression};
use crate::change::IndexRow;
use crate::compression::{self, DecompressError};
use crate::offset::{Offset, Term, batch_end};
use crate::record::{self, Located, Parts, WalkError, kafka};
use crate::time::TimestampMs;
use bytes::Bytes;

pub use crate::record::RecordKey;

/// A batch with its position in the partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredBatch {
    /// The offset that its records' offsets are relative to. The first record may be later.
    pub base_offset: Offset,
    /// The `offset_delta` of its last record. `None` if the records are consecutive from `base_offset`.
    pub last_offset_delta: Option<u32>,
    /// The term of the leader that appended it.
    pub term: Term,
    /// When it was appended.
    pub append_time: TimestampMs,
    /// Describes the body.
    pub header: BatchHeader,
    /// The encoded records. Shared, not copied.
    pub body: Bytes,
}

/// Why the records of a stored batch cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// A native body cannot be decompressed.
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    /// A native body is malformed.
    #[error(transparent)]
    Native(#[from] WalkError),
    /// A Kafka body is malformed.
    #[error(transparent)]
    Kafka(#[from] kafka::Error),
}

impl StoredBatch {
    /// The batch of a log entry.
    pub fn new(row: &IndexRow, header: BatchHeader, body: Bytes) -> Self {
        let IndexRow { base_offset, term, append_time, .. } = *row;
        Self { base_offset, last_offset_delta: None, term, append_time, header, body }
    }

    /// The offset after its last record.
    pub fn end_offset(&self) -> Offset {
        batch_end(self.base_offset, self.header.record_count, self.last_offset_delta)
    }

    /// Whether reading its records requires decompression.
    pub fn is_compressed(&self) -> bool {
        match self.header.format() {
            BatchFormat::Native => self.header.compression != Compression::None,
            BatchFormat::Kafka => kafka::is_compressed(&self.body),
        }
    }

    /// Its size in a response, in bytes.
    pub fn weight(&self) -> usize {
        self.body.len() + BatchHeader::ENCODED_LEN + 24
    }

    /// An upper bound on the size of the decompressed body. It is cheap, except for a Kafka batch with gzip.
    pub fn decompressed_bound(&self) -> usize {
        match self.header.format() {
            BatchFormat::Native => compression::decompressed_bound(self.header.compression, &self.body),
            BatchFormat::Kafka => {
                kafka::decompressed_bound(&self.body).unwrap_or(crate::limits::BODY_MAX_BYTES)
            }
        }
    }

    /// Replaces the content of `plain` with the records as an uncompressed native body. Returns the base of their
    /// timestamp deltas.
    pub fn decode(&self, plain: &mut Vec<u8>) -> Result<TimestampMs, BatchError> {
        if self.header.is_kafka() {
            return Ok(kafka::decode(&self.body, self.append_time, plain)?);
        }
        compression::decompress(self.header.compression, &self.body, plain)?;
        Ok(if self.header.base_timestamp == 0 { self.append_time } else { self.header.base_timestamp })
    }

    /// Visits the records in offset order.
    pub fn for_each_key(&self, mut visit: impl FnMut(RecordKey<'_>)) -> Result<(), BatchError> {
        let keep_none = |record: RecordKey<'_>| {
            visit(record);
            false
        };
        self.thin(keep_none).map(drop)
    }

    /// Returns the batch with only the records that `keep` accepts, or `None` if there are none. They keep their offsets,
    /// timestamps and headers, and the batch keeps its format.
    pub fn thin(&self, mut keep: impl FnMut(RecordKey<'_>) -> bool) -> Result<Option<Self>, BatchError> {
        let (mut record_count, mut last) = (0, self.base_offset);
        let counted = |record: RecordKey<'_>| {
            let is_kept = keep(record);
            if is_kept {
                (record_count, last) = (record_count + 1, record.offset);
            }
            is_kept
        };
        let rewritten = if self.header.is_kafka() {
            kafka::thin(&self.body, self.base_offset, counted)?.map(|body| (Compression::None, body))
        } else {
            self.thin_native(counted)?
        };
        let Some((compression, body)) = rewritten else {
            return Ok((record_count > 0).then(|| self.clone()));
        };
        Ok(Some(Self {
            last_offset_delta: Some((last.get() - self.base_offset.get()) as u32),
            header: BatchHeader { record_count, compression, ..self.header }.with_checksum(&body),
            body: body.into(),
            ..*self
        }))
    }

    /// Returns a new body if some of the records are kept, but not all.
    fn thin_native(
        &self,
        mut keep: impl FnMut(RecordKey<'_>) -> bool,
    ) -> Result<Option<(Compression, Vec<u8>)>, BatchError> {
        let mut plain = Vec::new();
        let base_timestamp = self.decode(&mut plain)?;
        let all = record::locate(&plain, self.base_offset, self.last_offset_delta)?;
        let mut kept: Vec<&Located> = Vec::new();
        for located in &all {
            let bytes = &plain[located.bytes.clone()];
            // Headers are not validated on append, and an error would block compaction.
            let delta = Parts::read(bytes).map_or(0, |parts| parts.timestamp_delta);
            let (key, value) = (record::find_key(bytes)?, record::find_value(bytes)?);
            if keep(RecordKey::new(located.offset, key, value, Some(base_timestamp.saturating_add(delta)))) {
                kept.push(located);
            }
        }
        if kept.is_empty() || kept.len() == all.len() {
            return Ok(None);
        }
        let body = record::sparse_body(&plain, self.base_offset, &kept)?;
        let codecs = [self.header.compression, Compression::Lz4];
        let compressed = compression::recompress(codecs, &body, compression::compress);
        Ok(Some(compressed.unwrap_or((Compression::None, body))))
    }

    /// Converts the batch to uncompressed batches of the other format, with the same offsets.
    pub fn convert(&self) -> Result<Vec<Self>, BatchError> {
        if self.header.is_kafka() {
            let (mut pieces, mut base_offset) = (Vec::new(), self.base_offset);
            for (Batch { header, body }, last_offset_delta) in
                kafka::to_native(&self.header, &self.body, self.append_time)?
            {
                let piece = Self { base_offset, last_offset_delta, header, body, ..*self };
                base_offset = piece.end_offset();
                pieces.push(piece);
            }
            return Ok(pieces);
        }
        let mut plain = Vec::new();
        let base_timestamp = self.decode(&mut plain)?;
        let body = kafka::from_native(&plain, base_timestamp, self.last_offset_delta, self.header.schema_id)?
            .into_boxed_slice();
        let header = self.header.with_kafka_format().with_checksum(&body);
        Ok(vec![Self { header, body: body.into(), ..*self }])
    }
}

#[cfg(test)]
mod tests;
