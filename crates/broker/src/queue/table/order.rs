//! The order in which ready records are delivered: log order, or by priority and tenant.

use super::{State, Table};
use crate::queue::types::obstacle::Obstacle;
use crate::queue::types::request::Side;
use flotilla_types::{LogIndex, Monotonic, Offset};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of records that are considered for one delivery, including expired ones.
pub(super) const PICKED_MAX: usize = 2_000;

type Offsets<'a> = Box<dyn Iterator<Item = Offset> + 'a>;

impl Table {
    /// Whether records are delivered by priority or by tenant.
    pub fn is_ranked(&self) -> bool {
        !self.policy.order_by_key && self.settings.has_classes()
    }

    /// Why records that are available may not be delivered.
    pub fn obstacle(&self) -> Option<Obstacle> {
        let is_limited =
            |side: Side| !self.lane(side).is_empty() && self.ready(side, BTreeSet::new()).next().is_none();
        if self.in_order.is_some() {
            Some(Obstacle::Ranges)
        } else if self.tenant_max().is_some()
            && Side::BOTH.into_iter().any(is_limited)
            && !self.awaits_release()
        {
            Some(Obstacle::TenantLimit)
        } else if let tenants @ 1.. = self.failing_tenants() as u64 {
            Some(Obstacle::FailingTenants { tenants })
        } else if !self.held_alone.is_empty() || self.lanes.iter().any(|lane| !lane.alone.is_empty()) {
            Some(Obstacle::Isolation)
        } else {
            None
        }
    }

    /// Like [`Table::doubtful`], for a worker that wants this many records. After an urgent record, the whole backlog is
    /// doubtful, so a ranked table returns only those that are next, and none while enough others precede them.
    pub fn doubtful_for(&self, wanted: usize, now: Monotonic, max: usize) -> Vec<(Offset, LogIndex)> {
        if !self.is_ranked() || self.doubtful.is_empty() {
            return self.doubtful(now, max);
        }
        let mut found = BTreeMap::new();
        let with_since = |offset: Offset| {
            let entry = self.entries.get(&offset)?;
            matches!(entry.state, State::Doubtful(_)).then_some((offset, entry.since))
        };
        for side in Side::BOTH.into_iter().filter(|_| now >= self.takeover.grace_until) {
            let needed: Vec<_> = self
                .waiting(side, BTreeSet::new())
                .take(wanted.clamp(1, max))
                .filter_map(with_since)
                .collect();
            if !needed.is_empty() {
                let ahead = self.lane(side).ranking.walk(u32::MAX, BTreeSet::new()).take(max);
                found.extend(needed.into_iter().chain(ahead.filter_map(|(_, offset)| with_since(offset))));
            }
        }
        found.into_iter().collect()
    }

    /// Whether a delivery has to wait for the release of a doubtful record.
    pub(super) fn awaits_release(&self) -> bool {
        let is_next = |side: Side| {
            self.waiting(side, BTreeSet::new()).next().is_some_and(|offset| self.doubtful.contains(&offset))
        };
        !self.doubtful.is_empty() && (!self.is_ranked() || Side::BOTH.into_iter().any(is_next))
    }

    /// The ready records of a side, in the order of their delivery, without those of the `paused` tenants.
    pub(super) fn ready(&self, side: Side, paused: BTreeSet<u64>) -> Offsets<'_> {
        let ready = &self.lane(side).ready;
        if self.in_order.is_none() && !self.is_ranked() {
            return Box::new(ready.range(..self.held_from()).copied());
        }
        Box::new(
            self.waiting(side, paused).take(super::PROBE_WINDOW).filter(move |offset| ready.contains(offset)),
        )
    }

    /// Whether a side can receive this many records without isolating one.
    pub(super) fn has_ready_records(&self, side: Side, wanted: usize) -> bool {
        let lane = self.lane(side);
        let ready = self.ready(side, BTreeSet::new()).filter(|offset| !lane.alone.contains(offset));
        lane.ready.len() >= wanted && ready.take(wanted).count() == wanted
    }

    /// Accepts the records of each tenant until they would exceed its limit.
    pub(super) fn tenant_filter(&self) -> impl FnMut(&Offset) -> bool {
        let mut counts: BTreeMap<u64, u32> = BTreeMap::new();
        move |offset| {
            let Some((max, entry)) = self.tenant_max().and_then(|max| Some((max, self.entries.get(offset)?)))
            else {
                return true;
            };
            let tenant = entry.fields.tenant;
            let count = counts.entry(tenant).or_insert_with(|| self.leases_of(tenant));
            *count += 1;
            *count <= max
        }
    }

    pub(super) fn leases_of(&self, tenant: u64) -> u32 {
        self.tenant_leases.get(&tenant).copied().unwrap_or(0)
    }

    pub(super) fn count_lease(&mut self, tenant: u64, change: i32) {
        let leases = self.leases_of(tenant).saturating_add_signed(change);
        if leases == 0 {
            self.tenant_leases.remove(&tenant);
        } else {
            self.tenant_leases.insert(tenant, leases);
        }
        self.lanes.iter_mut().for_each(|lane| lane.ranking.set_leases(tenant, leases));
    }

    fn tenant_max(&self) -> Option<u32> {
        self.settings.max_in_flight_per_tenant.filter(|_| self.settings.fair_by.is_some() && self.is_ranked())
    }

    /// The ready and the doubtful records of a side, unless the table delivers in plain log order.
    fn waiting(&self, side: Side, paused: BTreeSet<u64>) -> Offsets<'_> {
        if let Some(lanes) = &self.in_order {
            return Box::new(lanes[side as usize].iter().copied());
        }
        let limit = self.tenant_max().unwrap_or(u32::MAX);
        // Lower priorities wait until the parked jobs of a higher one have entered.
        let lowest = self
            .parked_priority(|tenant| self.leases_of(*tenant) < limit && !paused.contains(tenant))
            .unwrap_or(0);
        let ranked = self.lane(side).ranking.walk(limit, paused);
        Box::new(ranked.take_while(move |(class, _)| class.priority >= lowest).map(|(_, offset)| offset))
    }
}
