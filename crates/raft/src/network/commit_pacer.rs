//! Advances the commit index that accompanies a partition's entries in steps.
//!
//! A follower applies whenever its commit index advances, and most of that cost is the same for one entry as for hundreds.
//! Raft allows a follower's commit index to lag. Followers that serve [readers](crate::readers) are exempt.

use flotilla_types::Monotonic;
use std::time::Duration;

/// The index advances after this time or this many bytes, which bounds what a new leader must apply before it serves.
const STEP_TIME: Duration = Duration::from_millis(100);
const STEP_BYTES: usize = 256 << 10;

/// The state of one append stream.
#[derive(Debug, Default)]
pub(super) struct CommitPacer<Id> {
    commit: Id,
    advanced_at: Option<Monotonic>,
    bytes_since: usize,
}

impl<Id: Copy> CommitPacer<Id> {
    /// Returns the commit index for a request with `bytes` of entries.
    pub fn pace(&mut self, commit: Id, bytes: usize, now: Monotonic) -> Id {
        self.bytes_since += bytes;
        if self.bytes_since >= STEP_BYTES || self.advanced_at.is_none_or(|at| now.since(at) >= STEP_TIME) {
            *self = Self { commit, advanced_at: Some(now), bytes_since: 0 };
        }
        self.commit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commit_index_advances_by_time_and_by_bytes() {
        let mut pacer = CommitPacer::default();
        for (case, commit, bytes, ms, expected) in [
            ("the first request", 1, 1_000, 0, 1),
            ("soon after", 2, 1_000, 99, 1),
            ("the time has passed", 3, 1_000, 100, 3),
            ("almost enough bytes", 4, STEP_BYTES - 1, 101, 3),
            ("enough bytes", 5, 1, 102, 5),
            ("both limits start again", 6, 1_000, 201, 5),
            ("a large batch", 7, STEP_BYTES, 201, 7),
        ] {
            assert_eq!(pacer.pace(commit, bytes, Monotonic(Duration::from_millis(ms))), expected, "{case}");
        }
    }
}
