//! The optional settings of a queue group, which a policy update does not replace.

use flotilla_filter::Filter;
use flotilla_proto::convert::log::filter_to_wire;
use flotilla_proto::convert::queue::{rate_from_wire, rate_to_wire};
use flotilla_proto::v1;
use flotilla_types::{Rate, Share};
use std::collections::BTreeSet;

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
}

impl QueueSettings {
    pub(crate) fn from_wire(
        filter: Option<&v1::Filter>,
        max_rate: Option<v1::Rate>,
        canary_percent: Option<f64>,
    ) -> Self {
        Self {
            filter: filter.map(|filter| filter.expression.clone()),
            max_rate: max_rate.and_then(|rate| rate_from_wire(rate).ok()),
            canary: canary_percent.and_then(|percent| Share::from_percent(percent).ok()),
        }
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
                ..group
            }),
            update_mask: Some(prost_types::FieldMask { paths }),
        }
    }
}
