//! The binary primitives that Protobuf, Avro and the wire prefix share.

use crate::error::ValueError;

/// The bytes that have not been read yet.
#[derive(Clone, Copy)]
pub(crate) struct Cursor<'a>(pub &'a [u8]);

impl<'a> Cursor<'a> {
    #[inline]
    pub fn take(&mut self, length: u64) -> Result<&'a [u8], ValueError> {
        let parts = usize::try_from(length).ok().and_then(|length| self.0.split_at_checked(length));
        let (taken, rest) = parts.ok_or_else(truncated)?;
        self.0 = rest;
        Ok(taken)
    }

    #[inline]
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], ValueError> {
        let (taken, rest) = self.0.split_first_chunk().ok_or_else(truncated)?;
        self.0 = rest;
        Ok(*taken)
    }

    #[inline]
    pub fn varint(&mut self) -> Result<u64, ValueError> {
        let (mut value, mut shift) = (0, 0);
        loop {
            let [byte] = self.array()?;
            if shift == 63 && byte > 1 {
                return Err(ValueError::new("varint exceeds 64 bits"));
            }
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
            shift += 7;
        }
    }

    #[inline]
    pub fn zigzag(&mut self) -> Result<i64, ValueError> {
        self.varint().map(|value| (value >> 1) as i64 ^ -((value & 1) as i64))
    }
}

pub(crate) fn put_zigzag(value: i64, out: &mut Vec<u8>) {
    prost::encoding::encode_varint(((value << 1) ^ (value >> 63)) as u64, out);
}

#[inline]
pub(crate) fn check_utf8(bytes: &[u8]) -> Result<(), ValueError> {
    if bytes.is_ascii() || str::from_utf8(bytes).is_ok() {
        return Ok(());
    }
    Err(ValueError::new("string is not valid UTF-8"))
}

#[cold]
fn truncated() -> ValueError {
    ValueError::new("unexpected end of data")
}
