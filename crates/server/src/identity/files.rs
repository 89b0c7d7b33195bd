//! Small text files that the server keeps in the data directory.

use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

/// The content of a file; `None` if it does not exist.
pub(crate) fn read(path: &Path) -> Result<Option<String>, String> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}

/// Replaces a file durably. After a power cut it has either the old or the new content.
pub(crate) fn write(path: &Path, text: &str) -> Result<(), String> {
    write_with(path, |_| Ok(text.to_owned()))
}

/// As [`write()`], for content that depends on the new file itself.
pub(crate) fn write_with(path: &Path, text: impl FnOnce(&File) -> io::Result<String>) -> Result<(), String> {
    let replace = || -> io::Result<()> {
        let fresh = path.with_extension("new");
        let mut file = File::create(&fresh)?;
        let text = text(&file)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        std::fs::rename(&fresh, path)?;
        path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
    };
    replace().map_err(|error| format!("cannot write {}: {error}", path.display()))
}
