//! Bytes as text: hex, base64, and strings with escapes.

use ::base64::Engine;
use ::base64::engine::general_purpose::STANDARD;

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

/// Base64 of RFC 4648, with padding.
pub fn base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Reads base64.
pub fn from_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

/// Reads `\n`, `\t`, `\r`, `\0`, `\\`, `\xNN` at the start of `text`; gives the byte and the rest.
pub fn escape(text: &str) -> Option<(u8, &str)> {
    let rest = text.strip_prefix('\\')?;
    let letter = rest.chars().next()?;
    let byte = match letter {
        'n' => b'\n',
        't' => b'\t',
        'r' => b'\r',
        '0' => 0,
        '\\' => b'\\',
        'x' => {
            let digits = rest.get(1..3)?;
            return Some((u8::from_str_radix(digits, 16).ok()?, &rest[3..]));
        }
        _ => return None,
    };
    Some((byte, &rest[1..]))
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
