//! A lossless notation for bytes in form fields. Browsers rewrite line breaks and cannot submit invalid UTF-8.

use flotilla_types::escape::record_field;

/// Converts the line breaks of a submitted field to line feeds.
pub(super) fn normalize(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

pub(super) fn escape(bytes: &[u8], is_multiline: bool) -> String {
    let mut named = Vec::with_capacity(bytes.len());
    for &byte in bytes {
        match byte {
            b'\\' => named.extend(br"\\"),
            b'\r' => named.extend(br"\r"),
            b'\n' if !is_multiline => named.extend(br"\n"),
            _ => named.push(byte),
        }
    }
    let mut escaped = Vec::with_capacity(named.len());
    record_field(&named, is_multiline, &mut escaped);
    String::from_utf8_lossy(&escaped).into_owned()
}

pub(super) fn unescape(mut text: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::with_capacity(text.len());
    while let Some(at) = text.find('\\') {
        let (plain, escaped) = text.split_at(at);
        let (byte, rest) = flotilla_export::escape(escaped).ok_or_else(|| {
            let found: String = escaped.chars().take(2).collect();
            format!(r"invalid escape {found}, expected \\, \n, \r, \t or \xNN")
        })?;
        bytes.extend(plain.bytes().chain([byte]));
        text = rest;
    }
    bytes.extend(text.bytes());
    Ok(bytes)
}

/// One `name=value` per line.
pub(super) fn format_pairs<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> String {
    let lines = pairs.into_iter().map(|(name, value)| {
        format!("{}={}", escape(name.as_bytes(), false).replace('=', r"\x3d"), escape(value, false))
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Skips blank lines, and keeps the order and repeated names.
pub(super) fn parse_pairs(text: &str) -> Result<Vec<(String, Vec<u8>)>, String> {
    let lines = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
    lines.map(|(index, line)| parse_pair(line).map_err(|why| format!("line {}: {why}", index + 1))).collect()
}

fn parse_pair(line: &str) -> Result<(String, Vec<u8>), String> {
    let (name, value) = line.split_once('=').ok_or("expected name=value")?;
    Ok((String::from_utf8(unescape(name)?).map_err(|_| "the name is not valid UTF-8")?, unescape(value)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_bytes_survive_a_form() {
        let submit = |text: String| normalize(&normalize(&text).replace('\n', "\r\n"));
        let all: Vec<u8> = (0..=255).collect();
        for bytes in [all.as_slice(), b"", b" ", b"\n\r\r\n\n", br"\x41\", "注文\u{202e}=".as_bytes()] {
            assert_eq!(unescape(&submit(escape(bytes, true))).unwrap(), bytes);
            let pairs = [("a=\n", bytes), ("", bytes), ("", bytes)];
            let expected = pairs.map(|(name, value)| (name.to_owned(), value.to_vec()));
            assert_eq!(parse_pairs(&submit(format_pairs(pairs))).unwrap(), expected);
        }
    }
}
