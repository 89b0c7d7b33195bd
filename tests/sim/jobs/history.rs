//! What the clients of one group have observed, and the rules that it must satisfy. Times are nanoseconds since the start.

use super::producers::Job;
use crate::transactors::Fate;
use flotilla_broker::queue::JobState;
use flotilla_types::{Offset, PartitionId, Term};
use std::collections::{BTreeMap, BTreeSet};

/// One cause often has many violations.
const REPORTED_MAX: usize = 10;

pub type Position = (PartitionId, Offset);

/// A delivery. Its lease is live from `received` until `until`.
#[derive(Clone, Debug)]
pub struct Lease {
    pub position: Position,
    pub key: u8,
    /// The producer's delivery time, or 0.
    pub due: u64,
    pub requested: u64,
    pub received: u64,
    /// The promised end, or the time at which the worker sent a settlement or reopened its stream without the job.
    pub until: u64,
    /// The leader's term, unless there may have been two leaders.
    pub term: Option<Term>,
    /// Whether no clock had jumped yet. A new leader can honor a lease or a delay only if the clocks agree.
    pub has_true_time: bool,
    /// The end of a confirmed snooze, or 0.
    pub snoozed_until: u64,
}

#[derive(Debug, Default)]
pub struct History {
    /// In the order of their arrival.
    pub leases: Vec<Lease>,
    /// The jobs for which an acknowledgement was sent, and when it was confirmed.
    pub acknowledged: BTreeMap<Position, Option<u64>>,
    /// When a cancellation of each job was first confirmed.
    pub cancelled: BTreeMap<Position, u64>,
    /// The targets of all cancellations, including the unconfirmed ones.
    pub targeted: BTreeSet<Position>,
    pub targeted_keys: BTreeSet<u8>,
    /// The key that a filter of the group may have excluded.
    pub excluded_key: Option<u8>,
}

impl History {
    /// Returns the violations, given the final state of each job.
    pub fn check(
        &self,
        is_ordered: bool,
        jobs: &[Job],
        states: &BTreeMap<Position, JobState>,
    ) -> Vec<String> {
        let mut found = Vec::new();
        for (index, second) in self.leases.iter().enumerate() {
            found.extend(self.check_delivery(second).map(|what| format!("{what}: {second:?}")));
            for first in &self.leases[..index] {
                found.extend(
                    check_pair(first, second, is_ordered)
                        .map(|what| format!("{what}: {first:?}, {second:?}")),
                );
            }
        }
        for job in jobs {
            let state = states.get(&job.position).copied().unwrap_or_default();
            found.extend(
                self.check_end(job, state).map(|what| format!("{what}: {job:?} is {}", state.name())),
            );
        }
        found.truncate(REPORTED_MAX);
        found
    }

    fn check_delivery(&self, lease: &Lease) -> Option<&'static str> {
        let follows = |time: Option<u64>| time.is_some_and(|time| lease.requested > time);
        first_violated([
            (follows(self.cancelled.get(&lease.position).copied()), "a cancelled job was delivered"),
            (follows(self.acknowledged_at(lease.position)), "an acknowledged job was delivered"),
            (lease.received < lease.due, "a job was delivered before it was due"),
        ])
    }

    fn check_end(&self, job: &Job, state: JobState) -> Option<&'static str> {
        let is_delivered = self.leases.iter().any(|lease| lease.position == job.position);
        // After a change of the filter, the state does not distinguish finished jobs from skipped ones.
        let state = match state {
            JobState::Settled | JobState::Skipped if self.excluded_key.is_some() => {
                if self.acknowledged.contains_key(&job.position) {
                    JobState::Finished
                } else {
                    JobState::Skipped
                }
            }
            state => state,
        };
        let has_cause = match state {
            JobState::Finished => self.acknowledged.contains_key(&job.position),
            JobState::Cancelled => {
                self.targeted.contains(&job.position) || self.targeted_keys.contains(&job.key)
            }
            // Deliveries that never arrive use attempts too.
            JobState::Dead => true,
            JobState::Skipped => self.excluded_key == Some(job.key),
            _ => false,
        };
        first_violated([
            (job.fate == Fate::Aborted && is_delivered, "an aborted job was delivered"),
            ((job.fate == Fate::Committed || is_delivered) && !has_cause, "a job was not processed"),
            (
                self.acknowledged_at(job.position).is_some() && state != JobState::Finished,
                "an acknowledgement was lost",
            ),
        ])
    }

    fn acknowledged_at(&self, position: Position) -> Option<u64> {
        self.acknowledged.get(&position).copied().flatten()
    }
}

/// `second` arrived after `first`, but may have been granted before it.
fn check_pair(first: &Lease, second: &Lease, is_ordered: bool) -> Option<&'static str> {
    let is_same_job = first.position == second.position;
    let is_same_key = is_ordered && (first.position.0, first.key) == (second.position.0, second.key);
    let is_promised = second.has_true_time || (first.term.is_some() && first.term == second.term);
    let overlaps = is_promised && second.received < first.until.min(second.until);
    let is_later = second.requested > first.received;
    let is_snoozed = second.has_true_time && second.received < first.snoozed_until;
    first_violated([
        (is_same_job && overlaps, "a job had two live leases"),
        (is_same_key && overlaps, "a key had two live leases"),
        (is_same_key && is_later && second.position < first.position, "the jobs of a key were out of order"),
        (is_same_job && is_later && is_snoozed, "a snoozed job was delivered early"),
    ])
}

fn first_violated<const N: usize>(rules: [(bool, &'static str); N]) -> Option<&'static str> {
    rules.into_iter().find_map(|(is_violated, what)| is_violated.then_some(what))
}
