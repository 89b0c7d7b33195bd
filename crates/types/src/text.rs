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
    let text = to_utf8(bytes)?;
    Ok(if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n") } else { text })
}

fn to_utf8(bytes: &[u8]) -> Result<String, String> {
    match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err(convert("the file is UTF-32", "UTF-32")),
        [0xef, 0xbb, 0xbf, text @ ..] => utf8(text),
        [0xff, 0xfe, text @ ..] => utf16(text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => utf16(text, u16::from_be_bytes),
        // Latin letters in UTF-16 are valid UTF-8 with a zero beside each.
        [1..=0xff, 0, 1..=0xff, 0, ..] => {
            Err(convert("the file is UTF-16 without a byte order mark", "UTF-16LE"))
        }
        [0, 1..=0xff, 0, 1..=0xff, ..] => {
            Err(convert("the file is UTF-16 without a byte order mark", "UTF-16BE"))
        }
        _ => utf8(bytes),
    }
}

fn convert(what: &str, from: &str) -> String {
    format!("{what}; convert it: iconv -f {from} -t UTF-8")
}

fn utf8(bytes: &[u8]) -> Result<String, String> {
    let text = std::str::from_utf8(bytes).map_err(|error| {
        let (before, rest) = bytes.split_at(error.valid_up_to());
        let line = before.split(|byte| *byte == b'\n').count();
        let byte = rest.first().copied().unwrap_or_default();
        // Most often from an editor of an older Windows.
        convert(&format!("line {line} has the byte {byte:#04x}, which is not UTF-8"), "WINDOWS-1252")
    })?;
    Ok(text.to_owned())
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(bytes.len());
    let mut line = 1;
    for character in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        let character = character.map_err(|half| {
            format!(
                "line {line} has an unpaired UTF-16 surrogate ({:#06x}): the file is damaged",
                half.unpaired_surrogate()
            )
        })?;
        line += usize::from(character == '\n');
        text.push(character);
    }
    if rest.is_empty() {
        Ok(text)
    } else {
        Err(format!("line {line} ends in an incomplete character: the file is truncated"))
    }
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
            (
                b"a\nb\nZ\xfcrich\n",
                "line 3 has the byte 0xfc, which is not UTF-8; convert it: iconv -f WINDOWS-1252 -t UTF-8",
            ),
            (b"\xef\xbb\xbf\xe2\x82", "line 1 has the byte 0xe2"),
            (b"\xff\xfea\0\n\0b", "line 2 ends in an incomplete character"),
            (b"\xff\xfea\0\n\0\x00\xd8b\0", "line 2 has an unpaired UTF-16 surrogate (0xd800)"),
            (b"a\0b\0", "iconv -f UTF-16LE -t UTF-8"),
            (b"\0a\0b", "iconv -f UTF-16BE -t UTF-8"),
            (b"\xff\xfe\0\0a\0\0\0", "iconv -f UTF-32 -t UTF-8"),
        ];
        for (bytes, why) in cases {
            let error = decode(bytes).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }
}
