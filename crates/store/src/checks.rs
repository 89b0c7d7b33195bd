//! The checks before a store is used. They change nothing that was acknowledged.
//!
//! 1. The marker can be read, and the database's last batch is not behind it.
//! 2. Identity file and database agree.
//! 3. For each shard: its marks are valid, its log begins behind the purge point, the log's last id is valid, its
//!    end has no hole, and nothing is applied that the log never had.
//!
//! Entries between the two ends of a log were checked when they were written, and are again when they are
//! read.

use crate::config::Config;
use crate::database::{self, Access};
use crate::directory::{self, Directory, io_error};
use crate::error::{OpenError, ReadError};
use crate::identity::Identity;
use crate::log_rows::LogRows;
use crate::marker;
use crate::metrics::Metrics;
use crate::quarantine::Defect;
use crate::reader::Reader;
use crate::rows::{self, family};
use crate::segments::Segments;
use crate::tails::{Tail, Tails};
use crate::wal;
use crate::watchdog::Watchdog;
use flotilla_types::{Clock, LogIndex, Mutant, ShardId, planted};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// What the checks found in a store that may be used.
pub(crate) struct Checked {
    pub tails: Tails,
    pub segments: Arc<Segments>,
    /// Number of the last batch.
    pub number: u64,
}

/// Entries that are checked at a log's end, and most bytes of them.
const END_ROWS: u64 = 8;
const END_BYTES: usize = 64 << 10;

/// Runs all checks. An error says why the store must not be used.
pub(crate) fn look(
    directory: &Directory,
    config: &Config,
    identity: &Identity,
    clock: &dyn Clock,
    watchdog: &Watchdog,
) -> Result<Checked, Defect> {
    let marker =
        watchdog.watch("a read of the marker", || marker::read(&directory.marker(), identity.store))?;
    if marker.damaged_slots > 0 {
        tracing::warn!(path = %directory.marker().display(), "one slot of the marker is damaged; the other is used");
    }
    let path = directory.database();
    check_readable(&path, watchdog)?;
    if !planted(Mutant::WalModePit) {
        recover_log(directory, config, marker.number, clock)?;
    }
    let db =
        database::open(&path, config, Access::Look).map_err(|error| Defect::Database(error.to_string()))?;
    // This reader's metrics are dropped: they only count what the checks read.
    let reader = Reader::new(Arc::new(db), Metrics::default());
    let number = reader.batch_number().map_err(Defect::Database)?.unwrap_or_default();
    if number < marker.number && !planted(Mutant::MarkerIgnored) {
        return Err(Defect::Behind { found: number, marker: marker.number });
    }
    identities_agree(&reader, identity)?;
    let segments = Arc::new(Segments::find(&directory.segments(), &reader, config, watchdog)?);
    let log = LogRows::new(reader.clone(), Arc::clone(&segments));
    let mut tails = Tails::default();
    for shard in reader.shards()? {
        tails.set(shard, verify_shard(&reader, &log, shard)?);
    }
    Ok(Checked { tails, segments, number })
}

/// Opens each file of the database. RocksDB opens most of them lazily, and reports some inaccessible files as missing.
fn check_readable(database: &Path, watchdog: &Watchdog) -> Result<(), Defect> {
    let failed = |path: &Path, error: std::io::Error| Defect::io(format_args!("{}: {error}", path.display()));
    for file in std::fs::read_dir(database).map_err(|error| failed(database, error))? {
        let file = file.map_err(|error| failed(database, error))?;
        let (path, name) = (file.path(), file.file_name());
        let is_data = ["sst", "blob", "log"].iter().any(|kind| directory::number_of(&path, kind).is_some());
        if is_data || name == "CURRENT" || name.to_string_lossy().starts_with("MANIFEST-") {
            watchdog.watch("opening a file", || File::open(&path)).map_err(|error| failed(&path, error))?;
        }
    }
    Ok(())
}

/// Truncates the write-ahead log to its valid prefix. Changes nothing if that would drop a batch up to `marker`.
fn recover_log(directory: &Directory, config: &Config, marker: u64, clock: &dyn Clock) -> Result<(), Defect> {
    let path = directory.database();
    let prefix = wal::Prefix::find(&path, marker).map_err(Defect::io)?;
    let dropped_bytes = prefix.dropped_bytes;
    let found = prefix.last_batch.unwrap_or_default();
    if dropped_bytes > 0 && found < marker && !planted(Mutant::MarkerIgnored) {
        // The log may start with the damage, after batches that are all flushed.
        let flushed = database::open(&path, config, Access::LookAtTables)
            .map_err(|error| error.to_string())
            .and_then(|db| Reader::new(Arc::new(db), Metrics::default()).batch_number());
        match flushed {
            Ok(Some(flushed)) if flushed >= marker => {}
            Err(why) if database::is_transient(&why) => return Err(Defect::Database(why)),
            other => {
                return Err(Defect::Behind { found: found.max(other.ok().flatten().unwrap_or(0)), marker });
            }
        }
    }
    if prefix.has_hole {
        let copy = directory.copy_logs_aside(clock.wall()).map_err(Defect::io)?;
        tracing::warn!(
            dropped_bytes, copy = %copy.display(),
            "dropping incomplete writes after the last synced batch of the write-ahead log; a power cut is the usual cause"
        );
    } else if dropped_bytes > 0 {
        tracing::warn!(
            dropped_bytes,
            "dropping a torn write at the end of the write-ahead log; a power cut or a crash is the usual cause"
        );
    }
    prefix.truncate().map_err(Defect::io)
}

fn identities_agree(reader: &Reader, file: &Identity) -> Result<(), Defect> {
    let log = crate::reader::family(reader.db(), family::LOG);
    let row =
        reader.db().get_cf(log, rows::IDENTITY_KEY).map_err(|error| Defect::Database(error.to_string()))?;
    let found = match row.as_deref().map(Identity::decode) {
        // The file alone has the format that the directory has now.
        Some(Ok(found)) if (Identity { format: file.format, ..found }) == *file => return Ok(()),
        Some(Ok(found)) => found.to_string(),
        Some(Err(error)) => format!("nothing readable: {error}"),
        None => "nothing".to_owned(),
    };
    Err(Defect::IdentitiesDiffer { file: file.to_string(), database: found })
}

fn verify_shard(reader: &Reader, log: &LogRows, shard: ShardId) -> Result<Tail, Defect> {
    let marks = reader.marks(shard)?;
    let (first, last) = (log.first(shard)?, log.last_below(shard, None)?);
    let purged = marks.purged.map(|purged| purged.upto);
    if let Some(found) = first {
        let begins = purged.map_or(found.get() <= 1, |purged| purged.next() == found);
        if !begins {
            return Err(Defect::Hole { shard, after: purged, found });
        }
    }
    let applied = marks.applied.map(|applied| applied.id);
    if let (Some(first), Some(last)) = (first, last) {
        let from = first.max(LogIndex((last.index.get() + 1).saturating_sub(END_ROWS)));
        // An uncommitted entry may have no other copy, and the controller cannot be rebuilt, so the node must heal.
        if shard == ShardId::CONTROLLER {
            let unapplied = applied.map_or(from, |applied| applied.index.next().max(from));
            match log.read(shard, unapplied..last.index.next(), END_BYTES) {
                Err(error @ ReadError::Corrupt { .. }) => return Err(Defect::Row(error)),
                other => other?,
            };
        }
        let end = match log.read(shard, from..last.index.next(), END_BYTES) {
            Err(error) if is_repairable(log, shard, &error) => {
                tracing::warn!(%error, "an entry is damaged and requires a copy from another replica");
                Vec::new()
            }
            Err(error @ ReadError::Corrupt { .. }) => return Err(Defect::Row(error)),
            other => other?,
        };
        if let Some(found) = end.first().map(|row| row.id.index).filter(|found| *found != from) {
            return Err(Defect::Hole { shard, after: Some(from), found });
        }
    }
    let end = last.map(|id| id.index).max(purged);
    match applied {
        Some(applied) if end.is_none_or(|end| end < applied.index) => {
            Err(Defect::AppliedAhead { shard, applied, end })
        }
        _ => Ok(Tail { last, purged, applied: applied.map(|id| id.index) }),
    }
}

/// Whether the error is that of an entry that exists but is damaged. The log still ends at the right id, so the replica can
/// vote safely. A missing entry indicates lost writes instead.
fn is_repairable(log: &LogRows, shard: ShardId, error: &ReadError) -> bool {
    error.damaged_entry().is_some_and(|index| log.read(shard, index..index.next(), 0).is_err())
}

/// A sync that takes longer than this delays every shard.
const SYNC_SLOW: Duration = Duration::from_millis(50);
const SELF_TESTS: u64 = 5;

/// Writes and syncs a few blocks and returns the slowest sync.
pub(crate) fn self_test(
    directory: &Directory,
    clock: &dyn Clock,
    watchdog: &Watchdog,
) -> Result<Duration, OpenError> {
    let path = directory.root().join("self-test.new");
    let file = watchdog.watch("the self-test", || File::create(&path)).map_err(io_error("create", &path))?;
    let mut slowest = Duration::ZERO;
    for block in 0..SELF_TESTS {
        let started = clock.monotonic();
        let write = || file.write_all_at(&[block as u8; 4096], block * 4096).and_then(|()| file.sync_data());
        watchdog.watch("the self-test", write).map_err(io_error("write and sync", &path))?;
        slowest = slowest.max(clock.monotonic().since(started));
    }
    std::fs::remove_file(&path).map_err(io_error("remove", &path))?;
    if slowest > SYNC_SLOW {
        tracing::warn!(?slowest, path = %directory.root().display(), "fsync is slow on this disk");
    }
    Ok(slowest)
}
