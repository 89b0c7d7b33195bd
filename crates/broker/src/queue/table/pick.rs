//! Chooses the records for a worker and leases them.

use super::order::PICKED_MAX;
use super::{Entry, Holder, Lease, State, Table};
use crate::queue::request::{Probe, Side, StreamOptions};
use flotilla_types::trace::TraceContext;
use flotilla_types::{LogIndex, Monotonic, Offset, TimestampMs};
use std::collections::BTreeSet;

/// The backoff before an expired record is picked again, in case it could not be dead-lettered.
pub(super) const EXPIRED_BACKOFF_MS: i64 = 1_000;
/// The number of ready records among which a probe is chosen.
pub(in crate::queue) const PROBE_WINDOW: usize = 10_000;

/// A worker's request for records.
#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct Acquire {
    pub holder: Holder,
    pub records: usize,
    /// The worker holds no other record.
    pub is_idle: bool,
    /// The request comes from a stream and is repeated, so delivery can wait until the worker has settled its records.
    pub is_stream: bool,
    pub lease_until: Monotonic,
    pub options: StreamOptions,
}

/// A record that has been leased for delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) struct Assignment {
    pub offset: Offset,
    pub since: LogIndex,
    pub failures: u32,
    pub returns: u32,
    pub trace: Option<TraceContext>,
    pub confirm_start: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::queue) struct Picked {
    pub records: Vec<Assignment>,
    /// Records that expired before they were delivered.
    pub expired: Vec<(Offset, LogIndex)>,
}

impl Table {
    /// Leases as many ready records as the request and the policy allow.
    pub fn pick(&mut self, acquire: &Acquire, now: TimestampMs) -> Picked {
        let mut picked = Picked::default();
        let has_one_attempt = self.policy.max_deliveries == 1;
        for offset in self.select(acquire, now) {
            let Some(Entry { since, failures, returns, fields, .. }) = self.entries.get(&offset).copied()
            else {
                continue;
            };
            if fields.expire_at.is_some_and(|at| at <= now) {
                // Delay it so that it does not block others: while dead letters cannot be stored, its settlement may be
                // refused.
                self.set(offset, State::Delayed(now.saturating_add(EXPIRED_BACKOFF_MS)));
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
                side: Some(acquire.options.side),
            };
            self.set(offset, State::Leased(lease));
            picked.records.push(Assignment {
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

    /// The number of records that `pick` would lease.
    pub fn demand(&mut self, acquire: &Acquire, now: TimestampMs) -> usize {
        let probes = self.probes;
        let selected = self.select(acquire, now);
        self.probes = probes;
        selected.into_iter().filter(|offset| !self.is_expired(*offset, now)).count()
    }

    fn select(&mut self, acquire: &Acquire, now: TimestampMs) -> Vec<Offset> {
        let StreamOptions { side, probe, confirms_start, .. } = acquire.options;
        let mut places =
            (self.policy.max_in_flight as usize).saturating_sub(self.leases.len()).min(acquire.records);
        let alone = self.next_alone(side);
        if alone.is_none() {
            self.lanes[side as usize].reserved = None;
        }
        let may_probe = probe.is_some() && acquire.is_idle && places > 0;
        let fresh = if may_probe { self.next_probe(side) } else { None };
        if fresh.is_some() || probe == Some(Probe::FreshOnly) {
            return fresh.into_iter().collect();
        }
        if acquire.is_idle && alone.is_some() {
            self.lanes[side as usize].reserved.take_if(|reserved| *reserved == acquire.holder);
            return alone.into_iter().take(places).collect();
        }
        if acquire.is_stream && self.must_drain(acquire.holder, side) {
            return Vec::new();
        }
        if self.policy.max_deliveries == 1 && !confirms_start {
            // A record that only waited at this worker would be dead-lettered if the worker died.
            places = places.min(usize::from(acquire.is_idle));
        }
        // Expired records are picked too, but do not count toward the limit.
        let is_picked = |offset: &Offset| {
            let is_over = self.is_expired(*offset, now);
            let fits = is_over || places > 0;
            places -= usize::from(fits && !is_over);
            fits
        };
        let candidates = self.ready(side).chain(self.overdue_for(side, now)).take(PICKED_MAX);
        candidates.filter(self.tenant_filter()).take_while(is_picked).collect()
    }

    fn is_expired(&self, offset: Offset, now: TimestampMs) -> bool {
        self.entries.get(&offset).and_then(|entry| entry.fields.expire_at).is_some_and(|at| at <= now)
    }

    /// A ready record without a failed attempt. Bad records often come in runs, and the oldest ones have just failed, so
    /// successive probes take the newest record, then records at other positions.
    fn next_probe(&mut self, side: Side) -> Option<Offset> {
        /// Positions in quarters of the candidates, from the newest.
        const QUARTERS: [usize; 4] = [0, 2, 1, 3];
        let is_fresh = |offset: &Offset| {
            self.entries.get(offset).is_some_and(|entry| entry.failures == 0) && self.tenant_filter()(offset)
        };
        let fresh: Vec<Offset> =
            self.lane(side).ready.iter().rev().take(PROBE_WINDOW).copied().filter(is_fresh).collect();
        let offset = *fresh.get(fresh.len() * QUARTERS[self.probes % QUARTERS.len()] / QUARTERS.len())?;
        self.probes = self.probes.wrapping_add(1);
        Some(offset)
    }

    /// Whether a worker must settle its records before it receives more, because its next record is delivered alone.
    /// Only one worker at a time is reserved for that.
    pub fn must_drain(&mut self, holder: Holder, side: Side) -> bool {
        self.next_alone(side).is_some() && *self.lanes[side as usize].reserved.get_or_insert(holder) == holder
    }

    /// The number of records that a worker holds, and whether one of them was delivered alone.
    pub fn holdings(&self, holder: Holder) -> (usize, bool) {
        let alone = self.held_alone.range((holder, Offset(0))..).next();
        (self.held.get(&holder).map_or(0, BTreeSet::len), alone.is_some_and(|(of, _)| *of == holder))
    }
}
