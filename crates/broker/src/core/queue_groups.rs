//! Reads the records of queue groups from this node's replica of the controller.

use super::Core;
use flotilla_machine::controller::GroupRecord;
use flotilla_machine::queue::Settings;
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

    /// The queue that owns the dead letters in a topic.
    pub(crate) fn letter_owner(&self, topic: &TopicName) -> Option<GroupId> {
        let owner = self.read_controller(|state| {
            let id = state.topics().get(topic)?.id;
            let readers =
                state.queue_groups().of_topic(id).filter(|(_, record)| record.topics.contains_key(&id));
            choose_owner(topic, readers.map(|(group, record)| (group, &record.definition.settings))).cloned()
        });
        owner.ok().flatten()
    }

    /// Whether a queue owns the dead letters in a topic.
    pub(crate) fn owns_dead_letters(&self, topic: &TopicName) -> bool {
        self.letter_owner(topic).is_some()
    }

    /// Returns whether the local records now include every acknowledged change.
    pub(crate) async fn refresh_queue_records(&self) -> bool {
        matches!(tokio::time::timeout(LOOKUP_TIMEOUT, self.freshen()).await, Ok(Ok(())))
    }
}

/// The one of a topic's groups that owns its dead letters. Release 0.4 accepted the setting for any group, but applied it only
/// to the one of the topic's name. That one therefore takes precedence, and another one that would skip letters does not count.
pub(crate) fn choose_owner<'a>(
    topic: &TopicName,
    groups: impl Iterator<Item = (&'a GroupId, &'a Settings)>,
) -> Option<&'a GroupId> {
    let has_name = |group: &GroupId| group.as_str() == topic.as_str();
    let owners = groups.filter(|(group, settings)| {
        settings.owns_dead_letters == Some(true) && (has_name(group) || settings.filter.is_none())
    });
    owners.map(|(group, _)| group).min_by_key(|group| (!has_name(group), *group))
}
