//! Bytes as text: hex, base64, and strings with escapes.

pub use flotilla_export::{base64, escape, from_base64};

/// Lowercase hex.
pub fn hex(bytes: &[u8], out: &mut Vec<u8>) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    for byte in bytes {
        out.push(DIGITS[usize::from(byte >> 4)]);
        out.push(DIGITS[usize::from(byte & 15)]);
    }
}

/// Reads hex of either case.
pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks::<2>() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    pairs.iter().map(|[high, low]| Some((digit(*high)? << 4 | digit(*low)?) as u8)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_come_back_from_text() {
        for bytes in [&b""[..], b"f", b"foobar", &[0, 0xff, 0x10]] {
            let mut text = Vec::new();
            hex(bytes, &mut text);
            assert_eq!(from_hex(std::str::from_utf8(&text).unwrap()).unwrap(), bytes);
            assert_eq!(from_base64(&base64(bytes)).unwrap(), bytes);
        }
        assert_eq!((from_hex("0A").unwrap(), base64(b"fo")), (vec![10], "Zm8=".to_owned()));
        assert!(from_hex("0").is_none() && from_hex("xy").is_none() && from_base64("?").is_none());
    }

    #[test]
    fn escapes_are_bytes() {
        assert_eq!(escape("\\x41b"), Some((b'A', "b")));
        assert_eq!(escape("\\q"), None);
        assert_eq!(escape("\\xé"), None);
    }
}
