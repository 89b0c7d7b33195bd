//! Line endings in formats whose fields are arbitrary bytes, where a CR may be data.

/// The first line determines whether the input uses CRLF. Any other CR is kept.
#[derive(Debug)]
pub(super) struct LineEndings {
    is_raw: bool,
    /// `None` before the first line ending.
    pub is_crlf: Option<bool>,
    /// A warning about the last CR that was kept.
    pub warning: Option<&'static str>,
}

const BARE_CR: &str = "a CR without LF does not end a line and is kept in the record; convert CR line endings with \
                       `tr '\\r' '\\n'`, or pass --raw to suppress this warning";
const MIXED: &str = "the line endings are mixed, so a CR is kept at the end of the record; remove it with \
                     `tr -d '\\r'`, or pass --raw to suppress this warning";

impl LineEndings {
    pub fn new(is_raw: bool) -> Self {
        Self { is_raw, is_crlf: None, warning: None }
    }

    /// The length of `line` without the CR of a CRLF. `line` excludes its LF.
    pub fn content_len(&mut self, line: &[u8], has_lf: bool) -> usize {
        if self.is_raw {
            return line.len();
        }
        let ends_in_cr = line.ends_with(b"\r");
        let is_crlf =
            if has_lf { *self.is_crlf.get_or_insert(ends_in_cr) } else { self.is_crlf == Some(true) };
        let len = line.len() - usize::from(ends_in_cr && is_crlf);
        if let Some(at) = memchr::memchr(b'\r', &line[..len]) {
            self.warning = Some(if has_lf && at + 1 == len { MIXED } else { BARE_CR });
        }
        len
    }
}
