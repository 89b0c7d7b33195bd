//! The attempts of a queue group that have failed since its last success.

use flotilla_machine::queue::{Attempts, LATEST_FAILURES as FAILURES};
use flotilla_types::TimestampMs;
use serde::{Deserialize, Serialize};

/// Older results do not count.
const WINDOW_MS: i64 = 3_600_000;

const fn is_recent(time: TimestampMs, now: TimestampMs) -> bool {
    time > 0 && now - time < WINDOW_MS
}

/// Of one partition, or of several. A time of 0 means never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Streak {
    /// The last acknowledgement.
    pub succeeded_at: TimestampMs,
    /// The failed attempts since then. For several partitions, it is a lower bound.
    pub failures: u64,
    /// The first of them.
    pub since: TimestampMs,
    /// The last of them, newest first.
    latest: [TimestampMs; FAILURES],
}

impl From<&Attempts> for Streak {
    fn from(attempts: &Attempts) -> Self {
        let Attempts { succeeded_at, failures, since, .. } = *attempts;
        let latest = std::array::from_fn(|index| attempts.failed_at.get(index).copied().unwrap_or(0));
        Self { succeeded_at, failures, since, latest }
    }
}

impl Streak {
    /// The time of the last failure.
    pub fn failed_at(&self) -> TimestampMs {
        self.latest[0]
    }

    /// Whether the last attempt has failed, within the last hour.
    pub(crate) fn has_failed(&self, now: TimestampMs) -> bool {
        is_recent(self.failed_at(), now)
    }

    /// Whether the last three attempts have failed, or all attempts of the last hour.
    pub fn is_failing(&self, now: TimestampMs) -> bool {
        self.has_failed(now) && (self.failures >= FAILURES as u64 || !is_recent(self.succeeded_at, now))
    }

    /// Combines two partitions.
    pub(crate) fn merge(self, other: Self) -> Self {
        let succeeded_at = self.succeeded_at.max(other.succeeded_at);
        let parts = [self, other].map(|part| part.after(succeeded_at));
        let mut latest: Vec<TimestampMs> = parts.iter().flat_map(|part| part.latest).collect();
        latest.sort_unstable_by(|a, b| b.cmp(a));
        Self {
            succeeded_at,
            failures: parts[0].failures + parts[1].failures,
            since: parts.iter().map(|part| part.since).filter(|since| *since > 0).min().unwrap_or(0),
            latest: std::array::from_fn(|index| latest[index]),
        }
    }

    /// The failures that are known to follow a success.
    fn after(self, success: TimestampMs) -> Self {
        if self.since >= success {
            return self;
        }
        let latest = self.latest.map(|time| if time > success { time } else { 0 });
        let later = latest.into_iter().filter(|time| *time > 0);
        Self {
            succeeded_at: 0,
            failures: later.clone().count() as u64,
            since: later.min().unwrap_or(0),
            latest,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_machine::queue::End;

    #[test]
    fn a_group_fails_after_three_attempts_or_without_a_success() {
        // One attempt per second: + and - in the first partition, S and F in the second.
        for (attempts, idle_seconds, failures, is_failing) in [
            ("", 0, 0, false),
            ("-", 0, 1, true),
            ("-", 3600, 1, false),
            ("+--", 0, 2, false),
            ("+--", 3598, 2, true),
            ("+-----", 0, 5, true),
            ("---+", 0, 0, false),
            ("---S", 0, 0, false),
            ("+F-F", 0, 3, true),
            ("---S--", 0, 2, false),
            ("---S-----", 0, 3, true),
        ] {
            let (mut parts, mut now) = (<[Attempts; 2]>::default(), 0);
            for attempt in attempts.chars() {
                now += 1000;
                let part = &mut parts[usize::from(attempt.is_alphabetic())];
                let failed = End::Failed { delay_ms: 0, reason: String::new(), delivered_at: 0 };
                part.record(if "+S".contains(attempt) { &End::Acknowledged } else { &failed }, now);
            }
            let parts = parts.each_ref().map(Streak::from);
            let all = parts[0].merge(parts[1]);
            assert_eq!(
                (all.failures, all.is_failing(now + idle_seconds * 1000)),
                (failures, is_failing),
                "{attempts}"
            );
            assert_eq!(all, parts[1].merge(parts[0]), "{attempts}");
        }
    }
}
