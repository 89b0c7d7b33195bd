//! Chooses the records for a worker and leases them.

use super::{Entry, Holder, Lease, State, Table, goes_alone};
use crate::queue::request::{Probe, StreamOptions};
use flotilla_types::trace::TraceContext;
use flotilla_types::{LogIndex, Monotonic, Offset, TimestampMs};

/// Records that are picked at once, with those whose time is over.
const PICKED_MAX: usize = 2_000;
/// A record whose time is over, and that the partition has not taken as a dead letter, is tried again after this, in
/// milliseconds.
pub(super) const EXPIRED_AGAIN_MS: i64 = 1_000;
/// Ready records among which a probe is chosen.
pub(in crate::queue) const PROBE_WINDOW: usize = 10_000;

/// What a worker wants.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct Acquire {
    pub holder: Holder,
    pub records: usize,
    /// It has no other record.
    pub is_idle: bool,
    /// It asks again, so that it can settle first what it has.
    pub is_stream: bool,
    pub lease_until: Monotonic,
    pub options: StreamOptions,
}

/// A record that is handed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) struct HandOut {
    pub offset: Offset,
    pub since: LogIndex,
    pub failures: u32,
    pub returns: u32,
    pub trace: Option<TraceContext>,
    pub confirm_start: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::queue) struct Picked {
    pub records: Vec<HandOut>,
    /// Their time was over before a worker had them.
    pub expired: Vec<(Offset, LogIndex)>,
}

impl Table {
    /// Hands out what the worker wants, as far as it is ready.
    pub fn pick(&mut self, acquire: &Acquire, now: TimestampMs) -> Picked {
        let mut picked = Picked::default();
        let has_one_attempt = self.policy.max_deliveries == 1;
        let room = (self.policy.max_in_flight as usize).saturating_sub(self.leases.len());
        if self.alone.is_empty() {
            self.reserved = None;
        }
        let may_probe = acquire.options.probe.is_some() && acquire.is_idle && room > 0;
        let fresh = if may_probe { self.next_probe() } else { None };
        let offsets: Vec<Offset> = if fresh.is_some() || acquire.options.probe == Some(Probe::FreshOnly) {
            fresh.into_iter().collect()
        } else if acquire.is_idle && !self.alone.is_empty() {
            if self.reserved == Some(acquire.holder) {
                self.reserved = None;
            }
            self.alone.iter().copied().take(room.min(1)).collect()
        } else if acquire.is_stream && self.must_drain(acquire.holder) {
            Vec::new()
        } else {
            let mut places = room.min(acquire.records);
            if has_one_attempt && !acquire.options.confirms_start {
                // A record that only waited at this worker would be dead-lettered if the worker died.
                places = places.min(usize::from(acquire.is_idle));
            }
            // Those whose time is over are picked too, and take no place.
            let is_picked = |offset: &Offset| {
                let expire_at = self.entries.get(offset).and_then(|entry| entry.fields.expire_at);
                let is_over = expire_at.is_some_and(|at| at <= now);
                let fits = is_over || places > 0;
                places -= usize::from(fits && !is_over);
                fits
            };
            self.ready.iter().copied().take_while(is_picked).take(PICKED_MAX).collect()
        };
        for offset in offsets {
            let Some(Entry { since, failures, returns, fields, .. }) = self.entries.get(&offset).copied()
            else {
                continue;
            };
            if fields.expire_at.is_some_and(|at| at <= now) {
                // Out of the others' way: while no dead letters can be stored, the partition may not take it.
                self.set(offset, State::Delayed(now.saturating_add(EXPIRED_AGAIN_MS)));
                picked.expired.push((offset, since));
                continue;
            }
            // Confirmation costs a round trip, so a first attempt requires it only if it is also the last.
            let confirm_start = acquire.options.confirms_start && (failures > 0 || has_one_attempt);
            let lease = Lease {
                holder: acquire.holder,
                until: acquire.lease_until,
                delivered_at: now,
                is_unconfirmed: confirm_start,
            };
            self.set(offset, State::Leased(lease));
            picked.records.push(HandOut {
                offset,
                since,
                failures,
                returns,
                trace: fields.trace,
                confirm_start,
            });
        }
        picked
    }

    /// A ready record without a failed attempt. Bad records often come in runs, and the oldest ones have just failed, so
    /// successive probes take the newest record, then records at other positions.
    fn next_probe(&mut self) -> Option<Offset> {
        /// Positions in quarters of the candidates, from the newest.
        const QUARTERS: [usize; 4] = [0, 2, 1, 3];
        let is_fresh = |offset: &Offset| self.entries.get(offset).is_some_and(|entry| entry.failures == 0);
        let fresh: Vec<Offset> =
            self.ready.iter().rev().take(PROBE_WINDOW).copied().filter(is_fresh).collect();
        let offset = *fresh.get(fresh.len() * QUARTERS[self.probes % QUARTERS.len()] / QUARTERS.len())?;
        self.probes = self.probes.wrapping_add(1);
        Some(offset)
    }

    /// Whether a worker that has records must settle them before it gets more, because its next one is to be its only
    /// one. Of all workers it is one at a time.
    pub fn must_drain(&mut self, holder: Holder) -> bool {
        !self.alone.is_empty() && *self.reserved.get_or_insert(holder) == holder
    }

    /// How many records a worker has, and whether one of them is to be its only one.
    pub fn holdings(&self, holder: Holder) -> (usize, bool) {
        let Some(held) = self.held.get(&holder) else { return (0, false) };
        let is_alone = |offset: &Offset| {
            let failures = self.entries.get(offset).map_or(0, |entry| entry.failures);
            goes_alone(failures, self.policy.max_deliveries)
        };
        (held.len(), held.iter().any(is_alone))
    }
}
