//! The prefix that Confluent's serializers put before a record value.
//!
//! | Bytes | Content |
//! | --- | --- |
//! | 1 | 0 |
//! | 4 | schema id, big-endian |
//! | 1 or more | Protobuf only: the number of message indexes, then each index, as zigzag varints. `[0]` is written as a single 0 |
//!
//! To read a value, call [`split_id`], find the schema, and call [`Schema::split_codec`](crate::Schema::split_codec).
//! To write one, start with [`Codec::prefix`](crate::Codec::prefix).

use crate::cursor::{Cursor, put_zigzag};
use crate::error::ValueError;
use crate::limits::DEPTH_MAX;

const MAGIC: u8 = 0;

/// The schema id and the bytes after it, or `None` if the value does not start with the prefix.
pub fn split_id(value: &[u8]) -> Option<(i32, &[u8])> {
    let (id, rest) = value.strip_prefix(&[MAGIC])?.split_first_chunk()?;
    Some((i32::from_be_bytes(*id), rest))
}

pub(crate) fn split_indexes(bytes: &[u8]) -> Result<(Vec<u32>, &[u8]), ValueError> {
    let invalid = || ValueError::new("the schema id is not followed by valid Protobuf message indexes");
    let mut cursor = Cursor(bytes);
    let mut next = || u32::try_from(cursor.zigzag().ok()?).ok();
    let count = next().filter(|&count| count as usize <= DEPTH_MAX).ok_or_else(invalid)?;
    let indexes = (0..count).map(|_| next()).collect::<Option<_>>().ok_or_else(invalid)?;
    Ok((indexes, cursor.0))
}

pub(crate) fn prefix(id: i32, indexes: Option<&[u32]>) -> Vec<u8> {
    let mut out = vec![MAGIC];
    out.extend(id.to_be_bytes());
    match indexes {
        None => {}
        Some([0]) => out.push(0),
        Some(indexes) => {
            put_zigzag(indexes.len() as i64, &mut out);
            indexes.iter().for_each(|&index| put_zigzag(index.into(), &mut out));
        }
    }
    out
}
