//! Records the results of the attempts in a partition.

use super::QueuePartition;
use super::results::FailedAttempt;
use crate::groups::streak::Streak;
use flotilla_machine::queue::{Cause, End, Refusal, Settled, Settlement};
use flotilla_types::TimestampMs;

/// The latest attempts under the current leader.
#[derive(Clone, Debug, Default)]
pub(in crate::queue) struct Attempts {
    pub streak: Streak,
    /// Of the last failure in the streak.
    pub last_error: String,
}

impl QueuePartition {
    pub(super) fn record_attempts(
        &self,
        settlements: &[Settlement],
        settled: &[Result<Settled, Refusal>],
        now: TimestampMs,
    ) {
        let (mut attempts, mut results) = (self.attempts.lock(), self.env.results.lock());
        let mut completed = 0;
        for pair in settlements.iter().zip(settled) {
            let (Settlement::End { offset, how, .. }, Ok(_)) = pair else { continue };
            match how {
                End::Acknowledged => {
                    completed += 1;
                    attempts.streak.record_success(now);
                    attempts.last_error.clear();
                }
                End::Failed { reason, .. } | End::Rejected { cause: Cause::Rejected, reason, .. } => {
                    let attempt = FailedAttempt::new(now, self.place.partition, *offset, reason);
                    results.record_failure(&attempt);
                    attempts.streak.record_failure(now);
                    attempts.last_error = attempt.error;
                }
                End::Released { .. } | End::Suspected { .. } | End::Rejected { .. } => {}
            }
        }
        if completed > 0 {
            results.record_completed(now, completed);
        }
    }
}
