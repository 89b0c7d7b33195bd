//! The order in which ready records are delivered: log order, or by priority and tenant.

use super::Table;
use super::pick::PROBE_WINDOW;
use crate::queue::types::obstacle::Obstacle;
use crate::queue::types::request::Side;
use flotilla_types::Offset;
use std::collections::{BTreeMap, BTreeSet};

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
        if self.tenant_max().is_some() && Side::BOTH.into_iter().any(is_limited) {
            Some(Obstacle::TenantLimit)
        } else if let tenants @ 1.. = self.open_breakers().tenants {
            Some(Obstacle::FailingTenants { tenants })
        } else if !self.held_alone.is_empty() || self.lanes.iter().any(|lane| !lane.alone.is_empty()) {
            Some(Obstacle::Isolation)
        } else {
            None
        }
    }

    /// The ready records of a side, in the order of their delivery, without those of the `paused` tenants.
    pub(super) fn ready(&self, side: Side, paused: BTreeSet<u64>) -> Offsets<'_> {
        if !self.is_ranked() {
            return Box::new(self.lane(side).ready.range(..self.held_from()).copied());
        }
        let limit = self.tenant_max().unwrap_or(u32::MAX);
        // Lower priorities wait until the parked and deferred jobs of a higher one have entered.
        let lowest = self
            .parked_priority(|tenant| self.leases_of(*tenant) < limit && !paused.contains(tenant))
            .max(self.deferred.top_priority())
            .unwrap_or(0);
        let ranked = self.lane(side).ranking.walk(limit, paused).take(PROBE_WINDOW);
        Box::new(ranked.take_while(move |(class, _)| class.priority >= lowest).map(|(_, offset)| offset))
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

    pub(super) fn tenant_max(&self) -> Option<u32> {
        self.settings.max_in_flight_per_tenant.filter(|_| self.settings.fair_by.is_some() && self.is_ranked())
    }
}
