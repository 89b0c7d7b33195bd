//! How recent deliveries ended. The replicated state keeps no delivery id of most settled records, so it refuses a repeated
//! settlement and a late one alike. The leader's memory distinguishes them, until it is overwritten or the leader changes.

use crate::queue::types::request::Outcome;
use crate::queue::types::run::Name;
use crate::queue::types::stack::TOO_MANY_RELEASES;
use flotilla_machine::queue::{Cause, End, LEASE_EXPIRED, TRANSACTION_ABORTED};
use std::collections::VecDeque;

/// The most deliveries in each list: twice the default `max_in_flight`.
const KEPT_MAX: usize = 4_000;

#[derive(Clone, Copy, Debug)]
pub(in crate::queue) enum Ended {
    ByWorker(Outcome),
    ByCluster,
}

#[derive(Debug, Default)]
pub(in crate::queue) struct History {
    settled: VecDeque<(Name, Outcome)>,
    /// Ended by the leader. Kept apart, because their workers report late, after many other settlements.
    expired: VecDeque<Name>,
}

impl History {
    /// Records a settlement that the partition has applied.
    pub fn record(&mut self, name: Name, how: &End, max: usize) {
        match requested_outcome(how) {
            Some(outcome) => push(&mut self.settled, (name, outcome), max),
            None => push(&mut self.expired, name, max),
        }
    }

    /// `None` if the delivery is unknown.
    pub fn ended(&self, name: Name) -> Option<Ended> {
        let settled = self.settled.iter().rev().find(|(known, _)| *known == name);
        settled
            .map(|(_, outcome)| Ended::ByWorker(*outcome))
            .or_else(|| self.expired.contains(&name).then_some(Ended::ByCluster))
    }
}

/// The outcome that the worker requested, or `None` if the cluster ended the delivery.
pub(in crate::queue) fn requested_outcome(how: &End) -> Option<Outcome> {
    match how {
        End::Acknowledged => Some(Outcome::Acknowledge),
        End::Released { .. } => Some(Outcome::Release),
        End::Failed { reason, .. } if reason == LEASE_EXPIRED || reason == TRANSACTION_ABORTED => None,
        End::Failed { reason, .. } if reason == TOO_MANY_RELEASES => Some(Outcome::Release),
        End::Suspected { .. } => None,
        End::Failed { .. } => Some(Outcome::Retry),
        End::Rejected { cause, .. } => (*cause == Cause::Rejected).then_some(Outcome::Reject),
    }
}

fn push<T>(list: &mut VecDeque<T>, item: T, max: usize) {
    let max = max.min(KEPT_MAX);
    if list.len() > max {
        list.drain(..list.len() - max);
        list.shrink_to_fit();
    }
    if list.len() == max {
        list.pop_front();
    }
    list.push_back(item);
}
