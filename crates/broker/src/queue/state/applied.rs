//! Follows the settlements that the partition has applied.

use super::decisions::may_be_collateral;
use super::outcomes::SideStats;
use super::results::FailedAttempt;
use super::{State, reads::in_cluster_time};
use crate::queue::types::request::Side;
use crate::queue::types::run::Name;
use flotilla_machine::queue::{End, Record, Refusal, Settled, Settlement};
use flotilla_types::{Offset, PartitionId, TimestampMs};

impl State {
    /// Returns the side and the outcome of each delivery, if the group has a canary.
    pub fn apply(
        &mut self,
        partition: PartitionId,
        settlements: &[Settlement],
        settled: &[Result<Settled, Refusal>],
    ) -> Vec<(Side, &'static str)> {
        let (now, ahead) = (self.now, self.replica.log_time_ahead(self.now));
        let (mut outcomes, mut completed) = (Vec::new(), 0);
        for (settlement, result) in settlements.iter().zip(settled) {
            if let (Settlement::End { offset, since, how }, Ok(settled)) = (settlement, result) {
                match how {
                    End::Acknowledged => self.table.record_success((*offset, *since)),
                    // Only a cancelled job is done after a failure.
                    End::Failed { reason, .. } if *settled != Settled::Done => {
                        self.table.record_failure((*offset, *since), may_be_collateral(reason), now);
                    }
                    _ => {}
                }
                outcomes.extend(self.count((*offset, *since), how));
                completed += u64::from(*how == End::Acknowledged);
                if let Some(reason) = how.failure() {
                    self.results.lock().record_failure(&FailedAttempt::new(now, partition, *offset, reason));
                }
            }
            self.apply_one(settlement, result, ahead);
        }
        if completed > 0 {
            self.results.lock().record_completed(now, completed);
        }
        if settled.contains(&Ok(Settled::Dead)) {
            self.replica.maintenance.notify_one();
        }
        // A waiting worker must also set its timer for a new due time.
        let has_due_time = settled.iter().any(|result| matches!(result, Ok(Settled::Available(_))));
        if has_due_time || self.table.may_have_records(self.replica.version().end) {
            self.replica.notify();
        }
        outcomes
    }

    /// Records how a delivery has ended, while the table still has its lease.
    fn count(&mut self, name: Name, how: &End) -> Option<(Side, &'static str)> {
        self.history.record(name, how, self.limits.fates);
        self.attempts.record(how, self.now);
        self.table.settings().canary?;
        let (lease, _) = self.table.lease(name.0).filter(|(_, since)| *since == name.1)?;
        let (side, elapsed_ms) =
            (lease.side?, self.now.saturating_sub(lease.delivered_at).max(0).unsigned_abs());
        Some((side, self.sides[side as usize].count(how, elapsed_ms)?))
    }

    fn apply_one(&mut self, settlement: &Settlement, result: &Result<Settled, Refusal>, ahead: TimestampMs) {
        let known = |offset: &Offset| self.table.known(*offset).map(|(since, _)| since);
        let is_closed = |offset: &Offset| self.read(|queue| queue.is_closed(*offset)) == Ok(true);
        match (settlement, result) {
            (
                Settlement::End { offset, .. } | Settlement::Reschedule { offset, .. },
                Ok(Settled::Available(record)),
            ) => {
                // A cancellation may have followed while the table still had the lease.
                match is_closed(offset) {
                    true => self.table.settled(*offset, self.now),
                    false => self.returned(*offset, record.clone(), ahead),
                }
            }
            // The guard excludes a record that has been reopened since.
            (
                Settlement::End { offset, since, .. },
                Ok(Settled::Done | Settled::Dead) | Err(Refusal::Settled { .. } | Refusal::Dead { .. }),
            ) if known(offset).is_some_and(|known| known <= *since) => self.table.settled(*offset, self.now),
            // A late acknowledgement.
            (Settlement::End { offset, how: End::Acknowledged, .. }, Ok(_)) if is_closed(offset) => {
                self.table.settled(*offset, self.now);
            }
            // A proposal that timed out was applied.
            (Settlement::End { offset, since, .. }, Err(Refusal::Stale { .. }))
                if known(offset) == Some(*since) =>
            {
                if let Ok(Some(record)) = self.read(|queue| queue.record(*offset).cloned()) {
                    self.returned(*offset, record, ahead);
                }
            }
            (_, Err(Refusal::Pending { offset })) => self.lease_pending([*offset]),
            // An earlier attempt that timed out may have reopened it.
            (Settlement::Reopen { offset }, Ok(_) | Err(Refusal::Open { .. })) => self.table.rescan(*offset),
            _ => {}
        }
    }

    fn returned(&mut self, offset: Offset, record: Record, ahead: TimestampMs) {
        self.table.returned(offset, &in_cluster_time(record, ahead), self.now);
        // The filter excludes it, or it has not been scanned.
        if self.table.known(offset).is_none() {
            self.table.rescan(offset);
            self.backlog.revisit_now((offset, offset.next()));
        }
    }

    /// The first open record, if the table lacks it because a proposal was applied after its timeout.
    pub fn missed(&self) -> Option<Name> {
        let first = self.read(|queue| {
            let offset = queue.next_open(Offset(0));
            Some((offset, queue.live_in_memory(offset)?.since))
        });
        first.ok().flatten().filter(|(offset, _)| self.table.misses(*offset))
    }

    /// The statistics of both sides, if the group has a canary share or canary workers.
    pub fn side_stats(&self) -> Option<[SideStats; 2]> {
        let of_side =
            |side| SideStats { workers: self.table.workers_of(side) as u64, ..self.sides[side as usize] };
        (self.table.settings().canary.is_some() || self.table.workers_of(Side::Canary) > 0)
            .then(|| Side::BOTH.map(of_side))
    }
}
