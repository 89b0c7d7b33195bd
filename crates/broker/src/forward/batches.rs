//! Batches in a request between nodes. For `#[serde(with = "crate::forward::batches")]`.

use super::as_text;
use bytes::Bytes;
use flotilla_types::{BatchHeader, Offset, StoredBatch, Term, TimestampMs};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Serialize, Deserialize)]
#[serde(remote = "StoredBatch")]
struct Fields {
    base_offset: Offset,
    last_offset_delta: Option<u32>,
    term: Term,
    append_time: TimestampMs,
    #[serde(with = "header")]
    header: BatchHeader,
    #[serde(with = "as_text")]
    body: Bytes,
}

#[derive(Serialize, Deserialize)]
struct Item(#[serde(with = "Fields")] StoredBatch);

pub fn serialize<S: Serializer>(batches: &[StoredBatch], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(batches.iter().cloned().map(Item))
}

pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<StoredBatch>, D::Error> {
    Ok(Vec::<Item>::deserialize(from)?.into_iter().map(|item| item.0).collect())
}

/// A header, in its stored encoding.
pub mod header {
    use super::as_text;
    use flotilla_types::BatchHeader;
    use serde::{Deserializer, Serializer, de::Error};

    pub fn serialize<S: Serializer>(header: &BatchHeader, to: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::with_capacity(BatchHeader::ENCODED_LEN);
        header.encode(&mut bytes);
        as_text::serialize(&bytes.into(), to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<BatchHeader, D::Error> {
        BatchHeader::decode(&as_text::deserialize(from)?)
            .ok_or_else(|| D::Error::custom("invalid batch header"))
    }
}
