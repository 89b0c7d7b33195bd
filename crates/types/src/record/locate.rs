//! Finds the offset and the byte range of each record in a body, and builds bodies with gaps.

use super::{Cursor, RECORDS_FIELD, Value, WalkError, add_bytes, add_number, field, without};
use crate::offset::{Offset, RecordOffsets, batch_end};
use std::ops::Range;

/// A record in an uncompressed body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Located {
    /// The record's offset.
    pub offset: Offset,
    /// The serialized record's position in the body.
    pub bytes: Range<usize>,
}

/// Returns the records of an uncompressed body in offset order. `last_offset_delta` is `None` for a batch
/// without gaps, whose records are then not parsed.
pub fn locate(
    body: &[u8],
    base_offset: Offset,
    last_offset_delta: Option<u32>,
) -> Result<Vec<Located>, WalkError> {
    let mut cursor = Cursor { bytes: body, at: 0 };
    let mut offsets = RecordOffsets::new(base_offset);
    let mut records = Vec::new();
    while let Some((number, value)) = cursor.field()? {
        let (RECORDS_FIELD, Value::Bytes(record)) = (number, value) else { continue };
        let delta = if last_offset_delta.is_some() { offset_delta(record)? } else { None };
        let offset = offsets.advance(delta).map_err(|_| cursor.malformed("an invalid offset_delta"))?;
        records.push(Located { offset, bytes: cursor.at - record.len()..cursor.at });
    }
    let end = batch_end(base_offset, records.len() as u32, last_offset_delta);
    if records.last().is_some_and(|last| last.offset.next() != end) {
        return Err(cursor.malformed("a last record that is not at the end of the batch"));
    }
    Ok(records)
}

/// Builds an uncompressed body from some `records` of the body `plain`. Each gets an `offset_delta`.
pub fn sparse_body(plain: &[u8], base_offset: Offset, records: &[&Located]) -> Result<Vec<u8>, WalkError> {
    let mut body = Vec::new();
    for located in records {
        let mut bytes = without(&plain[located.bytes.clone()], |number, _| number == field::OFFSET_DELTA)?;
        add_number(&mut bytes, field::OFFSET_DELTA, (located.offset.get() - base_offset.get()) as i64);
        add_bytes(&mut body, RECORDS_FIELD, &bytes);
    }
    Ok(body)
}

fn offset_delta(record: &[u8]) -> Result<Option<i64>, WalkError> {
    let mut cursor = Cursor { bytes: record, at: 0 };
    let mut delta = None;
    while let Some((number, value)) = cursor.field()? {
        if let (field::OFFSET_DELTA, Value::Number(value)) = (number, value) {
            delta = Some(value as i64);
        }
    }
    Ok(delta)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{add_bytes, add_number, places, walk};

    const BASE: Offset = Offset(10);

    fn body(deltas: &[Option<i64>]) -> Vec<u8> {
        let mut body = Vec::new();
        for delta in deltas {
            let mut record = Vec::new();
            add_bytes(&mut record, field::VALUE, b"value");
            if let Some(delta) = delta {
                add_number(&mut record, field::OFFSET_DELTA, *delta);
            }
            add_bytes(&mut body, RECORDS_FIELD, &record);
        }
        body
    }

    #[test]
    fn records_keep_their_offsets_and_producers_cannot_create_gaps() {
        let cases = [
            (vec![None, None, None], vec![10, 11, 12], 13),
            (vec![Some(0), Some(1)], vec![10, 11], 12),
            (vec![Some(2), Some(3)], vec![12, 13], 14),
            (vec![Some(0), Some(4), Some(9)], vec![10, 14, 19], 20),
            (vec![None, None, Some(7)], vec![10, 11, 17], 18),
        ];
        for (deltas, offsets, end) in cases {
            let (body, count) = (body(&deltas), deltas.len() as u32);
            let last = deltas.last().unwrap().map(|delta| delta as u32);
            let records = locate(&body, BASE, last).unwrap();
            assert_eq!(records.iter().map(|record| record.offset.get()).collect::<Vec<_>>(), offsets);
            assert_eq!(records.into_iter().map(|r| r.bytes).collect::<Vec<_>>(), places(&body).unwrap());
            assert_eq!(batch_end(BASE, count, last), Offset(end));
            let first = deltas.iter().position(Option::is_some);
            let rejected = first.map(|index| WalkError::OffsetDelta { index: index as u32 });
            assert_eq!(walk(&body, count, &mut |_, _: &[u8]| ()).err(), rejected);
        }
    }

    #[test]
    fn offsets_must_increase_up_to_the_end_of_the_batch() {
        let cases = [
            vec![Some(-1), Some(5)],
            vec![Some(5), Some(5)],
            vec![Some(6), Some(5)],
            vec![Some(3), None, Some(5)],
            vec![Some((1 << 32) + 5)],
            vec![Some(1), Some(4)],
        ];
        for deltas in cases {
            assert!(locate(&body(&deltas), BASE, Some(5)).is_err(), "{deltas:?}");
        }
    }
}
