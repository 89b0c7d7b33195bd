//! The files that mark a restored data directory.
//!
//! | file | content | while it exists |
//! | --- | --- | --- |
//! | `restoring` | the new cluster's id | no node starts on the directory, and a restore may delete its content |
//! | `restored` | the source's id | no node has started on the directory, and a restore of that source may update it |
//!
//! An update has a [`savepoint`] instead of `restoring`, so a node can always start on a directory that was once complete.

use crate::identity::files;
use flotilla_broker::store::aside::{RETIRED_PREFIX, Replaceable};
use flotilla_broker::store::{Expected, Identity, OpenMode, savepoint};
use flotilla_types::ClusterId;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

const FILE: &str = "restoring";
const SOURCE_FILE: &str = "restored";
/// The files that an empty directory may have.
const IGNORED: [&str; 8] =
    ["lock", "lost+found", FILE, "restoring.new", SOURCE_FILE, "restored.new", super::site::FILE, "site.new"];

/// Discards an interrupted update. Fails if the first restore is incomplete.
pub(in crate::node) fn prepare_start(data_dir: &Path) -> Result<(), String> {
    if data_dir.join(SOURCE_FILE).exists()
        && savepoint::roll_back(data_dir).map_err(|error| error.to_string())?
    {
        tracing::warn!("the last update of this standby was interrupted; starting from the previous restore");
    }
    check_finished(data_dir)
}

fn check_finished(data_dir: &Path) -> Result<(), String> {
    if !data_dir.join(FILE).exists() && !savepoint::is_pending(data_dir).unwrap_or(false) {
        return Ok(());
    }
    Err(format!(
        "{} has an incomplete restore; wait for `flotilla-server restore` or run it again, or delete the directory",
        data_dir.display()
    ))
}

/// Call this when the node has locked the directory, because a restore may have marked it since [`prepare_start`].
pub(in crate::node) fn end_standby(data_dir: &Path) -> Result<(), String> {
    check_finished(data_dir)?;
    if data_dir.join(SOURCE_FILE).exists() { files::remove(&data_dir.join(SOURCE_FILE)) } else { Ok(()) }
}

/// The source and the store of an earlier restore on which no node has started.
pub(super) fn earlier(data_dir: &Path) -> Option<(ClusterId, Identity)> {
    // Without this file, the creation of the store was interrupted.
    let store = Identity::read(data_dir).filter(|_| data_dir.join("identity").exists());
    read_id(&data_dir.join(SOURCE_FILE)).zip(store)
}

/// The cluster id of an interrupted restore.
pub(super) fn interrupted(data_dir: &Path) -> Option<ClusterId> {
    read_id(&data_dir.join(FILE))
}

fn read_id(path: &Path) -> Option<ClusterId> {
    files::read(path).ok()??.trim().parse().ok().map(ClusterId)
}

/// Also accepts an interrupted restore.
pub(super) fn check_empty(data_dir: &Path) -> Result<(), String> {
    match content(data_dir)?.first() {
        Some(found) if !data_dir.join(FILE).exists() => Err(format!(
            "{} is not empty ({} exists); a restore needs an empty data directory: stop the node and move its files away, or \
             pass another --data-dir",
            data_dir.display(),
            found.file_name().unwrap_or_default().display()
        )),
        _ => Ok(()),
    }
}

/// Deletes what an interrupted restore has written, and marks the directory.
pub(super) fn begin(expected: &Expected, source: ClusterId) -> Result<(), String> {
    let data_dir = &expected.path;
    let found = Identity::read(data_dir);
    let (cluster, node) =
        found.map_or((expected.cluster, expected.node), |found| (found.cluster, found.node));
    let _locked = Replaceable::lock(&Expected { cluster, node, ..expected.clone() })
        .map_err(|error| error.to_string())?;
    check_empty(data_dir)?;
    if !expected.has_only_own_files() {
        return Err(format!("{} has files that no restore has written; move them away", data_dir.display()));
    }
    for path in content(data_dir)? {
        let removed = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
        removed.map_err(|error| format!("cannot remove {}: {error}", path.display()))?;
    }
    files::write(&data_dir.join(FILE), &format!("{}\n", expected.cluster))?;
    files::write(&data_dir.join(SOURCE_FILE), &format!("{source}\n"))
}

/// The store must be closed.
pub(super) fn finish(data_dir: &Path) -> Result<(), String> {
    match interrupted(data_dir) {
        Some(_) => files::remove(&data_dir.join(FILE)),
        None => savepoint::commit(data_dir).map_err(|error| error.to_string()),
    }
}

pub(super) fn create(data_dir: &Path) -> Result<(), String> {
    let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(data_dir);
    created.map_err(|error| format!("cannot create {}: {error}", data_dir.display()))
}

/// Moves the store of a cluster into a subdirectory. Fails while a node uses it.
pub(super) fn set_aside(data_dir: &Path, found: &Identity) -> Result<PathBuf, String> {
    let expected = Expected {
        path: data_dir.to_owned(),
        cluster: found.cluster,
        node: found.node,
        mode: OpenMode::Existing,
    };
    Replaceable::lock(&expected).and_then(|locked| locked.retire()).map_err(|error| error.to_string())
}

/// Whether [`set_aside`] was interrupted.
pub(super) fn is_partly_aside(data_dir: &Path, cluster: ClusterId) -> bool {
    data_dir.join(format!("{RETIRED_PREFIX}{cluster}")).exists()
}

/// Nothing deletes the stores of replaced clusters, because they can have records that no restore point has.
pub(in crate::node) fn warn_of_retired(data_dir: &Path) {
    let paths = fs::read_dir(data_dir).into_iter().flatten().flatten().map(|entry| entry.path());
    for path in paths.filter(|path| is_retired(path)) {
        tracing::warn!(path = %path.display(), "the data of a replaced cluster takes space; delete it when you no longer need it");
    }
}

fn is_retired(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(RETIRED_PREFIX))
}

fn content(data_dir: &Path) -> Result<Vec<PathBuf>, String> {
    let listed: io::Result<Vec<PathBuf>> = fs::read_dir(data_dir)
        .and_then(|entries| entries.map(|entry| entry.map(|entry| entry.path())).collect());
    let mut paths = match listed {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|error| format!("cannot read {}: {error}", data_dir.display()))?,
    };
    paths.retain(|path| !IGNORED.iter().any(|name| path.ends_with(name)) && !is_retired(path));
    paths.sort();
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_broker::store::OpenMode;
    use flotilla_types::NodeId;

    #[test]
    fn only_an_incomplete_restore_is_replaced_and_no_node_starts_on_it() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("data");
        let [first, second] = [1, 2].map(|number| Expected {
            path: path.clone(),
            cluster: ClusterId(uuid::Uuid::from_u128(number)),
            node: NodeId(1),
            mode: OpenMode::Init,
        });
        let write_store = |expected: &Expected| {
            fs::create_dir(path.join("db")).unwrap();
            fs::write(path.join("identity"), Identity::new(expected.cluster, expected.node).encode())
                .unwrap();
        };
        let source = ClusterId::from_number(9);
        let begin = |expected| begin(expected, source);
        begin(&first).unwrap();
        write_store(&first);
        assert!(check_finished(&path).unwrap_err().contains("incomplete restore"));

        fs::write(path.join("notes"), "").unwrap();
        assert!(begin(&second).unwrap_err().contains("no restore has written"));
        fs::remove_file(path.join("notes")).unwrap();
        begin(&second).unwrap();
        assert_eq!((content(&path), interrupted(&path)), (Ok(Vec::new()), Some(second.cluster)));

        write_store(&second);
        finish(&path).unwrap();
        assert_eq!(check_finished(&path), Ok(()));
        assert!(begin(&second).unwrap_err().contains("is not empty (db exists)"));
        assert_eq!(content(&path).unwrap().len(), 2);
        assert_eq!(
            earlier(&path).map(|(source, store)| (source, store.cluster)),
            Some((source, second.cluster))
        );
        for is_committed in [false, true] {
            savepoint::create(&path).unwrap();
            fs::write(path.join("db/update"), "").unwrap();
            assert!(end_standby(&path).is_err());
            if is_committed {
                finish(&path).unwrap();
            }
            prepare_start(&path).unwrap();
            assert_eq!(path.join("db/update").exists(), is_committed);
        }
        end_standby(&path).unwrap();
        assert!(earlier(&path).is_none());
    }
}
