//! The size of a partition, and when its leader should propose a checkpoint. No replica's state depends on these rules.
//!
//! The log can be purged only to a checkpoint, and a checkpoint can be created only at the end of the log. The distance
//! between checkpoints therefore decides how much a later trim leaves on disk.
//!
//! Checkpoints are spaced in proportion to the log. A fixed distance would either leave that much per partition after a trim,
//! or slow down fast producers.

use super::{Checkpoint, Partition};
use flotilla_types::{LogIndex, Offset};

/// The approximate size on disk of an entry without its body.
const ENTRY_BYTES: u64 = 256;
const INTERVAL_MIN_BYTES: u64 = 1 << 20;
/// The log has about this many checkpoints per length, and is at least this many times as large as each of them.
const RATIO: u64 = 20;

impl Partition {
    /// Whether a checkpoint would let a trim free space, now or later. `applied` is the last applied entry, and
    /// `state_bytes` the size of a checkpoint.
    pub fn is_checkpoint_due(&self, applied: LogIndex, state_bytes: u64) -> bool {
        let bytes_since = |checkpoint: Option<&Checkpoint>| {
            let (index, bytes) = checkpoint.map_or((0, 0), |at| (at.index.get(), at.bytes));
            let entries = applied.get().saturating_sub(index).saturating_mul(ENTRY_BYTES);
            self.head.bytes_logged.saturating_sub(bytes).saturating_add(entries)
        };
        let newest = self.checkpoints.iter().next_back();
        let end = self.head.next_offset;
        if self.entries_start() == end && newest.map_or(Offset(0), |at| at.next_offset) < end {
            // The whole log can be purged.
            return bytes_since(newest) >= state_bytes;
        }
        let interval =
            (bytes_since(self.checkpoints.purged()) / RATIO).max(state_bytes.saturating_mul(RATIO));
        bytes_since(newest) >= interval.max(INTERVAL_MIN_BYTES)
    }

    /// The newest checkpoint at or below `offset`, and the approximate size of the entries that precede it but follow the
    /// last checkpoint up to the entry `after`.
    pub fn checkpoint_gain(&self, offset: Offset, after: LogIndex) -> Option<(Checkpoint, u64)> {
        let newest = *self.checkpoints.newest(offset, None)?;
        let (index, bytes) =
            self.checkpoints.newest(offset, Some(after)).map_or((0, 0), |at| (at.index.get(), at.bytes));
        let entries = newest.index.get().saturating_sub(index).saturating_mul(ENTRY_BYTES);
        Some((newest, newest.bytes.saturating_sub(bytes).saturating_add(entries)))
    }

    /// The size of the retained records. Between the two checkpoints around the start, all records count as equally large.
    pub fn retained_bytes(&self) -> u64 {
        let in_log = self.head.bytes_logged.saturating_sub(self.bytes_logged_below(self.entries_start()));
        let also_in_log = self.chunks.iter_from(self.entries_start()).map(|chunk| chunk.bytes);
        in_log.saturating_add(self.chunks.bytes().saturating_sub(also_in_log.fold(0, u64::saturating_add)))
    }

    /// The estimated part of [`Partition::bytes_logged`] that precedes `offset`.
    pub fn bytes_logged_below(&self, offset: Offset) -> u64 {
        let mut before = (Offset(0), 0);
        let points = self.checkpoints.iter().map(|at| (at.next_offset, at.bytes));
        for (next, bytes) in points.chain([(self.head.next_offset, self.head.bytes_logged)]) {
            if next > offset {
                let (part, all) = (offset.get().saturating_sub(before.0.get()), next.get() - before.0.get());
                let share = u128::from(bytes.saturating_sub(before.1)) * u128::from(part) / u128::from(all);
                return before.1.saturating_add(share as u64);
            }
            before = (next, bytes);
        }
        before.1
    }
}
