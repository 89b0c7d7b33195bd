//! Brings the records that a worker needs into the table.

use super::scan::READ_RECORDS;
use crate::core::disk::DiskState;
use crate::queue::partition::QueuePartition;
use crate::queue::table::{Source, WINDOW};
use crate::queue::types::error::Error;
use crate::queue::types::request::Side;
use flotilla_types::Offset;
use std::time::Duration;

/// The limits on the reads from the log and from the store for one request, so that a long search is done in steps.
const SCANS_MAX: usize = 32;
const STEPS_MAX: usize = 256;
const TIME_MAX: Duration = Duration::from_millis(250);
/// A group that reads ahead and is at most this far behind reads the whole log before a delivery, so that an urgent job at
/// the end of a burst is delivered first, and a duplicate is skipped.
const BURST_RECORDS: u64 = 128 * WINDOW as u64;

impl QueuePartition {
    /// Fills the table until `wanted` records are ready or none are left. If it stops earlier, the worker is woken to retry.
    #[crate::boxed]
    pub(in crate::queue) async fn fill(&self, side: Side, wanted: usize) -> Result<(), Error> {
        let (end, started) = (self.version().end, self.env.clock.monotonic());
        let has_time = || self.env.clock.monotonic().since(started) < TIME_MAX;
        let mut is_refilling = self.take_for_worker(has_time).await?;
        let (mut scans, mut steps, mut is_stuck) = (0, 0, false);
        let is_complete = loop {
            let (source, reads_ahead, is_held) = {
                let now = self.now();
                let has_blocked = self.with_parking(|parking| parking.totals().blocked > 0)?;
                let mut table = self.table.lock();
                self.read_state(|state| table.skip_known(state, end))?;
                let reads_ahead = table.reads_ahead();
                let is_burst = reads_ahead && end.get().saturating_sub(table.cursor().get()) <= BURST_RECORDS;
                // A backlog with few keys never has enough ready records, and the search for other keys must not delay them.
                // On a full disk, no more is parked than the workers need.
                let may_stop = (has_blocked && scans > 0)
                    || (reads_ahead && self.env.core.disk.state() == DiskState::Full);
                let is_served = may_stop && table.has_ready(side, now);
                let may_scan =
                    !is_stuck && !is_served && (is_burst || scans == 0 || (scans < SCANS_MAX && has_time()));
                let is_held = !may_scan && !is_stuck && !is_served && table.cursor() < end;
                (table.next_source((side, wanted), may_scan), reads_ahead, is_held)
            };
            match source {
                None => break !is_held,
                Some(Source::Log(cursor)) => {
                    // The first records usually suffice, and each costs memory.
                    let records = if scans == 0 && !reads_ahead { WINDOW / 2 } else { READ_RECORDS };
                    is_stuck = !self.scan(cursor, records, !reads_ahead).await?;
                    scans += 1;
                }
                Some(_) if steps >= STEPS_MAX + scans => {
                    is_refilling = true;
                    break false;
                }
                Some(source) => {
                    self.take_from(source).await?;
                    steps += 1;
                }
            }
        };
        self.table.lock().is_refilling = is_refilling;
        if !is_complete || is_refilling {
            self.notify();
        }
        Ok(())
    }

    /// Takes the steps that do not depend on what the worker needs. Returns whether some are left.
    async fn take_for_worker(&self, has_time: impl Fn() -> bool) -> Result<bool, Error> {
        let mut steps = 0;
        while self.sweep_void().await? || self.refile().await? {
            steps += 1;
            if steps >= STEPS_MAX || !has_time() {
                break;
            }
        }
        let now = self.now();
        let is_due = {
            let table = self.table.lock();
            table.has_due_timer(now) && !table.has_full_window()
        };
        if !is_due {
            return Ok(self.first_void()?.is_some() || self.must_refile()?);
        }
        self.backlog.lock().timers_taken_at = Some(self.env.clock.monotonic());
        let has_more = self.take_due().await? && !self.table.lock().has_full_window();
        Ok(has_more || self.first_void()?.is_some() || self.must_refile()?)
    }

    #[crate::boxed]
    pub(super) async fn take_from(&self, source: Source) -> Result<(), Error> {
        match source {
            Source::Park => self.park_outgoing().await.map(drop),
            Source::Log(cursor) => self.scan(cursor, READ_RECORDS, false).await.map(drop),
            Source::Lines(reads) => self.take_lines(reads).await,
            Source::CountLines { priority, max } => self.count_lines(priority, max).await,
            Source::Turn { priority, tenant, lines } => self.take_turn(priority, tenant, lines).await,
            Source::Keys { keys, jobs } => self.take_keys(keys, jobs).await,
        }
    }

    /// The offset below which the state of every job is known.
    pub(in crate::queue) fn examined_to(&self) -> Offset {
        let table = self.table.lock();
        table.cursor().max(self.backlog.lock().examined)
    }
}
