//! User-supplied text: decoding it as editors, shells and spreadsheets save it, and quoting it in messages.

/// Characters that word processors and web pages substitute for ASCII quotes and spaces.
const LOOKALIKES: [char; 8] =
    ['\u{201c}', '\u{201d}', '\u{201e}', '\u{2018}', '\u{2019}', '\u{a0}', '\u{200b}', '\u{3000}'];

/// Whether a character can control a terminal, break a line or reorder the text around it.
pub fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Keeps at most `max_bytes` of a message that quotes input. It omits the middle, because a message starts with the
/// location and ends with the remedy.
pub fn abbreviate(message: &str, max_bytes: usize) -> String {
    if message.len() <= max_bytes {
        return message.to_owned();
    }
    let head = message.floor_char_boundary(max_bytes / 2);
    let tail = message.ceil_char_boundary(message.len() - max_bytes / 2);
    format!("{}[{} bytes omitted]{}", &message[..head], tail - head, &message[tail..])
}

/// A suffix for a syntax error if `line` contains a typographic quote or space. Empty otherwise.
pub fn lookalike_hint(line: &str) -> String {
    line.chars().find(|c| LOOKALIKES.contains(c)).map_or_else(String::new, |c| {
        format!("; the line contains {c:?} (U+{:04X}), use an ASCII quote or space instead", u32::from(c))
    })
}

/// Decodes a text file: UTF-8 with or without a byte order mark, or UTF-16 with one, as PowerShell's `>`
/// writes it. CRLF and CR line endings become LF. An error includes the line number and how to convert the file.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let Some(at) = text.find(|c: char| c == '\0' || (is_malformed && c == char::REPLACEMENT_CHARACTER))
    else {
        return Ok(text);
    };
    let line = 1 + text[..at].matches('\n').count();
    Err(format!(
        "line {line} is not {} text; save the file as UTF-8, or as UTF-16 with a byte order mark, or convert it with iconv",
        encoding.name()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With a byte order mark.
    fn utf16_file(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(bytes).collect()
    }

    #[test]
    fn the_same_text_is_read_from_each_encoding() {
        let text = "rack = \"Zürich 🚢\"\r\na\rb\n";
        let marked = [&b"\xef\xbb\xbf"[..], text.as_bytes()].concat();
        let files = [
            text.as_bytes().to_vec(),
            marked,
            utf16_file(text, u16::to_le_bytes),
            utf16_file(text, u16::to_be_bytes),
        ];
        for file in files {
            assert_eq!(decode(&file).as_deref(), Ok("rack = \"Zürich 🚢\"\na\nb\n"), "{file:02x?}");
        }
        for empty in [&b""[..], b"\xef\xbb\xbf", b"\xff\xfe"] {
            assert_eq!(decode(empty).as_deref(), Ok(""));
        }
    }

    #[test]
    fn a_long_message_keeps_its_start_and_end() {
        assert_eq!(abbreviate("aéééb", 8), "aéééb");
        assert_eq!(abbreviate("aéééb", 4), "a[6 bytes omitted]b");
    }

    #[test]
    fn what_is_no_text_is_refused_with_its_line_and_what_to_do() {
        let cases: [(&[u8], &str); 7] = [
            (b"a\nb\rZ\xfcrich\n", "line 3 is not UTF-8 text; save the file as UTF-8"),
            (b"\xef\xbb\xbf\xe2\x82", "line 1 is not UTF-8 text"),
            (b"\xff\xfea\0\n\0b", "line 2 is not UTF-16LE text"),
            (b"\xff\xfea\0\n\0\x00\xd8b\0", "line 2 is not UTF-16LE text"),
            (b"a\0b\0", "line 1 is not UTF-8 text"),
            (b"\0a\0b", "line 1 is not UTF-8 text"),
            (b"\xff\xfe\0\0a\0\0\0", "line 1 is not UTF-16LE text"),
        ];
        for (bytes, why) in cases {
            let error = decode(bytes).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }
}
