//! Moves an unusable store into `quarantined-TIME/` inside its data directory, to make room for a new store.
//!
//! The data directory may be a mount point, so its files are renamed one by one. The marker moves first, so that a
//! partial store is never opened. The identity moves last, so that the owner is known until the end. The new store's
//! identity is written only after that.

pub use crate::directory::RETIRED_PREFIX;

use crate::config::Config;
use crate::database::{self, Access};
use crate::directory::{self, ASIDE_PREFIX, Directory, STORE_FILES, io_error};
use crate::error::OpenError;
use crate::identity::{BadIdentity, Identity};
use crate::opening::{Expected, Found, check_identity, find, read_if_there};
use crate::reader;
use crate::rows::{IDENTITY_KEY, family};
use flotilla_types::{FeatureLevel, StoreId, TimestampMs};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// A locked data directory whose store may be replaced.
#[derive(Debug)]
pub struct Replaceable {
    directory: Directory,
    expected: Expected,
}

impl Replaceable {
    /// Creates the directory if necessary. Fails if it has the identity of another node or a newer format.
    pub fn lock(expected: &Expected) -> Result<Self, OpenError> {
        let directory = Directory::open(&expected.path, true)?;
        match find(&directory)? {
            Found::Finished(identity) | Found::Unfinished(identity) => check_identity(&identity, expected)?,
            Found::Nothing | Found::Broken(_) => {}
        }
        Ok(Self { directory, expected: expected.clone() })
    }

    /// Checks that a quarantined store belongs to this node, as far as its damage allows. Changes no file of the store.
    pub fn check_owner(&self, config: &Config) -> Result<(), OpenError> {
        self.check_format()?;
        let path = self.directory.database();
        // Opening it would create the directory.
        if !directory::exists(&path)? {
            return Ok(());
        }
        for access in [Access::Look, Access::LookAtTables] {
            let row = database::open(&path, config, access)
                .and_then(|db| db.get_cf(reader::family(&db, family::LOG), IDENTITY_KEY));
            match row.map(|row| Identity::decode(&row.unwrap_or_default())) {
                Ok(Ok(identity)) => return check_identity(&identity, &self.expected),
                Err(error) if database::is_transient(error.as_ref()) => {
                    return Err(OpenError::Database { path, why: error.to_string() });
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// A newer format may have an identity of another length, which would otherwise count as damage.
    fn check_format(&self) -> Result<(), OpenError> {
        let bytes = read_if_there(&self.directory.identity())?.unwrap_or_default();
        let format = bytes.strip_prefix(b"flotilla").and_then(|rest| rest.first_chunk::<4>());
        let found = format.map_or(0, |format| u32::from_le_bytes(*format));
        let known = Identity::format_of(FeatureLevel::LATEST);
        if found > known && matches!(Identity::decode(&bytes), Err(BadIdentity::Length(_))) {
            return Err(OpenError::TooNew { path: self.expected.path.clone(), found, known });
        }
        Ok(())
    }

    /// Moves the current store aside and reserves the id `store` for the next one. After a crash, a call with the same
    /// arguments continues. Returns false, and changes nothing, if that store already exists.
    pub fn replace(&self, store: StoreId, time: TimestampMs) -> Result<bool, OpenError> {
        self.replace_in_steps(store, time, &mut || Ok(()))
    }

    /// Empties the directory for another cluster, and returns where its files are now. After a crash, a call continues.
    pub fn retire(&self) -> Result<PathBuf, OpenError> {
        let root = self.directory.root();
        let aside = root.join(format!("{RETIRED_PREFIX}{}", self.expected.cluster));
        if !directory::exists(&aside)? {
            directory::create_directory(&aside)?;
        }
        let mut others = Vec::new();
        for file in fs::read_dir(root).map_err(io_error("list", root))? {
            let name = file.map_err(io_error("list", root))?.file_name().to_string_lossy().into_owned();
            let is_of_cluster =
                ["healing", "heal-cooldown", "restoring", "restored", "savepoint", "rollback", "site"]
                    .contains(&name.as_str())
                    || name.starts_with("damaged-log-")
                    || name.starts_with(ASIDE_PREFIX);
            if is_of_cluster {
                others.push(name);
            } else if name == "ballast" || Path::new(&name).extension().is_some_and(|of| of == "new") {
                fs::remove_file(root.join(&name)).map_err(io_error("remove", root))?;
            }
        }
        let (marker, rest) = STORE_FILES.split_at(1);
        for name in
            marker.iter().copied().chain(others.iter().map(String::as_str)).chain(rest.iter().copied())
        {
            if directory::exists(&root.join(name))? {
                directory::rename_durably(&root.join(name), &aside.join(name))?;
                directory::sync_directory(root)?;
            }
        }
        Ok(aside)
    }

    /// Tests fail `before_step` to simulate a crash.
    fn replace_in_steps(
        &self,
        store: StoreId,
        time: TimestampMs,
        before_step: &mut dyn FnMut() -> Result<(), OpenError>,
    ) -> Result<bool, OpenError> {
        match find(&self.directory)? {
            Found::Finished(identity) if identity.store == store => return Ok(false),
            Found::Unfinished(identity) if identity.store == store => return Ok(true),
            _ => {}
        }
        let root = self.directory.root();
        let aside = root.join(format!("{ASIDE_PREFIX}{time}"));
        let has_data = directory::has_store(root)?
            || directory::exists(&self.directory.segments())?
            || directory::exists(&self.directory.chunks())?;
        if has_data && !directory::exists(&aside)? {
            before_step()?;
            directory::create_directory(&aside)?;
        }
        let keeps_files = directory::exists(&aside)?;
        for name in STORE_FILES {
            let (from, to) = (root.join(name), aside.join(name));
            if !directory::exists(&from)? {
                continue;
            }
            before_step()?;
            if !keeps_files {
                fs::remove_file(&from).map_err(io_error("remove", &from))?;
            } else if directory::exists(&to)? {
                return Err(io_error("move a file to", &to)(io::ErrorKind::AlreadyExists.into()));
            } else {
                directory::rename_durably(&from, &to)?;
            }
            directory::sync_directory(root)?;
        }
        before_step()?;
        let identity = Identity { store, ..Identity::new(self.expected.cluster, self.expected.node) };
        directory::write_durably(&self.directory.unfinished_identity(), &identity.encode())?;
        if keeps_files {
            tracing::warn!(path = %aside.display(), "moved the quarantined store aside");
        }
        Ok(true)
    }
}

/// The directories in `root` that contain a store that was moved aside.
pub fn list(root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for file in fs::read_dir(root)? {
        let file = file?;
        let name = file.file_name().to_string_lossy().into_owned();
        if name.strip_prefix(ASIDE_PREFIX).is_some_and(|time| time.parse::<TimestampMs>().is_ok()) {
            found.push(file.path());
        }
    }
    Ok(found)
}

/// The total length of the files in and below `path`.
pub fn size(path: &Path) -> io::Result<u64> {
    let metadata = fs::symlink_metadata(path)?;
    if !metadata.is_dir() {
        return Ok(metadata.len());
    }
    fs::read_dir(path)?.map(|file| size(&file?.path())).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::opening::{OpenMode, Opened};
    use crate::{RocksStore, Store as _};
    use flotilla_types::bytesize::ByteSize;
    use flotilla_types::time::SystemClock;
    use flotilla_types::{ClusterId, NodeId};
    use std::sync::Arc;
    use uuid::Uuid;

    const NEW: StoreId = StoreId(Uuid::from_u128(9));
    const SERVER_FILES: [&str; 8] =
        ["peers", "peer-batches", "members", "origin", "damaged", "scrub", "quarantine", "registration"];

    fn config() -> Config {
        Config { memory: ByteSize(64 << 20), ballast_max_bytes: ByteSize(0), ..Config::default() }
    }

    fn expected(path: &Path, node: u32, mode: OpenMode) -> Expected {
        Expected { path: path.to_owned(), cluster: ClusterId(Uuid::from_u128(1)), node: NodeId(node), mode }
    }

    /// The id of the store, if it can be opened.
    fn open(expected: &Expected) -> Option<StoreId> {
        let on_fatal = Arc::new(|why: &str| -> () { panic!("{why}") });
        match RocksStore::open(&config(), expected, on_fatal, Arc::new(SystemClock::new())) {
            Ok(Opened::Sound(store)) => Some(store.identity().store),
            _ => None,
        }
    }

    fn names(path: &Path) -> Vec<String> {
        let name = |file: io::Result<fs::DirEntry>| file.unwrap().file_name().into_string().unwrap();
        let mut names: Vec<String> = fs::read_dir(path).unwrap().map(name).collect();
        names.sort();
        names
    }

    #[test]
    fn a_move_continues_after_a_crash_at_each_step() {
        // The directory, the marker, the database, the segments, the chunks, the server's files, and both identities.
        const STEPS: usize = 7 + SERVER_FILES.len();
        for crash_at in 0..=STEPS {
            let home = tempfile::tempdir().unwrap();
            let (root, aside) = (home.path(), home.path().join("quarantined-5"));
            let (init, existing) = (expected(root, 1, OpenMode::Init), expected(root, 1, OpenMode::Existing));
            let old = open(&init).unwrap();
            fs::create_dir(root.join("chunks")).unwrap();
            for name in SERVER_FILES.into_iter().chain(["ballast"]) {
                fs::write(root.join(name), name).unwrap();
            }
            let mut steps = 0;
            let mut crash = || {
                steps += 1;
                if steps > crash_at { Err(OpenError::Locked(PathBuf::new())) } else { Ok(()) }
            };
            let first = Replaceable::lock(&init).unwrap().replace_in_steps(NEW, 5, &mut crash);
            assert_eq!(first.is_ok(), crash_at == STEPS, "step {crash_at}");
            assert_eq!(open(&existing), (crash_at < 2).then_some(old), "a partial store: step {crash_at}");

            assert!(Replaceable::lock(&init).unwrap().replace(NEW, 5).unwrap());
            assert_eq!(names(root), ["ballast", "identity.unfinished", "lock", "quarantined-5"]);
            assert!(init.has_only_own_files());
            assert_eq!(open(&init), Some(NEW), "step {crash_at}");
            assert!(!Replaceable::lock(&init).unwrap().replace(NEW, 5).unwrap(), "the new store stays");
            assert_eq!(list(root).unwrap(), std::slice::from_ref(&aside));
            for name in SERVER_FILES {
                assert_eq!(fs::read_to_string(aside.join(name)).unwrap(), name);
            }
            assert!(size(&aside).unwrap() > 8192, "the marker and the database");
            assert_eq!(open(&expected(&aside, 1, OpenMode::Existing)), Some(old), "step {crash_at}");
        }
    }

    #[test]
    fn a_directory_without_data_keeps_no_old_files() {
        let home = tempfile::tempdir().unwrap();
        let init = expected(home.path(), 1, OpenMode::Init);
        init.reserve_store_id().unwrap();
        fs::write(home.path().join("quarantine"), "").unwrap();
        assert!(Replaceable::lock(&init).unwrap().replace(NEW, 5).unwrap());
        assert_eq!(names(home.path()), ["identity.unfinished", "lock"]);
        assert_eq!(init.reserved_store_id(), Some(NEW));
    }

    #[test]
    fn only_a_store_of_this_node_and_of_a_known_format_is_replaceable() {
        type Change = fn(&mut Vec<u8>);
        let (intact, flipped): (Change, Change) = (|_| (), |identity| identity[11] ^= 1);
        let longer_and_newer: Change = |identity| {
            identity[8] = 200;
            identity.push(0);
        };
        for (node, change, refusal) in [
            (1, intact, None),
            (1, flipped, None),
            (2, intact, Some("belongs to node 1")),
            (2, flipped, Some("belongs to node 1")),
            (1, longer_and_newer, Some("has format 200")),
        ] {
            let home = tempfile::tempdir().unwrap();
            open(&expected(home.path(), 1, OpenMode::Init)).unwrap();
            let mut identity = fs::read(home.path().join("identity")).unwrap();
            change(&mut identity);
            fs::write(home.path().join("identity"), identity).unwrap();
            let checked = Replaceable::lock(&expected(home.path(), node, OpenMode::Existing))
                .and_then(|directory| directory.check_owner(&config()));
            let error = checked.err().map(|error| error.to_string());
            assert_eq!(error.is_some(), refusal.is_some(), "{error:?}");
            assert!(error.as_deref().unwrap_or("").contains(refusal.unwrap_or("")), "{error:?}");
        }
    }
}
