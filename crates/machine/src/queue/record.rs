//! What is replicated of a record that is not settled and came back, or is on its way to the dead letters.

use super::{CONSUMER_RELEASED, Details};
use crate::encoding::{Bad, Field, Reader, Variants, fields};
use flotilla_types::{LogIndex, TimestampMs};
use std::sync::Arc;

/// A record that is not settled. One that never came back to its partition has the default values, and no row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The entry by which the record became available again; 0 = it never was handed out, or to one worker only. With
    /// the offset it names a hand-out.
    pub since: LogIndex,
    /// Failed attempts.
    pub failures: u32,
    /// How often it came back, for whatever reason.
    pub returns: u32,
    /// It is not handed out before this log time.
    pub ready_at: TimestampMs,
    /// When it was handed out for the first attempt that failed.
    pub first_delivery: Option<TimestampMs>,
    /// It is not handed out any more: it has to be written to the dead-letter topic.
    pub dead: Option<Death>,
    /// An operator replayed it: its producer's delay and expiry do not count any more.
    pub is_replayed: bool,
    /// Absent unless the group is tracked.
    pub details: Option<Arc<Details>>,
    /// The `since` of the last delivery, if its lease expired. Its worker can still acknowledge the job.
    pub expired: Option<LogIndex>,
}

/// These precede the fields that older formats lack. A record is therefore always the last field of its row.
const DETAILS: u8 = 1;
const EXPIRED: u8 = 2;

impl Record {
    /// See [`Details::due`].
    pub fn due(&self) -> Option<TimestampMs> {
        self.details.as_ref()?.due
    }

    /// See [`Details::crashes`]. Without details, any failure may have been one.
    pub fn crashes(&self) -> u32 {
        self.details.as_ref().map_or(self.failures, |details| details.crashes)
    }

    /// Whether its last attempt ended with [`CONSUMER_RELEASED`].
    pub fn was_released_in_batch(&self) -> bool {
        self.details.as_ref().is_some_and(|details| details.last_error == CONSUMER_RELEASED)
    }

    /// See [`Details::is_cancelled`].
    pub fn is_cancelled(&self) -> bool {
        self.details.as_ref().is_some_and(|details| details.is_cancelled)
    }

    /// Follows a reset of the log time. Delays keep their remaining length.
    pub(super) fn shift_back(&mut self, shift: i64) {
        self.ready_at = self.ready_at.saturating_sub(shift);
        if let Some(due) = self.due().filter(|_| shift != 0) {
            self.details_mut().due = Some(due.saturating_sub(shift));
        }
    }

    pub(super) fn details_mut(&mut self) -> &mut Details {
        Arc::make_mut(self.details.get_or_insert_default())
    }
}

impl Field for Record {
    fn put(&self, out: &mut Vec<u8>) {
        self.since.put(out);
        self.failures.put(out);
        self.returns.put(out);
        self.ready_at.put(out);
        self.first_delivery.put(out);
        self.dead.put(out);
        self.is_replayed.put(out);
        if let Some(details) = &self.details {
            out.push(DETAILS);
            details.put(out);
        }
        if let Some(since) = self.expired {
            (EXPIRED, since).put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Ok(Self {
            since: Field::take(reader)?,
            failures: Field::take(reader)?,
            returns: Field::take(reader)?,
            ready_at: Field::take(reader)?,
            first_delivery: Field::take(reader)?,
            dead: Field::take(reader)?,
            is_replayed: Field::take(reader)?,
            details: reader.skip(DETAILS).then(|| Field::take(reader)).transpose()?,
            expired: reader.skip(EXPIRED).then(|| Field::take(reader)).transpose()?,
        })
    }
}

/// Why a record becomes a dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Death {
    /// What decided it.
    pub cause: Cause,
    /// The worker's words.
    pub reason: String,
    /// Log time of the decision.
    pub at: TimestampMs,
}

fields!(Death { cause, reason, at });

/// What makes a record a dead letter. The numbers are the contract's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Variants)]
#[repr(u8)]
pub enum Cause {
    /// It failed as often as the policy allows.
    MaxDeliveries = 1,
    /// A worker rejected it.
    Rejected = 2,
    /// Its `expire_at_ms` passed before a worker settled it.
    Expired = 3,
    /// It cannot be read as a record.
    InvalidRecord = 4,
}

impl Cause {
    /// Every cause.
    pub const ALL: [Self; 4] = [Self::MaxDeliveries, Self::Rejected, Self::Expired, Self::InvalidRecord];

    /// As the contract spells it, without the enum's prefix.
    pub const fn name(self) -> &'static str {
        match self {
            Self::MaxDeliveries => "MAX_DELIVERIES",
            Self::Rejected => "REJECTED",
            Self::Expired => "EXPIRED",
            Self::InvalidRecord => "INVALID_RECORD",
        }
    }
}
