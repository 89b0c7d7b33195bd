//! Decides how a delivery ends: by its worker's result, or by the expiry of its lease.

use super::State;
use super::history::{Ended, requested_outcome};
use crate::forward::RequestError;
use crate::queue::table::Holder;
use crate::queue::types::delivery_id::DeliveryId;
use crate::queue::types::error::Error;
use crate::queue::types::request::{Outcome, Settlement as Reported};
use crate::queue::types::run::Name;
use crate::queue::types::stack::TOO_MANY_RELEASES;
use flotilla_machine::queue::{
    CONSUMER_RELEASED, Cause, DELAY_MAX_MS, End, Fate, LEASE_EXPIRED, Refusal, Settlement, Staged, is_crash,
};
use flotilla_types::error::Describe;
use flotilla_types::{FeatureLevel, LogIndex, Offset, TimestampMs};
use std::time::Duration;

/// The default of `immediate_releases`.
pub(in crate::queue) const IMMEDIATE_MAX: u32 = 3;
/// The default of `max_releases`.
pub(in crate::queue) const RELEASES_MAX: u32 = 20;
/// The backoff before a failed attempt to expire a lease is repeated.
const EXPIRY_BACKOFF: Duration = Duration::from_secs(1);
/// The maximum number of leases that one round expires per group and partition.
const EXPIRY_BATCH_MAX: usize = 1_000;

/// A settlement that makes a record available again without counting a failed attempt.
pub(crate) fn released((offset, since): (Offset, LogIndex)) -> Settlement {
    Settlement::End { offset, since, how: End::Released { delay_ms: 0 } }
}

/// A settlement that ends a record without a delivery.
pub(in crate::queue) fn finished(offset: Offset) -> Settlement {
    Settlement::Finish { from: offset, to: offset.next() }
}

/// A settlement that dead-letters a record without a delivery.
pub(in crate::queue) fn dead((offset, since): Name, cause: Cause) -> Settlement {
    Settlement::End { offset, since, how: End::Rejected { cause, reason: String::new(), delivered_at: None } }
}

/// Whether a failure with this reason may have been caused by another job of the same worker.
pub(super) fn may_be_collateral(reason: &str) -> bool {
    is_crash(reason) || reason == CONSUMER_RELEASED
}

pub(in crate::queue) fn delay_ms(delay: Option<Duration>) -> Result<Option<u64>, Error> {
    match delay {
        Some(delay) if delay.as_millis() > DELAY_MAX_MS.into() => {
            Err(Error::invalid("settlement.delay", delay, "at most 7 days"))
        }
        delay => Ok(delay.map(|delay| delay.as_millis() as u64)),
    }
}

impl State {
    /// The settlement to propose for a worker's result.
    pub fn decide(&mut self, id: &DeliveryId, reported: &Reported) -> Result<Settlement, Error> {
        let DeliveryId { offset, since, incarnation, .. } = *id;
        if incarnation != self.replica.incarnation() {
            return Err(Refusal::Stale { offset }.into());
        }
        let how = match reported.outcome {
            Outcome::Extend => return self.extend(id, reported.delay),
            Outcome::Acknowledge => End::Acknowledged,
            Outcome::Release => match delay_ms(reported.delay)?.unwrap_or(0) {
                0 if !reported.unprocessed => self.release((offset, since)),
                delay_ms => End::Released { delay_ms },
            },
            Outcome::Retry if may_be_collateral(&reported.reason) && self.table.may_be_bystander(offset) => {
                End::Suspected { reason: reported.short_reason() }
            }
            Outcome::Retry => End::Failed {
                delay_ms: delay_ms(reported.delay)?.unwrap_or_else(|| self.backoff_ms(offset)),
                reason: reported.short_reason(),
                delivered_at: self.delivered_at((offset, since)),
            },
            Outcome::Reject => End::Rejected {
                cause: Cause::Rejected,
                reason: reported.short_reason(),
                delivered_at: Some(self.delivered_at((offset, since))),
            },
        };
        Ok(Settlement::End { offset, since, how })
    }

    /// Like `decide`, in a transaction. A retry repeats the first decision, so that a release is not counted twice.
    pub fn decide_staged(&mut self, id: &DeliveryId, reported: &Reported) -> Result<Staged, Error> {
        let DeliveryId { offset, since, incarnation, .. } = *id;
        let known = self.read(|queue| queue.pending(offset).map(|pending| pending.on_commit.clone()));
        let on_commit = match known.ok().flatten().filter(|_| incarnation == self.replica.incarnation()) {
            Some(how) if requested_outcome(&how) == Some(reported.outcome) => how,
            _ => match self.decide(id, reported)? {
                Settlement::End { how, .. } => how,
                _ => return Err(Error::unexpected("a settlement")),
            },
        };
        let (abort_delay_ms, delivered_at) = (self.backoff_ms(offset), self.delivered_at((offset, since)));
        Ok(Staged { offset, since, on_commit, abort_delay_ms, delivered_at })
    }

    /// Counts that a worker returns a record without a result.
    ///
    /// A released record is the oldest ready one, so a worker that always releases it would never get another. Releases are
    /// counted here, because the replicated number of returns includes those that no worker caused.
    pub fn release(&mut self, (offset, since): Name) -> End {
        let releases = self.table.count_release(offset, since);
        let settings = self.table.settings();
        let delay_ms = match releases.saturating_sub(settings.immediate_releases.unwrap_or(IMMEDIATE_MAX)) {
            0 => 0,
            further => self.table.policy().backoff.delay_ms(further, self.random.bits()),
        };
        if releases <= settings.max_releases.unwrap_or(RELEASES_MAX) {
            return End::Released { delay_ms };
        }
        End::Failed {
            delay_ms,
            reason: TOO_MANY_RELEASES.to_owned(),
            delivered_at: self.delivered_at((offset, since)),
        }
    }

    /// The settlements that end the overdue leases, without a backoff. Unless they are applied, a later call repeats them.
    pub fn expire_leases(&mut self) -> Vec<((Holder, Name), Settlement)> {
        let overdue =
            self.table.overdue(self.monotonic, self.monotonic.plus(EXPIRY_BACKOFF), EXPIRY_BATCH_MAX);
        let mut ends = Vec::with_capacity(overdue.len());
        for (offset, since, lease) in overdue {
            let stored = self.read(|queue| (queue.pending(offset).is_some(), queue.lease(offset).cloned()));
            // The transaction's timeout replaces the lease of a record with a pending settlement.
            let Ok((false, stored)) = stored else { continue };
            // A library claims its jobs from a new leader. If it has not, the old one may never have sent this job.
            let is_unclaimed = stored.is_some_and(|of| of.sequence != 0 && of.term != self.replica.term);
            let reason = LEASE_EXPIRED.to_owned();
            let how = if lease.is_unconfirmed {
                // The worker had only prefetched the record.
                self.release((offset, since))
            } else if is_unclaimed || self.table.may_be_bystander(offset) {
                End::Suspected { reason }
            } else {
                End::Failed { delay_ms: 0, reason, delivered_at: lease.delivered_at }
            };
            ends.push(((lease.holder, (offset, since)), Settlement::End { offset, since, how }));
        }
        ends
    }

    /// The backoff after one more failure of a record.
    fn backoff_ms(&self, offset: Offset) -> u64 {
        let failures = self.read(|queue| queue.record(offset).map_or(0, |record| record.failures));
        self.table.policy().backoff.delay_ms(failures.unwrap_or(0).saturating_add(1), self.random.bits())
    }

    fn delivered_at(&self, (offset, since): Name) -> TimestampMs {
        self.table
            .lease(offset)
            .filter(|(_, of)| *of == since)
            .map_or(self.now, |(lease, _)| lease.delivered_at)
    }

    /// The result of a settlement that the partition has refused, given what an earlier request for its delivery has done.
    pub fn review_refusal(&self, id: &DeliveryId, outcome: Outcome, error: Error) -> Result<(), Error> {
        let DeliveryId { offset, since, .. } = *id;
        let Error::Rules(refusal) = &error else { return Err(error) };
        let history = self.history.ended((offset, since));
        let is_repeated = || match history {
            Some(Ended::ByWorker(ended)) => ended == Outcome::Acknowledge,
            // A transaction may have acknowledged it after its lease expired.
            Some(Ended::ByCluster) => {
                self.read(|queue| queue.fate(offset) == Some(&Fate::Finished(since))) == Ok(true)
            }
            // Below feature level 18, a trim removes the fates.
            None => {
                (offset >= self.replica.shard.progress().log_start
                    || self.replica.has_level(FeatureLevel::V0_5))
                    && self.read(|queue| queue.was_acknowledged(offset, since)) == Ok(true)
            }
        };
        let (failure, applied) = match (&**refusal, history) {
            (Refusal::Settled { .. }, _) if outcome == Outcome::Acknowledge && is_repeated() => return Ok(()),
            (Refusal::Stale { .. } | Refusal::Settled { .. } | Refusal::Dead { .. }, Some(ended)) => {
                match ended {
                    Ended::ByWorker(ended) if ended == outcome => (error.describe(), true),
                    Ended::ByWorker(Outcome::Acknowledge | Outcome::Reject) => (error.describe(), false),
                    // The delivery had ended before the record was settled, by whichever worker.
                    _ => (Refusal::Stale { offset }.describe(), false),
                }
            }
            _ => return Err(error),
        };
        Err(Error::remote(failure.with("applied", applied)))
    }
}
