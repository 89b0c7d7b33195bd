//! The state of a job, whether it is only in the log, in memory or parked.

use super::parked::{Job, VoidCause};
use super::{Fate, Queue, Record};
use flotilla_types::Offset;

/// What a group has replicated about a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It is delivered once it is due.
    Waiting(Record),
    /// It is leased, or an open transaction has its settlement.
    Held(Record),
    /// Its dead letter has yet to be stored.
    Dead(Record),
    Settled(Option<Fate>),
    /// A trim has deleted it while it was parked.
    Deleted,
}

impl Standing {
    pub const fn is_settled(&self) -> bool {
        matches!(self, Self::Settled(_) | Self::Deleted)
    }

    /// The record of a job that is being delivered, or will be.
    pub fn live(self) -> Option<Record> {
        match self {
            Self::Waiting(record) | Self::Held(record) => Some(record),
            Self::Dead(_) | Self::Settled(_) | Self::Deleted => None,
        }
    }
}

impl Queue {
    /// `row` is the job's row in the store, if it has one. A caller that omits it sees a parked job as settled.
    pub fn standing(&self, offset: Offset, row: Option<&Job>) -> Standing {
        let record = match row.map(|job| (job, self.parking.void_of(offset).map(|void| void.cause))) {
            _ if !self.is_closed(offset) => self.record(offset).cloned(),
            Some((job, None)) => job.record(self.parking.shift()),
            Some((_, Some(VoidCause::Skipped))) => return Standing::Settled(Some(Fate::Skipped)),
            Some((_, Some(VoidCause::Trimmed | VoidCause::Dropped))) => return Standing::Deleted,
            Some((_, Some(VoidCause::Rewound))) | None => {
                return Standing::Settled(self.fate(offset).cloned());
            }
        };
        match record.unwrap_or_default() {
            record if record.dead.is_some() => Standing::Dead(record),
            record if self.lease(offset).is_some() || self.pending(offset).is_some() => {
                Standing::Held(record)
            }
            record => Standing::Waiting(record),
        }
    }

    /// The record of a job that is neither parked, dead nor settled.
    pub fn live_in_memory(&self, offset: Offset) -> Option<Record> {
        self.standing(offset, None).live()
    }
}
