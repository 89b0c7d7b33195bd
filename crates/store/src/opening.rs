//! Opening a store: identify it, check all of it, and only then change it.

use crate::ballast;
use crate::checks::{self, Checked};
use crate::config::Config;
use crate::database::{self, Access};
use crate::directory::{self, Directory};
use crate::error::OpenError;
use crate::fault::Faults;
use crate::identity::Identity;
use crate::level::NodeLevel;
use crate::log_writer::OnFatal;
use crate::marker;
use crate::metrics::Metrics;
use crate::processor;
use crate::quarantine::{Defect, Quarantine};
use crate::reader::{Reader, family};
use crate::rocks::{Parts, RocksStore};
use crate::rows::{IDENTITY_KEY, batch_number, family};
use crate::watchdog::Watchdog;
use flotilla_types::{Clock, ClusterId, FeatureLevel, LevelRange, NodeId, StoreId};
use rocksdb::{DB, WriteBatch, WriteOptions};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Whether a store may be created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Only open an existing store. A directory that lost its contents must not come back as a new store.
    Existing,
    /// Create a store in an empty directory. An existing one with the right identity is opened, with a note
    /// in the log.
    Init,
}

/// The store to open.
#[derive(Clone, Debug)]
pub struct Expected {
    pub path: PathBuf,
    /// The cluster that the store must belong to.
    pub cluster: ClusterId,
    /// The node that the store must belong to.
    pub node: NodeId,
    pub mode: OpenMode,
}

impl Expected {
    /// Whether opening makes a store, because there is none.
    pub fn makes_store(&self) -> bool {
        self.mode == OpenMode::Init && directory::has_store(&self.path).is_ok_and(|has_store| !has_store)
    }

    /// Whether the directory is missing or contains only files that Flotilla writes.
    pub fn has_only_own_files(&self) -> bool {
        !self.path.exists() || directory::holds_nothing_foreign(&self.path).unwrap_or(false)
    }

    /// The format of the store, if opening would migrate it. Changes nothing in the directory. Read errors are left to the
    /// opening of the store.
    pub fn older_format(&self) -> Option<u32> {
        let identity = Identity::decode(&fs::read(self.path.join("identity")).ok()?).ok()?;
        (identity.format < Identity::FORMAT).then_some(identity.format)
    }

    /// The id that was reserved for a store that is not complete yet. Read errors are left to the opening of the store.
    pub fn reserved_store_id(&self) -> Option<StoreId> {
        let bytes = fs::read(self.path.join("identity.unfinished")).ok()?;
        Identity::decode(&bytes).ok().map(|identity| identity.store)
    }

    /// Chooses the id of the store that [`OpenMode::Init`] will create, durably, so that peers can record it first.
    /// `None` if the directory is damaged or already has a store.
    pub fn reserve_store_id(&self) -> Result<Option<StoreId>, OpenError> {
        let directory = Directory::open(&self.path, true)?;
        match find(&directory)? {
            Found::Nothing => Ok(Some(begin(&directory, self)?.store)),
            Found::Unfinished(identity) => check_identity(&identity, self).map(|()| Some(identity.store)),
            Found::Finished(_) | Found::Broken(_) => Ok(None),
        }
    }
}

/// The result of opening a store.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "there is one of them in a process")]
pub enum Opened {
    Sound(RocksStore),
    /// Must not be used. Its directory is unchanged, and not locked.
    Quarantined(Quarantine),
}

/// The state of a data directory.
pub(crate) enum Found {
    Nothing,
    Unfinished(Identity),
    Finished(Identity),
    Broken(Defect),
}

pub(crate) fn open(
    config: &Config,
    expected: &Expected,
    on_fatal: OnFatal,
    clock: Arc<dyn Clock>,
    faults: Faults,
) -> Result<Opened, OpenError> {
    processor::check()?;
    config.check()?;
    let opened = Watchdog::scoped(config.sync_timeout, &*on_fatal, |watchdog| {
        check_and_open(config, expected, Arc::clone(&on_fatal), clock, faults, watchdog)
    });
    opened.map_err(|error| name_full_disk(error, &expected.path))
}

/// Says what to do, if it is for want of disk space that a store was not opened.
pub(crate) fn name_full_disk(error: OpenError, root: &Path) -> OpenError {
    let why = error.to_string();
    if why.contains("No space left on device") {
        OpenError::Full { why, ballast: root.join("ballast") }
    } else {
        error
    }
}

fn check_and_open(
    config: &Config,
    expected: &Expected,
    on_fatal: OnFatal,
    clock: Arc<dyn Clock>,
    faults: Faults,
    watchdog: &Watchdog,
) -> Result<Opened, OpenError> {
    let init = expected.mode == OpenMode::Init;
    let directory = watchdog.watch("locking the data directory", || Directory::open(&expected.path, init))?;
    let quarantine = |identity, why| {
        let quarantine = Quarantine { path: expected.path.clone(), identity, why };
        let (path, advice) = (quarantine.path.display(), quarantine.advice());
        tracing::error!(%path, why = %quarantine.why, advice, "the store is quarantined");
        Ok(Opened::Quarantined(quarantine))
    };
    let identity = match watchdog.watch("a read of the identity", || find(&directory))? {
        Found::Broken(why) => return quarantine(None, why),
        Found::Finished(identity) => {
            check_identity(&identity, expected)?;
            if init {
                tracing::info!(%identity, "the store already exists; opening it");
            }
            identity
        }
        Found::Unfinished(identity) if init => {
            check_identity(&identity, expected)?;
            finish(&directory, config, identity, &*clock)?
        }
        Found::Nothing if init => finish(&directory, config, begin(&directory, expected)?, &*clock)?,
        Found::Unfinished(_) | Found::Nothing => return Err(OpenError::Empty(expected.path.clone())),
    };
    let metrics = Metrics::default();
    let slowest = checks::self_test(&directory, &*clock, watchdog)?;
    metrics.self_test_seconds.set(slowest.as_secs_f64());

    let not_now = |why: &Defect| OpenError::Database { path: directory.database(), why: why.to_string() };
    let sound = match checks::look(&directory, config, &identity, &*clock, watchdog) {
        Ok(sound) => sound,
        Err(why) if why.may_pass() => return Err(not_now(&why)),
        Err(why) => return quarantine(Some(identity), why),
    };
    let db = match open_to_write(&directory, config, &sound) {
        Ok(db) => db,
        Err(why) if why.may_pass() => return Err(not_now(&why)),
        Err(why) => return quarantine(Some(identity), why),
    };
    let identity = watchdog.watch("a write of the identity", || migrate(&directory, identity))?;
    ballast::keep(&directory, config.ballast_max_bytes.0);
    tracing::info!(%identity, batch = sound.number, "the store is open");
    let Checked { tails, segments, number, .. } = sound;
    let parts = Parts { identity, directory, db, tails, segments, number, metrics, clock, on_fatal, faults };
    RocksStore::start(config, parts).map(Opened::Sound)
}

pub(crate) fn find(directory: &Directory) -> Result<Found, OpenError> {
    if let Some(bytes) = read_if_there(&directory.identity())? {
        return Ok(match Identity::decode(&bytes) {
            Ok(identity) => Found::Finished(identity),
            Err(error) => Found::Broken(Defect::IdentityUnreadable(error.to_string())),
        });
    }
    if let Some(bytes) = read_if_there(&directory.unfinished_identity())? {
        return Ok(match Identity::decode(&bytes) {
            Ok(identity) => Found::Unfinished(identity),
            Err(error) => Found::Broken(Defect::IdentityUnreadable(error.to_string())),
        });
    }
    if directory::has_store(directory.root())? {
        return Ok(Found::Broken(Defect::IdentityMissing));
    }
    Ok(Found::Nothing)
}

pub(crate) fn read_if_there(path: &Path) -> Result<Option<Vec<u8>>, OpenError> {
    directory::unless_missing(fs::read(path)).map_err(directory::io_error("read", path))
}

pub(crate) fn check_identity(found: &Identity, expected: &Expected) -> Result<(), OpenError> {
    let path = expected.path.clone();
    let known = Identity::format_of(FeatureLevel::LATEST);
    if found.format > known {
        return Err(OpenError::TooNew { path, found: found.format, known });
    }
    if (found.cluster, found.node) != (expected.cluster, expected.node) {
        let expected = format!("node {} of cluster {}", expected.node, expected.cluster);
        return Err(OpenError::WrongIdentity { path, found: found.to_string(), expected });
    }
    Ok(())
}

/// Raises an older format to [`Identity::FORMAT`], so that older builds refuse the directory. Its other files stay readable
/// as they are. The identity is replaced atomically, so a crash leaves either format.
fn migrate(directory: &Directory, identity: Identity) -> Result<Identity, OpenError> {
    if identity.format >= Identity::FORMAT {
        return Ok(identity);
    }
    let raised = Identity { format: Identity::FORMAT, ..identity };
    directory::write_durably(&directory.identity(), &raised.encode())?;
    tracing::info!(from = identity.format, to = raised.format, "migrated the data directory");
    Ok(raised)
}

/// The feature level of an open directory. Raising it rewrites the format in the identity file.
pub(crate) fn stored_level(directory: &Directory, identity: Identity) -> Arc<NodeLevel> {
    let path = directory.identity();
    let save = move |level| {
        let raised = Identity { format: Identity::format_of(level), ..identity };
        directory::write_durably(&path, &raised.encode()).map_err(|error| error.to_string())
    };
    NodeLevel::new(LevelRange::SUPPORTED, identity.level(), Box::new(save))
}

/// Writes the identity of a new store into an empty directory.
fn begin(directory: &Directory, expected: &Expected) -> Result<Identity, OpenError> {
    if let Some(found) = directory.foreign_file()? {
        return Err(OpenError::NotOurs { path: expected.path.clone(), found });
    }
    let identity = Identity::new(expected.cluster, expected.node);
    directory::write_durably(&directory.unfinished_identity(), &identity.encode())?;
    Ok(identity)
}

/// Creates the parts of a new store. A crash at any point is harmless: until the last rename the store is
/// unfinished, and the next `Init` continues.
fn finish(
    directory: &Directory,
    config: &Config,
    identity: Identity,
    clock: &dyn Clock,
) -> Result<Identity, OpenError> {
    let path = directory.database();
    let refused = |error: rocksdb::Error| OpenError::Database { path: path.clone(), why: error.to_string() };
    let db = Arc::new(database::open(&path, config, Access::Create).map_err(refused)?);
    let found = Reader::new(Arc::clone(&db), Metrics::default()).batch_number();
    let number = found.ok().flatten().unwrap_or(0) + 1;
    let log = family(&db, family::LOG);
    let mut batch = WriteBatch::default();
    batch.put_cf(log, IDENTITY_KEY, identity.encode());
    batch.put_cf(log, batch_number::KEY, batch_number::encode(number));
    let mut options = WriteOptions::default();
    options.set_sync(true);
    db.write_opt(batch, &options).map_err(refused)?;
    drop(db);
    marker::create(&directory.marker(), identity.store, number, clock.wall())?;
    directory::sync_directory(&path)?;
    directory::rename_durably(&directory.unfinished_identity(), &directory.identity())?;
    tracing::info!(%identity, path = %directory.root().display(), "created a new store");
    Ok(identity)
}

/// Opens a checked store to write, and checks its last batch again.
fn open_to_write(directory: &Directory, config: &Config, sound: &Checked) -> Result<Arc<DB>, Defect> {
    let db = database::open(&directory.database(), config, Access::Write);
    let db = Arc::new(db.map_err(|error| Defect::Database(error.to_string()))?);
    match Reader::new(Arc::clone(&db), Metrics::default()).batch_number().map_err(Defect::Database)? {
        Some(found) if found == sound.number => Ok(db),
        found => Err(Defect::Behind { found: found.unwrap_or_default(), marker: sound.number }),
    }
}
