//! Line endings in formats whose fields are arbitrary bytes, where a CR may be data.

/// The first line determines whether the input uses CRLF. Any other CR is ambiguous, and is refused.
#[derive(Debug)]
pub(super) struct LineEndings {
    is_raw: bool,
    /// `None` before the first line ending.
    pub is_crlf: Option<bool>,
}

const BARE_CR: &str = "a CR without LF does not end a line; convert CR line endings with `tr '\\r' '\\n'`";
const MIXED: &str = "the line ends in CRLF, but the first line in LF; remove each CR with `tr -d '\\r'`";

impl LineEndings {
    pub fn new(is_raw: bool) -> Self {
        Self { is_raw, is_crlf: None }
    }

    /// The length of `line` without the CR of a CRLF. `line` excludes its LF.
    pub fn content_len(&mut self, line: &[u8], has_lf: bool) -> Result<usize, String> {
        if self.is_raw {
            return Ok(line.len());
        }
        let ends_in_cr = line.ends_with(b"\r");
        let is_crlf =
            if has_lf { *self.is_crlf.get_or_insert(ends_in_cr) } else { self.is_crlf == Some(true) };
        let len = line.len() - usize::from(ends_in_cr && is_crlf);
        let Some(at) = memchr::memchr(b'\r', &line[..len]) else { return Ok(len) };
        let cause = if has_lf && at + 1 == len { MIXED } else { BARE_CR };
        Err(format!("{cause}, or keep it in the record with `flotilla produce --raw`"))
    }
}
