//! The state of a group of either type, as dashboards show it.

use super::GroupState;
use super::streak::Streak;
use flotilla_types::TimestampMs;
use serde::{Deserialize, Serialize};

/// Whether a group is consuming. If several variants apply, the last one is reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Activity {
    /// It has no members or workers.
    #[default]
    Idle,
    /// It has members or workers.
    Active,
    /// Partitions are moving between its members.
    Rebalancing,
    /// Delivery is paused.
    Paused,
}

impl Activity {
    /// The activity of a group in this state.
    pub const fn of(state: GroupState, is_paused: bool) -> Self {
        match state {
            _ if is_paused => Self::Paused,
            GroupState::Empty => Self::Idle,
            GroupState::Stable => Self::Active,
            GroupState::Reconciling => Self::Rebalancing,
        }
    }
}

/// A group's activity and size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// Whether it is consuming.
    pub activity: Activity,
    /// Its members, or the largest number of workers of one partition.
    pub members: u64,
    /// The latest results of a queue group.
    #[serde(default, skip_serializing_if = "is_empty")]
    pub streak: Streak,
}

fn is_empty(streak: &Streak) -> bool {
    *streak == Streak::default()
}

impl GroupStatus {
    /// The status of a queue group in one partition. Workers that pull have no stream, and only set `is_used`.
    pub(crate) const fn of_queue(workers: u64, is_used: bool, is_paused: bool, streak: Streak) -> Self {
        let state = if workers > 0 || is_used { GroupState::Stable } else { GroupState::Empty };
        Self { activity: Activity::of(state, is_paused), members: workers, streak }
    }

    /// Combines two partitions of a queue group.
    pub(crate) fn merge(self, other: Self) -> Self {
        Self {
            activity: self.activity.max(other.activity),
            members: self.members.max(other.members),
            streak: self.streak.merge(other.streak),
        }
    }

    /// Whether the attempts of a queue group fail, unless it is paused.
    pub fn is_failing(&self, now: TimestampMs) -> bool {
        self.activity != Activity::Paused && self.streak.is_failing(now)
    }
}
