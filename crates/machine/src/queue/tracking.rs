//! The state that a group has in a partition from its first [`super::Command::Define`] on: leases, and the details of jobs.

use super::Record;
use crate::encoding::{Bad, Field, Reader, Variants, fields};
use flotilla_types::{LogIndex, Offset, Term, TimestampMs};
use std::sync::Arc;

/// The reason of an attempt whose lease expired.
pub const LEASE_EXPIRED: &str = "lease expired";
/// The reason of an attempt whose share consumer was disconnected.
pub const CONNECTION_LOST: &str = "the connection of the share consumer was lost";
/// The reason of an attempt whose share consumer closed.
pub const CONSUMER_CLOSED: &str = "the share consumer closed without an acknowledgement";
/// The reason of a share consumer's `RELEASE`, which may be meant for another record of the same poll.
pub const CONSUMER_RELEASED: &str = "the share consumer released the record";

/// Whether an attempt with this reason ended without a result from its worker.
pub fn is_crash(reason: &str) -> bool {
    [LEASE_EXPIRED, CONNECTION_LOST, CONSUMER_CLOSED].contains(&reason)
}

/// Where the tracking of a group's jobs started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tracking {
    /// The entry that started it.
    pub since: LogIndex,
    /// The reach at that time. A record below it that has not returned since may have a lease that is not replicated.
    pub reach: Offset,
    /// The [`Fate`] of a settled record below this offset may be missing.
    pub fates_from: Offset,
}
fields!(Tracking { since, reach, fates_from });

/// A lease, which is committed before its worker learns of it. Only the leader interprets its times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The term of the leader that granted or last extended it.
    pub term: Term,
    /// Identifies the worker's streams, or a pull request.
    pub holder: u64,
    /// The worker's member ID or address.
    pub worker: String,
    pub delivered_at: TimestampMs,
    /// Its end, in cluster time.
    pub until: TimestampMs,
    /// The time from the grant or the extension to its end, which limits the effect of a wrong clock.
    pub duration_ms: u64,
    /// The worker has yet to confirm that it starts the job.
    pub is_unconfirmed: bool,
    /// The sequence of the worker's latest stream that has the job, or 0. Streams with a lower one are refused.
    pub sequence: u64,
}

/// Precedes a sequence, which older formats lack. They have a flag in this place.
const SEQUENCE: u8 = 2;

impl Field for Lease {
    fn put(&self, out: &mut Vec<u8>) {
        (self.term, self.holder).put(out);
        self.worker.put(out);
        ((self.delivered_at, self.until), self.duration_ms).put(out);
        if self.sequence != 0 {
            (SEQUENCE, self.sequence).put(out);
        }
        self.is_unconfirmed.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        let ((term, holder), worker) = Field::take(reader)?;
        let ((delivered_at, until), duration_ms) = Field::take(reader)?;
        let sequence = match reader.skip(SEQUENCE).then(|| u64::take(reader)).transpose()? {
            Some(0) => return Err(Bad("a stream sequence of zero")),
            sequence => sequence.unwrap_or(0),
        };
        let is_unconfirmed = Field::take(reader)?;
        Ok(Self { term, holder, worker, delivered_at, until, duration_ms, is_unconfirmed, sequence })
    }
}

/// The part of a [`Record`] that only a tracked group stores.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Details {
    /// The deliveries that ended without a result from their worker.
    pub crashes: u32,
    /// The start of the reason of the last failed attempt.
    pub last_error: String,
    /// The worker of that attempt.
    pub worker: String,
    /// The log time to which the job was last snoozed or rescheduled. It replaces the producer's delivery time.
    pub due: Option<TimestampMs>,
    /// The job was cancelled during its current delivery, which is its last.
    pub is_cancelled: bool,
}
fields!(Details { crashes, last_error, worker, due, is_cancelled });

/// How a record was settled, unless it was aborted, excluded by the filter, or acknowledged without any crash.
#[derive(Clone, Debug, PartialEq, Eq, Variants)]
pub enum Fate {
    #[kind(1)]
    Cancelled,
    /// It precedes the group's start, a seek has passed it, or another job with its key was waiting.
    #[kind(2)]
    Skipped,
    /// With its last state.
    #[kind(3)]
    Dead(Arc<Record>),
    /// It was acknowledged after a crash, so several workers may try to. This identifies the delivery that did.
    #[kind(4)]
    Finished(LogIndex),
}
