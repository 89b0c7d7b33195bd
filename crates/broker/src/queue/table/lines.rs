//! What the table knows about parked jobs. A *line* has the ready ones of one tenant and priority, in log order. A group
//! that does not rank its jobs has a single line.

use flotilla_types::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// The lines of one priority.
#[derive(Debug, Default)]
pub(super) struct Lines {
    pub extent: Extent,
    /// For each tenant with a line, an offset that is not above its first job. Empty unless there are few lines.
    pub starts: BTreeMap<u64, Offset>,
    /// Those of them that have less than half of their share in the table.
    pub low: BTreeSet<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Extent {
    /// They have to be counted.
    Unknown,
    /// The table has the next jobs of each.
    #[default]
    Few,
    /// They take turns of one job, in the order of their tenants' hashes, starting with this one.
    Many(u64),
}

/// The first parked job of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) struct FirstParked {
    pub offset: Offset,
    pub is_blocked: bool,
}
