//! Small text files that the server keeps in the data directory.

use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;
use xxhash_rust::xxh3::xxh3_64;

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

/// Removes a file durably, if it exists.
pub(crate) fn remove(path: &Path) -> Result<(), String> {
    let removed = match std::fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        removed => removed,
    };
    removed
        .and_then(|()| path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all()))
        .map_err(|error| format!("cannot remove {}: {error}", path.display()))
}

/// Checks that files can be written in `data_dir`.
pub(crate) fn check_writable(data_dir: &Path) -> Result<(), String> {
    let test = data_dir.join("write-test.new");
    write(&test, "\n").and_then(|()| remove(&test))
}

/// The content of a file that [`write_checked`] wrote.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Checked<T> {
    Missing,
    Damaged,
    Valid(T),
}

/// As [`write()`], for a line of JSON that is preceded by its XXH3 checksum.
pub(crate) fn write_checked(path: &Path, value: &impl Serialize) -> Result<(), String> {
    let json = serde_json::to_string(value).expect("keys are strings or numbers") + "\n";
    write(path, &format!("{:016x} {json}", xxh3_64(json.as_bytes())))
}

pub(crate) fn read_checked<T: DeserializeOwned>(path: &Path) -> Result<Checked<T>, String> {
    let bytes = match std::fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Checked::Missing),
        Err(error) => return Err(format!("cannot read {}: {error}", path.display())),
    };
    let value = bytes
        .split_at_checked(17)
        .filter(|(checksum, json)| *checksum == format!("{:016x} ", xxh3_64(json)).as_bytes())
        .and_then(|(_, json)| serde_json::from_slice(json).ok());
    Ok(value.map_or(Checked::Damaged, Checked::Valid))
}
