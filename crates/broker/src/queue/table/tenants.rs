//! Applies a worker's circuit breakers to its tenants, so that the failures of one do not pause the others.
//!
//! They follow the rules of the libraries' breaker. The failure of a probe that has failed before does not distinguish an
//! outage from a bad job, so it does not lengthen the pause for new jobs.

use super::breakers::{Breaker, Breakers};
use super::{Class, Holder, State, Stream, Table};
use crate::queue::types::request::{PRIORITY_MAX, Side};
use flotilla_types::{LogIndex, Offset, TimestampMs};
use std::collections::BTreeSet;

/// The failing tenants of one stream. At the limit, the one that failed longest ago is removed.
const TENANTS_MAX: usize = 256;
/// The closed streams whose breakers are kept.
const CLOSED_MAX: usize = 64;

impl Table {
    /// Removes a worker's stream, and keeps its breakers for the next one.
    pub(super) fn close_stream(&mut self, holder: Holder) {
        if let Some(stream) = self.streams.remove(&holder).filter(|stream| !stream.breakers.0.is_empty()) {
            self.closed_breakers.push_front((holder, stream.breakers));
            self.closed_breakers.truncate(CLOSED_MAX);
        }
    }

    pub(super) fn take_breakers(&mut self, holder: Holder) -> Option<Breakers> {
        let position = self.closed_breakers.iter().position(|(of, _)| *of == holder)?;
        self.closed_breakers.remove(position).map(|(_, breakers)| breakers)
    }

    /// Whether a worker's breakers apply to this group.
    pub(super) fn has_tenants(&self) -> bool {
        self.is_ranked() && self.settings.fair_by.is_some()
    }

    /// Records an acknowledgement or a reported failure. Call it before the lease is removed.
    pub fn record_result(&mut self, (offset, since): (Offset, LogIndex), has_failed: bool, now: TimestampMs) {
        if self.has_tenants()
            && let Some(entry) =
                self.entries.get(&offset).filter(|entry| entry.since == since && entry.is_seen)
            && let State::Leased(lease) = entry.state
            && let Some(stream) = self.streams.get_mut(&lease.holder)
            && let Some(options) = stream.options.tenant_breaker
        {
            let (all, tenant) = (&mut stream.breakers.0, entry.fields.tenant);
            if all
                .get(&tenant)
                .is_some_and(|breaker| breaker.is_open && lease.delivered_at <= breaker.opened_at)
            {
                return;
            }
            let mut breaker = all.remove(&tenant).unwrap_or_default();
            if !has_failed {
                return;
            }
            if breaker.is_open {
                breaker.failed_probes = breaker.failed_probes.saturating_add(1);
                breaker.failed_fresh_probes =
                    breaker.failed_fresh_probes.saturating_add(u32::from(entry.failures == 0));
            } else {
                breaker.failures += 1;
                (breaker.is_open, breaker.opened_at) = (breaker.failures >= options.failures, now);
            }
            if all.len() >= TENANTS_MAX
                && let Some((&oldest, _)) = all.iter().min_by_key(|(_, other)| other.since)
            {
                all.remove(&oldest);
            }
            all.insert(tenant, Breaker { since: now, ..breaker });
        }
    }

    /// Whether a worker receives only probes of a tenant.
    pub(super) fn is_breaker_open(&self, holder: Holder, tenant: u64) -> bool {
        let is_open = |stream: &Stream| stream.breakers.0.get(&tenant).is_some_and(|of| of.is_open);
        self.has_tenants() && self.streams.get(&holder).is_some_and(is_open)
    }

    /// Starts the next pause of a tenant whose probe is being delivered.
    pub(super) fn record_probe(&mut self, holder: Holder, tenant: u64, now: TimestampMs) {
        if let Some(breaker) =
            self.streams.get_mut(&holder).and_then(|stream| stream.breakers.0.get_mut(&tenant))
        {
            // The clock may have been set back.
            (breaker.since, breaker.opened_at) = (now, breaker.opened_at.min(now - 1));
        }
    }

    /// The tenants of which a worker receives nothing now.
    pub(super) fn paused_tenants(&self, holder: Holder, now: TimestampMs) -> BTreeSet<u64> {
        let mut paused = BTreeSet::new();
        if let Some(stream) = self.streams.get(&holder).filter(|_| self.has_tenants())
            && let Some(options) = stream.options.tenant_breaker
        {
            for (tenant, breaker) in stream.breakers.0.iter().filter(|(_, breaker)| breaker.is_open) {
                let may_probe = breaker.is_due(options, breaker.failed_probes, now)
                    || (breaker.is_due(options, breaker.failed_fresh_probes, now)
                        && self.has_new_job(stream.options.side, *tenant));
                paused.extend((!may_probe).then_some(*tenant));
            }
        }
        paused
    }

    /// The number of tenants whose breaker is open for any worker.
    pub fn failing_tenants(&self) -> usize {
        let breakers = self.streams.values().flat_map(|stream| &stream.breakers.0);
        let mut tenants = BTreeSet::new();
        tenants.extend(breakers.filter(|(_, breaker)| breaker.is_open).map(|(tenant, _)| *tenant));
        tenants.len()
    }

    /// Whether the newest ready record of a tenant's highest priority has not failed yet.
    fn has_new_job(&self, side: Side, tenant: u64) -> bool {
        let newest = |priority| self.lane(side).ranking.records(Class { tenant, priority }).next_back();
        (0..=PRIORITY_MAX)
            .rev()
            .find_map(newest)
            .and_then(|offset| self.entries.get(&offset))
            .is_some_and(|entry| entry.failures == 0)
    }
}
