//! Dead-letters expired jobs without a worker. Those for which the group has no capacity yet are parked until it has.

use super::PAGE;
use super::take::Admission;
use crate::queue::partition::QueuePartition;
use crate::queue::partition::backlog::Backlog;
use crate::queue::partition::outbox::BATCH_MAX;
use crate::queue::table::Table;
use crate::queue::types::error::Error;
use flotilla_machine::queue::parked::{Index, Key};
use flotilla_machine::queue::{Cause, DEAD_MAX, End, Settlement};
use flotilla_types::{LogIndex, Offset};

/// A settlement that dead-letters a record without a delivery.
pub(in crate::queue) fn dead((offset, since): (Offset, LogIndex), cause: Cause) -> Settlement {
    let how = End::Rejected { cause, reason: String::new(), delivered_at: None };
    Settlement::End { offset, since, how }
}

impl QueuePartition {
    fn room_for_dead(&self) -> Result<usize, Error> {
        self.read_state(|state| DEAD_MAX.saturating_sub(state.dead_count()))
    }

    /// Whether `expire` has work.
    pub(super) fn may_expire(&self) -> Result<bool, Error> {
        let now = self.now();
        let in_table = self.table.lock().may_have_expired(now);
        let is_due = self.backlog.lock().next_expiry.is_some_and(|at| at <= now);
        Ok(in_table
            || is_due
            || (self.with_parking(|of| of.totals().expired > 0)? && self.room_for_dead()? >= PAGE))
    }

    /// Dead-letters the next expired jobs. Returns whether more may be left.
    pub(super) async fn expire(&self) -> Result<bool, Error> {
        let has_room = self.room_for_dead()? >= PAGE;
        let mut has_more =
            self.take_expiring(if has_room { Admission::Always } else { Admission::Never }).await?;
        if has_room && !has_more && self.with_parking(|parking| parking.totals().expired > 0)? {
            has_more = self.take_first(Index::Expired, PAGE, Admission::Always).await?;
        }
        let now = self.now();
        let expired = self.table.lock().expired(now);
        let (buried, waiting) = expired.split_at(self.room_for_dead()?.min(expired.len()));
        for chunk in buried.chunks(BATCH_MAX) {
            self.settle_now(chunk.iter().map(|job| dead(*job, Cause::Expired)).collect()).await?;
        }
        let mut table = self.table.lock();
        waiting.iter().for_each(|(offset, _)| table.send_out(*offset));
        Ok(has_more)
    }

    /// Takes the next ready and blocked jobs that have expired. Returns whether there are more.
    async fn take_expiring(&self, admission: Admission) -> Result<bool, Error> {
        let now = self.now();
        let floor = {
            let backlog = self.backlog.lock();
            if backlog.next_expiry.is_none_or(|at| at > now) {
                return Ok(false);
            }
            backlog.floor(Index::Expiries)
        };
        let (jobs, next) = self
            .read_rows(move |rows| {
                let keys = rows.keys(floor, PAGE + 1)?;
                let count = keys.partition_point(|key| key.time() <= now).min(PAGE);
                Ok((rows.jobs(keys[..count].iter().map(|key| key.offset))?, keys.get(count).copied()))
            })
            .await?;
        let advance = move |_: &mut Table, backlog: &mut Backlog| {
            backlog.next_expiry = next.map(Key::time);
            backlog.floors.insert(Index::Expiries, next.unwrap_or(Key::end(Index::Expiries)));
        };
        self.take(jobs, admission, None, advance).await?;
        Ok(next.is_some_and(|next| next.time() <= now))
    }
}
