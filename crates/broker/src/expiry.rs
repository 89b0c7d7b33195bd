//! Finds the records of a partition that a topic's limits allow to delete. `retention` deletes them, and a dry run counts them.

mod chunks;

use crate::fetch::{self, Reader};
use crate::routes::RouteError;
use flotilla_raft::Shard;
use flotilla_store::Store;
use flotilla_types::topic::ResolvedSettings;
use flotilla_types::{Offset, ShardId, TimestampMs};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Index rows read in one go, and added up before a thread of the pool is given back.
const ROWS_AT_ONCE: usize = 1024;
const ROWS_MAX: usize = 64 * 1024;

/// The limits of a topic. `None` is unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Limits {
    /// The age at which settled records are deleted.
    pub retention: Option<Duration>,
    /// The age at which all records are deleted.
    pub longest: Option<Duration>,
    pub bytes: Option<u64>,
}

impl Limits {
    pub fn of(settings: &ResolvedSettings) -> Self {
        let longest = settings
            .retention
            .zip(settings.max_retention_delay)
            .map(|(keep, delay)| keep.saturating_add(delay));
        Self { retention: settings.retention, longest, bytes: settings.retention_bytes }
    }

    /// Whether any of the limits is lower.
    pub fn is_stricter_than(self, other: Self) -> bool {
        is_lower(self.retention, other.retention)
            || is_lower(self.longest, other.longest)
            || is_lower(self.bytes, other.bytes)
    }
}

/// Compares two limits. `None` is unlimited.
pub(crate) fn is_lower<T: Ord>(new: Option<T>, old: Option<T>) -> bool {
    new.is_some_and(|new| old.is_none_or(|old| new < old))
}

/// The offsets below which limits delete records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ends {
    /// Once the queue groups have settled them.
    pub if_settled: Offset,
    /// In any case.
    pub forced: Offset,
}

impl Ends {
    pub fn all(self) -> Offset {
        self.if_settled.max(self.forced)
    }
}

/// What these limits delete now. Unlike retention, it does not wait for a verified time, which would hide the effect.
#[crate::boxed]
pub(crate) async fn ends(reader: &Reader, shard: &Shard, limits: Limits) -> Result<Ends, fetch::Error> {
    let (standing, now) = (shard.read(standing), reader.clock.wall());
    let if_settled = start_by_time(reader, shard, &standing, limits.retention, now).await?;
    let by_size = start_by_size(reader, shard, &standing, limits.bytes, &mut Kept::default()).await?;
    let by_delay = match limits.longest {
        // This includes the jobs that retention has passed, which precede the log start.
        Some(longest) if standing.last_append < now.saturating_sub(longest.as_millis() as i64) => {
            standing.next_offset
        }
        longest => start_by_time(reader, shard, &standing, longest, now).await?,
    };
    let by_size = if by_size > standing.log_start { by_size } else { Offset(0) };
    Ok(Ends { if_settled, forced: by_size.max(by_delay) })
}

/// What retention needs to know of a partition's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Standing {
    pub log_start: Offset,
    pub entries_start: Offset,
    pub next_offset: Offset,
    pub last_append: TimestampMs,
    /// Bytes in the log and in chunks: at least those from the log start on.
    pub bytes: u64,
    /// Newest checkpoint: where and when.
    pub checkpoint: Option<(Offset, TimestampMs)>,
}

/// The bodies of the batches from one offset to another. Kept from round to round, so that each batch is added up once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Kept {
    from: Offset,
    to: Offset,
    bytes: u64,
}

/// Without a verified time, no record is old, and the log time does not advance.
pub(crate) fn deletion_time(reader: &Reader) -> TimestampMs {
    reader.cluster_clock.deletion_time().unwrap_or(0)
}

/// What is older than the topic keeps goes, batch by batch.
pub(crate) async fn start_by_time(
    reader: &Reader,
    shard: &Shard,
    standing: &Standing,
    keep: Option<Duration>,
    now: TimestampMs,
) -> Result<Offset, fetch::Error> {
    let Some(keep) = keep else { return Ok(Offset(0)) };
    if standing.log_start == standing.next_offset {
        return Ok(Offset(0));
    }
    let since = now.saturating_sub(keep.as_millis() as i64);
    if standing.last_append < since {
        return Ok(standing.next_offset);
    }
    let expired = shard.read(|state| {
        state
            .partition()
            .map(|partition| chunks::by_time(partition.chunks().iter(), partition.time_resets(), since))
            .unwrap_or_default()
    });
    // A search in a remote chunk would make retention depend on the bucket, so those expire as a whole.
    let is_remote_next = shard.read(|state| {
        let (chunks, next) = (state.partition()?.chunks(), expired.end.max(standing.log_start));
        chunks.iter_from(next).next().map(|chunk| chunks.is_remote(chunk) && next < standing.entries_start)
    });
    if expired.is_exact || is_remote_next == Some(true) {
        return Ok(expired.end);
    }
    match reader.offset_at(shard.id(), since).await {
        Ok(found) => Ok(found.map_or(expired.end, |(offset, _)| {
            crate::core::skipped_offsets(shard, offset).normalize(offset)
        })),
        // An unreadable chunk must not stop retention.
        Err(error) if standing.log_start < standing.entries_start => {
            tracing::debug!(shard = %shard.id(), %error, "retention deletes only whole chunks in this round");
            Ok(expired.end)
        }
        Err(error) => Err(error),
    }
}

/// What is beyond the bytes that the topic keeps goes, oldest batches first.
pub(crate) async fn start_by_size(
    reader: &Reader,
    shard: &Shard,
    standing: &Standing,
    keep: Option<u64>,
    kept: &mut Kept,
) -> Result<Offset, fetch::Error> {
    let Some(keep) = keep.filter(|keep| standing.bytes > *keep) else {
        return Ok(Offset(0));
    };
    let store = &reader.serving().map_err(RouteError::Quarantined)?.store;
    let (id, from) = (shard.id(), standing.entries_start);
    if kept.from != from {
        *kept = Kept { from, to: from, bytes: 0 };
    }
    loop {
        let (store, before) = (store.clone(), *kept);
        let added = reader.pool.run(move || add_up(&*store, id, before, keep)).await;
        *kept = added.map_err(|full| fetch::Error::Overloaded(full.0))?.map_err(fetch::Error::from)?;
        // What is not stored yet waits for the next round.
        if kept.to == before.to || kept.to >= standing.next_offset {
            break;
        }
    }
    if kept.from > from {
        return Ok(kept.from);
    }
    Ok(shard.read(|state| {
        // After a concurrent seal, some batches would count both in the log and in a chunk.
        let partition = state.partition().filter(|partition| partition.entries_start() == from);
        partition.map_or(Offset(0), |partition| {
            chunks::by_size(
                partition.chunks().iter().filter(|chunk| chunk.end <= from),
                keep.saturating_sub(kept.bytes),
            )
        })
    }))
}

/// Adds batches that came since, then takes off the oldest ones as long as `keep` bytes remain, as Kafka does.
fn add_up(
    store: &dyn Store,
    shard: ShardId,
    mut kept: Kept,
    keep: u64,
) -> Result<Kept, flotilla_store::ReadError> {
    for _ in 0..ROWS_MAX / ROWS_AT_ONCE {
        let rows = store.index_range(shard, kept.to, ROWS_AT_ONCE)?;
        let Some(last) = rows.last() else { break };
        kept.to = last.end_offset();
        kept.bytes += rows.iter().map(|row| u64::from(row.body_bytes)).sum::<u64>();
    }
    while kept.bytes > keep {
        let before = kept.from;
        for row in store.index_range(shard, kept.from, ROWS_AT_ONCE)? {
            if kept.bytes.saturating_sub(u64::from(row.body_bytes)) < keep || row.end_offset() >= kept.to {
                break;
            }
            kept.bytes -= u64::from(row.body_bytes);
            kept.from = row.end_offset();
        }
        if kept.from == before {
            break;
        }
    }
    Ok(kept)
}

pub(crate) fn standing(state: &flotilla_machine::Shard) -> Standing {
    state.partition().map_or_else(Standing::default, |partition| Standing {
        log_start: partition.log_start(),
        entries_start: partition.entries_start(),
        next_offset: partition.next_offset(),
        last_append: partition.last_append_time(),
        bytes: partition.bytes().saturating_add(partition.chunks().remote_bytes()),
        checkpoint: partition.checkpoints().next_back().map(|c| (c.next_offset, c.time)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_store::{EntryKind, Identity, LogRow, MemoryStore, Write};
    use flotilla_types::{ClusterId, IndexRow, LogId, LogIndex, NodeId, Term, WriteSet};

    #[test]
    fn all_batches_count_however_many_they_are_and_each_once() {
        let shard = ShardId::FIRST_PARTITION;
        let store = MemoryStore::new(Identity::new(ClusterId(uuid::Uuid::from_u128(7)), NodeId(1)));
        let write = |write| store.submit(write, Box::new(|written| assert!(written.is_ok())));
        // One entry stands for all: only the index is read.
        let append = |entry: u64, offsets: std::ops::Range<u64>| {
            let (applied, nothing) = (LogId { term: Term(1), index: LogIndex(entry) }, bytes::Bytes::new);
            let log = LogRow { id: applied, kind: EntryKind::Command, header: nothing(), payload: nothing() };
            write(Write::Append { shard, rows: vec![log], keep_cached: true });
            let row = |offset| IndexRow {
                base_offset: Offset(offset),
                log_index: applied.index,
                position: 0,
                record_count: 1,
                body_bytes: 100,
                append_time: 0,
                term: Term(1),
                producer: None,
                transactional: false,
                max_timestamp: None,
            };
            let changes = WriteSet { index: offsets.map(row).collect(), ..WriteSet::default() };
            write(Write::Apply { shard, changes, applied, membership: nothing(), checkpoint: None });
        };
        let more = ROWS_MAX as u64 + 1000;
        append(1, 0..more);
        let keep = (more - 10) * 100;
        let part = add_up(&store, shard, Kept::default(), keep).unwrap();
        assert_eq!((part.from, part.to), (Offset(0), Offset(ROWS_MAX as u64)));
        let all = add_up(&store, shard, part, keep).unwrap();
        assert_eq!(all, Kept { from: Offset(10), to: Offset(more), bytes: keep });
        append(2, more..more + 5);
        let next = add_up(&store, shard, all, keep).unwrap();
        assert_eq!(next, Kept { from: Offset(15), to: Offset(more + 5), bytes: keep });
        let uneven = add_up(&store, shard, next, 101).unwrap();
        assert_eq!(uneven.bytes, 200, "a partition does not shrink below its limit");
        let last = add_up(&store, shard, next, 1).unwrap();
        assert_eq!(last, Kept { from: Offset(more + 4), to: Offset(more + 5), bytes: 100 });
    }
}
