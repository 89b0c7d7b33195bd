//! The target of a seek, in the syntax of `flotilla group seek --to`.

use super::plan;
use flotilla_broker::AnyGroup;
use flotilla_broker::groups::SeekTo;
use flotilla_input::seek::SeekTarget;
use flotilla_types::{GroupId, TimestampMs};
use maud::{Markup, html};

pub(super) enum Target {
    To(SeekTo),
    /// The same offset in every selected partition.
    Offset(i64),
}

impl Target {
    pub fn parse(text: &str, now: TimestampMs) -> Result<Self, String> {
        Ok(Self::To(match SeekTarget::parse(text, now)? {
            SeekTarget::Start => SeekTo::Earliest,
            SeekTarget::End => SeekTo::Latest,
            SeekTarget::Shift(count) => SeekTo::ShiftBy(count),
            SeekTarget::Time(time) => SeekTo::Time(time),
            SeekTarget::Group(name) => {
                SeekTo::LikeGroup(GroupId::new(name).map_err(|error| error.to_string())?)
            }
            SeekTarget::Offset(offset) => return Ok(Self::Offset(offset as i64)),
            SeekTarget::File(_) => {
                return Err("the console cannot read files; use flotilla group seek".to_owned());
            }
        }))
    }

    pub fn is_skip(&self) -> bool {
        matches!(self, Self::To(to) if to.is_skip())
    }
}

/// `selected` is empty for all partitions of the group.
pub(super) fn same_offset(offset: i64, group: &AnyGroup, selected: &[(String, i32)]) -> SeekTo {
    let at = |topic: &str, partition: i32| plan::commit(topic, None, partition, offset);
    SeekTo::Offsets(match group {
        _ if !selected.is_empty() => {
            selected.iter().map(|(topic, partition)| at(topic, *partition)).collect()
        }
        AnyGroup::Consumer(group) => {
            group.positions.iter().map(|row| at(row.topic.as_str(), row.partition.get() as i32)).collect()
        }
        AnyGroup::Queue(group) => {
            group.partitions.iter().map(|row| at(row.topic.as_str(), row.partition.get() as i32)).collect()
        }
    })
}

pub(super) fn hint() -> Markup {
    html! {
        code { "start" } ", " code { "end" } ", an offset, " code { "+10" } " or " code { "-10" } " from the current position, "
        "a time such as " code { "@-1h" } " or " code { "@2026-11-01T10:00Z" } ", or " code { "group:NAME" } " to copy a group"
    }
}
