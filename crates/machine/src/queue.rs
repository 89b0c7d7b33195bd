//! Queue groups: workers share a partition, and each record is one worker's for a while, until it is settled.
//!
//! The partition replicates which records are settled, leased, delayed or dead, and how often they have failed. A delivery
//! is identified by the record's offset and the entry that made it available ([`Record::since`]). No leader delivers a
//! record twice under one identity, so only its latest holder can settle it, also after a leader change.
//!
//! Start with [`Command`], then [`Queue`], one group's state in one partition. [`Queue::standing`] returns a job's state.
//!
//! - Before a leader redelivers a record, the partition releases it, which gives it a new identity. Applying a settlement
//!   therefore requires no lease, no clock and none of the leader's memory.
//! - The state is sparse: a start offset, the ranges of settled offsets above it, and a row for each requeued record. A
//!   settled job is finished unless it is listed as cancelled, skipped or dead, or the filter excludes it.
//! - An expired lease ends its delivery, but the record remembers it, so a late acknowledgement counts until the next lease.
//! - Jobs that only wait are [`parked`] in the store, so the state in memory follows the number of jobs in flight.
//! - The leader computes a backoff, including its jitter. Each replica adds it to the entry's timestamp.
//! - The leader derives key order, priorities and tenants from the records, and enforces them.
//! - A cancellation does not revoke a lease, because the next record of the key would overlap with a worker that may still
//!   run. The record is marked, and is settled when that delivery ends.

mod attempts;
mod command;
mod definition;
mod group;
mod old;
mod outcome;
pub mod parked;
mod policy;
mod ranges;
mod record;
mod rows;
mod runs;
mod settings;
mod staged;
mod standing;
mod tracking;

pub use attempts::{Attempts, LATEST_FAILURES};
pub use command::{Command, End, Settlement};
pub use definition::Definition;
pub use group::{DEAD_MAX, ERROR_MAX_BYTES, FATES_MAX, PENDING_MAX, Queue, RANGES_MAX, RETURNED_MAX};
pub use old::OldCommand;
pub use outcome::{Outcome, Refusal, Settled};
pub use policy::{
    Backoff, DELAY_MAX_MS, DELIVERIES_MAX, IN_FLIGHT_MAX, InvalidPolicy, LEASE_MAX_MS, LEASE_MIN_MS, Policy,
};
pub use record::{Cause, Death, Record};
pub use settings::{Setting, Settings, filter_hash, settings_digest};
pub use staged::{Pending, Resolved, Stage, Staged, TRANSACTION_ABORTED};
pub use standing::Standing;
pub use tracking::{
    CONNECTION_LOST, CONSUMER_CLOSED, CONSUMER_RELEASED, Details, Fate, LEASE_EXPIRED, Lease, Tracking,
    is_crash,
};

pub(crate) use settings::settings_level_after;

use crate::row::{self, RowKind};
use flotilla_types::Term;
use flotilla_types::skipped::SkippedOffsets;
use flotilla_types::{
    FeatureLevel, GroupId, LogIndex, Mutant, Offset, ProducerId, TimestampMs, WriteSet, planted,
};
use group::{Head, Touched};
use parked::VoidCause;
use rows::offset_key;
use std::collections::BTreeMap;

/// Most queue groups of one partition.
pub const GROUPS_MAX: usize = 1_000;

/// A partition's queue groups.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Queues(BTreeMap<GroupId, Queue>);

/// What a command meets, and what it writes.
#[derive(Debug)]
pub(crate) struct Step<'a> {
    /// The command's entry.
    pub at: LogIndex,
    pub term: Term,
    /// Log time.
    pub now: TimestampMs,
    /// Of the first record kept.
    pub log_start: Offset,
    /// Of the next record.
    pub next_offset: Offset,
    /// Whether some records are read from chunks, where offsets have gaps.
    pub is_compacted: bool,
    /// The feature level that the partition has adopted.
    pub level: FeatureLevel,
    pub changes: &'a mut WriteSet,
}

impl Queues {
    /// One of them.
    pub fn get(&self, group: &GroupId) -> Option<&Queue> {
        self.0.get(group)
    }

    /// All of them, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&GroupId, &Queue)> {
        self.0.iter()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a group relies on all its records, which rules out compaction.
    pub fn prevent_compaction(&self) -> bool {
        self.0.values().any(|queue| queue.settings.holds_retention())
    }

    pub(crate) fn apply(&mut self, step: &mut Step<'_>, command: &Command) -> Outcome {
        let answer = match command {
            Command::Settle { group, settlements, reach, .. } => {
                self.settle(step, group, settlements, *reach)
            }
            Command::Stage(stage) => self.update(step, &stage.group, |queue, step, touched| {
                Outcome::Staged(
                    stage.settlements.iter().map(|one| queue.stage(step, stage, one, touched)).collect(),
                )
            }),
            Command::Park(park) => {
                self.update(step, &park.group, |queue, step, touched| queue.park(step, park, touched))
            }
            Command::Define { group, definition, start, .. } => self.define(step, group, definition, *start),
            Command::Delete { group, .. } => Ok(self.delete(step, group)),
            Command::Skip { group, filter_hash, ranges, .. } => {
                self.update(step, group, |queue, step, touched| {
                    let is_current = settings::filter_hash(&queue.settings) == Some(*filter_hash);
                    queue.skip(step, if is_current { ranges } else { &[] }, touched)
                })
            }
            Command::Cancel { group, created, ranges, .. } => {
                self.update(step, group, |queue, step, touched| {
                    let is_current = queue.head.created == *created;
                    queue.cancel(step, if is_current { ranges } else { &[] }, touched)
                })
            }
            Command::Drop { group, created, ranges, .. } => {
                self.update(step, group, |queue, step, touched| {
                    let is_current = queue.head.created == *created;
                    queue.drop_expired(step, if is_current { ranges } else { &[] }, touched)
                })
            }
            Command::LimitFates { group, max, .. } => self.update(step, group, |queue, _, touched| {
                queue.limit_fates(*max as usize, touched);
                Outcome::Configured { created: queue.head.created }
            }),
            Command::Seek { group, to, rewind, .. } => {
                self.update(step, group, |queue, step, touched| queue.seek(step, *to, *rewind, touched))
            }
            Command::Old(command) => self.apply_old(step, command),
        };
        answer.unwrap_or_else(Outcome::Refused)
    }

    fn settle(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        settlements: &[Settlement],
        reach: Offset,
    ) -> Result<Outcome, Refusal> {
        self.update(step, group, |queue, step, touched| {
            queue.head.reach = queue.head.reach.max(reach);
            Outcome::Settled(settlements.iter().map(|one| queue.settle(step, one, touched)).collect())
        })
    }

    /// Applies a transaction's marker to its pending settlements.
    pub(crate) fn resolve(
        &mut self,
        step: &mut Step<'_>,
        producer: ProducerId,
        commit: bool,
    ) -> Vec<Resolved> {
        let mut resolved = Vec::new();
        for (group, queue) in self.0.iter_mut().filter(|(_, queue)| !queue.pending.is_empty()) {
            let (before, mut touched) = (queue.head.clone(), Touched::default());
            resolved.extend(queue.resolve(step, group, (producer, commit), &mut touched));
            queue.write(group, &before, touched, step.changes);
        }
        resolved
    }

    /// Changes the state of a group's records, and writes the affected rows.
    fn update(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        change: impl FnOnce(&mut Queue, &Step<'_>, &mut Touched) -> Outcome,
    ) -> Result<Outcome, Refusal> {
        let queue = self.0.get_mut(group).ok_or_else(|| Refusal::UnknownGroup(group.clone()))?;
        let (before, mut touched) = (queue.head.clone(), Touched::default());
        let outcome = change(queue, step, &mut touched);
        queue.write(group, &before, touched, step.changes);
        Ok(outcome)
    }

    fn pause(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        until: Option<TimestampMs>,
    ) -> Result<Outcome, Refusal> {
        let queue = self.0.get_mut(group).ok_or_else(|| Refusal::UnknownGroup(group.clone()))?;
        if queue.paused_until != until {
            let name = group.as_str().as_bytes();
            match until {
                Some(until) => row::put(step.changes, RowKind::QueuePause, name, &until),
                None => row::delete(step.changes, RowKind::QueuePause, name),
            }
            queue.paused_until = until;
        }
        Ok(Outcome::Configured { created: queue.head.created })
    }

    fn define(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        definition: &Definition,
        start: Offset,
    ) -> Result<Outcome, Refusal> {
        let Definition { policy, settings, paused_until } = definition;
        let is_new = !self.0.contains_key(group);
        if is_new && step.is_compacted && settings.holds_retention() {
            return Err(Refusal::Compacted);
        }
        let configured = self.configure(step, group, Some(policy))?;
        self.update(step, group, |queue, step, touched| {
            // Only the filter distinguishes an excluded record from an acknowledged one.
            if queue.tracking.is_none() || queue.settings.filter != settings.filter {
                queue.restart_fates(step, touched);
            }
            if is_new { queue.seek(step, start, false, touched) } else { configured }
        })?;
        self.change_settings(step, group, |_| settings.clone())?;
        self.pause(step, group, *paused_until)
    }

    fn change_settings(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        change: impl FnOnce(Settings) -> Settings,
    ) -> Result<Outcome, Refusal> {
        let queue = self.0.get_mut(group).ok_or_else(|| Refusal::UnknownGroup(group.clone()))?;
        let settings = change(queue.settings.clone());
        if settings != queue.settings {
            let name = group.as_str().as_bytes();
            if settings.is_empty() {
                row::delete(step.changes, RowKind::QueueSettings, name);
            } else {
                row::put(step.changes, RowKind::QueueSettings, name, &settings);
            }
            queue.settings = settings;
        }
        Ok(Outcome::Configured { created: queue.head.created })
    }

    fn configure(
        &mut self,
        step: &mut Step<'_>,
        group: &GroupId,
        policy: Option<&Policy>,
    ) -> Result<Outcome, Refusal> {
        if let Some(policy) = policy {
            policy.check()?;
        }
        if !self.0.contains_key(group) {
            let limit = crate::level::shared_limit(GROUPS_MAX, step.level);
            if self.0.len() >= limit {
                return Err(Refusal::Full { what: "queue groups of the partition", limit });
            }
            let head = Head { created: step.at, start: step.log_start, reach: Offset(0), dead_letters: 0 };
            row::put(step.changes, RowKind::Queue, group.as_str().as_bytes(), &head);
            self.0.insert(group.clone(), Queue::new(head));
        }
        let queue = self.0.get_mut(group).ok_or_else(|| Refusal::UnknownGroup(group.clone()))?;
        if let Some(policy) = policy.filter(|policy| **policy != queue.policy) {
            if *policy == Policy::default() {
                row::delete(step.changes, RowKind::QueuePolicy, group.as_str().as_bytes());
            } else {
                row::put(step.changes, RowKind::QueuePolicy, group.as_str().as_bytes(), policy);
            }
            queue.policy = policy.clone();
        }
        Ok(Outcome::Configured { created: queue.head.created })
    }

    fn delete(&mut self, step: &mut Step<'_>, group: &GroupId) -> Outcome {
        let Some(queue) = self.0.remove(group) else { return Outcome::Deleted { existed: false } };
        queue.delete(group, step.changes);
        if queue.policy != Policy::default() {
            row::delete(step.changes, RowKind::QueuePolicy, group.as_str().as_bytes());
        }
        if queue.dropped > 0 {
            row::delete(step.changes, RowKind::QueueDropped, group.as_str().as_bytes());
        }
        if queue.paused_until.is_some() {
            row::delete(step.changes, RowKind::QueuePause, group.as_str().as_bytes());
        }
        if !queue.settings.is_empty() {
            row::delete(step.changes, RowKind::QueueSettings, group.as_str().as_bytes());
        }
        row::delete(step.changes, RowKind::Queue, group.as_str().as_bytes());
        Outcome::Deleted { existed: true }
    }

    /// The partition has no records below `log_start`. Removes at most `rows` rows of each kind and group that are of no
    /// more use.
    pub(crate) fn trim(
        &mut self,
        log_start: Offset,
        level: FeatureLevel,
        rows: usize,
        changes: &mut WriteSet,
    ) {
        self.update_all(changes, |queue, touched| queue.trim(log_start, level, rows, touched));
    }

    /// Closes the offsets that no record has, so that they are neither counted nor read.
    pub(crate) fn close_skipped(&mut self, skipped: &SkippedOffsets, changes: &mut WriteSet) {
        for range in &skipped.0 {
            self.update_all(changes, |queue, touched| queue.close_unused(*range, touched));
        }
    }

    /// Precedes a trim that deletes all jobs below `end`. With `is_counted`, the parked ones count as dropped.
    pub(crate) fn delete_below(&mut self, end: Offset, is_counted: bool, changes: &mut WriteSet) {
        let cause = if is_counted { VoidCause::Dropped } else { VoidCause::Trimmed };
        self.update_all(changes, |queue, touched| queue.delete_below(end, cause, touched));
    }

    /// Precedes a move of the log start towards `wanted` that loses no job of a group that holds retention. With `is_counted`,
    /// those of the others count as dropped. Returns the new log start.
    pub(crate) fn pass_below(
        &mut self,
        (log_start, wanted): (Offset, Offset),
        is_counted: bool,
        changes: &mut WriteSet,
    ) -> Offset {
        let end = self.0.values().filter_map(Queue::logged_from).fold(wanted, Offset::min).max(log_start);
        self.update_all(changes, |queue, touched| queue.pass_below((log_start, end), is_counted, touched));
        end
    }

    /// The last entry that can be purged without losing a row of a parked job. `None` if there is no such row.
    pub fn written_after(&self) -> Option<LogIndex> {
        let all = self.0.values().filter_map(|queue| queue.parking.written_after());
        all.min().filter(|_| !planted(Mutant::ParkedRowsPurged))
    }

    /// See [`Queue::advance_written_after`].
    pub(crate) fn advance_written_after(
        &mut self,
        group: &GroupId,
        checkpoint_before: impl FnOnce(Offset) -> Option<LogIndex>,
        changes: &mut WriteSet,
    ) {
        if let Some(queue) = self.0.get_mut(group) {
            let mut touched = Touched::default();
            queue.advance_written_after(checkpoint_before, &mut touched);
            queue.write(group, &queue.head, touched, changes);
        }
    }

    fn update_all(&mut self, changes: &mut WriteSet, mut change: impl FnMut(&mut Queue, &mut Touched)) {
        for (group, queue) in &mut self.0 {
            let (before, mut touched) = (queue.head.clone(), Touched::default());
            change(queue, &mut touched);
            queue.write(group, &before, touched, changes);
        }
    }

    /// Counts the open records below `log_start`, which are about to be deleted.
    pub(crate) fn count_dropped(&mut self, log_start: Offset, changes: &mut WriteSet) {
        for (group, queue) in &mut self.0 {
            let unsettled = queue.open(log_start);
            if unsettled > 0 {
                queue.dropped = queue.dropped.saturating_add(unsettled);
                row::put(changes, RowKind::QueueDropped, group.as_str().as_bytes(), &queue.dropped);
            }
        }
    }

    /// The log time moves back by `shift`, to `now`. Delays keep their remaining length.
    pub(crate) fn reset_time(&mut self, shift: i64, now: TimestampMs, changes: &mut WriteSet) {
        for (group, queue) in &mut self.0 {
            for (offset, record) in &mut queue.returned {
                record.shift_back(shift);
                if let Some(death) = &mut record.dead {
                    death.at = death.at.min(now);
                }
                row::put(changes, RowKind::QueueRecord, &offset_key(group, *offset), &*record);
            }
            if queue.attempts != Attempts::default() {
                queue.attempts.limit_times(now);
                queue.write_attempts(group, changes);
            }
            if queue.parking.id() != 0 {
                queue.parking.shift_back(shift);
                row::put(changes, RowKind::QueueParking, group.as_str().as_bytes(), &queue.parking.head);
            }
        }
    }
}
