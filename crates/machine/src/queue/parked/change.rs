//! The command that moves jobs between memory and the store.

use super::job::{Fields, Job, Place};
use crate::encoding::{Variants, fields};
use bytes::Bytes;
use flotilla_types::{GroupId, LogIndex, Offset, TimestampMs};

/// Changes the parked jobs of a group. It is refused as a whole unless the rows are still those that the leader has read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Park {
    pub group: GroupId,
    /// [`crate::queue::Queue::created`] and [`super::Parking::version`] at the time of the reads.
    pub created: LogIndex,
    pub version: LogIndex,
    /// The keys to remove from [`super::Parking::keys`], before the changes.
    pub closed_keys: Vec<u64>,
    /// At most one per job.
    pub changes: Vec<Change>,
    /// The first of the jobs that were parked before this command and remain so.
    pub first: Option<Offset>,
    /// The changes take the last jobs below this offset of the first [`super::Void`].
    pub swept_to: Option<Offset>,
    /// Raises [`super::Parking::copied_to`].
    pub copied_to: Option<Offset>,
    /// Raises [`super::Parking::written_after`].
    pub written_after: Option<LogIndex>,
    /// The leader's clock.
    pub now: TimestampMs,
}

fields!(Park {
    group,
    created,
    version,
    closed_keys,
    changes,
    first,
    swept_to,
    copied_to,
    written_after,
    now
});

/// A change to one job. A `copy` adds or replaces the copy of its record.
#[derive(Clone, Debug, PartialEq, Eq, Variants)]
pub enum Change {
    /// Moves a job to the store. Has no effect if it is leased, settled or replayed, or has returned after `since`.
    #[kind(1)]
    Park { offset: Offset, since: LogIndex, fields: Fields, place: Place, copy: Option<Bytes> },
    /// Moves a job to memory, in the state in which it was parked. A job in a [`super::Void`] is deleted instead.
    #[kind(2)]
    Take { job: Box<Job> },
    /// Writes all rows of a parked job again. A job in a [`super::Void`] is deleted instead.
    #[kind(3)]
    Move { job: Box<Job>, fields: Fields, place: Place, copy: Option<Bytes> },
    /// Replicates the fields of a job that stays in memory. Has no effect if it is settled.
    #[kind(4)]
    Keep { offset: Offset, fields: Fields, copy: Option<Bytes> },
}

/// The approximate size of an encoded change without its copy.
const CHANGE_BYTES: u64 = 96;

impl Park {
    /// Its approximate size in the log.
    pub fn bytes(&self) -> u64 {
        self.changes.iter().map(|change| CHANGE_BYTES + change.copy().map_or(0, Bytes::len) as u64).sum()
    }
}

impl Change {
    pub fn offset(&self) -> Offset {
        match self {
            Self::Park { offset, .. } | Self::Keep { offset, .. } => *offset,
            Self::Take { job } | Self::Move { job, .. } => job.offset,
        }
    }

    pub fn copy(&self) -> Option<&Bytes> {
        match self {
            Self::Park { copy, .. } | Self::Move { copy, .. } | Self::Keep { copy, .. } => copy.as_ref(),
            Self::Take { .. } => None,
        }
    }
}
