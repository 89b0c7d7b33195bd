//! Where a consumer with a [rack](crate::ConsumerOptions::rack) fetches a partition: at the follower that the leader has
//! named, or else at the leader.

use crate::error::Error;
use flotilla_types::{LeaderHint, Monotonic, Reason};
use std::time::Duration;

/// After a follower has failed, the rack is not sent for this long. The leader may reach a follower that this client cannot.
const FAILURE_BACKOFF: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct ReadReplica {
    /// With the order for which it was named. Each order starts at the leader, whose watermarks are current.
    follower: Option<(u64, LeaderHint)>,
    failed_at: Option<Monotonic>,
}

impl ReadReplica {
    /// The follower to fetch from. A new leader selects its own.
    pub(crate) fn follower(&self, order: u64, leader: &LeaderHint) -> Option<LeaderHint> {
        let (named_for, follower) = self.follower.as_ref()?;
        (*named_for == order && follower.term == leader.term).then(|| follower.clone())
    }

    pub(crate) fn sends_rack(&self, now: Monotonic) -> bool {
        self.failed_at.is_none_or(|at| now.since(at) >= FAILURE_BACKOFF)
    }

    pub(crate) fn redirect(&mut self, order: u64, follower: LeaderHint) {
        self.follower = Some((order, follower));
    }

    /// Returns to the leader after an error of the follower.
    pub(crate) fn leave(&mut self, error: &Error, now: Monotonic) {
        self.follower = None;
        let is_redirect = matches!(
            error.reason(),
            Some(Reason::NotLeader | Reason::FencedLeaderEpoch | Reason::LeaderNotAvailable)
        );
        if !is_redirect || error.is_unreachable() || error.is_outcome_unknown() {
            self.failed_at = Some(now);
        }
    }
}
