//! Computes what a change would delete, and the protections that it would end. `consent` decides whether it may.
//!
//! | Module | Content |
//! | --- | --- |
//! | `survey` | counts the affected records and jobs at the partitions' leaders |
//! | `topics` | the effects of updating, trimming and deleting a topic |
//! | `groups` | the effects of changing, moving and deleting a queue group |
//! | `keys`, `growth` | refuse the changes that would split a key between partitions |

mod groups;
pub(crate) mod growth;
mod keys;
pub(crate) mod survey;
mod topics;

use crate::consent::{Planned, Reach};
use crate::context::Context;
use crate::core::basis::TopicState;
use crate::forward::Handler;
use crate::queue::QueueManager;
use flotilla_types::GroupId;
use flotilla_types::effect::{Count, EffectKind};

/// The requests between nodes that this module handles.
pub(crate) const HANDLERS: &[Handler<QueueManager>] =
    &[Handler::of::<survey::Survey>(), Handler::of::<growth::DedupWindow>()];

/// An effect in a topic. A recreated topic has another ID, so a confirmation does not apply to it.
fn in_topic(kind: EffectKind, name: &str, topic: &TopicState, reach: Reach, message: String) -> Planned {
    Planned::new(kind, name, &topic.id.to_string(), reach, message).in_topic(topic.name.as_str())
}

impl QueueManager {
    /// `None` if there are no such jobs.
    fn jobs_effect(
        &self,
        context: &Context,
        (group, topic): (&GroupId, &TopicState),
        count: Count,
        reach: Reach,
    ) -> Option<Planned> {
        let (is_visible, queue) = self.describe_reader(context, "queue", group, topic);
        let mut message = format!("remove {} of {queue} in topic {}", count.of("unsettled job"), topic.name);
        let receives_letters = self.read_controller(|state| {
            state.queue_groups().with_dead_letter_topic(&topic.name).next().is_some()
        });
        if receives_letters.unwrap_or(false) && self.letter_owner(&topic.name).as_ref() == Some(group) {
            message.push_str(", including the dead letters of other queues");
        }
        let effect = in_topic(EffectKind::Jobs, group.as_str(), topic, reach, message);
        (count.number() != Some(0)).then(|| effect.counting(count).visible_if(is_visible))
    }

    /// Whether the caller may see a group, and how a message refers to it.
    fn describe_reader(
        &self,
        context: &Context,
        noun: &str,
        group: &GroupId,
        topic: &TopicState,
    ) -> (bool, String) {
        let is_visible = self.may_see_reader(context, group, &topic.name);
        (is_visible, if is_visible { format!("{noun} {group}") } else { format!("another {noun}") })
    }
}
