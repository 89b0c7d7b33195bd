//! The commands for queue groups that only earlier releases proposed. Logs and archives still contain them, so their
//! encodings and effects never change.

use super::group::Touched;
use super::{Cause, Outcome, Policy, Queue, Queues, Record, Refusal, Setting, Settings, Settled, Step};
use crate::encoding::Variants;
use flotilla_types::{GroupId, Offset, TimestampMs};

/// A [`super::Command`] that is no longer proposed.
#[derive(Clone, Debug, PartialEq, Variants)]
pub enum OldCommand {
    /// Makes a group that is not there, which begins with the first record that is kept.
    #[kind(113, OLDEST)]
    Configure {
        group: GroupId,
        /// From now on; absent = as it is, or the defaults.
        policy: Option<Policy>,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Pauses or resumes a group. The leader enforces the pause; settlements are still accepted.
    #[kind(115, OLDEST)]
    Pause {
        group: GroupId,
        /// The end of the pause, in cluster time. `None` resumes the group.
        until: Option<TimestampMs>,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Creates a group that is paused in its other partitions. Has no effect if the group exists.
    #[kind(116, OLDEST)]
    CreatePaused {
        group: GroupId,
        policy: Policy,
        /// The end of the pause, in cluster time.
        until: TimestampMs,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Dead-letters expired records that were never delivered. Unlike a settlement, it does not advance the reach.
    #[kind(118, OLDEST)]
    Expire {
        group: GroupId,
        /// The records. Each has its own result.
        offsets: Vec<Offset>,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Creates a group with its settings, so that it never delivers without them. Has no effect if the group exists.
    #[kind(119, OLDEST)]
    Create {
        group: GroupId,
        settings: Settings,
        policy: Policy,
        /// The end of its pause in other partitions, in cluster time.
        paused_until: Option<TimestampMs>,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Changes some settings of a group.
    #[kind(120, OLDEST)]
    Update {
        group: GroupId,
        /// The new values.
        changes: Vec<Setting>,
        /// The leader's clock.
        now: TimestampMs,
    },
    /// Like `Create`, for a group that starts at an offset.
    #[kind(124, OLDEST)]
    CreateAt {
        group: GroupId,
        settings: Settings,
        policy: Policy,
        /// The end of its pause in other partitions, in cluster time.
        paused_until: Option<TimestampMs>,
        /// The first offset to deliver, which is clamped to the log.
        start: Offset,
        /// The leader's clock.
        now: TimestampMs,
    },
}

impl OldCommand {
    pub(super) fn now(&self) -> TimestampMs {
        match self {
            Self::Configure { now, .. }
            | Self::Pause { now, .. }
            | Self::CreatePaused { now, .. }
            | Self::Expire { now, .. }
            | Self::Create { now, .. }
            | Self::Update { now, .. }
            | Self::CreateAt { now, .. } => *now,
        }
    }
}

impl Queues {
    pub(super) fn apply_old(
        &mut self,
        step: &mut Step<'_>,
        command: &OldCommand,
    ) -> Result<Outcome, Refusal> {
        match command {
            OldCommand::Configure { .. }
            | OldCommand::Create { .. }
            | OldCommand::CreateAt { .. }
            | OldCommand::CreatePaused { .. }
                if step.is_compacted =>
            {
                Err(Refusal::Compacted)
            }
            OldCommand::Configure { group, policy, .. } => self.configure(step, group, policy.as_ref()),
            OldCommand::Pause { group, until, .. } => self.pause(step, group, *until),
            OldCommand::CreatePaused { group, policy, until, .. } => {
                self.create(step, group, (policy, &Settings::default()), Some(*until))
            }
            OldCommand::Create { group, settings, policy, paused_until, .. } => {
                self.create(step, group, (policy, settings), *paused_until)
            }
            OldCommand::Update { group, changes, .. } => {
                self.change_settings(step, group, |old| old.with(changes))
            }
            OldCommand::CreateAt { group, settings, policy, paused_until, start, .. } => {
                self.create_at(step, group, (policy, settings), *paused_until, *start)
            }
            OldCommand::Expire { group, offsets, .. } => self.update(step, group, |queue, step, touched| {
                Outcome::Settled(offsets.iter().map(|offset| queue.expire(step, *offset, touched)).collect())
            }),
        }
    }

    fn create(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        (policy, settings): (&Policy, &Settings),
        paused_until: Option<TimestampMs>,
    ) -> Result<Outcome, Refusal> {
        if let Some(queue) = self.0.get(group) {
            return Ok(Outcome::Configured { created: queue.head.created });
        }
        self.configure(step, group, Some(policy))?;
        self.change_settings(step, group, |_| settings.clone())?;
        self.pause(step, group, paused_until)
    }

    fn create_at(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        definition: (&Policy, &Settings),
        paused_until: Option<TimestampMs>,
        start: Offset,
    ) -> Result<Outcome, Refusal> {
        let is_new = !self.0.contains_key(group);
        let outcome = self.create(step, group, definition, paused_until)?;
        if is_new {
            self.update(step, group, |queue, step, touched| queue.seek(step, start, false, touched))?;
        }
        Ok(outcome)
    }
}

impl Queue {
    /// Dead-letters an expired record that no worker can hold.
    fn expire(&mut self, step: &Step<'_>, offset: Offset, touched: &mut Touched) -> Result<Settled, Refusal> {
        if offset >= step.next_offset {
            return Err(Refusal::NotThere { offset });
        }
        if self.is_closed(offset) {
            return Err(Refusal::Settled { offset });
        }
        if self.dead.contains(&offset) {
            return Err(Refusal::Dead { offset });
        }
        if offset < self.head.reach || self.returned.contains_key(&offset) {
            return Err(Refusal::Stale { offset });
        }
        self.check_room_for_dead()?;
        Ok(self.bury(step, (offset, Record::default()), (Cause::Expired, ""), touched))
    }
}
