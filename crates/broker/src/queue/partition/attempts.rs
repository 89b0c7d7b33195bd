//! The latest attempts in a partition.

use super::results::{FailedAttempt, Results};
use crate::groups::streak::Streak;
use flotilla_machine::queue::{Cause, End, Fate, Queue, Record, Refusal, Settled, Settlement};
use flotilla_types::{Offset, PartitionId, TimestampMs};

/// [`Attempts::infer`] examines this many offsets before the last settled one.
const INFERRED_MAX: u64 = 64;

#[derive(Clone, Debug, Default)]
pub(in crate::queue) struct Attempts {
    pub streak: Streak,
    /// Of the last failure in the streak.
    pub last_error: String,
}

impl Attempts {
    pub(super) fn record(
        &mut self,
        (results, partition): (&mut Results, PartitionId),
        settlements: &[Settlement],
        settled: &[Result<Settled, Refusal>],
        now: TimestampMs,
    ) {
        let mut completed = 0;
        for pair in settlements.iter().zip(settled) {
            let (Settlement::End { offset, how, .. }, Ok(_)) = pair else { continue };
            match how {
                End::Acknowledged => {
                    completed += 1;
                    self.streak.record_success(now);
                    self.last_error.clear();
                }
                End::Failed { reason, .. } | End::Rejected { cause: Cause::Rejected, reason, .. } => {
                    let attempt = FailedAttempt::new(now, partition, *offset, reason);
                    results.record_failure(&attempt);
                    self.streak.record_failure(now);
                    self.last_error = attempt.error;
                }
                End::Released { .. } | End::Suspected { .. } | End::Rejected { .. } => {}
            }
        }
        if completed > 0 {
            results.record_completed(now, completed);
        }
    }

    /// For a leader that has seen no attempt: the dead and retrying jobs after the last finished one. Without this, a
    /// restart would make a failing queue look well.
    pub fn infer(queue: &Queue, end: Offset, now: TimestampMs) -> Self {
        let (last, parked) = (after_last_closed(queue, end), queue.parking().totals());
        let (mut failed, mut from, mut parked_left) = (Vec::new(), Offset(0), parked.jobs());
        for offset in (last.saturating_sub(INFERRED_MAX)..last).rev().map(Offset) {
            match queue.fate(offset) {
                Some(Fate::Dead(record)) => failed.push(&**record),
                Some(Fate::Cancelled | Fate::Skipped) => {}
                None if !queue.is_closed(offset) => {}
                // A parked job looks like a finished one.
                None if parked_left > 0 => parked_left -= 1,
                None | Some(Fate::Finished(_)) => {
                    from = offset.next();
                    break;
                }
            }
        }
        failed.extend(queue.records_between(from, end));
        let is_failure = |record: &&Record| {
            record.dead.as_ref().map_or(record.failures > 0, |death| {
                matches!(death.cause, Cause::Rejected | Cause::MaxDeliveries)
            })
        };
        // The time of a retrying job's failure is not stored. It counts until the job's next attempt.
        let with_time = |record| (time_of(record).unwrap_or(now), Some(record));
        let mut failed: Vec<_> = failed.into_iter().filter(is_failure).map(with_time).collect();
        // The search has passed all parked jobs, or has found no finished one.
        let unread = parked.retrying.in_backoff + parked.retrying.due;
        failed.extend((0..unread.min(INFERRED_MAX)).map(|_| (now, None)));
        failed.sort_by_key(|(time, _)| *time);
        let mut attempts = Self::default();
        if let Some((first, _)) = failed.first().filter(|_| from > Offset(0)) {
            attempts.streak.record_success(*first);
        }
        failed.iter().for_each(|(time, _)| attempts.streak.record_failure(*time));
        if let Some(details) = failed.iter().rev().find_map(|(_, record)| (*record)?.details.as_ref()) {
            attempts.last_error = super::results::headline(&details.last_error);
        }
        attempts
    }
}

fn time_of(record: &Record) -> Option<TimestampMs> {
    record.dead.as_ref().map(|death| death.at)
}

/// The offset from which all records up to `end` are open.
fn after_last_closed(queue: &Queue, end: Offset) -> u64 {
    let (mut low, mut high) = (queue.start().get().min(end.get()), end.get());
    while low < high {
        let middle = low + (high - low) / 2;
        if queue.open_between(Offset(middle), end) == end.get() - middle {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    low
}
