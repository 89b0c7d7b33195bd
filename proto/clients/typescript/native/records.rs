//! Passes records to JavaScript in chunks, because creating its objects here would cost several times as much.
//!
//! `Chunk` in `src/records.ts` reads them. A record consists of these fields, in little-endian order. A string or a byte
//! string follows its length, an `i32` that is -1 for null.
//!
//! | Field | Type |
//! | --- | --- |
//! | topic, or null for that of the previous record | string |
//! | partition, offset, timestamp | `i32`, `u64`, `f64` |
//! | value, key | bytes |
//! | number of headers; then the name and the value of each | `i32`; string, bytes |
//! | message ID | string |
//! | schema ID, or -1 | `i32` |
//! | 1 if `NativeHandle::to_json` must convert the value, or else 0 | `u8` |

use flotilla_bindings::{Handle, Schemas};
use flotilla_client::ConsumedRecord;
use flotilla_client::types::{Offset, PartitionId, TopicName};
use napi::bindgen_prelude::{BufferSlice, Either};
use napi::{Env, Result};
use napi_derive::napi;
use std::collections::VecDeque;

/// A chunk ends with the record that reaches this size. A value that the application keeps retains its whole chunk.
const CHUNK_BYTES: usize = 32 << 10;

/// Iterates over the buffered records of a reader or a consumer.
#[napi]
pub struct Cursor {
    handle: Handle,
    /// The records of the last chunk that were not requested yet. They are from one partition.
    ahead: VecDeque<Offset>,
    partition: Option<(TopicName, PartitionId)>,
}

#[napi]
impl Cursor {
    pub(crate) fn new(handle: Handle) -> Self {
        Self { handle, ahead: VecDeque::new(), partition: None }
    }

    /// Requests one record. Returns true if it is the next one of the last chunk, or else a chunk that starts with it.
    /// After false, a poll is necessary.
    #[napi]
    pub fn advance<'env>(&mut self, env: &'env Env) -> Result<Either<bool, BufferSlice<'env>>> {
        let source = self.handle.object().as_source();
        let Some((source, record)) = source.and_then(|source| Some((source, source.try_next()?))) else {
            self.ahead.clear();
            return Ok(Either::A(false));
        };
        let is_same = |(topic, partition): &(_, _)| *partition == record.partition && *topic == record.topic;
        if self.ahead.pop_front() == Some(record.offset) && self.partition.as_ref().is_some_and(is_same) {
            return Ok(Either::A(true));
        }
        self.partition = Some((record.topic.clone(), record.partition));
        self.ahead.clear();
        let mut chunk = Vec::new();
        source.buffered(&mut |buffered| {
            let ahead = buffered.iter().inspect(|it| self.ahead.push_back(it.offset));
            chunk = encode(self.handle.schemas(), &mut std::iter::once(&record).chain(ahead));
        });
        BufferSlice::copy_from(env, chunk).map(Either::B)
    }
}

pub(crate) fn pack_all<'env, 'a>(
    env: &'env Env,
    schemas: &Schemas,
    records: impl Iterator<Item = &'a ConsumedRecord>,
) -> Result<Vec<BufferSlice<'env>>> {
    let (mut records, mut chunks) = (records.peekable(), Vec::new());
    while records.peek().is_some() {
        chunks.push(pack(env, schemas, &mut records)?);
    }
    Ok(chunks)
}

/// Takes the records of one chunk.
pub(crate) fn pack<'env>(
    env: &'env Env,
    schemas: &Schemas,
    records: &mut dyn Iterator<Item = &ConsumedRecord>,
) -> Result<BufferSlice<'env>> {
    BufferSlice::copy_from(env, encode(schemas, records))
}

fn encode(schemas: &Schemas, records: &mut dyn Iterator<Item = &ConsumedRecord>) -> Vec<u8> {
    let (mut chunk, mut topic) = (Vec::new(), None);
    while chunk.len() < CHUNK_BYTES
        && let Some(record) = records.next()
    {
        // Growing after a large value would copy it again.
        chunk.reserve(record.value.as_ref().map_or(0, |value| value.len()) + 1024);
        let is_new = topic.replace(&record.topic) != Some(&record.topic);
        put(&mut chunk, is_new.then(|| record.topic.as_str().as_bytes()));
        chunk.extend(record.partition.get().to_le_bytes());
        chunk.extend(record.offset.get().to_le_bytes());
        chunk.extend((record.timestamp as f64).to_le_bytes());
        put(&mut chunk, record.value.as_deref());
        put(&mut chunk, record.key.as_deref());
        chunk.extend((record.headers.len() as i32).to_le_bytes());
        for header in &record.headers {
            put(&mut chunk, Some(header.key.as_bytes()));
            put(&mut chunk, Some(&header.value));
        }
        put(&mut chunk, record.message_id.as_deref().map(str::as_bytes));
        chunk.extend(record.schema_id().unwrap_or(-1).to_le_bytes());
        chunk.push(schemas.applies_to(record).into());
    }
    chunk
}

fn put(chunk: &mut Vec<u8>, bytes: Option<&[u8]>) {
    chunk.extend(bytes.map_or(-1, |bytes| bytes.len() as i32).to_le_bytes());
    chunk.extend_from_slice(bytes.unwrap_or_default());
}
