//! Reads user-supplied files into memory, each with a size limit.

use crate::bytesize::ByteSize;
use crate::text;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A kind of file and its size limit.
#[derive(Clone, Copy, Debug)]
pub struct FileKind {
    /// Maximum size.
    pub max_bytes: usize,
    /// The expected content, for error messages.
    content: &'static str,
}

impl FileKind {
    /// A node's configuration file, or the CLI's profiles.
    pub const CONFIG: Self = Self { max_bytes: 1 << 20, content: "a TOML configuration file" };
    /// Tokens. The limit is the highest value of a node's `limits.header_list_bytes`.
    pub const TOKEN: Self = Self { max_bytes: 1 << 20, content: "a token file" };
    /// The keys of an OpenID provider.
    pub const KEY_SET: Self = Self { max_bytes: 1 << 20, content: "a JSON Web Key Set" };
    /// Certificates or a private key. The limit is far above the size of a bundle of all public CAs.
    pub const PEM: Self = Self { max_bytes: 16 << 20, content: "a PEM file" };
    /// The offsets of a consumer group.
    pub const OFFSETS: Self = Self { max_bytes: 32 << 20, content: "a list with one line per partition" };
    /// A schema. The parser has a lower limit, which applies after decoding to UTF-8.
    pub const SCHEMA: Self = Self { max_bytes: 1 << 20, content: "a schema" };
    /// Example values for a schema.
    pub const EXAMPLES: Self = Self { max_bytes: 8 << 20, content: "a JSON or JSON Lines file" };

    /// Reads a file. A pipe delivers its content only once, so later calls return a cached copy.
    pub fn read(self, path: &Path) -> io::Result<Vec<u8>> {
        let cached = pipe_id(path).and_then(|id| pipes().get(&id).cloned());
        cached.map_or_else(|| self.reload(path), Ok)
    }

    /// Like [`Self::read`], but waits for the next writer of a named pipe.
    pub fn reload(self, path: &Path) -> io::Result<Vec<u8>> {
        let bytes = self.read_from(File::open(path)?)?;
        let Some(id) = pipe_id(path) else { return Ok(bytes) };
        let mut pipes = pipes();
        let cached = pipes.entry(id).or_default();
        if !bytes.is_empty() {
            *cached = bytes;
        }
        Ok(cached.clone())
    }

    /// Reads and [decodes](text::decode) a text file.
    pub fn read_text(self, path: &Path) -> Result<String, String> {
        text::decode(&self.read(path).map_err(|error| error.to_string())?)
    }

    /// Reads a stream to its end. Fails with [`ErrorKind::FileTooLarge`] at the first byte beyond the limit.
    pub fn read_from(self, source: impl Read) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        if source.take(self.max_bytes as u64 + 1).read_to_end(&mut bytes)? <= self.max_bytes {
            return Ok(bytes);
        }
        let line = bytes[..self.max_bytes].split(|byte| *byte == b'\n').count();
        let limit = ByteSize(self.max_bytes as u64);
        let message =
            format!("exceeds the limit of {limit} at line {line}; check that it is {}", self.content);
        Err(io::Error::new(ErrorKind::FileTooLarge, message))
    }
}

/// Maximum number of characters in a TOML file that can start a table or a value.
const TOML_DELIMITERS_MAX: usize = 20_000;

/// Limits the memory needed to parse `text` as TOML, where two bytes can create a table of a kilobyte.
pub fn check_toml(text: &str) -> Result<(), String> {
    let Some((at, _)) = text.match_indices(['=', ',', '.', '[', '{']).nth(TOML_DELIMITERS_MAX) else {
        return Ok(());
    };
    let (line, content) = (text[..at].split('\n').count(), FileKind::CONFIG.content);
    Err(format!(
        "exceeds the limit of {TOML_DELIMITERS_MAX} delimiters (= , . [ {{) at line {line}; check that it is {content}"
    ))
}

/// The path and the inode. A path such as `/dev/fd/63` can be reused for another pipe.
type PipeId = (PathBuf, u64);

/// The last content of each pipe that was read.
fn pipes() -> MutexGuard<'static, BTreeMap<PipeId, Vec<u8>>> {
    static PIPES: Mutex<BTreeMap<PipeId, Vec<u8>>> = Mutex::new(BTreeMap::new());
    PIPES.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(unix)]
fn pipe_id(path: &Path) -> Option<PipeId> {
    use std::os::unix::fs::{FileTypeExt, MetadataExt};
    let metadata = path.metadata().ok()?;
    metadata.file_type().is_fifo().then(|| (path.to_owned(), metadata.ino()))
}

#[cfg(not(unix))]
fn pipe_id(_: &Path) -> Option<PipeId> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::os::fd::AsRawFd;

    #[test]
    fn reading_stops_at_the_first_byte_beyond_the_limit() {
        for (kind, mib) in [
            (FileKind::CONFIG, 1_u64),
            (FileKind::TOKEN, 1),
            (FileKind::KEY_SET, 1),
            (FileKind::PEM, 16),
            (FileKind::OFFSETS, 32),
        ] {
            let limit = mib << 20;
            assert_eq!(kind.read_from(io::repeat(0).take(limit)).unwrap().len() as u64, limit);
            let mut endless = b"a\nb\n".chain(io::repeat(0)).take(u64::MAX);
            let error = kind.read_from(&mut endless).unwrap_err().to_string();
            assert!(error.starts_with(&format!("exceeds the limit of {mib}MiB at line 3; check")), "{error}");
            assert_eq!(u64::MAX - endless.limit(), limit + 1);
        }
    }

    #[test]
    fn a_pipe_can_be_read_repeatedly() {
        for content in ["first", "second"] {
            let (reader, mut writer) = io::pipe().unwrap();
            writer.write_all(content.as_bytes()).unwrap();
            drop(writer);
            let path = PathBuf::from(format!("/dev/fd/{}", reader.as_raw_fd()));
            for read in [FileKind::read, FileKind::reload, FileKind::read] {
                assert_eq!(read(FileKind::TOKEN, &path).unwrap(), content.as_bytes());
            }
        }
    }
}
