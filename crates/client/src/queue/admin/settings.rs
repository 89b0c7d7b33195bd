//! The optional settings of a queue group, which a policy update does not replace.

use flotilla_filter::Filter;
use flotilla_proto::v1;
use std::collections::BTreeSet;

/// The optional settings of a queue group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueSettings {
    /// The canonical text of the group's filter.
    pub filter: Option<String>,
}

impl QueueSettings {
    pub(super) fn from_wire(group: &v1::Group) -> Self {
        Self { filter: group.filter.as_ref().map(|filter| filter.expression.clone()) }
    }

    pub(crate) fn filter_to_wire(&self) -> Option<v1::Filter> {
        self.filter.clone().map(|expression| v1::Filter { expression, ..v1::Filter::default() })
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

    /// Whether nothing is changed.
    pub fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }

    /// The changes that give a new group these settings.
    pub(crate) fn restoring(values: QueueSettings) -> Self {
        let fields = values.filter.is_some().then_some("filter").into_iter().collect();
        Self { values, fields }
    }

    /// A request for these changes, and for the policy of `group` if it has one.
    pub(super) fn to_request(&self, group: v1::Group) -> v1::UpdateGroupRequest {
        let policy = group.queue_policy.is_some().then_some("queue_policy");
        let paths = policy.into_iter().chain(self.fields.iter().copied()).map(str::to_owned).collect();
        v1::UpdateGroupRequest {
            group: Some(v1::Group { filter: self.values.filter_to_wire(), ..group }),
            update_mask: Some(prost_types::FieldMask { paths }),
        }
    }
}
