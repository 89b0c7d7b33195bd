//! Resets of a partition's log time.
//!
//! Index rows never change, so batches from before a reset keep append times that lie in the future. A batch counts as
//! appended no later than the reset that followed it. These effective times never decrease along the log.

use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{Offset, TimestampMs, WriteSet};

/// The end of the log and the new log time at each reset, both ascending.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TimeResets(Vec<(Offset, TimestampMs)>);

impl TimeResets {
    /// The end of the log at the last reset, if there was one. Stored append times are effective from there on.
    pub fn end(&self) -> Option<Offset> {
        self.0.last().map(|(end, _)| *end)
    }

    /// The effective append time of the batch that contains `offset` and was stored with the time `stored`.
    pub fn append_time(&self, offset: Offset, stored: TimestampMs) -> TimestampMs {
        self.0.iter().find(|(end, _)| offset < *end).map_or(stored, |(_, time)| stored.min(*time))
    }

    /// Records a reset, and removes earlier ones that no longer affect any record from `log_start` on.
    pub(super) fn add(&mut self, log_start: Offset, end: Offset, now: TimestampMs, changes: &mut WriteSet) {
        self.0.retain(|(earlier_end, time)| *earlier_end > log_start && *time < now);
        self.0.push((end, now));
        row::put(changes, RowKind::TimeResets, &[], &self.0);
    }

    pub(super) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        if !self.0.is_empty() {
            out.push(row::row(RowKind::TimeResets, &[], &self.0));
        }
    }

    pub(super) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        row.id_none()?;
        self.0 = row.value()?;
        Ok(())
    }
}
