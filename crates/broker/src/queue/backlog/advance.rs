//! Keeps the states of a group's jobs correct while no worker requests any.
//!
//! A backlog in which nothing is due causes no reads and no proposals, so idle shards stay quiescent.

use super::command::closable_keys;
use super::scan::READ_RECORDS;
use crate::core::disk::DiskState;
use crate::queue::partition::QueuePartition;
use crate::queue::types::error::Error;
use flotilla_types::Offset;
use std::time::Duration;

/// Due jobs are left to the workers for this long after they last took some. Moving them to a line first would double the
/// cost.
const LEFT_TO_WORKERS: Duration = Duration::from_secs(2);

impl QueuePartition {
    /// Whether `advance` has anything to do.
    pub(in crate::queue) fn has_work(&self) -> Result<bool, Error> {
        let now = self.now();
        let (is_due, cursor) = {
            let table = self.table.lock();
            let has_closable = self.with_parking(|parking| !closable_keys(parking, &table).is_empty())?;
            (
                has_closable
                    || table.has_due_timer(now)
                    || table.has_outgoing(now)
                    || table.has_waiting_keys(),
                table.cursor(),
            )
        };
        let is_unfinished = {
            let mut backlog = self.backlog.lock();
            !backlog.is_loaded
                || backlog.in_flight.is_some()
                || !backlog.stale_keys.is_empty()
                || !backlog.excluded.is_empty()
                || backlog.due_revisits(cursor, now).next().is_some()
        };
        Ok(is_due
            || is_unfinished
            || self.has_stale_settings()
            || self.has_stale_rows()?
            || self.has_stale_layout()?
            || self.next_unread()? < self.version().end
            || self.first_void()?.is_some()
            || self.must_refile()?
            || self.may_expire()?
            || self.has_dead_to_move()?
            || self.keep_target().is_some()
            || self.next_relocation()?.is_some())
    }

    /// Takes one step of each kind. Returns whether another call would do more. Cancel safe.
    #[crate::boxed]
    pub(in crate::queue) async fn advance(&self) -> Result<bool, Error> {
        let _delivering = self.delivery_lock.lock().await;
        self.check_led()?;
        if self.has_stale_layout()? {
            self.rebuild_table()?;
        }
        self.catch_up().await?;
        self.forget_removed();
        self.advance_time();
        let mut has_more = self.sweep_void().await? || self.refile().await?;
        let must_park = self.table.lock().must_park();
        if must_park {
            return self.park_outgoing().await.map(|_| true);
        }
        if self.env.core.disk.state() != DiskState::Full {
            has_more |= self.revisit().await? || self.read_on().await?;
        }
        let taken_at = self.backlog.lock().timers_taken_at;
        let is_left = taken_at.is_some_and(|at| self.env.clock.monotonic().since(at) < LEFT_TO_WORKERS);
        if !(is_left && self.table.lock().has_full_window()) {
            has_more |= self.take_due().await?;
        }
        has_more |= self.expire().await?;
        has_more |= self.park_outgoing().await?;
        has_more |= self.advance_keys().await?;
        has_more |= self.move_dead().await?;
        self.keep_old().await?;
        Ok(self.relocate().await? || has_more)
    }

    /// Whether the log time has been reset since the jobs were parked.
    fn has_stale_layout(&self) -> Result<bool, Error> {
        let (is_loaded, layout) = {
            let backlog = self.backlog.lock();
            (backlog.is_loaded, backlog.layout)
        };
        Ok(is_loaded && self.has_parked_jobs()? && self.current_layout()? != layout)
    }

    /// Whether every record passes through the table. Only that finds the urgent, the duplicate and the blocked ones, but
    /// workers find the latter without parking the others.
    fn scans_all(&self) -> bool {
        let is_polled = self.is_polled();
        let table = self.table.lock();
        table.reads_ahead() || (table.policy().order_by_key && !is_polled)
    }

    /// The first open record that `read_on` would read.
    fn next_unread(&self) -> Result<Offset, Error> {
        let from = if self.scans_all() { self.table.lock().cursor() } else { self.examined_to() };
        self.read_state(|state| state.next_open(from))
    }

    /// Reads the next part of the log. Returns whether more is left.
    async fn read_on(&self) -> Result<bool, Error> {
        let (end, scans_all) = (self.version().end, self.scans_all());
        let cursor = {
            let mut table = self.table.lock();
            self.read_state(|state| table.skip_known(state, end))?;
            table.start_scan()
        };
        if !scans_all {
            return self.look_ahead().await;
        }
        let has_read = cursor < end && self.scan(cursor, READ_RECORDS, false).await?;
        if has_read {
            self.notify();
        }
        Ok(has_read && self.table.lock().cursor() < end)
    }

    /// Takes the next jobs of the keys that are waiting, or removes the keys that need not be listed anymore.
    async fn advance_keys(&self) -> Result<bool, Error> {
        let source = self.table.lock().key_source();
        if let Some(source) = source {
            self.take_from(source).await?;
            return Ok(true);
        }
        let park = self.new_park(&self.table.lock())?;
        if !park.closed_keys.is_empty() {
            self.commit(park).await?;
        }
        Ok(false)
    }
}
