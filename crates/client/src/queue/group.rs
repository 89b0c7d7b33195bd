//! The worker's view of its group. A group is deleted with the last of its topics, so the worker keeps a copy of its
//! policy and settings, and restores them instead of continuing with the defaults.

use super::Key;
use super::admin::{QueueChanges, QueuePolicy, QueueSettings};
use super::notice::Notice;
use super::shared::Shared;
use crate::admin::Admin;
use crate::error::Error;
use flotilla_filter::Filter;
use flotilla_proto::convert::log::filter_to_wire;
use flotilla_proto::v1;
use flotilla_proto::v1::receive_response::{GroupState, Response};
use flotilla_types::{Reason, TopicName};
use std::collections::BTreeSet;
use std::sync::Arc;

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
    /// Topics for which a creation was reported. The streams of several partitions can create the group at once.
    pub(crate) reported: BTreeSet<TopicName>,
}

impl GroupView {
    pub(crate) fn request_filter(&mut self, filter: &Filter) {
        self.requested_filter = Some(filter_to_wire(filter));
    }

    pub(crate) fn has_tenants(&self) -> bool {
        self.settings.as_ref().is_some_and(|settings| settings.fair_by.is_some())
    }

    /// Whether a stream that created the group would lose its policy or settings.
    pub(crate) fn must_exist(&self) -> bool {
        let has_filter = self.settings.as_ref().is_some_and(|settings| settings.filter.is_some());
        self.policy_to_restore().is_some() || (has_filter && self.requested_filter.is_none())
    }

    /// The policy, if recreating the group requires an administrative request.
    fn policy_to_restore(&self) -> Option<QueuePolicy> {
        let has_settings = self.settings.as_ref().is_some_and(QueueSettings::needs_update);
        self.custom_policy.clone().or_else(|| has_settings.then(QueuePolicy::default))
    }

    /// The number of failed attempts after which a record is dead-lettered.
    pub(crate) fn max_deliveries(&self) -> u32 {
        if self.has_unlimited_attempts {
            return u32::MAX;
        }
        self.custom_policy.as_ref().and_then(|policy| policy.max_deliveries).unwrap_or(MAX_DELIVERIES_DEFAULT)
    }
}

/// Checks the first response to a canary worker. An older node would deliver all records to it.
pub(super) fn confirm_canary(first: &v1::ReceiveResponse) -> Result<(), Error> {
    if matches!(&first.response, Some(Response::Group(state)) if state.canary) {
        return Ok(());
    }
    Err(Error::unsupported("canary workers"))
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
    let is_new = shared.look(|inside| {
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

/// Recreates the group if `error` ended a stream because the group is gone. Returns the error to continue with, which
/// is retriable if the group exists again.
pub(super) async fn restore(shared: &Shared, (topic, _): &Key, error: Error) -> Error {
    let (policy, settings) = shared
        .look(|inside| (inside.group.policy_to_restore(), inside.group.settings.clone().unwrap_or_default()));
    if error.reason() != Some(Reason::NotFound) || (policy.is_none() && settings == QueueSettings::default())
    {
        shared.look(|inside| inside.group.reported.remove(topic));
        return error;
    }
    let Some(policy) = policy else {
        // The next stream creates the group with its filter, which requires no permission to alter the group.
        shared.look(|inside| inside.group.requested_filter = settings.filter_to_wire());
        return Error::retriable(Reason::NotFound, format!("queue group {} was deleted", shared.group));
    };
    let changes = QueueChanges::restoring(settings);
    let (admin, group) = (Admin::new(Arc::clone(&shared.client)), &shared.group);
    match admin.create_queue_group_with(group, &[topic.to_string()], &policy, &changes).await {
        Ok(_) => {
            if shared.look(|inside| inside.group.reported.insert(topic.clone())) {
                shared.notify(Notice::GroupRestored { topic: topic.clone() });
            }
        }
        Err(failed) if failed.reason() == Some(Reason::AlreadyExists) => {}
        Err(failed) => {
            return failed
                .context(format!("queue group {group} was deleted, and restoring its policy failed"));
        }
    }
    Error::retriable(Reason::NotFound, format!("queue group {group} was deleted and has been recreated"))
}
