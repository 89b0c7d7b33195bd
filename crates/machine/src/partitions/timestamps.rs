//! The highest record timestamp of a partition so far.
//!
//! Record timestamps can be out of order. Their running maximum never decreases, so the index rows that carry it can be
//! bisected. The append time stands in for a batch whose command has no timestamp.

use crate::command::Append;
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{TimestampMs, WriteSet};

/// `None` until the first append with a timestamp, so that earlier commands write the same rows in every build.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct MaxTimestamp(Option<TimestampMs>);

impl MaxTimestamp {
    /// Includes a batch that is appended at `now`, and returns the value for its index row.
    pub fn advance(
        &mut self,
        append: &Append,
        now: TimestampMs,
        previous_append_time: Option<TimestampMs>,
        changes: &mut WriteSet,
    ) -> Option<TimestampMs> {
        let is_relative = append.batch.base_timestamp == 0;
        let of_batch = match append.max_timestamp {
            Some(delta) if is_relative => now.saturating_add(delta),
            Some(timestamp) => timestamp,
            None if self.0.is_some() => now,
            None => return None,
        };
        let highest = self.0.or(previous_append_time).map_or(of_batch, |earlier| earlier.max(of_batch));
        if self.0.replace(highest) != Some(highest) {
            row::put(changes, RowKind::MaxTimestamp, &[], &highest);
        }
        self.0
    }

    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(self.0.map(|highest| row::row(RowKind::MaxTimestamp, &[], &highest)));
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        row.id_none()?;
        self.0 = Some(row.value()?);
        Ok(())
    }
}
