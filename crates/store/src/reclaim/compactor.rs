//! Frees the space of purged rows in the database. Compactions can take long, so they have their own thread.

use super::blobs::Blobs;
use super::mover::Mover;
use super::tables::{END, Keys, Tables};
use super::work::Work;
use crate::config::Config;
use crate::error::ReadError;
use crate::garbage::GARBAGE_MIN_BYTES;
use crate::interface::ReplicaRecord;
use crate::log_rows::LogRows;
use crate::metrics::Metrics;
use crate::queue::Queue;
use crate::reader::{self, Reader};
use crate::rows::{checkpoint, entry, family, index};
use crate::watchdog::Watchdog;
use flotilla_types::{LogIndex, Offset, ShardId};
use std::time::Instant;

/// The interval after a round is at least this many times its duration.
const INTERVAL_PER_ROUND: u32 = 4;

/// A row is at most about this much larger than its payload.
const ROW_OVERHEAD_BYTES: u64 = 256;

/// Where the retained rows of a shard start.
#[derive(Clone, Copy, Debug)]
struct Retained {
    shard: ShardId,
    index: LogIndex,
    offset: Offset,
}

/// Follows the rounds of the reclaimer until the store is closed. An error must stop the store.
pub(super) fn run(
    log: &LogRows,
    work: &Work,
    config: &Config,
    metrics: &Metrics,
    queue: &Queue,
    watchdog: &Watchdog,
) -> Result<(), String> {
    let reader = log.reader();
    let mut families = family::ALL.map(|name| (name, Tables::new(reader.db(), name, metrics), 0));
    let mut blobs = Blobs::new(log, Mover::new(log, config.blob_file_bytes.0, queue, watchdog), watchdog);
    let (mut due, mut written) = (Instant::now(), 0);
    while let Some(round) = work.wait_for_round() {
        let started = Instant::now();
        if started < due {
            work.update(|state| state.compacted_round = round);
            continue;
        }
        let has_deleted = std::mem::take(&mut work.lock().has_deleted);
        let is_waiting = families.iter().any(|(.., garbage)| *garbage >= GARBAGE_MIN_BYTES);
        let stored = blobs.bytes() + families.iter().map(|(_, tables, _)| tables.bytes()).sum::<u64>();
        if stored < GARBAGE_MIN_BYTES {
            families.iter_mut().for_each(|(.., garbage)| *garbage = 0);
        } else if has_deleted || is_waiting || blobs.is_waiting() {
            match retained(reader) {
                Ok(shards) => {
                    let starts = shards.iter().map(|rows| (rows.shard, rows.index)).collect();
                    blobs.find_garbage(&families[0].1, &starts);
                    for (name, tables, garbage) in &mut families {
                        *garbage = tables.reclaim(&purged_keys(name, &shards));
                    }
                }
                Err(error) => tracing::warn!(%error, "cannot measure the space of purged entries"),
            }
        }
        families.iter().for_each(|(_, tables, _)| tables.merge_small());
        // A payload that was flushed before it moved is stored twice. Under load, RocksDB soon compacts such tables itself.
        if std::mem::replace(&mut written, reader.db().latest_sequence_number()) == written {
            families[0].1.compact_large_rows(config.blob_min_bytes.0.saturating_add(ROW_OVERHEAD_BYTES));
        }
        let in_blobs = blobs.reclaim(&families[0].1)?;
        let in_tables: u64 = families.iter().map(|(.., garbage)| garbage).sum();
        due = Instant::now() + started.elapsed() * INTERVAL_PER_ROUND;
        work.update(|state| {
            (state.compacted_round, state.database_garbage_bytes) = (round, in_blobs + in_tables);
        });
    }
    Ok(())
}

fn retained(reader: &Reader) -> Result<Vec<Retained>, ReadError> {
    let mut shards = Vec::new();
    for shard in reader.shards()? {
        let marks = reader.marks(shard)?;
        if matches!(marks.record, Some(ReplicaRecord::Removed(_))) {
            continue;
        }
        shards.push(match marks.purged {
            None => Retained { shard, index: LogIndex(0), offset: Offset(0) },
            Some(purged) => {
                let first = reader.index_range(shard, Offset(0), 1)?.pop();
                let offset = first.map_or(Offset(u64::MAX), |row| row.base_offset);
                Retained { shard, index: purged.upto.next(), offset }
            }
        });
    }
    Ok(shards)
}

/// The ranges of a family between the retained rows of the shards. They include shards that were deleted.
fn purged_keys(name: &str, shards: &[Retained]) -> Vec<Keys> {
    let retained = |Retained { shard, index, offset }: Retained| match name {
        family::LOG => entry::key(shard, index).to_vec()..entry::keys_end(shard),
        family::INDEX => index::key(shard, offset).to_vec()..reader::place_end(shard),
        // The checkpoint at the purge point stays.
        family::CHECKPOINT => {
            checkpoint::key(shard, LogIndex(index.get().saturating_sub(1))).to_vec()..reader::place_end(shard)
        }
        _ => shard.get().to_be_bytes().to_vec()..reader::place_end(shard),
    };
    let (mut start, end) = match name {
        family::LOG => (entry::key(ShardId(0), LogIndex(0)).to_vec(), entry::keys_end(ShardId(u32::MAX))),
        _ => (Vec::new(), END.to_vec()),
    };
    let mut purged = Vec::new();
    for keys in shards.iter().copied().map(retained) {
        purged.push(std::mem::replace(&mut start, keys.end)..keys.start);
    }
    purged.push(start..end);
    purged.retain(|keys| keys.start < keys.end);
    purged
}
