//! The worker's view of its group.

use super::Key;
use super::admin::{QueuePolicy, QueueSettings};
use super::notice::Notice;
use super::shared::Shared;
use flotilla_filter::Filter;
use flotilla_proto::convert::log::filter_to_wire;
use flotilla_proto::v1;
use flotilla_proto::v1::receive_response::GroupState;
use flotilla_types::TopicName;
use std::collections::BTreeSet;

/// `max_deliveries` of the default policy, which leaders do not send.
const MAX_DELIVERIES_DEFAULT: u32 = 5;

#[derive(Clone, Debug, Default)]
pub(crate) struct GroupView {
    /// The policy that a leader last reported, unless it is the default.
    pub(crate) custom_policy: Option<QueuePolicy>,
    /// The settings that a leader last reported.
    settings: Option<QueueSettings>,
    /// Sent until a leader accepts it, so that a later change of the group's filter does not fail the worker.
    pub(crate) requested_filter: Option<v1::Filter>,
    has_unlimited_attempts: bool,
    pub(crate) is_canary: bool,
    pub(crate) tracks_idle: bool,
    pub(crate) is_on_demand: bool,
    pub(crate) extends_manually: bool,
    /// Topics in which a leader has reported the group.
    pub(crate) opened: BTreeSet<TopicName>,
    /// Topics for which a creation was reported. The streams of several partitions can create the group at once.
    reported: BTreeSet<TopicName>,
}

impl GroupView {
    pub(crate) fn request_filter(&mut self, filter: &Filter) {
        self.requested_filter = Some(filter_to_wire(filter));
    }

    /// Whether a leader has reported the group. A stream that created it again would repeat all finished jobs.
    pub(crate) fn must_exist(&self) -> bool {
        self.settings.is_some()
    }

    /// The number of failed attempts after which a record is dead-lettered.
    pub(crate) fn max_deliveries(&self) -> u32 {
        if self.has_unlimited_attempts {
            return u32::MAX;
        }
        self.custom_policy.as_ref().and_then(|policy| policy.max_deliveries).unwrap_or(MAX_DELIVERIES_DEFAULT)
    }
}

/// Records what a leader reports about the group.
pub(super) fn update(shared: &Shared, (topic, _): &Key, state: GroupState) {
    let settings = QueueSettings::of_state(&state);
    let previous = shared.look(|inside| {
        inside.group.requested_filter = None;
        inside.group.has_unlimited_attempts = settings.get("unlimited_attempts").as_deref() == Some("true");
        inside.group.settings.replace(settings.clone())
    });
    if state.canary && previous.as_ref().is_none_or(|previous| previous.canary != settings.canary) {
        shared.notify(Notice::CanaryShare { share: settings.canary });
    }
    if previous.is_some_and(|previous| previous.filter != settings.filter) {
        shared.notify(Notice::FilterChanged { filter: settings.filter.clone() });
    }
    let is_new = shared.change(|inside| {
        inside.group.opened.insert(topic.clone());
        inside.group.custom_policy = state.custom_policy.map(QueuePolicy::from_wire);
        let lease = inside.group.custom_policy.as_ref().and_then(|policy| policy.lease_duration);
        inside.leases.set_group_lease(lease);
        state.created && inside.group.reported.insert(topic.clone())
    });
    if is_new {
        shared.notify(Notice::GroupCreated { topic: topic.clone() });
        if let Some(filter) = settings.filter {
            shared.notify(Notice::FilterSet { filter });
        }
    }
}
