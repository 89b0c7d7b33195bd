//! Reads the fields of a record, and rejects encodings that Protobuf libraries cannot decode.
//!
//! Consumers decode a whole batch at once, so one such record would stop them at its batch.

use super::parts::{HEADER_KEY, HEADER_VALUE};
use super::{Cursor, MESSAGE_ID_FIELD, Value, WalkError, field};

const VARINT32_MAX_BYTES: usize = 5;
const VARINT64_MAX_BYTES: usize = 10;
const WRONG_WIRE_TYPE: &str = "a field with the wrong wire type";

/// A valid field of a record.
pub(super) enum Field<'a> {
    OffsetDelta,
    TimestampDelta(i64),
    Key(&'a [u8]),
    Header(&'a str, &'a [u8]),
    MessageId(&'a [u8]),
    DeliverAt(i64),
    ExpireAt(i64),
    /// The number of the field of a time, and the milliseconds until that time.
    Duration(u64, i64),
    /// The value, or an unknown field.
    Other,
}

impl<'a> Cursor<'a> {
    /// The next field of a record.
    #[expect(clippy::inline_always, reason = "runs for each field of each produced record")]
    #[inline(always)]
    pub(super) fn record_field(&mut self) -> Result<Option<Field<'a>>, WalkError> {
        let Some(next) = self.strict_field()? else { return Ok(None) };
        Ok(Some(match next {
            (field::OFFSET_DELTA, Value::Number(_)) => Field::OffsetDelta,
            (field::TIMESTAMP_DELTA, Value::Number(delta)) => Field::TimestampDelta(delta as i64),
            (field::KEY, Value::Bytes(key)) => Field::Key(key),
            (field::HEADER, Value::Bytes(header)) => {
                let (key, value) = self.nested(header).header()?;
                Field::Header(key, value)
            }
            (MESSAGE_ID_FIELD, Value::Bytes(id)) => {
                self.text(id, "a message ID that is not UTF-8")?;
                Field::MessageId(id)
            }
            (field::DELIVER_AT_MS, Value::Number(at)) => Field::DeliverAt(at as i64),
            (field::EXPIRE_AT_MS, Value::Number(at)) => Field::ExpireAt(at as i64),
            (field::DELAY_MS, Value::Number(ms)) => Field::Duration(field::DELIVER_AT_MS, ms as i64),
            (field::EXPIRE_AFTER_MS, Value::Number(ms)) => Field::Duration(field::EXPIRE_AT_MS, ms as i64),
            (field::VALUE, Value::Bytes(_)) => Field::Other,
            (field::OFFSET_DELTA..=field::EXPIRE_AFTER_MS, _) => return Err(self.malformed(WRONG_WIRE_TYPE)),
            _ => Field::Other,
        }))
    }

    /// Reads the remaining bytes as a header's key and value.
    pub(super) fn header(mut self) -> Result<(&'a str, &'a [u8]), WalkError> {
        let (mut key, mut value): (&str, &[u8]) = ("", &[]);
        while let Some(next) = self.strict_field()? {
            match next {
                (HEADER_KEY, Value::Bytes(bytes)) => {
                    key = self.text(bytes, "a header key that is not UTF-8")?;
                }
                (HEADER_VALUE, Value::Bytes(bytes)) => value = bytes,
                (HEADER_KEY | HEADER_VALUE, _) => return Err(self.malformed(WRONG_WIRE_TYPE)),
                _ => {}
            }
        }
        Ok((key, value))
    }

    /// A cursor over `content`, which the last field contained. Its errors have positions in the outer message.
    pub(super) fn nested(&self, content: &[u8]) -> Self {
        Self { bytes: &self.bytes[..self.at], at: self.at - content.len() }
    }

    /// Like [`Cursor::field`], but a tag or length must fit in 32 bits, and a number in 64.
    #[expect(clippy::inline_always, reason = "runs for each field of each produced record")]
    #[inline(always)]
    pub(super) fn strict_field(&mut self) -> Result<Option<(u64, Value<'a>)>, WalkError> {
        let start = self.at;
        let next = self.field()?;
        let content_len = if let Some((_, Value::Bytes(content))) = next { content.len() } else { 0 };
        if self.at - start - content_len > VARINT32_MAX_BYTES {
            Self { bytes: self.bytes, at: start }.check_varints()?;
        }
        Ok(next)
    }

    fn check_varints(mut self) -> Result<(), WalkError> {
        let start = self.at;
        let tag = self.varint()?;
        if self.at - start > VARINT32_MAX_BYTES || u32::try_from(tag).is_err() {
            return Err(self.malformed("a tag of more than 32 bits"));
        }
        let rest = &self.bytes[self.at..];
        let len = rest.iter().take(VARINT64_MAX_BYTES).take_while(|byte| **byte >= 0x80).count() + 1;
        match tag & 7 {
            0 if len == VARINT64_MAX_BYTES && rest[len - 1] > 1 => {
                Err(self.malformed("a number of more than 64 bits"))
            }
            2 if len > VARINT32_MAX_BYTES => Err(self.malformed("a length of more than 32 bits")),
            _ => Ok(()),
        }
    }

    fn text(&self, content: &'a [u8], why: &'static str) -> Result<&'a str, WalkError> {
        std::str::from_utf8(content).map_err(|_| self.nested(content).malformed(why))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Parts, RECORDS_FIELD, add_bytes, add_number, walk};

    fn wrap(number: u64, content: &[u8]) -> Vec<u8> {
        let mut message = Vec::new();
        add_bytes(&mut message, number, content);
        message
    }

    fn reason(error: WalkError) -> &'static str {
        match error {
            WalkError::Malformed { why, .. } => why,
            other => panic!("{other}"),
        }
    }

    /// A queue copies each record that it can read into a dead letter, so it must agree with the check on append.
    fn rejection(record: &[u8]) -> Option<&'static str> {
        let on_append = walk(&wrap(RECORDS_FIELD, record), 1, &mut |_, _: &[u8]| ()).err().map(reason);
        assert_eq!(Parts::read(record).err().map(reason), on_append, "{record:x?}");
        on_append
    }

    #[test]
    fn strings_must_be_utf8() {
        let cases = [
            (wrap(field::HEADER, &wrap(HEADER_KEY, b"gr\xfcn")), Some("a header key that is not UTF-8")),
            (wrap(field::HEADER, &wrap(HEADER_KEY, "grün".as_bytes())), None),
            (wrap(field::HEADER, &wrap(HEADER_VALUE, b"gr\xfcn")), None),
            (wrap(MESSAGE_ID_FIELD, b"gr\xfcn"), Some("a message ID that is not UTF-8")),
            (wrap(MESSAGE_ID_FIELD, "grün".as_bytes()), None),
            (wrap(field::KEY, b"gr\xfcn"), None),
            (wrap(field::VALUE, b"gr\xfcn"), None),
        ];
        for (record, expected) in cases {
            assert_eq!(rejection(&record), expected, "{record:x?}");
        }
    }

    #[test]
    fn known_fields_must_have_their_wire_type() {
        let numeric = [
            field::OFFSET_DELTA,
            field::TIMESTAMP_DELTA,
            field::DELIVER_AT_MS,
            field::EXPIRE_AT_MS,
            field::DELAY_MS,
            field::EXPIRE_AFTER_MS,
        ];
        for number in 1..=11u8 {
            for (wire_type, len) in [(0, 1), (1, 8), (2, 1), (5, 4)] {
                let encoded = [vec![(number << 3) | wire_type], vec![0; len]].concat();
                let in_header = (number <= 2 && wire_type != 2).then_some(WRONG_WIRE_TYPE);
                assert_eq!(rejection(&wrap(field::HEADER, &encoded)), in_header, "{encoded:x?}");
                let declared = if numeric.contains(&u64::from(number)) { 0 } else { 2 };
                // A well-formed offset delta has its own error.
                if (number, wire_type) != (1, 0) {
                    let in_record = (number <= 10 && wire_type != declared).then_some(WRONG_WIRE_TYPE);
                    assert_eq!(rejection(&encoded), in_record, "{encoded:x?}");
                }
            }
        }
    }

    #[test]
    fn varints_are_limited_in_bodies_records_and_headers() {
        let mut largest = Vec::new();
        add_number(&mut largest, (1 << 29) - 1, -1);
        let cases: [(&[u8], _); 7] = [
            (&largest, None),
            (b"\x5a\x80\x80\x80\x80\x00", None),
            (b"\x5a\x80\x80\x80\x80\x80\x00", Some("a length of more than 32 bits")),
            (b"\x80\x80\x80\x80\x10\x00", Some("a tag of more than 32 bits")),
            (b"\xc8\x80\x80\x80\x80\x00\x00", Some("a tag of more than 32 bits")),
            (b"\x58\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02", Some("a number of more than 64 bits")),
            (b"\x5a\x01", Some("truncated data")),
        ];
        for (encoded, expected) in cases {
            let in_body = walk(encoded, 0, &mut |_, _: &[u8]| ()).err().map(reason);
            let in_header = rejection(&wrap(field::HEADER, encoded));
            assert_eq!([in_body, rejection(encoded), in_header], [expected; 3], "{encoded:x?}");
        }
    }

    #[test]
    fn an_error_has_its_position_in_the_body() {
        let invalid = wrap(field::HEADER, &wrap(HEADER_KEY, b"\xfc"));
        let body = [wrap(RECORDS_FIELD, &[]), wrap(RECORDS_FIELD, &invalid)].concat();
        let error = walk(&body, 2, &mut |_, _: &[u8]| ()).unwrap_err();
        assert!(matches!(error, WalkError::Malformed { at, .. } if body[at] == 0xfc), "{error}");
    }
}
