//! Settlements that wait for a transaction's marker. Until then, no other settlement can end the delivery.
//!
//! A marker cannot be refused, so the group's limits are checked when a settlement is staged. Markers can exceed each
//! limit by at most [`PENDING_MAX`].

use super::{Queue, Touched, limits_results};
use crate::queue::{
    End, IN_FLIGHT_MAX, Pending, Refusal, Resolved, Settlement, Stage, Staged, Step, TRANSACTION_ABORTED,
};
use flotilla_types::{GroupId, Offset, ProducerId};
use std::mem::discriminant;
use std::ops::RangeBounds;

/// The maximum number of pending settlements per group and partition.
pub const PENDING_MAX: usize = IN_FLIGHT_MAX as usize;

impl Queue {
    /// A record's settlement in an open transaction.
    pub fn pending(&self, offset: Offset) -> Option<&Pending> {
        self.pending.get(&offset)
    }

    /// The records with a settlement in an open transaction, in log order.
    pub fn pending_offsets(&self) -> impl ExactSizeIterator<Item = Offset> {
        self.pending.keys().copied()
    }

    /// Returns `false` for a retry, which keeps the first delay and reason.
    pub(in crate::queue) fn stage(
        &mut self,
        step: &Step<'_>,
        stage: &Stage,
        staged: &Staged,
        touched: &mut Touched,
    ) -> Result<bool, Refusal> {
        let Staged { offset, since, on_commit, abort_delay_ms, delivered_at } = staged.clone();
        if stage.created != self.head.created {
            return Err(Refusal::Stale { offset });
        }
        if offset >= step.next_offset {
            return Err(Refusal::NotThere { offset });
        }
        let record = self.endable(offset, since, &on_commit)?;
        if let Some(known) = self.pending(offset) {
            let is_retry = known.producer == stage.producer
                && discriminant(&known.on_commit) == discriminant(&on_commit);
            return if is_retry { Ok(false) } else { Err(Refusal::Pending { offset }) };
        }
        if self.pending.len() >= PENDING_MAX {
            let what = "uncommitted settlements of the group in the partition";
            return Err(Refusal::Full { what, limit: PENDING_MAX });
        }
        let pending = Pending { producer: stage.producer, on_commit, abort_delay_ms, delivered_at };
        self.check_room(step, (offset, &record), &pending.on_commit)?;
        self.check_room(step, (offset, &record), &self.on_abort(step, offset, &pending))?;
        touched.pending.insert(offset);
        self.pending.insert(offset, pending);
        Ok(true)
    }

    /// Applies a producer's marker. Returns `None` if it has no pending settlements.
    pub(in crate::queue) fn resolve(
        &mut self,
        step: &Step<'_>,
        group: &GroupId,
        (producer, commit): (ProducerId, bool),
        touched: &mut Touched,
    ) -> Option<Resolved> {
        let own = self.pending.iter().filter(|(_, pending)| pending.producer == producer);
        let offsets: Vec<Offset> = own.map(|(offset, _)| *offset).collect();
        let (mut settlements, mut results) = (Vec::new(), Vec::new());
        for offset in offsets {
            let Some(pending) = self.pending.remove(&offset) else { continue };
            touched.pending.insert(offset);
            let how = if commit { pending.on_commit } else { self.on_abort(step, offset, &pending) };
            let record = self.record(offset).cloned().unwrap_or_default();
            let since = record.since;
            results.push(Ok(self.end(step, (offset, record), &how, touched)));
            settlements.push(Settlement::End { offset, since, how });
        }
        let created = self.head.created;
        (!results.is_empty()).then(|| Resolved {
            group: group.clone(),
            created,
            commit,
            settlements,
            results,
        })
    }

    /// An abort counts as an attempt, so that a record whose transactions always fail is eventually dead-lettered.
    fn on_abort(&self, step: &Step<'_>, offset: Offset, pending: &Pending) -> End {
        if matches!(pending.on_commit, End::Released { .. }) {
            return End::Released { delay_ms: 0 };
        }
        let has_room = !limits_results(step.level) || self.check_room_to_delay(offset).is_ok();
        let delay_ms = if has_room { pending.abort_delay_ms } else { 0 };
        End::Failed { delay_ms, reason: TRANSACTION_ABORTED.to_owned(), delivered_at: pending.delivered_at }
    }

    /// Discards the pending settlements of records that a seek or a trim has settled or reset.
    pub(super) fn discard_pending(&mut self, range: impl RangeBounds<Offset>, touched: &mut Touched) {
        if self.pending.is_empty() {
            return;
        }
        let offsets: Vec<Offset> = self.pending.range(range).map(|(offset, _)| *offset).collect();
        for offset in offsets {
            self.pending.remove(&offset);
            touched.pending.insert(offset);
        }
    }
}
