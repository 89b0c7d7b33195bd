//! The log writer's side of a [`Relocation`], and the parts of a destroyed shard.

use super::LogRows;
use crate::error::ReadError;
use crate::reader;
use crate::rows::{entry, family, part};
use crate::segments::{Part, Position};
use crate::tails::Tail;
use crate::write::Relocation;
use flotilla_types::{LogIndex, ShardId};
use rocksdb::WriteBatch;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// Distinguishes the replicas that a shard has had in this process.
#[derive(Debug, Default)]
pub(super) struct Incarnations {
    /// Assigned on first use, and removed with the shard.
    current: BTreeMap<ShardId, u64>,
    last: u64,
}

impl LogRows {
    /// For [`Relocation::incarnation`]. Must be called before the rows are read.
    pub fn incarnation(&self, shard: ShardId) -> u64 {
        let incarnations = &mut *self.incarnations.lock();
        *incarnations.current.entry(shard).or_insert_with(|| {
            incarnations.last += 1;
            incarnations.last
        })
    }

    pub fn is_current(&self, shard: ShardId, incarnation: u64) -> bool {
        self.incarnations.lock().current.get(&shard) == Some(&incarnation)
    }

    /// The batch that destroys the shard is written.
    pub fn destroyed(&self, shard: ShardId) {
        self.incarnations.lock().current.remove(&shard);
    }

    /// Adds a relocation to the batch, except for its refreshed rows.
    pub fn relocate(
        &self,
        batch: &mut WriteBatch,
        shard: ShardId,
        relocation: &Relocation,
        tail: Tail,
    ) -> Result<(), ReadError> {
        if !self.is_current(shard, relocation.incarnation) {
            return Ok(());
        }
        let log = reader::family(self.db(), family::LOG);
        let (segment, mut added) = (relocation.segment, None);
        // The log may be purged since the entries were read, or destroyed by this batch.
        let is_retained = |index| Some(index) > tail.purged && Some(index) <= tail.applied;
        for row in relocation.rows.iter().filter(|row| is_retained(row.index)) {
            let at = Position { segment, offset: row.offset };
            added = Some(self.segments.table().add(at, shard, row.index, row.len));
            batch.put_cf(log, entry::key(shard, row.index), &row.value);
        }
        if let Some(part) = added {
            batch.put_cf(log, part::key(shard, segment), part::encode(shard, segment, &part));
        }
        for (segment, range) in &relocation.released {
            self.release(batch, (shard, *segment), range, self.reader.part(shard, *segment)?);
        }
        Ok(())
    }

    /// Writes rows again as the database has them. Anything that the batch does afterwards takes precedence.
    pub fn refresh(&self, batch: &mut WriteBatch, keys: &[Vec<u8>]) {
        let log = reader::family(self.db(), family::LOG);
        for key in keys {
            match self.db().get_cf(log, key) {
                Ok(Some(value)) => batch.put_cf(log, key, value),
                Ok(None) => {}
                Err(error) => tracing::warn!(%error, "cannot move a row out of a blob file"),
            }
        }
    }

    /// Removes all parts of a shard with this batch.
    pub fn remove_parts(&self, batch: &mut WriteBatch, shard: ShardId) -> Result<(), ReadError> {
        let recent = self.segments.table().recent_segments(shard);
        let mut parts: BTreeMap<u64, Option<Part>> =
            recent.into_iter().map(|segment| (segment, None)).collect();
        self.reader.parts(shard..=shard, |segment, part| {
            parts.insert(segment, Some(part));
        })?;
        for (segment, stored) in parts {
            self.release(batch, (shard, segment), &(LogIndex(0)..=LogIndex(u64::MAX)), stored);
        }
        Ok(())
    }

    fn release(
        &self,
        batch: &mut WriteBatch,
        place: (ShardId, u64),
        range: &RangeInclusive<LogIndex>,
        stored: Option<Part>,
    ) {
        let (shard, segment) = place;
        let (log, key) = (reader::family(self.db(), family::LOG), part::key(shard, segment));
        match self.segments.table().release(place, range, stored) {
            Some(rest) => batch.put_cf(log, key, part::encode(shard, segment, &rest)),
            None => batch.delete_cf(log, key),
        }
    }
}
