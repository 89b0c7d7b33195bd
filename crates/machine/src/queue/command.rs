//! What a partition is told about its queue groups. A command that is proposed again does no harm: a settlement
//! names the hand-out that it ends, and each hand-out ends once.

use super::parked::Park;
use super::record::Cause;
use super::staged::Stage;
use super::{Definition, Lease, OldCommand};
use crate::encoding::Variants;
use flotilla_types::{GroupId, LogIndex, Offset, TimestampMs};
use std::sync::Arc;

/// A command for a queue group.
#[derive(Clone, Debug, PartialEq, Variants)]
#[expect(clippy::large_enum_variant, reason = "a command exists only while it is encoded or applied")]
pub enum Command {
    /// Settlements of many workers, and what the leader decided in their place.
    #[kind(147, OLDEST, if needs_level_17)]
    #[kind(126, OLDEST, if needs_tracking)]
    #[kind(112, OLDEST)]
    Settle {
        group: GroupId,
        /// Each is decided by itself, in this order.
        settlements: Vec<Settlement>,
        /// From now on the leader may hand out records below this offset. Never goes back.
        reach: Offset,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Stores settlements that take effect when their transaction commits.
    #[kind(122, OLDEST)]
    Stage(Box<Stage>),
    /// Moves jobs between memory and the store.
    #[kind(127, OLDEST)]
    Park(Box<Park>),
    /// Forgets all that is known of a group.
    #[kind(114, OLDEST)]
    Delete {
        group: GroupId,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Settles all records below an offset. Pending dead letters are not affected.
    #[kind(117, OLDEST)]
    Seek {
        group: GroupId,
        /// The offset, which is clamped to the log.
        to: Offset,
        /// Also reopens all records from the offset on, and invalidates all delivery ids. The leader must not retry
        /// this command.
        rewind: bool,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Settles records that the group's filter excludes. Has no effect if the filter has changed.
    #[kind(121, OLDEST)]
    Skip {
        group: GroupId,
        /// [`super::filter_hash`] of the filter that the leader evaluated.
        filter_hash: u64,
        /// The first offset of each range, and the offset after its last record.
        ranges: Vec<(Offset, Offset)>,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Like `Cancel`, for records that have expired. They count as dropped.
    #[kind(150, V0_5)]
    Drop { group: GroupId, created: LogIndex, ranges: Vec<(Offset, Offset)>, now: TimestampMs },
    /// Removes the [`super::Fate`]s with the lowest offsets, until at most `max` runs are left.
    #[kind(153, V0_5)]
    LimitFates { group: GroupId, max: u32, now: TimestampMs },
    /// Settles records that a caller has cancelled. Has no effect if the group was recreated or rewound.
    #[kind(123, OLDEST)]
    Cancel {
        group: GroupId,
        /// [`super::Queue::created`] when the leader selected the records.
        created: LogIndex,
        /// The first offset of each range, and the offset after its last record.
        ranges: Vec<(Offset, Offset)>,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Creates a group or replaces its definition, and starts its [`super::Tracking`].
    #[kind(125, OLDEST)]
    Define {
        group: GroupId,
        definition: Box<Definition>,
        /// The first offset that a new group delivers, which is clamped to the log.
        start: Offset,
        /// The leader's clock.
        now: TimestampMs,
    },
    #[flatten]
    Old(OldCommand),
}

/// One decision about a record, or a range of them.
#[derive(Clone, Debug, PartialEq, Eq, Variants)]
pub enum Settlement {
    /// A hand-out ends.
    #[kind(1)]
    End {
        /// The record.
        offset: Offset,
        /// [`super::Record::since`] when it was handed out.
        since: LogIndex,
        how: End,
    },
    /// Nothing is left to do with these records: their transaction was aborted, they are stored as dead letters, or an
    /// operator decided it.
    #[kind(2)]
    Finish {
        /// The first one.
        from: Offset,
        /// The one after the last.
        to: Offset,
    },
    /// Grants or extends the leases of these deliveries.
    #[kind(4)]
    Lease { records: Vec<(Offset, LogIndex)>, lease: Arc<Lease> },
    /// Makes a record that no worker holds due at this log time, regardless of its earlier delay or backoff.
    #[kind(5)]
    Reschedule { offset: Offset, ready_at: TimestampMs },
    /// Skips the records of a range that have never been delivered, because other jobs with their keys are waiting.
    #[kind(6)]
    Duplicates { from: Offset, to: Offset },
    /// A settled record is handed out again, with no failures.
    #[kind(3)]
    Reopen {
        /// The record.
        offset: Offset,
    },
}

/// How a hand-out ends.
#[derive(Clone, Debug, PartialEq, Eq, Variants)]
pub enum End {
    /// The record is processed.
    #[kind(1)]
    Acknowledged,
    /// The record goes to another worker, with as many failures as before.
    #[kind(2)]
    Released {
        /// Not before this has passed, in milliseconds.
        delay_ms: u64,
    },
    /// The attempt failed.
    #[kind(3)]
    Failed {
        /// Not handed out again before this has passed, in milliseconds. The leader has taken backoff and chance into
        /// account.
        delay_ms: u64,
        /// The worker's words, for the dead letter.
        reason: String,
        /// When this attempt began.
        delivered_at: TimestampMs,
    },
    /// The worker was lost, and another record may have been the cause. This counts a crash, but no attempt.
    #[kind(5)]
    Suspected { reason: String },
    /// The record becomes a dead letter now.
    #[kind(4)]
    Rejected {
        cause: Cause,
        /// The worker's words, for the dead letter.
        reason: String,
        /// When this attempt began; absent if the record was not handed out.
        delivered_at: Option<TimestampMs>,
    },
}

impl Command {
    /// The leader's clock when it proposed.
    pub fn now(&self) -> TimestampMs {
        match self {
            Self::Settle { now, .. }
            | Self::Delete { now, .. }
            | Self::Seek { now, .. }
            | Self::Cancel { now, .. }
            | Self::Drop { now, .. }
            | Self::LimitFates { now, .. }
            | Self::Define { now, .. }
            | Self::Skip { now, .. } => *now,
            Self::Stage(stage) => stage.now,
            Self::Park(park) => park.now,
            Self::Old(command) => command.now(),
        }
    }
}

/// Whether it has a settlement that only tracked groups use.
fn needs_tracking(command: &Command) -> bool {
    let Command::Settle { settlements, .. } = command else { return false };
    settlements.iter().any(|settlement| {
        matches!(
            settlement,
            Settlement::Lease { .. }
                | Settlement::Reschedule { .. }
                | Settlement::End { how: End::Suspected { .. }, .. }
        )
    })
}

fn needs_level_17(command: &Command) -> bool {
    let Command::Settle { settlements, .. } = command else { return false };
    settlements.iter().any(|settlement| match settlement {
        Settlement::Lease { lease, .. } => lease.sequence != 0,
        other => matches!(other, Settlement::Duplicates { .. }),
    })
}
