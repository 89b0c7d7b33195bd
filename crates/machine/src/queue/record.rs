//! What is replicated of a record that is not settled and came back, or is on its way to the dead letters.

use crate::encoding::{Bad, Field, Reader, fields};
use flotilla_types::{LogIndex, TimestampMs};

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
}

fields!(Record { since, failures, returns, ready_at, first_delivery, dead, is_replayed });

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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

impl Field for Cause {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        let number = u8::take(reader)?;
        Self::ALL.into_iter().find(|cause| *cause as u8 == number).ok_or(Bad("a cause unknown to this build"))
    }
}
