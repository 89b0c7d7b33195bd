//! Finds the end of the next record. A search resumes where it stopped, so the total work is linear in the input.

use super::format::Field;
use memchr::{memchr, memchr2, memchr3, memmem};

/// The extent of the record at the start of the buffer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Frame {
    /// Length without the terminator.
    pub len: usize,
    /// Length of the terminator, which may be missing at the end of the input.
    pub terminator: usize,
}

/// The state of a search. Each method returns `None` if it needs more input; `last` means that there is no more.
#[derive(Debug, Default)]
pub(super) struct Scanner {
    /// Where the search resumes.
    position: usize,
    /// Whether `position` is inside a quoted CSV cell.
    is_quoted: bool,
    /// The position after the last closing quote of the CSV row, or 0.
    quote_end: usize,
    /// The start of the current field of a format string.
    field_start: usize,
    /// Where each field ends, as far as its delimiter was found.
    pub field_ends: Vec<usize>,
    /// Total number of bytes searched.
    #[cfg(test)]
    pub scanned: usize,
}

impl Scanner {
    /// Prepares for the next record.
    pub fn reset(&mut self) {
        (self.position, self.is_quoted, self.quote_end, self.field_start) = (0, false, 0, 0);
        self.field_ends.clear();
    }

    pub fn is_quoted(&self) -> bool {
        self.is_quoted
    }

    /// A line that ends in LF.
    pub fn line(&mut self, buffer: &[u8], last: bool) -> Option<Frame> {
        match self.search(buffer, |rest| memchr(b'\n', rest)) {
            Some(len) => Some(Frame { len, terminator: 1 }),
            None => self.unterminated(buffer, last),
        }
    }

    /// A line that ends in LF, CRLF or CR. A CR inside an object is whitespace.
    pub fn json_line(&mut self, buffer: &[u8], last: bool) -> Option<Frame> {
        while let Some(at) = self.search(buffer, |rest| memchr2(b'\n', b'\r', rest)) {
            let frame = self.line_ending(buffer, at, last)?;
            let follows_object =
                || matches!(buffer[..at].iter().rfind(|byte| !b" \t".contains(byte)), None | Some(b'}'));
            let continues = matches!(buffer.get(at + 1), Some(b',' | b'}' | b']'));
            if buffer[at + frame.terminator - 1] == b'\n' || (follows_object() && !continues) {
                return Some(frame);
            }
            self.position = at + 1;
        }
        self.unterminated(buffer, last)
    }

    /// A row that ends in LF, CRLF or CR outside quotes.
    pub fn csv_row(&mut self, buffer: &[u8], separators: &[u8], last: bool) -> Option<Frame> {
        loop {
            let found = match self.is_quoted {
                true => self.search(buffer, |rest| memchr(b'"', rest)),
                false => self.search(buffer, |rest| memchr3(b'"', b'\n', b'\r', rest)),
            };
            let Some(at) = found else { return self.unterminated(buffer, last) };
            if buffer[at] != b'"' {
                return self.line_ending(buffer, at, last);
            }
            self.position = at + 1;
            if std::mem::take(&mut self.is_quoted) {
                self.quote_end = at + 1;
            } else {
                // A doubled quote reopens the cell. In the middle of an unquoted cell, a quote is ordinary text.
                self.is_quoted = at == self.quote_end || separators.contains(&buffer[at - 1]);
            }
        }
    }

    /// A record of a format string. If it lacks a delimiter, [`Self::field_ends`] is shorter than `fields`.
    pub fn fields(&mut self, buffer: &[u8], fields: &[Field], last: bool) -> Option<Frame> {
        let terminator = &fields.last()?.end;
        loop {
            let delimiter = &fields[self.field_ends.len()].end;
            let is_last_field = self.field_ends.len() + 1 == fields.len();
            let end = self.search(buffer, |rest| find(rest, terminator));
            // A delimiter may overlap the terminator, but must not start after it.
            let window = &buffer[..end.map_or(buffer.len(), |end| buffer.len().min(end + delimiter.len()))];
            if !is_last_field && let Some(at) = self.search(window, |rest| find(rest, delimiter)) {
                self.field_ends.push(at);
                self.field_start = at + delimiter.len();
                self.position = self.field_start;
                continue;
            }
            // The buffer may end in the middle of either one.
            let overlap = delimiter.len().max(terminator.len()) - 1;
            self.position = buffer.len().saturating_sub(overlap).max(self.field_start);
            let frame = match end {
                Some(len)
                    if last || !(self.position..=len).any(|at| delimiter.starts_with(&buffer[at..])) =>
                {
                    Frame { len, terminator: terminator.len() }
                }
                None if last => Frame { len: buffer.len(), terminator: 0 },
                _ => return None,
            };
            if is_last_field {
                self.field_ends.push(frame.len);
            }
            return Some(frame);
        }
    }

    fn search(&mut self, buffer: &[u8], find: impl Fn(&[u8]) -> Option<usize>) -> Option<usize> {
        let found = find(&buffer[self.position..]).map(|offset| self.position + offset);
        #[cfg(test)]
        {
            self.scanned += found.map_or(buffer.len(), |at| at + 1) - self.position;
        }
        found
    }

    /// The frame that ends with the CR or LF at `len`.
    fn line_ending(&mut self, buffer: &[u8], len: usize, last: bool) -> Option<Frame> {
        self.position = len;
        match buffer[len..] {
            [b'\r'] if !last => None,
            [b'\r', b'\n', ..] => Some(Frame { len, terminator: 2 }),
            _ => Some(Frame { len, terminator: 1 }),
        }
    }

    fn unterminated(&mut self, buffer: &[u8], last: bool) -> Option<Frame> {
        self.position = buffer.len();
        last.then_some(Frame { len: buffer.len(), terminator: 0 })
    }
}

fn find(bytes: &[u8], delimiter: &[u8]) -> Option<usize> {
    match delimiter {
        [byte] => memchr(*byte, bytes),
        _ => memmem::find(bytes, delimiter),
    }
}
