//! The positions of one entry's batches: maps their base offsets to the log entry that holds them.
//!
//! The key has the base offset of the first batch. Version 1 is used if the only batch is the first of its entry:
//!
//! | bytes | field |
//! | --- | --- |
//! | 0 | version, 1 |
//! | 1 | flags: 1 has a producer, 2 transactional, 4 has a timestamp |
//! | 2–9 | log index |
//! | 10–13 | records |
//! | 14–17 | bytes of the body |
//! | 18–25 | append time |
//! | 26–33 | term |
//! | 34–49 | producer id and epoch, 0 if none |
//! | 50–57 | highest record timestamp so far; only with flag 4, from format 13 on |
//! | last 4 | CRC32C of the key and the preceding bytes |
//!
//! Version 2, from format 18 on, lists the batches that an entry appended. Their offsets are consecutive.
//!
//! | bytes | field |
//! | --- | --- |
//! | 1 | version, 2 |
//! | 8 + 8 | log index, term |
//! | per batch: 1 + 2 | flags as above, position in the entry |
//! | per batch: 4 + 4 + 8 | records, bytes of the body, append time |
//! | per batch: 16 | producer id and epoch; only with flag 1 |
//! | per batch: 8 | highest record timestamp so far; only with flag 4 |
//! | last 4 | CRC32C of the key and the preceding bytes |

use super::{Fields, checksum};
use flotilla_types::{IndexRow, LogIndex, Offset, ProducerEpoch, ProducerId, ShardId, Term};

const SINGLE: u8 = 1;
const ROUND: u8 = 2;
const LEN: usize = 49;
const LEN_WITH_TIMESTAMP: usize = LEN + 8;
const HAS_PRODUCER: u8 = 1;
const TRANSACTIONAL: u8 = 2;
const HAS_TIMESTAMP: u8 = 4;

/// Shard, base offset.
pub(crate) fn key(shard: ShardId, base: Offset) -> [u8; 12] {
    super::place(shard, base.get())
}

/// The key and the value for each entry that `rows` refer to.
pub(crate) fn encode(shard: ShardId, rows: &[IndexRow]) -> impl Iterator<Item = ([u8; 12], Vec<u8>)> {
    rows.chunk_by(is_next_in_entry).map(move |rows| {
        let key = key(shard, rows[0].base_offset);
        let value = match rows {
            [row] if row.position == 0 => checksum::add(&key, SINGLE, &encode_single(row)),
            _ => checksum::add(&key, ROUND, &encode_round(rows)),
        };
        (key, value)
    })
}

fn is_next_in_entry(row: &IndexRow, next: &IndexRow) -> bool {
    (row.log_index, row.term) == (next.log_index, next.term)
        && row.position < next.position
        && row.end_offset() == next.base_offset
}

fn flags(row: &IndexRow) -> u8 {
    (if row.producer.is_some() { HAS_PRODUCER } else { 0 })
        | if row.transactional { TRANSACTIONAL } else { 0 }
        | if row.max_timestamp.is_some() { HAS_TIMESTAMP } else { 0 }
}

fn encode_single(row: &IndexRow) -> Vec<u8> {
    let (producer, epoch) = row.producer.map_or((0, 0), |(id, epoch)| (id.get(), epoch.get()));
    let mut body = Vec::with_capacity(LEN_WITH_TIMESTAMP);
    body.push(flags(row));
    body.extend_from_slice(&row.log_index.get().to_le_bytes());
    body.extend_from_slice(&row.record_count.to_le_bytes());
    body.extend_from_slice(&row.body_bytes.to_le_bytes());
    body.extend_from_slice(&row.append_time.to_le_bytes());
    body.extend_from_slice(&row.term.get().to_le_bytes());
    body.extend_from_slice(&producer.to_le_bytes());
    body.extend_from_slice(&epoch.to_le_bytes());
    if let Some(timestamp) = row.max_timestamp {
        body.extend_from_slice(&timestamp.to_le_bytes());
    }
    body
}

fn encode_round(rows: &[IndexRow]) -> Vec<u8> {
    let mut body = Vec::with_capacity(16 + rows.len() * LEN);
    body.extend_from_slice(&rows[0].log_index.get().to_le_bytes());
    body.extend_from_slice(&rows[0].term.get().to_le_bytes());
    for row in rows {
        body.push(flags(row));
        body.extend_from_slice(&row.position.to_le_bytes());
        body.extend_from_slice(&row.record_count.to_le_bytes());
        body.extend_from_slice(&row.body_bytes.to_le_bytes());
        body.extend_from_slice(&row.append_time.to_le_bytes());
        if let Some((producer, epoch)) = row.producer {
            body.extend_from_slice(&producer.get().to_le_bytes());
            body.extend_from_slice(&epoch.get().to_le_bytes());
        }
        if let Some(timestamp) = row.max_timestamp {
            body.extend_from_slice(&timestamp.to_le_bytes());
        }
    }
    body
}

/// Adds the batches of a value to `rows`: at least one, unless the value is invalid.
pub(crate) fn decode(
    shard: ShardId,
    base: Offset,
    value: &[u8],
    rows: &mut Vec<IndexRow>,
) -> Result<(), String> {
    if value.first() == Some(&ROUND) {
        let body = checksum::verify(&key(shard, base), ROUND, value)?;
        return decode_round(base, Fields(body), rows).ok_or_else(|| "it has an invalid batch".to_owned());
    }
    let body = checksum::verify(&key(shard, base), SINGLE, value)?;
    let has_timestamp = body.first().is_some_and(|flags| flags & HAS_TIMESTAMP != 0);
    let expected = if has_timestamp { LEN_WITH_TIMESTAMP } else { LEN };
    if body.len() != expected {
        return Err(format!("its body has {} bytes and should have {expected}", body.len()));
    }
    rows.push(decode_single(base, Fields(body)).ok_or_else(|| "it has unknown flags".to_owned())?);
    Ok(())
}

fn decode_flags(fields: &mut Fields<'_>) -> Option<u8> {
    fields.u8().filter(|flags| *flags <= HAS_PRODUCER | TRANSACTIONAL | HAS_TIMESTAMP)
}

fn decode_producer(fields: &mut Fields<'_>) -> Option<(ProducerId, ProducerEpoch)> {
    Some((ProducerId(fields.u64()?), ProducerEpoch(fields.u64()?)))
}

fn decode_single(base_offset: Offset, mut fields: Fields<'_>) -> Option<IndexRow> {
    let flags = decode_flags(&mut fields)?;
    Some(IndexRow {
        base_offset,
        log_index: LogIndex(fields.u64()?),
        position: 0,
        record_count: fields.u32()?,
        body_bytes: fields.u32()?,
        append_time: fields.u64()? as i64,
        term: Term(fields.u64()?),
        producer: Some(decode_producer(&mut fields)?).filter(|_| flags & HAS_PRODUCER != 0),
        transactional: flags & TRANSACTIONAL != 0,
        max_timestamp: if flags & HAS_TIMESTAMP != 0 { Some(fields.u64()? as i64) } else { None },
    })
}

fn decode_round(mut base_offset: Offset, mut fields: Fields<'_>, rows: &mut Vec<IndexRow>) -> Option<()> {
    let (log_index, term) = (LogIndex(fields.u64()?), Term(fields.u64()?));
    loop {
        let flags = decode_flags(&mut fields)?;
        let row = IndexRow {
            base_offset,
            log_index,
            position: fields.u16()?,
            record_count: fields.u32()?,
            body_bytes: fields.u32()?,
            append_time: fields.u64()? as i64,
            term,
            producer: if flags & HAS_PRODUCER != 0 { Some(decode_producer(&mut fields)?) } else { None },
            transactional: flags & TRANSACTIONAL != 0,
            max_timestamp: if flags & HAS_TIMESTAMP != 0 { Some(fields.u64()? as i64) } else { None },
        };
        rows.push(row);
        if fields.0.is_empty() {
            return Some(());
        }
        base_offset = Offset(base_offset.get().checked_add(row.record_count.into())?);
    }
}
