//! What a partition is told about its queue groups. A command that is proposed again does no harm: a settlement
//! names the hand-out that it ends, and each hand-out ends once.

use super::policy::Policy;
use super::record::Cause;
use super::settings::{Setting, Settings};
use super::staged::Stage;
use super::{Definition, Lease};
use crate::encoding::{Bad, Field, Reader};
use flotilla_types::{GroupId, LogIndex, Offset, TimestampMs};
use std::sync::Arc;

/// A command for a queue group.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Settlements of many workers, and what the leader decided in their place.
    Settle {
        /// Their group.
        group: GroupId,
        /// Each is decided by itself, in this order.
        settlements: Vec<Settlement>,
        /// From now on the leader may hand out records below this offset. Never goes back.
        reach: Offset,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Stores settlements that take effect when their transaction commits.
    Stage(Box<Stage>),
    /// Makes a group that is not there, which begins with the first record that is kept.
    Configure {
        /// Which group.
        group: GroupId,
        /// From now on; absent = as it is, or the defaults.
        policy: Option<Policy>,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Forgets all that is known of a group.
    Delete {
        /// Which group.
        group: GroupId,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Pauses or resumes a group. The leader enforces the pause; settlements are still accepted.
    Pause {
        /// The group.
        group: GroupId,
        /// The end of the pause, in cluster time. `None` resumes the group.
        until: Option<TimestampMs>,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Creates a group that is paused in its other partitions. Has no effect if the group exists.
    CreatePaused {
        /// The group.
        group: GroupId,
        /// Its policy.
        policy: Policy,
        /// The end of the pause, in cluster time.
        until: TimestampMs,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Settles all records below an offset. Pending dead letters are not affected.
    Seek {
        /// The group.
        group: GroupId,
        /// The offset, which is clamped to the log.
        to: Offset,
        /// Also reopens all records from the offset on, and invalidates all delivery ids. The leader must not retry
        /// this command.
        rewind: bool,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Dead-letters expired records that were never delivered. Unlike a settlement, it does not advance the reach.
    Expire {
        /// The group.
        group: GroupId,
        /// The records. Each has its own result.
        offsets: Vec<Offset>,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Creates a group with its settings, so that it never delivers without them. Has no effect if the group exists.
    Create {
        /// The group.
        group: GroupId,
        /// Its settings.
        settings: Settings,
        /// Its policy.
        policy: Policy,
        /// The end of its pause in other partitions, in cluster time.
        paused_until: Option<TimestampMs>,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Changes some settings of a group.
    Update {
        /// The group.
        group: GroupId,
        /// The new values.
        changes: Vec<Setting>,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Settles records that the group's filter excludes. Has no effect if the filter has changed.
    Skip {
        /// The group.
        group: GroupId,
        /// [`super::filter_hash`] of the filter that the leader evaluated.
        filter_hash: u64,
        /// The first offset of each range, and the offset after its last record.
        ranges: Vec<(Offset, Offset)>,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Settles records that a caller has cancelled. Has no effect if the group was recreated or rewound.
    Cancel {
        /// The group.
        group: GroupId,
        /// [`super::Queue::created`] when the leader selected the records.
        created: LogIndex,
        /// The first offset of each range, and the offset after its last record.
        ranges: Vec<(Offset, Offset)>,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Creates a group or replaces its definition, and starts its [`super::Tracking`]. From feature level 16, it replaces
    /// all other commands that create, configure or pause a user's group.
    Define {
        group: GroupId,
        definition: Box<Definition>,
        /// The first offset that a new group delivers, which is clamped to the log.
        start: Offset,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Like `Create`, for a group that starts at an offset.
    CreateAt {
        /// The group.
        group: GroupId,
        /// Its settings.
        settings: Settings,
        /// Its policy.
        policy: Policy,
        /// The end of its pause in other partitions, in cluster time.
        paused_until: Option<TimestampMs>,
        /// The first offset to deliver, which is clamped to the log.
        start: Offset,
        /// The leader's clock.
        now: TimestampMs,
    },
}

/// One decision about a record, or a range of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Settlement {
    /// A hand-out ends.
    End {
        /// The record.
        offset: Offset,
        /// [`super::Record::since`] when it was handed out.
        since: LogIndex,
        /// How.
        how: End,
    },
    /// Nothing is left to do with these records: their transaction was aborted, they are stored as dead letters, or an
    /// operator decided it.
    Finish {
        /// The first one.
        from: Offset,
        /// The one after the last.
        to: Offset,
    },
    /// Grants or extends the leases of these deliveries.
    Lease { records: Vec<(Offset, LogIndex)>, lease: Arc<Lease> },
    /// Makes a record that no worker holds due at this log time, regardless of its earlier delay or backoff.
    Reschedule { offset: Offset, ready_at: TimestampMs },
    /// A settled record is handed out again, with no failures.
    Reopen {
        /// The record.
        offset: Offset,
    },
}

/// How a hand-out ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// The record is processed.
    Acknowledged,
    /// The record goes to another worker, with as many failures as before.
    Released {
        /// Not before this has passed, in milliseconds.
        delay_ms: u64,
    },
    /// The attempt failed.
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
    Suspected { reason: String },
    /// The record becomes a dead letter now.
    Rejected {
        /// Why.
        cause: Cause,
        /// The worker's words, for the dead letter.
        reason: String,
        /// When this attempt began; absent if the record was not handed out.
        delivered_at: Option<TimestampMs>,
    },
}

/// The second byte of these commands.
mod kind {
    pub const SETTLE: u8 = 112;
    pub const CONFIGURE: u8 = 113;
    pub const DELETE: u8 = 114;
    pub const PAUSE: u8 = 115;
    pub const CREATE_PAUSED: u8 = 116;
    pub const SEEK: u8 = 117;
    pub const EXPIRE: u8 = 118;
    pub const CREATE: u8 = 119;
    pub const UPDATE: u8 = 120;
    pub const SKIP: u8 = 121;
    pub const STAGE: u8 = 122;
    pub const CANCEL: u8 = 123;
    pub const CREATE_AT: u8 = 124;
    pub const DEFINE: u8 = 125;
    /// Like `SETTLE`, with a settlement that only tracked groups use.
    pub const SETTLE_TRACKED: u8 = 126;
}

/// Writes the number and the fields in the order given.
macro_rules! put {
    ($out:ident, $number:expr $(, $field:expr)*) => {{
        $out.push($number);
        $($field.put($out);)*
    }};
}

impl Command {
    /// The leader's clock when it proposed.
    pub fn now(&self) -> TimestampMs {
        match self {
            Self::Settle { now, .. }
            | Self::Configure { now, .. }
            | Self::Delete { now, .. }
            | Self::Pause { now, .. }
            | Self::CreatePaused { now, .. }
            | Self::Seek { now, .. }
            | Self::Expire { now, .. }
            | Self::Create { now, .. }
            | Self::Update { now, .. }
            | Self::Cancel { now, .. }
            | Self::CreateAt { now, .. }
            | Self::Define { now, .. }
            | Self::Skip { now, .. } => *now,
            Self::Stage(stage) => stage.now,
        }
    }

    /// Kind and fields, after the version.
    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        match self {
            Self::Settle { group, settlements, reach, now } => {
                put!(out, settle_kind(settlements), group, settlements, reach, now);
            }
            Self::Configure { group, policy, now } => put!(out, kind::CONFIGURE, group, policy, now),
            Self::Define { group, definition, start, now } => {
                put!(out, kind::DEFINE, group, definition, start, now);
            }
            Self::Stage(stage) => put!(out, kind::STAGE, stage),
            Self::Delete { group, now } => put!(out, kind::DELETE, group, now),
            Self::Pause { group, until, now } => put!(out, kind::PAUSE, group, until, now),
            Self::CreatePaused { group, policy, until, now } => {
                put!(out, kind::CREATE_PAUSED, group, policy, until, now);
            }
            Self::Seek { group, to, rewind, now } => put!(out, kind::SEEK, group, to, rewind, now),
            Self::Expire { group, offsets, now } => put!(out, kind::EXPIRE, group, offsets, now),
            Self::Create { group, settings, policy, paused_until, now } => {
                put!(out, kind::CREATE, group, settings, policy, paused_until, now);
            }
            Self::Update { group, changes, now } => put!(out, kind::UPDATE, group, changes, now),
            Self::Skip { group, filter_hash, ranges, now } => {
                put!(out, kind::SKIP, group, filter_hash, ranges, now);
            }
            Self::Cancel { group, created, ranges, now } => {
                put!(out, kind::CANCEL, group, created, ranges, now);
            }
            Self::CreateAt { group, settings, policy, paused_until, start, now } => {
                put!(out, kind::CREATE_AT, group, settings, policy, paused_until, start, now);
            }
        }
    }

    /// The fields of a command of this kind; `None` if no such kind is known here.
    pub(crate) fn take(kind: u8, r: &mut Reader<'_>) -> Result<Option<Self>, Bad> {
        Ok(Some(match kind {
            kind::SETTLE | kind::SETTLE_TRACKED => {
                let (group, settlements): (GroupId, Vec<Settlement>) = Field::take(r)?;
                if settle_kind(&settlements) != kind {
                    return Err(Bad("a kind that does not match its fields"));
                }
                Self::Settle { group, settlements, reach: Field::take(r)?, now: Field::take(r)? }
            }
            kind::DEFINE => Self::Define {
                group: Field::take(r)?,
                definition: Box::new(Field::take(r)?),
                start: Field::take(r)?,
                now: Field::take(r)?,
            },
            kind::CONFIGURE => {
                Self::Configure { group: Field::take(r)?, policy: Field::take(r)?, now: Field::take(r)? }
            }
            kind::DELETE => Self::Delete { group: Field::take(r)?, now: Field::take(r)? },
            kind::PAUSE => {
                Self::Pause { group: Field::take(r)?, until: Field::take(r)?, now: Field::take(r)? }
            }
            kind::CREATE_PAUSED => Self::CreatePaused {
                group: Field::take(r)?,
                policy: Field::take(r)?,
                until: Field::take(r)?,
                now: Field::take(r)?,
            },
            kind::SEEK => Self::Seek {
                group: Field::take(r)?,
                to: Field::take(r)?,
                rewind: Field::take(r)?,
                now: Field::take(r)?,
            },
            kind::EXPIRE => {
                Self::Expire { group: Field::take(r)?, offsets: Field::take(r)?, now: Field::take(r)? }
            }
            kind::CREATE => Self::Create {
                group: Field::take(r)?,
                settings: Field::take(r)?,
                policy: Field::take(r)?,
                paused_until: Field::take(r)?,
                now: Field::take(r)?,
            },
            kind::UPDATE => {
                Self::Update { group: Field::take(r)?, changes: Field::take(r)?, now: Field::take(r)? }
            }
            kind::SKIP => Self::Skip {
                group: Field::take(r)?,
                filter_hash: Field::take(r)?,
                ranges: Field::take(r)?,
                now: Field::take(r)?,
            },
            kind::CANCEL => Self::Cancel {
                group: Field::take(r)?,
                created: Field::take(r)?,
                ranges: Field::take(r)?,
                now: Field::take(r)?,
            },
            kind::CREATE_AT => Self::CreateAt {
                group: Field::take(r)?,
                settings: Field::take(r)?,
                policy: Field::take(r)?,
                paused_until: Field::take(r)?,
                start: Field::take(r)?,
                now: Field::take(r)?,
            },
            kind::STAGE => Self::Stage(Box::new(Field::take(r)?)),
            _ => return Ok(None),
        }))
    }
}

/// The oldest kind of command that can carry these settlements.
fn settle_kind(settlements: &[Settlement]) -> u8 {
    let needs_tracking = |settlement: &Settlement| {
        matches!(
            settlement,
            Settlement::Lease { .. }
                | Settlement::Reschedule { .. }
                | Settlement::End { how: End::Suspected { .. }, .. }
        )
    };
    if settlements.iter().any(needs_tracking) { kind::SETTLE_TRACKED } else { kind::SETTLE }
}

impl Field for Settlement {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::End { offset, since, how } => put!(out, 1, offset, since, how),
            Self::Finish { from, to } => put!(out, 2, from, to),
            Self::Reopen { offset } => put!(out, 3, offset),
            Self::Lease { records, lease } => put!(out, 4, records, lease),
            Self::Reschedule { offset, ready_at } => put!(out, 5, offset, ready_at),
        }
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Bad> {
        Ok(match u8::take(r)? {
            1 => Self::End { offset: Field::take(r)?, since: Field::take(r)?, how: Field::take(r)? },
            2 => Self::Finish { from: Field::take(r)?, to: Field::take(r)? },
            3 => Self::Reopen { offset: Field::take(r)? },
            4 => Self::Lease { records: Field::take(r)?, lease: Field::take(r)? },
            5 => Self::Reschedule { offset: Field::take(r)?, ready_at: Field::take(r)? },
            _ => return Err(Bad("a settlement unknown to this build")),
        })
    }
}

impl Field for End {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Acknowledged => put!(out, 1),
            Self::Released { delay_ms } => put!(out, 2, delay_ms),
            Self::Failed { delay_ms, reason, delivered_at } => {
                put!(out, 3, delay_ms, reason, delivered_at);
            }
            Self::Rejected { cause, reason, delivered_at } => put!(out, 4, cause, reason, delivered_at),
            Self::Suspected { reason } => put!(out, 5, reason),
        }
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Bad> {
        Ok(match u8::take(r)? {
            1 => Self::Acknowledged,
            2 => Self::Released { delay_ms: Field::take(r)? },
            3 => Self::Failed {
                delay_ms: Field::take(r)?,
                reason: Field::take(r)?,
                delivered_at: Field::take(r)?,
            },
            4 => Self::Rejected {
                cause: Field::take(r)?,
                reason: Field::take(r)?,
                delivered_at: Field::take(r)?,
            },
            5 => Self::Suspected { reason: Field::take(r)? },
            _ => return Err(Bad("a delivery outcome unknown to this build")),
        })
    }
}
