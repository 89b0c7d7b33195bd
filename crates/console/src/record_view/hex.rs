//! Bytes in hexadecimal.

const LINE_BYTES: usize = 16;

/// `00 ff 10`.
pub(super) fn pairs(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ")
}

/// Lines with the position, the bytes and their ASCII characters.
pub(super) fn dump(bytes: &[u8]) -> String {
    let mut dump = String::new();
    for (index, line) in bytes.chunks(LINE_BYTES).enumerate() {
        dump.push_str(&format!(
            "{:06x}  {:width$} ",
            index * LINE_BYTES,
            pairs(line),
            width = 3 * LINE_BYTES
        ));
        dump.extend(
            line.iter().map(|&byte| if matches!(byte, b' '..=b'~') { char::from(byte) } else { '.' }),
        );
        dump.push('\n');
    }
    dump
}
