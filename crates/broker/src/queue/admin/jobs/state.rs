//! Derives the state of a job from its record and from the replicated state of its group.

use super::selection::Matches;
use crate::queue::types::stack;
use flotilla_machine::queue::{Cause, Fate, Queue, Record, Standing, parked};
use flotilla_types::trace::Carried;
use flotilla_types::{Offset, PartitionId, TimestampMs, record};
use serde::{Deserialize, Serialize};

/// The reported length of a key or a message ID.
const TEXT_MAX_BYTES: usize = 1_024;

/// The state of a job. The numbers are those of the API.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobState {
    /// It is due, and waits for a worker or for an earlier job with the same key.
    Waiting = 1,
    /// Its producer has delayed it, or it was snoozed or rescheduled.
    Delayed,
    /// A worker holds it.
    Running,
    /// It has failed, and waits for its next attempt.
    Retrying,
    /// It was rejected, or has used all its attempts.
    Dead,
    /// It was cancelled.
    Cancelled,
    /// A worker has acknowledged it.
    Finished,
    /// Its expiry time passed before it was processed.
    Expired,
    /// The group's filter excludes it, or the group started or was moved after it.
    Skipped,
    /// It is not delivered again, but the partition no longer knows why.
    Settled,
    /// Its producer's transaction is open.
    Uncommitted,
    /// Retention or a trim has deleted it.
    Deleted,
    /// There is no record at its position.
    #[default]
    Unknown,
}

impl JobState {
    /// Every state with its name, in the order of their numbers.
    pub const NAMES: [(Self, &str); 13] = [
        (Self::Waiting, "waiting"),
        (Self::Delayed, "delayed"),
        (Self::Running, "running"),
        (Self::Retrying, "retrying"),
        (Self::Dead, "dead"),
        (Self::Cancelled, "cancelled"),
        (Self::Finished, "finished"),
        (Self::Expired, "expired"),
        (Self::Skipped, "skipped"),
        (Self::Settled, "settled"),
        (Self::Uncommitted, "uncommitted"),
        (Self::Deleted, "deleted"),
        (Self::Unknown, "unknown"),
    ];

    /// Its name, in lowercase.
    pub const fn name(self) -> &'static str {
        Self::NAMES[self as usize - 1].1
    }

    /// Whether the job is not delivered again, unless an operator replays it or seeks back.
    pub const fn is_final(self) -> bool {
        !matches!(self, Self::Waiting | Self::Delayed | Self::Running | Self::Retrying | Self::Uncommitted)
    }
}

/// A record and its state in one queue group. A text that does not apply is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub partition: PartitionId,
    pub offset: Offset,
    pub state: JobState,
    /// The failed attempts, plus the running one. Not kept for finished, cancelled and skipped jobs, like the next two.
    pub attempts: u32,
    /// The start of the reason of the last failed attempt.
    pub last_error: String,
    /// The start of that failure's stack.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stack: String,
    /// The worker that holds it, or else the last one that failed.
    pub worker: String,
    /// When a waiting, delayed or retrying job became or becomes due.
    pub due: Option<TimestampMs>,
    /// From this time on, it is not delivered. A replayed job has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<TimestampMs>,
    /// Set while it is running.
    pub lease_expires: Option<TimestampMs>,
    /// It was cancelled while running, so this attempt is its last.
    pub cancel_requested: bool,
    /// The start of its key.
    pub key: Option<Vec<u8>>,
    pub message_id: String,
    /// The trace in which it was produced.
    pub trace_id: String,
    /// When it was appended.
    pub enqueued: Option<TimestampMs>,
}

/// A stored record, and what the leader knows about it besides the group's state.
pub(super) struct Stored<'a> {
    pub found: &'a Matches,
    pub offset: Offset,
    /// Its row, if it is parked.
    pub parked: Option<&'a parked::Job>,
    pub now: TimestampMs,
    /// How far the log time is ahead of `now`.
    pub ahead: i64,
}

impl Stored<'_> {
    /// Returns `None` if `states` has entries, but not the job's.
    pub fn describe(&self, queue: &Queue, partition: PartitionId, states: &[JobState]) -> Option<Job> {
        let (offset, batch) = (self.offset, self.found.batch_of(self.offset));
        let bytes = batch.record(offset).unwrap_or_default();
        let (standing, none) = (queue.standing(offset, self.parked), Record::default());
        let parts = record::Parts::read(&bytes).ok();
        let record = match &standing {
            Standing::Waiting(record) | Standing::Held(record) | Standing::Dead(record) => record,
            Standing::Settled(Some(Fate::Dead(record))) => record,
            Standing::Settled(_) | Standing::Deleted => &none,
        };
        let times = parts.as_ref().filter(|_| !record.is_replayed);
        let deliver_at = times.and_then(|parts| parts.deliver_at_ms).filter(|_| record.due().is_none());
        let due =
            batch.append_time.max(record.ready_at).saturating_sub(self.ahead).max(deliver_at.unwrap_or(0));
        let expires = times.and_then(|parts| parts.expire_at_ms);
        let state = self.state(queue, (&standing, record), due, expires.is_some_and(|at| at <= self.now));
        if !states.is_empty() && !states.contains(&state) {
            return None;
        }
        let (lease, details) = (queue.lease(offset), record.details.as_deref().cloned().unwrap_or_default());
        let start_of = |text: &[u8]| text[..text.len().min(TEXT_MAX_BYTES)].to_vec();
        let trace = parts.as_ref().and_then(|parts| Carried::read(parts.traceparent?).context());
        let message_id = record::find_message_id(&bytes).ok().flatten().map(start_of).unwrap_or_default();
        let (last_error, stack) = stack::split(&details.last_error);
        Some(Job {
            partition,
            offset,
            state,
            attempts: record.failures + u32::from(state == JobState::Running),
            last_error: last_error.to_owned(),
            stack: stack.to_owned(),
            worker: lease.map_or(details.worker, |lease| lease.worker.clone()),
            due: matches!(state, JobState::Waiting | JobState::Delayed | JobState::Retrying).then_some(due),
            expires,
            lease_expires: lease.map(|lease| lease.until),
            cancel_requested: details.is_cancelled,
            key: parts.as_ref().and_then(|parts| parts.key).map(start_of),
            message_id: String::from_utf8_lossy(&message_id).into_owned(),
            trace_id: trace.map(|context| context.trace.to_string()).unwrap_or_default(),
            enqueued: Some(batch.append_time),
        })
    }

    fn state(
        &self,
        queue: &Queue,
        (standing, record): (&Standing, &Record),
        due: TimestampMs,
        is_expired: bool,
    ) -> JobState {
        let is_known = queue.tracking().is_some_and(|start| self.offset >= start.fates_from);
        let base_offset = self.found.batch_of(self.offset).base_offset;
        match (standing, &record.dead) {
            (Standing::Deleted, _) => JobState::Deleted,
            (_, Some(death)) if death.cause == Cause::Expired => JobState::Expired,
            (_, Some(_)) => JobState::Dead,
            (Standing::Held(_), _) => JobState::Running,
            (Standing::Settled(Some(Fate::Cancelled)), _) => JobState::Cancelled,
            (Standing::Settled(Some(Fate::Skipped)), _) => JobState::Skipped,
            (Standing::Settled(_), _) if !is_known => JobState::Settled,
            _ if self.found.excluded.contains(self.offset) && !record.is_replayed => JobState::Skipped,
            (Standing::Settled(_), _) => JobState::Finished,
            _ if self.found.uncommitted.binary_search(&base_offset).is_ok() => JobState::Uncommitted,
            _ if is_expired => JobState::Expired,
            _ if due > self.now && (record.failures == 0 || record.due() == Some(record.ready_at)) => {
                JobState::Delayed
            }
            _ if record.failures > 0 => JobState::Retrying,
            _ => JobState::Waiting,
        }
    }
}
