//! A consumer group's partitions with their current and next owners, and its key figures.

use crate::partial;
use crate::ui::{self, Tone};
use flotilla_broker::groups::{Group, Member, Position};
use flotilla_types::plural::counted;
use maud::{Markup, html};
use std::collections::BTreeMap;

#[derive(Clone, Copy)]
pub(super) struct Partition<'a> {
    pub position: &'a Position,
    pub owner: Option<&'a Member>,
    /// The owner after the current rebalance.
    pub target: Option<&'a Member>,
}

impl Partition<'_> {
    pub fn name(&self) -> String {
        format!("{}/{}", self.position.topic, self.position.partition)
    }

    pub fn is_moving(&self) -> bool {
        self.owner.map(|member| &member.id) != self.target.map(|member| &member.id)
    }

    pub fn ownership(&self) -> String {
        match (self.owner.map(member_name), self.target.map(member_name)) {
            (None, None) => "unassigned".to_owned(),
            (None, Some(target)) => format!("awaited by {target}"),
            (Some(owner), None) => format!("being revoked from {owner}"),
            (Some(owner), Some(target)) if self.is_moving() => {
                format!("being revoked from {owner}, awaited by {target}")
            }
            (Some(owner), Some(_)) => format!("owned by {owner}"),
        }
    }
}

/// Ordered by topic and number.
pub(super) fn partitions(group: &Group) -> Vec<Partition<'_>> {
    let (mut members, mut targets) = (BTreeMap::new(), BTreeMap::new());
    for member in &group.members {
        members.insert(&member.id, member);
        targets.extend(member.target.iter().map(|(topic, partition)| ((topic, *partition), member)));
    }
    let partitions = group.positions.iter().map(|position| Partition {
        position,
        owner: position.member.as_ref().and_then(|id| members.get(&id).copied()),
        target: targets.get(&(&position.topic, position.partition)).copied(),
    });
    partitions.collect()
}

/// A static member's instance ID, which survives restarts, or else the member ID.
pub(super) fn member_name(member: &Member) -> &str {
    member.instance.as_ref().map_or(member.id.as_str(), |instance| instance.as_str())
}

/// The first retained offset that the group has not consumed. `None` if the leader is unavailable.
pub(super) fn next_offset(position: &Position) -> Option<u64> {
    Some(position.end?.saturating_sub(position.lag?))
}

/// The records between the committed offset and the start of the log.
pub(super) fn lost(position: &Position) -> u64 {
    next_offset(position)
        .zip(position.committed)
        .map_or(0, |(next, committed)| next.saturating_sub(committed))
}

pub(super) fn total_lag<'a>(positions: impl IntoIterator<Item = &'a Position>) -> Markup {
    let (mut records, mut is_partial) = (0u64, false);
    for position in positions {
        records = records.saturating_add(position.lag.unwrap_or(0));
        is_partial |= position.lag.is_none();
    }
    partial::count(records, is_partial)
}

pub(super) fn summary(group: &Group) -> Markup {
    let positions = &group.positions;
    let unavailable = positions.iter().filter(|position| position.lag.is_none()).count();
    let owned = positions.iter().filter(|position| position.member.is_some()).count();
    let age = positions.iter().filter_map(|position| position.time_lag).max();
    let deleted: u64 = positions.iter().map(lost).sum();
    html! {
        (ui::stats(html! {
            (ui::stat("Lag", total_lag(positions)).unit("records"))
            (ui::stat("Time lag", partial::age(age, unavailable > 0)))
            (ui::stat("Members", ui::number(group.members.len() as u64)))
            (ui::stat("Partitions owned", ui::number(owned as u64)).unit(&format!("of {}", ui::number(positions.len() as u64))))
        }))
        @if unavailable > 0 {
            (ui::notice(Tone::Warning, "Partial data", html! {
                "The lag of " (counted(unavailable, "partition")) " is unknown, because no leader responded."
            }))
        }
        @if deleted > 0 {
            (ui::notice(Tone::Danger, "Records lost to retention", html! {
                "Retention or a trim deleted " (counted(ui::number(deleted), "record")) " that the group had not committed. "
                "The lag excludes them. Add members or raise the topic's retention."
            }))
        }
    }
}
