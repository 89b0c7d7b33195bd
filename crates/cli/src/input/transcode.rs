//! Converts a stream of UTF-16, as PowerShell and spreadsheets write it, to UTF-8.

use bytes::{Buf, BytesMut};

#[derive(Debug)]
pub(super) struct Utf16 {
    unit: fn([u8; 2]) -> u16,
    /// Converted text that has not been parsed yet.
    pub text: BytesMut,
}

impl Utf16 {
    /// Returns a converter if `input` starts with a UTF-16 byte order mark.
    pub fn detect(input: &[u8]) -> Option<Self> {
        let unit: fn([u8; 2]) -> u16 = match input {
            [0xff, 0xfe, ..] => u16::from_le_bytes,
            [0xfe, 0xff, ..] => u16::from_be_bytes,
            _ => return None,
        };
        Some(Self { unit, text: BytesMut::new() })
    }

    /// Moves characters from `input` to [`Self::text`], up to the first incomplete or invalid one.
    pub fn convert(&mut self, input: &mut BytesMut) {
        let units = input.as_chunks::<2>().0.iter().copied().map(self.unit);
        let mut consumed = 0;
        for character in char::decode_utf16(units).map_while(Result::ok) {
            self.text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            consumed += 2 * character.len_utf16();
        }
        input.advance(consumed);
    }
}
