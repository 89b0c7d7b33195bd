//! The optional settings of a queue group, which a policy update does not replace.

use flotilla_filter::Filter;
use flotilla_proto::convert::log::filter_to_wire;
use flotilla_proto::convert::queue::{rate_from_wire, rate_to_wire, selector_to_wire};
use flotilla_proto::v1;
use flotilla_types::{Rate, Selector, Share};
use std::collections::BTreeSet;
use std::num::NonZeroU32;

/// The optional settings of a queue group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueSettings {
    /// The canonical text of the group's filter.
    pub filter: Option<String>,
    /// The limit on deliveries, across all workers and partitions.
    pub max_rate: Option<Rate>,
    /// The share of the records that canary workers receive.
    pub canary: Option<Share>,
    /// The header that holds a record's priority.
    pub priority_by: Option<Selector>,
    /// The key or the header that identifies a record's tenant.
    pub fair_by: Option<Selector>,
    /// The limit on one tenant's leased records per partition.
    pub max_in_flight_per_tenant: Option<NonZeroU32>,
}

/// Both messages have the same fields for the settings.
macro_rules! from_wire {
    ($wire:expr) => {
        Self {
            filter: $wire.filter.as_ref().map(|filter| filter.expression.clone()),
            max_rate: $wire.max_rate.and_then(|rate| rate_from_wire(rate).ok()),
            canary: $wire.canary_percent.and_then(|percent| Share::from_percent(percent).ok()),
            priority_by: $wire.priority_by.parse().ok(),
            fair_by: $wire.fair_by.parse().ok(),
            max_in_flight_per_tenant: u32::try_from($wire.max_in_flight_per_tenant)
                .ok()
                .and_then(NonZeroU32::new),
        }
    };
}

impl QueueSettings {
    pub(crate) fn of_group(wire: &v1::Group) -> Self {
        from_wire!(wire)
    }

    pub(crate) fn of_state(wire: &v1::receive_response::GroupState) -> Self {
        from_wire!(wire)
    }

    /// Whether any setting is present that a worker's stream cannot set.
    pub(crate) fn needs_update(&self) -> bool {
        Self { filter: None, ..self.clone() } != Self::default()
    }

    pub(crate) fn filter_to_wire(&self) -> Option<v1::Filter> {
        self.filter.as_ref().map(filter_to_wire)
    }
}

/// Changes to a group's [`QueueSettings`]. The default changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueChanges {
    values: QueueSettings,
    /// The paths of the update mask.
    fields: BTreeSet<&'static str>,
}

impl QueueChanges {
    /// Sets or removes the filter. Records that the previous filter has skipped remain settled.
    #[must_use]
    pub fn filter(mut self, filter: Option<&Filter>) -> Self {
        self.values.filter = filter.map(|filter| filter.as_str().to_owned());
        self.fields.insert("filter");
        self
    }

    /// Sets or removes the rate limit.
    #[must_use]
    pub fn max_rate(mut self, rate: Option<Rate>) -> Self {
        self.values.max_rate = rate;
        self.fields.insert("max_rate");
        self
    }

    /// Sets or removes the share of the [canary workers](crate::queue::QueueBuilder::canary).
    #[must_use]
    pub fn canary(mut self, share: Option<Share>) -> Self {
        self.values.canary = share;
        self.fields.insert("canary_percent");
        self
    }

    /// Sets or removes the header that holds a record's priority, a digit from 0 to 9. Each partition delivers higher
    /// priorities first. A record without a valid priority has 4.
    #[must_use]
    pub fn priority_by(mut self, header: Option<Selector>) -> Self {
        self.values.priority_by = header;
        self.fields.insert("priority_by");
        self
    }

    /// Sets or removes what identifies a record's tenant. Within a priority, the tenant with the fewest leased records
    /// is served first.
    #[must_use]
    pub fn fair_by(mut self, tenant: Option<Selector>) -> Self {
        self.values.fair_by = tenant;
        self.fields.insert("fair_by");
        self
    }

    /// Sets or removes the limit on one tenant's leased records per partition. It requires [`fair_by`](Self::fair_by).
    #[must_use]
    pub fn max_in_flight_per_tenant(mut self, limit: Option<NonZeroU32>) -> Self {
        self.values.max_in_flight_per_tenant = limit;
        self.fields.insert("max_in_flight_per_tenant");
        self
    }

    /// Whether nothing is changed.
    pub fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }

    /// The changes that give a new group these settings.
    pub(crate) fn restoring(values: QueueSettings) -> Self {
        let fields = [
            values.filter.as_ref().map(|_| "filter"),
            values.max_rate.map(|_| "max_rate"),
            values.canary.map(|_| "canary_percent"),
            values.priority_by.as_ref().map(|_| "priority_by"),
            values.fair_by.as_ref().map(|_| "fair_by"),
            values.max_in_flight_per_tenant.map(|_| "max_in_flight_per_tenant"),
        ];
        Self { values, fields: fields.into_iter().flatten().collect() }
    }

    /// A request for these changes, and for the policy of `group` if it has one.
    pub(super) fn to_request(&self, group: v1::Group) -> v1::UpdateGroupRequest {
        let policy = group.queue_policy.is_some().then_some("queue_policy");
        let paths = policy.into_iter().chain(self.fields.iter().copied()).map(str::to_owned).collect();
        v1::UpdateGroupRequest {
            group: Some(v1::Group {
                filter: self.values.filter_to_wire(),
                max_rate: self.values.max_rate.map(rate_to_wire),
                canary_percent: self.values.canary.map(Share::percent),
                priority_by: selector_to_wire(self.values.priority_by.as_ref()),
                fair_by: selector_to_wire(self.values.fair_by.as_ref()),
                max_in_flight_per_tenant: self
                    .values
                    .max_in_flight_per_tenant
                    .map_or(0, |limit| i32::try_from(limit.get()).unwrap_or(i32::MAX)),
                ..group
            }),
            update_mask: Some(prost_types::FieldMask { paths }),
        }
    }
}
