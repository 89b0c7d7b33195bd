//! Reads the records of queue groups from this node's replica of the controller.

use super::Core;
use flotilla_machine::controller::GroupRecord;
use flotilla_types::{GroupId, TopicName};
use std::time::Duration;

/// How long a lookup waits for the controller before it uses the local replica.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

impl Core {
    /// The record has no topics if the group does not exist.
    pub(crate) fn queue_record(&self, group: &GroupId) -> GroupRecord {
        self.read_controller(|state| state.queue_groups().all().get(group).cloned())
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    /// Whether the topic has a queue of its name with the setting `owns_dead_letters`.
    pub(crate) fn owns_dead_letters(&self, topic: &TopicName) -> bool {
        let settings =
            GroupId::new(topic.as_str()).map(|group| self.queue_record(&group).definition.settings);
        settings.is_ok_and(|settings| settings.owns_dead_letters == Some(true))
    }

    /// Returns whether the local records now include every acknowledged change.
    pub(crate) async fn refresh_queue_records(&self) -> bool {
        matches!(tokio::time::timeout(LOOKUP_TIMEOUT, self.freshen()).await, Ok(Ok(())))
    }
}
