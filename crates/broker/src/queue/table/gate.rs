//! Decides which circuit breakers apply to a worker, and what they let it receive from this partition.
//!
//! | Worker | Its breakers |
//! | --- | --- |
//! | a pull | that of its side of the group |
//! | a stream or a share session | also its own, so that one broken host among healthy ones is paused |
//! | a stream with its own options | only its own |
//!
//! With `fair_by`, each of them has another for each tenant.

use super::breakers::{Allowed, Breakers, DEFAULTS, Failure, Job, Owner, Scope, scopes_of};
use super::{Class, Entry, Holder, NO_STREAM, Table};
use crate::queue::types::obstacle::OpenBreakers;
use crate::queue::types::request::{BreakerPause, PRIORITY_MAX, Probe, Side, StreamOptions, TenantBreaker};
use flotilla_machine::queue::Settings;
use flotilla_types::{LogIndex, Offset, TimestampMs};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// What a worker may receive at one moment. The default withholds nothing.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::queue) struct Gate {
    pub(super) all: Allowed,
    pub(super) tenants: BTreeMap<u64, Allowed>,
}

impl Gate {
    pub(super) fn of(&self, tenant: u64) -> Allowed {
        self.tenants.get(&tenant).map_or(self.all, |of_tenant| self.all.min(*of_tenant))
    }

    /// The tenants of which the worker receives nothing.
    pub(super) fn paused_tenants(&self) -> BTreeSet<u64> {
        self.tenants.iter().filter(|(_, of)| **of == Allowed::Nothing).map(|(tenant, _)| *tenant).collect()
    }

    /// Whether the worker's next job is a probe, whatever its tenant.
    pub fn is_probing(&self) -> bool {
        matches!(self.all, Allowed::FreshProbe | Allowed::Probe)
    }
}

/// The effective value of the setting `circuit_breaker`. SQS cannot store it below feature level 18, so its queues are
/// recognized by two other settings that it gives all of them.
fn has_breaker(settings: &Settings) -> bool {
    let is_from_sqs = settings.owns_dead_letters == Some(true) && settings.isolate_after == Some(0);
    settings.circuit_breaker.unwrap_or(!is_from_sqs)
}

impl Table {
    /// Makes the table of a partition use the breakers of its group.
    pub fn with_breakers(self, breakers: Arc<Breakers>, partition: u64) -> Self {
        Self { breakers, partition, ..self }
    }

    pub fn breakers(&self) -> &Arc<Breakers> {
        &self.breakers
    }

    /// Whether the tenants of this group have their own breakers.
    pub(super) fn has_tenants(&self) -> bool {
        self.is_ranked() && self.settings.fair_by.is_some()
    }

    /// The owners of a worker's breakers, and their options.
    fn owners(&self, holder: Holder, side: Side) -> (impl Iterator<Item = Owner> + use<>, TenantBreaker) {
        let (worker, stream) = (Owner::Worker(holder), self.stream_options(holder));
        let (owners, options) = match stream {
            Some(StreamOptions { tenant_breaker: Some(options), .. }) => ([Some(worker), None], options),
            Some(StreamOptions { credit_limits: true, report_breaker: false, .. }) => ([None; 2], DEFAULTS),
            _ if !has_breaker(&self.settings) => ([None; 2], DEFAULTS),
            _ => ([stream.map(|_| worker), Some(Owner::Group(side))], DEFAULTS),
        };
        (owners.into_iter().flatten(), options)
    }

    fn tenant_of(&self, entry: &Entry) -> Option<u64> {
        (self.has_tenants() && entry.is_seen).then_some(entry.fields.tenant)
    }

    pub(super) const fn job(&self, offset: Offset) -> Job {
        Job { partition: self.partition, offset }
    }

    pub fn gate(&self, holder: Holder, side: Side, now: TimestampMs) -> Gate {
        let all = match self.stream_options(holder).and_then(|options| options.probe) {
            None => Allowed::All,
            Some(_) if self.held.contains_key(&holder) => Allowed::Nothing,
            Some(Probe::FreshOnly) => Allowed::FreshProbe,
            Some(Probe::FreshFirst) => Allowed::Probe,
        };
        let mut gate = Gate { all, tenants: BTreeMap::new() };
        self.breakers.visit(self.owners(holder, side).0, |(_, tenant), open| {
            let allowed = match tenant {
                Some(tenant) => gate.tenants.entry(tenant).or_default(),
                None => &mut gate.all,
            };
            *allowed = open.allowed(self.partition, now).min(*allowed);
        });
        // The jobs of a tenant that can deliver none must not hold back those of lower priorities.
        for (tenant, allowed) in &mut gate.tenants {
            if *allowed == Allowed::FreshProbe && !self.has_new_job(side, *tenant) {
                *allowed = Allowed::Nothing;
            }
        }
        gate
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

    /// The time until the next pause ends for a worker.
    pub fn until_probe(&self, holder: Holder, side: Side, now: TimestampMs) -> Option<Duration> {
        let mut next = None;
        self.breakers.visit(self.owners(holder, side).0, |_, open| {
            let pending = open.until_probes(self.partition, now).into_iter().filter(|left| !left.is_zero());
            next = pending.chain(next).min();
        });
        next
    }

    /// Registers a ready record as a worker's probe. Returns `false` if another partition has just delivered one.
    pub(super) fn start_probe(
        &mut self,
        offset: Offset,
        holder: Holder,
        side: Side,
        now: TimestampMs,
    ) -> bool {
        let Some(entry) = self.entries.get(&offset) else { return false };
        let (tenant, (owners, _)) = (self.tenant_of(entry), self.owners(holder, side));
        let scopes: Vec<Scope> = owners.flat_map(|owner| scopes_of(owner, tenant)).collect();
        let is_started = self.breakers.start_probe(&scopes, self.job(offset), entry.failures, now);
        if is_started {
            self.probes = self.probes.wrapping_add(1);
            self.running_probes.insert(offset);
        }
        is_started
    }

    /// Records an acknowledgement. Call it before the lease is removed.
    pub fn record_success(&self, delivery: (Offset, LogIndex)) {
        let (holder, side, tenant) = self.origin(delivery);
        let owners = [Owner::Worker(holder), Owner::Group(side)].into_iter();
        self.breakers.record_success(owners.flat_map(|owner| scopes_of(owner, tenant)));
    }

    /// Records a failed attempt. Call it before the lease is removed.
    pub fn record_failure(&self, delivery: (Offset, LogIndex), may_be_collateral: bool, now: TimestampMs) {
        let (holder, side, tenant) = self.origin(delivery);
        let is_fresh = self.known(delivery.0).is_some_and(|(_, failures)| failures == 0);
        let failure = Failure { job: self.job(delivery.0), at: now, is_fresh, may_be_collateral };
        let (owners, options) = self.owners(holder, side);
        owners.for_each(|owner| self.breakers.record_failure((owner, tenant), options, failure));
    }

    /// The worker, the side and the tenant of a delivery. A late acknowledgement has no lease, and so no worker.
    fn origin(&self, (offset, since): (Offset, LogIndex)) -> (Holder, Side, Option<u64>) {
        let lease = self.lease(offset).filter(|(_, of)| *of == since).map(|(lease, _)| lease);
        let holder = lease.map_or(NO_STREAM, |lease| lease.holder);
        let side = lease.and_then(|lease| lease.side).or_else(|| Some(self.stream_options(holder)?.side));
        (holder, side.unwrap_or_default(), self.entries.get(&offset).and_then(|entry| self.tenant_of(entry)))
    }

    /// The highest number among a worker's open breakers, and the one that applies to all tenants.
    pub fn breaker_report(&self, holder: Holder, side: Side) -> (u64, Option<BreakerPause>) {
        let (mut latest, mut pause) = (0, None);
        self.breakers.visit(self.owners(holder, side).0, |(_, tenant), open| {
            latest = open.number.max(latest);
            if tenant.is_none() {
                pause = Some(open.report());
            }
        });
        (latest, pause)
    }

    /// The open breakers of the group and of the workers that are connected to this partition.
    pub fn open_breakers(&self) -> OpenBreakers {
        let (mut found, mut tenants) = (OpenBreakers::default(), BTreeSet::new());
        let workers = self.streams.keys().copied().map(Owner::Worker);
        self.breakers.visit(
            Side::BOTH.map(Owner::Group).into_iter().chain(workers),
            |scope, _| match scope {
                (_, Some(tenant)) => _ = tenants.insert(tenant),
                (Owner::Group(Side::Stable), None) => found.queue = true,
                (Owner::Group(Side::Canary), None) => found.canary = true,
                (Owner::Worker(_), None) => found.workers += 1,
            },
        );
        OpenBreakers { tenants: tenants.len() as u64, ..found }
    }
}
