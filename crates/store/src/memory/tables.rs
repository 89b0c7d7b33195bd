//! The rows of the store in memory: one small map per shard and kind.

use super::Damage;
use crate::interface::{Applied, Purged, ReplicaRecord, ShardMarks, VisitRow};
use crate::tails::{Tail, Tails};
use crate::write::{LogRow, Write};
use bytes::Bytes;
use flotilla_types::{IndexRow, JobWrite, LogId, LogIndex, Offset, ShardId, TimestampMs};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};

#[derive(Clone, Debug, Default)]
pub(super) struct Tables(BTreeMap<ShardId, Shard>);

#[derive(Clone, Debug, Default)]
struct Shard {
    log: BTreeMap<LogIndex, LogRow>,
    index: BTreeMap<Offset, IndexRow>,
    state: BTreeMap<Bytes, Bytes>,
    jobs: BTreeMap<Bytes, Bytes>,
    checkpoints: BTreeMap<LogIndex, Bytes>,
    vote: Option<Bytes>,
    purged: Option<Purged>,
    applied: Option<Applied>,
    record: Option<ReplicaRecord>,
    damage: BTreeSet<Damage>,
}

impl Shard {
    fn tail(&self) -> Tail {
        Tail {
            last: self.log.values().next_back().map(|row| row.id),
            purged: self.purged.as_ref().map(|purged| purged.upto),
            applied: self.applied.as_ref().map(|applied| applied.id.index),
        }
    }

    /// Drops the damage of entries that the log does not contain.
    fn prune_damage(&mut self) {
        self.damage.retain(|damage| !matches!(damage, Damage::Entry(index) if !self.log.contains_key(index)));
    }

    fn write_jobs(&mut self, writes: &[JobWrite]) {
        for write in writes {
            match write {
                JobWrite::Put { key, value } => _ = self.jobs.insert(key.clone(), value.clone()),
                JobWrite::Delete(key) => _ = self.jobs.remove(key),
                JobWrite::DeleteRange(from, to) => self.jobs.retain(|key, _| !(from..to).contains(&key)),
            }
        }
    }

    fn is_empty(&self) -> bool {
        self.log.is_empty()
            && self.index.is_empty()
            && self.state.is_empty()
            && self.checkpoints.is_empty()
            && self.vote.is_none()
            && self.purged.is_none()
            && self.applied.is_none()
            && self.record.is_none()
    }
}

impl Tables {
    /// Applies a write that [`Tails`] has admitted.
    pub fn write(&mut self, write: &Write) {
        let shard = self.0.entry(write.shard()).or_default();
        match write {
            Write::Append { rows, .. } => {
                shard.log.extend(rows.iter().map(|row| (row.id.index, row.clone())));
            }
            Write::Truncate { from, .. } => {
                shard.log.split_off(from);
            }
            Write::Purge { upto, mark, index_below, .. } => {
                shard.log = shard.log.split_off(&upto.next());
                shard.index = shard.index.split_off(index_below);
                shard.checkpoints = shard.checkpoints.split_off(upto);
                shard.purged = Some(Purged { upto: *upto, mark: mark.clone() });
            }
            Write::Vote { vote, .. } => shard.vote = Some(vote.clone()),
            Write::Apply { changes, applied, membership, checkpoint, .. } => {
                shard.index.extend(changes.index.iter().map(|row| (row.base_offset, *row)));
                for row in &changes.state {
                    match &row.value {
                        Some(value) => shard.state.insert(row.key.clone(), value.clone()),
                        None => shard.state.remove(&row.key),
                    };
                }
                shard.write_jobs(&changes.jobs);
                shard.checkpoints.extend(checkpoint.iter().cloned());
                shard.applied = Some(Applied { id: *applied, membership: membership.clone() });
            }
            Write::Install { applied, membership, mark, rows, checkpoint, .. } => {
                shard.log = shard.log.split_off(&applied.index.next());
                shard.index.clear();
                shard.jobs.clear();
                shard.state = rows.iter().cloned().collect();
                shard.checkpoints = BTreeMap::from([(applied.index, checkpoint.clone())]);
                shard.purged = Some(Purged { upto: applied.index, mark: mark.clone() });
                shard.applied = Some(Applied { id: *applied, membership: membership.clone() });
            }
            Write::LocalJobs { writes, .. } => shard.write_jobs(writes),
            Write::Relocate { .. } => {}
            Write::Repair { row, precondition, .. } => {
                let id_at = |index: LogIndex| shard.log.get(&index).map(|found| found.id);
                if shard.tail().allows_repair(row.id.index, *precondition, id_at) {
                    shard.log.insert(row.id.index, row.clone());
                    shard.damage.remove(&Damage::Entry(row.id.index));
                }
            }
            Write::Create { generation, .. } => shard.record = Some(ReplicaRecord::Live(*generation)),
            Write::Destroy { tombstone, .. } => {
                *shard = Shard { record: tombstone.map(ReplicaRecord::Removed), ..Shard::default() };
            }
        }
        shard.prune_damage();
        self.0.retain(|id, shard| *id != write.shard() || !shard.is_empty());
    }

    pub fn set_damaged(&mut self, shard: ShardId, damage: Damage, is_damaged: bool) {
        let Some(shard) = self.0.get_mut(&shard) else { return };
        if is_damaged {
            shard.damage.insert(damage);
        } else {
            shard.damage.remove(&damage);
        }
        shard.prune_damage();
    }

    pub fn is_damaged(&self, shard: ShardId, damage: Damage) -> bool {
        self.0.get(&shard).is_some_and(|shard| shard.damage.contains(&damage))
    }

    pub fn damage(&self) -> Vec<(ShardId, Damage)> {
        self.0.iter().flat_map(|(id, shard)| shard.damage.iter().map(move |damage| (*id, *damage))).collect()
    }

    pub fn tails(&self) -> Tails {
        let mut tails = Tails::default();
        for (id, shard) in &self.0 {
            tails.set(*id, shard.tail());
        }
        tails
    }

    pub fn last_before(&self, shard: ShardId, from: LogIndex) -> Option<LogId> {
        self.0.get(&shard)?.log.range(..from).next_back().map(|(_, row)| row.id)
    }

    pub fn log(&self, shard: ShardId, range: Range<LogIndex>, max_bytes: usize) -> Vec<LogRow> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        if let Some(shard) = self.0.get(&shard).filter(|_| range.start < range.end) {
            for row in shard.log.range(range).map(|(_, row)| row) {
                bytes += row.weight();
                if !rows.is_empty() && bytes > max_bytes {
                    break;
                }
                rows.push(row.clone());
            }
        }
        rows
    }

    pub fn marks(&self, shard: ShardId) -> ShardMarks {
        self.0.get(&shard).map_or_else(ShardMarks::default, |shard| ShardMarks {
            vote: shard.vote.clone(),
            purged: shard.purged.clone(),
            last: shard.log.values().next_back().map(|row| row.id),
            applied: shard.applied.clone(),
            record: shard.record,
        })
    }

    pub fn state(&self, shard: ShardId) -> Vec<(Bytes, Bytes)> {
        self.0.get(&shard).into_iter().flat_map(|s| &s.state).map(|(k, v)| (k.clone(), v.clone())).collect()
    }

    pub fn index_floor(&self, shard: ShardId, offset: Offset) -> Option<IndexRow> {
        self.0.get(&shard)?.index.range(..=offset).next_back().map(|(_, row)| *row)
    }

    pub fn index_range(&self, shard: ShardId, from: Offset, max_rows: usize) -> Vec<IndexRow> {
        let rows = self.0.get(&shard).into_iter().flat_map(|s| s.index.range(from..));
        rows.take(max_rows).map(|(_, row)| *row).collect()
    }

    pub fn index_at_time(&self, shard: ShardId, time: TimestampMs) -> Option<IndexRow> {
        self.0.get(&shard)?.index.values().find(|row| row.append_time >= time).copied()
    }

    pub fn checkpoint(&self, shard: ShardId, at: LogIndex) -> Option<Bytes> {
        self.0.get(&shard)?.checkpoints.get(&at).cloned()
    }

    pub fn checkpoints(&self, shard: ShardId) -> Vec<LogIndex> {
        self.0.get(&shard).into_iter().flat_map(|s| s.checkpoints.keys()).copied().collect()
    }

    pub fn job_row(&self, shard: ShardId, key: &[u8]) -> Option<Bytes> {
        self.0.get(&shard)?.jobs.get(key).cloned()
    }

    pub fn scan_job_rows(&self, shard: ShardId, keys: Range<&[u8]>, visit: VisitRow<'_>) {
        if let Some(shard) = self.0.get(&shard).filter(|_| keys.start < keys.end) {
            let bounds = (Bound::Included(keys.start), Bound::Excluded(keys.end));
            shard.jobs.range::<[u8], _>(bounds).all(|(key, value)| visit(key, value));
        }
    }

    pub fn shards(&self) -> Vec<ShardId> {
        self.0.keys().copied().collect()
    }

    pub fn weight(&self) -> u64 {
        let of = |shard: &Shard| {
            let log: usize = shard.log.values().map(LogRow::weight).sum();
            let state: usize =
                shard.state.iter().chain(&shard.jobs).map(|(key, value)| key.len() + value.len()).sum();
            let checkpoints: usize = shard.checkpoints.values().map(Bytes::len).sum();
            (log + state + checkpoints) as u64
        };
        self.0.values().map(of).sum()
    }
}
