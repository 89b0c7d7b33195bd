//! The target of a seek, in the syntax of `flotilla group seek --to`.

use super::plan;
use flotilla_broker::AnyGroup;
use flotilla_broker::groups::SeekTo;
use flotilla_types::position::{self, Point};
use flotilla_types::{GroupId, TimestampMs};
use maud::{Markup, html};

pub(super) enum Target {
    To(SeekTo),
    /// The same offset in every selected partition.
    Offset(i64),
}

impl Target {
    pub fn parse(text: &str, now: TimestampMs) -> Result<Self, String> {
        if let Some(name) = text.strip_prefix("group:") {
            return GroupId::new(name)
                .map(|group| Self::To(SeekTo::LikeGroup(group)))
                .map_err(|error| error.to_string());
        }
        if text.starts_with("file:") {
            return Err("the console cannot read files; use flotilla group seek".to_owned());
        }
        let signed = |count: u64| i64::try_from(count).map_err(|_| format!("expected at most {}", i64::MAX));
        let point = Point::parse(text, now)
            .or_else(|error| position::time(text, now).map(Point::Time).or(Err(error)))?;
        Ok(match point {
            Point::At(offset) => Self::Offset(signed(offset)?),
            Point::Start => Self::To(SeekTo::Earliest),
            Point::End => Self::To(SeekTo::Latest),
            Point::Time(time) => Self::To(SeekTo::Time(time)),
            // In a seek, `+N` and `-N` are relative to the group's position.
            Point::AfterStart(count) => Self::To(SeekTo::ShiftBy(signed(count)?)),
            Point::BeforeEnd(count) => Self::To(SeekTo::ShiftBy(-signed(count)?)),
        })
    }

    pub fn is_skip(&self) -> bool {
        matches!(self, Self::To(to) if to.is_skip())
    }

    /// `selected` is empty for all partitions of the group.
    pub fn resolve(&self, group: &AnyGroup, selected: &[(String, i32)]) -> SeekTo {
        let offset = match self {
            Self::To(to) => return to.clone(),
            Self::Offset(offset) => *offset,
        };
        let at = |topic: &str, partition: i32| plan::commit(topic, None, partition, offset);
        SeekTo::Offsets(match group {
            _ if !selected.is_empty() => {
                selected.iter().map(|(topic, partition)| at(topic, *partition)).collect()
            }
            AnyGroup::Consumer(group) => {
                group.positions.iter().map(|row| at(row.topic.as_str(), row.partition.get() as i32)).collect()
            }
            AnyGroup::Queue(group) => group
                .partitions
                .iter()
                .map(|row| at(row.topic.as_str(), row.partition.get() as i32))
                .collect(),
        })
    }
}

pub(super) fn hint() -> Markup {
    html! {
        code { "start" } ", " code { "end" } ", an offset, " code { "+10" } " or " code { "-10" } " from the current position, "
        "a time such as " code { "@-1h" } " or " code { "@2026-11-01T10:00Z" } ", or " code { "group:NAME" } " to copy a group"
    }
}
