//! Looks up one field of a serialized record, without allocating or validating the other fields.

use super::parts::{HEADER_KEY, HEADER_VALUE};
use super::{Cursor, RECORDS_FIELD, Value, WalkError, field};

/// The record's key.
pub fn find_key(record: &[u8]) -> Result<Option<&[u8]>, WalkError> {
    find_bytes(record, field::KEY)
}

/// The record's value, or `None` for a tombstone.
pub fn find_value(record: &[u8]) -> Result<Option<&[u8]>, WalkError> {
    find_bytes(record, field::VALUE)
}

/// The record's message ID, if it has one.
pub fn find_message_id(record: &[u8]) -> Result<Option<&[u8]>, WalkError> {
    find_bytes(record, super::MESSAGE_ID_FIELD)
}

fn find_bytes(record: &[u8], wanted: u64) -> Result<Option<&[u8]>, WalkError> {
    let mut cursor = Cursor { bytes: record, at: 0 };
    let mut found = None;
    while let Some(next) = cursor.field()? {
        if let (field, Value::Bytes(bytes)) = next
            && field == wanted
        {
            found = Some(bytes);
        }
    }
    Ok(found)
}

/// The value of the record's last header with this name.
pub fn find_header<'a>(record: &'a [u8], name: &str) -> Result<Option<&'a [u8]>, WalkError> {
    let mut cursor = Cursor { bytes: record, at: 0 };
    let mut found = None;
    while let Some(next) = cursor.field()? {
        let (field::HEADER, Value::Bytes(bytes)) = next else { continue };
        let mut header = Cursor { bytes, at: 0 };
        let (mut key, mut value): (&[u8], &[u8]) = (&[], &[]);
        while let Some(part) = header.field()? {
            match part {
                (HEADER_KEY, Value::Bytes(bytes)) => key = bytes,
                (HEADER_VALUE, Value::Bytes(bytes)) => value = bytes,
                _ => {}
            }
        }
        if key == name.as_bytes() {
            found = Some(value);
        }
    }
    Ok(found)
}

/// The value of a header that is the same in every record of an uncompressed body. Stops at the first record that differs.
pub fn find_shared_header<'a>(body: &'a [u8], name: &str) -> Result<Option<&'a [u8]>, WalkError> {
    let mut cursor = Cursor { bytes: body, at: 0 };
    let mut shared = None;
    while let Some(next) = cursor.field()? {
        let (RECORDS_FIELD, Value::Bytes(record)) = next else { continue };
        if find_header(record, name)?.is_none_or(|value| *shared.get_or_insert(value) != value) {
            return Ok(None);
        }
    }
    Ok(shared)
}
