//! The worker's view of its group. The policy is stored in the topics' partitions and is deleted with the last of them,
//! so the worker keeps a copy, and restores it instead of continuing with the defaults.

use super::Key;
use super::admin::QueuePolicy;
use super::notice::Notice;
use super::shared::Shared;
use crate::admin::Admin;
use crate::error::Error;
use flotilla_proto::v1::receive_response::GroupState;
use flotilla_types::{Reason, TopicName};
use std::collections::BTreeSet;
use std::sync::Arc;

/// `max_deliveries` of the default policy, which leaders do not send.
const MAX_DELIVERIES_DEFAULT: u32 = 5;

#[derive(Debug, Default)]
pub(crate) struct GroupView {
    /// The policy that a leader last reported, unless it is the default.
    pub(crate) custom_policy: Option<QueuePolicy>,
    /// Topics for which a creation was reported. The streams of several partitions can create the group at once.
    pub(crate) reported: BTreeSet<TopicName>,
}

impl GroupView {
    /// The number of failed attempts after which a record is dead-lettered.
    pub(crate) fn max_deliveries(&self) -> u32 {
        self.custom_policy.as_ref().and_then(|policy| policy.max_deliveries).unwrap_or(MAX_DELIVERIES_DEFAULT)
    }
}

/// Records what a leader reports about the group.
pub(super) fn update(shared: &Shared, (topic, _): &Key, state: GroupState) {
    let is_new = shared.look(|inside| {
        inside.group.custom_policy = state.custom_policy.map(QueuePolicy::from_wire);
        let lease = inside.group.custom_policy.as_ref().and_then(|policy| policy.lease_duration);
        inside.leases.set_group_lease(lease);
        state.created && inside.group.reported.insert(topic.clone())
    });
    if is_new {
        shared.notify(Notice::GroupCreated { topic: topic.clone() });
    }
}

/// Recreates the group if `error` ended a stream because the group is gone. Returns the error to continue with, which
/// is retriable if the group exists again.
pub(super) async fn restore(shared: &Shared, (topic, _): &Key, error: Error) -> Error {
    let policy = shared.look(|inside| inside.group.custom_policy.clone());
    let Some(policy) = policy.filter(|_| error.reason() == Some(Reason::NotFound)) else {
        shared.look(|inside| inside.group.reported.remove(topic));
        return error;
    };
    let (admin, group) = (Admin::new(Arc::clone(&shared.client)), &shared.group);
    match admin.create_queue_group(group, &[topic.to_string()], &policy).await {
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
