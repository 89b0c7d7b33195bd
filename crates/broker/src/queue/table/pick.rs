//! Chooses the records for a worker and leases them. Deliveries, probes, isolation and the comparison of partitions all
//! follow one order, that of [`Table::candidates`].

use super::breakers::Allowed;
use super::{Class, Entry, Gate, Holder, Lease, NO_STREAM, State, Stream, Table};
use crate::queue::types::request::{Side, StreamOptions};
use flotilla_machine::queue::Settings;
use flotilla_types::trace::TraceContext;
use flotilla_types::{LogIndex, Monotonic, Offset, TimestampMs};
use std::collections::BTreeSet;
use std::num::NonZeroU16;

/// The maximum number of records that are considered for one delivery, including expired ones.
const PICKED_MAX: usize = 2_000;
/// The backoff before an expired record is picked again, in case it could not be dead-lettered.
pub(super) const EXPIRED_BACKOFF_MS: i64 = 1_000;
/// The number of ready records among which a probe is chosen.
pub(super) const PROBE_WINDOW: usize = 10_000;
/// Other partitions stop deferring to a stream that has requested no records for this long, unless its worker moves its
/// credit between its streams.
const POLLED_MS: u64 = 10_000;

/// A worker's request for records.
#[derive(Clone, Debug)]
pub(in crate::queue) struct Acquire {
    pub holder: Holder,
    pub records: usize,
    /// The worker holds no other record.
    pub is_idle: bool,
    /// Another partition has a record of this priority for the worker, so lower ones must wait.
    pub min_priority: u8,
    /// The tenants whose turn goes to those of other partitions.
    pub left_out: BTreeSet<u64>,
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
    pub priority: Option<u8>,
    pub tenant: Option<u64>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::queue) struct Picked {
    pub records: Vec<Assignment>,
    /// Records that expired before they were delivered.
    pub expired: Vec<(Offset, LogIndex)>,
}

impl Table {
    /// Leases as many ready records as the request and the policy allow.
    pub fn pick(&mut self, acquire: &Acquire, until: Monotonic, now: TimestampMs) -> Picked {
        let mut picked = Picked::default();
        self.lanes[acquire.options.side as usize].reserved.take_if(|reserved| *reserved == acquire.holder);
        let has_one_attempt = self.limits().attempts == 1;
        let gate = self.gate_for(acquire, now);
        let selected = self.select(acquire, &gate, now);
        self.record_batch(&selected);
        for offset in selected {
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
            let Class { tenant, priority } = Class::of(&fields);
            let is_probe = gate.of(tenant) < Allowed::All;
            if is_probe && !self.start_probe(offset, acquire.holder, acquire.options.side, now) {
                continue;
            }
            // Confirmation costs a round trip, so a first attempt requires it only if it is also the last.
            let confirm_start = acquire.options.confirms_start && (failures > 0 || has_one_attempt);
            let (side, lease) = (Some(acquire.options.side), Lease::new(acquire.holder, until, now));
            let lease = Lease { is_unconfirmed: confirm_start, side, ..lease };
            self.set(offset, State::Leased(lease));
            picked.records.push(Assignment {
                offset,
                since,
                failures,
                returns,
                trace: fields.trace,
                confirm_start,
                priority: self.settings.priority_by.as_ref().map(|_| priority),
                tenant: acquire.options.tenant_breaker.filter(|_| self.has_tenants()).map(|_| tenant),
            });
        }
        self.deliveries += picked.records.len() as u64;
        picked
    }

    fn record_batch(&mut self, selected: &[Offset]) {
        let (limits, size) = (self.limits(), u16::try_from(selected.len()).ok().and_then(NonZeroU16::new));
        for offset in selected {
            if let Some(entry) = self.entries.get_mut(offset).filter(|of| of.batch_limit(limits, 0).is_none())
            {
                entry.batch = size;
            }
        }
    }

    /// Whether a stream would receive any new records without a delay at once, if they start at `end`. `is_empty` is true
    /// if the group has no unsettled record.
    pub fn would_deliver(
        &self,
        holder: Holder,
        (end, records): (Offset, usize),
        is_empty: bool,
        now: TimestampMs,
    ) -> bool {
        let Settings { filter, max_rate, canary, max_in_flight_per_tenant, .. } = &self.settings;
        let is_selective = filter.is_some() || max_rate.is_some() || canary.is_some();
        let depends_on_others =
            self.policy.order_by_key || self.settings.is_unique() || max_in_flight_per_tenant.is_some();
        !is_selective
            && (!depends_on_others || (is_empty && records == 1))
            // An only attempt has to be confirmed, or is delivered alone.
            && self.limits().attempts > 1
            && self.leases.len() + records <= self.policy.max_in_flight as usize
            && !self.may_have_records(end)
            && self.has_stream(holder)
            && self.gate(holder, Side::Stable, now) == Gate::default()
    }

    /// The number of records that `pick` would lease.
    pub fn demand(&self, acquire: &Acquire, now: TimestampMs) -> usize {
        self.select(acquire, &self.gate_for(acquire, now), now)
            .into_iter()
            .filter(|offset| self.entries.get(offset).is_some_and(|of| !of.is_expired(now)))
            .count()
    }

    /// Whether a record can be delivered to a side through this gate now.
    pub fn has_ready(&self, gate: &Gate, side: Side, now: TimestampMs) -> bool {
        self.has_room() && self.candidates(gate, side, now).next().is_some()
    }

    fn gate_for(&self, acquire: &Acquire, now: TimestampMs) -> Gate {
        let mut gate = self.gate(acquire.holder, acquire.options.side, now);
        gate.tenants.extend(acquire.left_out.iter().map(|tenant| (*tenant, Allowed::Nothing)));
        gate
    }

    /// The ready records that a worker may receive, best first.
    fn candidates<'a>(
        &'a self,
        gate: &'a Gate,
        side: Side,
        now: TimestampMs,
    ) -> impl Iterator<Item = (Offset, &'a Entry)> {
        let ready = self.ready(side, gate.paused_tenants()).take_while(move |offset| self.has_rank(*offset));
        ready
            .chain(self.overdue_for(side, now))
            .take_while(move |_| gate.all > Allowed::Nothing)
            .filter_map(move |offset| Some((offset, self.unless_early(offset)?)))
            .filter(move |(_, entry)| gate.of(entry.fields.tenant).admits(entry.failures))
    }

    /// A lower priority must not overtake a ranked job that waits for the scan.
    fn has_rank(&self, offset: Offset) -> bool {
        !self.is_ranked() || offset < self.unread_from
    }

    /// A ready record, unless an earlier one that the table lacks may have to precede it.
    fn unless_early(&self, offset: Offset) -> Option<&Entry> {
        let entry = self.entries.get(&offset)?;
        let is_early = match self.policy.order_by_key {
            // A replayed record may have the key of a later one that is leased.
            true if self.has_unknown_keys() && entry.since > LogIndex(0) && entry.returns == 0 => true,
            true => offset >= self.unread_from || self.follows_deferred(offset, &entry.fields),
            false => {
                !self.depends_on_keys() && entry.keeps_order() && self.follows_deferred(offset, &entry.fields)
            }
        };
        (!is_early).then_some(entry)
    }

    /// Expired records are selected too, but do not count toward the limits.
    fn select(&self, acquire: &Acquire, gate: &Gate, now: TimestampMs) -> Vec<Offset> {
        let Acquire { is_idle, min_priority, .. } = *acquire;
        let StreamOptions { side, confirms_start, .. } = acquire.options;
        let mut places =
            (self.policy.max_in_flight as usize).saturating_sub(self.leases.len()).min(acquire.records);
        let candidates = || {
            self.candidates(gate, side, now)
                .take_while(move |(_, entry)| entry.fields.priority >= min_priority)
        };
        let mut failures_max = u32::MAX;
        if gate.is_probing() {
            let usable = candidates()
                .take(PROBE_WINDOW)
                .filter(|(_, entry)| !entry.is_expired(now) && (is_idle || !entry.goes_alone(self.limits())));
            (places, failures_max) =
                (places.min(1), usable.map(|(_, entry)| entry.failures).min().unwrap_or(0));
        }
        if self.limits().attempts == 1 && self.limits().isolates() && !confirms_start {
            // A record that only waited at this worker would be dead-lettered if the worker died.
            places = places.min(usize::from(is_idle));
        }
        let (mut selected, mut leased) = (Vec::new(), 0);
        let (mut probed, mut is_within_limit) = (BTreeSet::new(), self.tenant_filter());
        for (mut offset, entry) in candidates() {
            let (class, is_expired) = (entry.class(), entry.is_expired(now));
            if selected.len() >= PICKED_MAX || (leased >= places && !is_expired) {
                break;
            }
            if is_expired {
                selected.push(offset);
                continue;
            }
            let goes_alone = entry.goes_alone(self.limits());
            if (goes_alone && (!is_idle || leased > 0))
                || entry.failures > failures_max
                || probed.contains(&class.tenant)
                || !is_within_limit(&offset)
            {
                continue;
            }
            places = places.min(entry.batch_limit(self.limits(), acquire.records).unwrap_or(places));
            if leased >= places {
                break;
            }
            if gate.of(class.tenant) < Allowed::All {
                probed.insert(class.tenant);
                offset = self.probe(side, entry, now).unwrap_or(offset);
            }
            selected.push(offset);
            leased = if goes_alone { places } else { leased + 1 };
        }
        selected
    }

    /// The record that replaces `next` as a probe: one of its class with the fewest failures. Bad records often come in
    /// runs, so successive probes take the newest one, and then those at other positions.
    fn probe(&self, side: Side, next: &Entry, now: TimestampMs) -> Option<Offset> {
        /// Positions in quarters of the candidates, from the newest.
        const QUARTERS: [usize; 4] = [0, 2, 1, 3];
        let lane = self.lane(side);
        let ranked = lane.ranking.records(next.class()).rev().filter(|offset| self.has_rank(*offset));
        let unranked = lane.ready.range(..self.held_from()).rev().copied().take_while(|_| !self.is_ranked());
        let usable = |offset| {
            let entry = self.unless_early(offset).filter(|of| of.failures <= next.failures)?;
            (!entry.is_expired(now) && !entry.goes_alone(self.limits())).then_some((entry.failures, offset))
        };
        let mut best: Vec<(u32, Offset)> =
            ranked.chain(unranked).take(PROBE_WINDOW).filter_map(usable).collect();
        let (fewest, _) = *best.iter().min()?;
        best.retain(|(failures, _)| *failures == fewest);
        Some(best[best.len() * QUARTERS[self.probes % QUARTERS.len()] / QUARTERS.len()].1)
    }

    /// The priority of the best record for a worker's stream, or for a pull if there is no `holder`.
    pub fn top_priority(&self, holder: Option<Holder>, side: Side, now: TimestampMs) -> Option<u8> {
        let is_polled = |of: &Stream| of.options.credit_limits || now.abs_diff(of.polled_at) < POLLED_MS;
        if holder.is_some_and(|holder| !self.streams.get(&holder).is_some_and(is_polled)) {
            return None;
        }
        self.next_priority(&self.gate(holder.unwrap_or(NO_STREAM), side, now), side, now)
    }

    /// The priority of the best record that passes a gate. Isolated records do not count, because they may have to wait.
    pub fn next_priority(&self, gate: &Gate, side: Side, now: TimestampMs) -> Option<u8> {
        let best = self.candidates(gate, side, now).find(|(_, entry)| !entry.goes_alone(self.limits()));
        best.filter(|_| self.has_room()).map(|(_, entry)| entry.fields.priority)
    }

    /// The priority of the next job, and the tenants of the next `jobs` at that priority.
    pub fn next_tenants(
        &self,
        holder: Option<Holder>,
        side: Side,
        jobs: usize,
        now: TimestampMs,
    ) -> Option<(u8, BTreeSet<u64>)> {
        let priority = self.top_priority(holder, side, now)?;
        let gate = self.gate(holder.unwrap_or(NO_STREAM), side, now);
        let entries = self.candidates(&gate, side, now).map(|(_, entry)| entry);
        let next = entries.filter(|entry| !entry.goes_alone(self.limits())).take(jobs).map(Entry::class);
        Some((priority, next.filter(|class| class.priority == priority).map(|class| class.tenant).collect()))
    }

    /// Records that a worker's stream requests records.
    pub fn record_demand(&mut self, holder: Holder, now: TimestampMs) {
        self.streams.entry(holder).and_modify(|stream| stream.polled_at = now);
    }

    /// Whether a record of a side waits to be delivered alone.
    pub fn has_isolated(&self, side: Side) -> bool {
        !self.lane(side).alone.is_empty()
    }

    /// When a worker's next record became ready, if it is delivered alone.
    pub fn isolated_since(&self, holder: Holder, side: Side, now: TimestampMs) -> Option<TimestampMs> {
        if self.lanes.iter().all(|lane| lane.alone.is_empty()) {
            return None;
        }
        let gate = self.gate(holder, side, now);
        let (_, entry) = self.candidates(&gate, side, now).next()?;
        entry.goes_alone(self.limits()).then_some(entry.ready_at)
    }

    /// Whether a worker holds a job that it received before this time.
    pub fn has_older_lease(&self, holder: Holder, time: TimestampMs) -> bool {
        let mut leases =
            self.held.get(&holder).into_iter().flatten().filter_map(|offset| self.lease(*offset));
        leases.any(|(lease, _)| lease.delivered_at < time)
    }

    /// Whether a worker must settle its records before it receives more, because its next record is delivered alone.
    /// Only one worker at a time is reserved for that. A worker with an older job is not, because that may run for long.
    pub fn must_drain(&mut self, holder: Holder, side: Side, has_older: bool, now: TimestampMs) -> bool {
        let is_needed = !has_older && self.isolated_since(holder, side, now).is_some();
        let reserved = &mut self.lanes[side as usize].reserved;
        reserved.take_if(|reserved| *reserved == holder && !is_needed);
        is_needed && *reserved.get_or_insert(holder) == holder
    }

    /// The number of records that a worker holds, and whether one of them was delivered alone.
    pub fn holdings(&self, holder: Holder) -> (usize, bool) {
        let alone = self.held_alone.range((holder, Offset(0))..).next();
        (self.held.get(&holder).map_or(0, BTreeSet::len), alone.is_some_and(|(of, _)| *of == holder))
    }
}
