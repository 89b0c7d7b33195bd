//! Decides whether a worker or a sender may create a queue group, or add a topic to one. Such a group has no filter, and
//! receives the whole topic.

use super::edit::Edit;
use super::recent_groups::REMEMBERED_FOR;
use crate::forward::RequestError;
use crate::queue::{Error, QueueManager};
use flotilla_machine::controller::GroupRecord;
use flotilla_types::{Failure, GroupId, Reason, TopicName, duration, shell};

const SETTING: &str = "broker.queues.auto_create";

/// A client that needs a group without declaring it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) enum Joiner {
    Worker,
    Sender,
}

impl QueueManager {
    /// Fails if the edit of a worker or a sender would add a topic to the record, and must not.
    pub(super) fn check_implicit(
        &self,
        group: &GroupId,
        edit: &Edit,
        record: &GroupRecord,
    ) -> Result<(), Error> {
        let Some(joiner) = edit.joiner else { return Ok(()) };
        let (is_new, now) = (record.topics.is_empty(), self.clock.monotonic());
        let deleted = if joiner == Joiner::Sender { &self.local.deleted } else { &self.local.deleted_in_use };
        for topic in &edit.topics {
            let id = self.topic_route(topic)?.id;
            if is_new && deleted.renew(&(id, group.clone()), now) {
                return Err(self.deleted_group(group));
            }
            if !self.config.queues.auto_create && !record.topics.contains_key(&id) {
                return Err(not_created(group, topic, is_new));
            }
        }
        Ok(())
    }

    /// The error for a client of a group that was just deleted.
    pub(in crate::queue) fn deleted_group(&self, group: &GroupId) -> Error {
        let mut message = format!("queue group {group} was deleted; create it again");
        if self.config.queues.auto_create {
            let pause = duration::format(REMEMBERED_FOR);
            message.push_str(&format!(", or retry after {pause} without requests for the default policy"));
        }
        Error::remote(not_found(group.as_str(), message))
    }
}

/// The failure for a name that is no queue.
pub(crate) fn missing_queue(name: &str) -> Failure {
    let command = shell::command("queue create", &[name], &[]);
    not_found(name, format!("queue {name} does not exist; create it with `{command}`"))
}

fn not_created(group: &GroupId, topic: &TopicName, is_new: bool) -> Error {
    let option = (group.as_str() != topic.as_str() || !is_new).then_some(("-g", Some(group.as_str())));
    let command = |verb| shell::command(verb, &[topic.as_str()], option.as_slice());
    let message = if is_new {
        let command = command("queue create");
        format!("queue {group} does not exist, and {SETTING} is false; create it with `{command}`")
    } else {
        let command = command("queue update");
        format!("queue {group} does not read topic {topic}, and {SETTING} is false; add it with `{command}`")
    };
    Error::remote(not_found(group.as_str(), message).with("setting", SETTING))
}

fn not_found(name: &str, message: String) -> Failure {
    Failure::new(Reason::NotFound, message).with("resource", "queue group").with("group_id", name)
}
