//! Starts a new history after a restore or a forced recovery, without reusing the offsets of lost records.
//!
//! Clients keep offsets as job IDs and positions, but the number of lost records is unknown. The partition therefore skips
//! as many offsets as it could have assigned since its last record. A fixed distance would give two restores of one point
//! the same offsets.
//!
//! The skip happens with the next append, so the log never ends in a skipped range, and a reader at its end stays there.
//! The log start and the last stable offset stay before a range until they have passed a record after it.

use super::Partition;
use crate::outcome::{Broken, Outcome};
use crate::row::{self, Row, RowKind};
use crate::shard::Ruled;
use bytes::Bytes;
use flotilla_types::skipped::SkippedOffsets;
use flotilla_types::{Offset, TimestampMs, WriteSet};

/// Above the rate of any partition. At this rate, offsets stay exact in JavaScript for 28 years.
const OFFSETS_PER_MS: u64 = 10_000;
/// Covers the skew between the clocks of two sites.
const MARGIN_MS: u64 = 60_000;
/// Limits the effect of a wrong clock.
const SKIPPED_MAX: u64 = 1 << 48;

type Stored = (Option<TimestampMs>, Vec<(Offset, Offset)>);

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct History {
    /// Set until the next append: the time from which records may be lost.
    lost_since: Option<TimestampMs>,
    pub skipped: SkippedOffsets,
}

impl History {
    /// Removes the ranges below the log start.
    pub fn trim(&mut self, log_start: Offset, changes: &mut WriteSet) {
        if self.skipped.0.first().is_some_and(|(start, _)| *start < log_start) {
            self.skipped.0.retain(|(start, _)| *start >= log_start);
            self.write(changes);
        }
    }

    fn write(&self, changes: &mut WriteSet) {
        match self.value() {
            Some(value) => row::put(changes, RowKind::History, &[], &value),
            None => row::delete(changes, RowKind::History, &[]),
        }
    }

    fn value(&self) -> Option<Stored> {
        (*self != Self::default()).then(|| (self.lost_since, self.skipped.0.clone()))
    }

    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(self.value().map(|value| row::row(RowKind::History, &[], &value)));
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        row.id_none()?;
        (self.lost_since, self.skipped.0) = row.value()?;
        Ok(())
    }
}

impl Partition {
    pub fn skipped(&self) -> &SkippedOffsets {
        &self.history.skipped
    }

    pub(super) fn start_history(&mut self, empty_since: TimestampMs) -> Ruled {
        let mut ruled = Ruled::unchanged(Outcome::Noop);
        let since = if self.head.next_offset == Offset(0) { empty_since } else { self.head.last_append_time };
        self.history.lost_since = Some(self.history.lost_since.map_or(since, |earlier| earlier.min(since)));
        self.history.write(&mut ruled.changes);
        ruled
    }

    /// Precedes an append.
    pub(super) fn skip_lost_offsets(&mut self, changes: &mut WriteSet) {
        let Some(since) = self.history.lost_since.take() else { return };
        let elapsed = self.head.log_time.saturating_sub(since).max(0).unsigned_abs();
        let count = elapsed.saturating_add(MARGIN_MS).saturating_mul(OFFSETS_PER_MS).min(SKIPPED_MAX);
        let range = (self.head.next_offset, self.head.next_offset.plus(count));
        self.head.next_offset = range.1;
        self.history.skipped.0.push(range);
        self.history.write(changes);
        self.queues.close_skipped(&self.history.skipped, changes);
    }
}
