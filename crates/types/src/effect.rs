//! What a change deletes, and the protections that it ends. Only a node computes effects; clients display them.

use crate::plural::counted;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The metadata key of the error for a change that was refused because an effect was not confirmed.
pub const UNCONFIRMED: &str = "unconfirmed_effects";

/// The kind of an [`Effect`], which determines the meaning of its name and its count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum EffectKind {
    /// The named topic is deleted. The count is its records.
    Topic,
    /// Records of the named topic are deleted.
    Records,
    /// The named queue group is deleted with its policy or, if the effect has a topic, stops reading that topic.
    Queue,
    /// Unsettled jobs of the named queue group are removed.
    Jobs,
    /// Dead letters in the named topic are deleted.
    DeadLetters,
    /// Committed offsets of the named consumer group are deleted. The count is their partitions.
    Offsets,
    /// The named schedule is deleted.
    Schedule,
    /// A protection of the named object ends or becomes weaker, such as an order by key or a deny.
    Protection,
}

impl EffectKind {
    /// Its name in output, such as `dead_letters`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Records => "records",
            Self::Queue => "queue",
            Self::Jobs => "jobs",
            Self::DeadLetters => "dead_letters",
            Self::Offsets => "offsets",
            Self::Schedule => "schedule",
            Self::Protection => "protection",
        }
    }
}

/// The number of items that an [`Effect`] removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Count {
    /// Exactly this many, at the time of the request.
    Exact(u64),
    /// An upper bound, because the exact number would require a scan.
    UpTo(u64),
    /// A leader did not respond, so there may be any number.
    Unknown,
}

impl Count {
    /// The number or its upper bound, if either is known.
    pub const fn number(self) -> Option<u64> {
        match self {
            Self::Exact(number) | Self::UpTo(number) => Some(number),
            Self::Unknown => None,
        }
    }

    /// Such as `1 job` or `up to 20 jobs`.
    pub fn of(self, noun: &str) -> String {
        match self {
            Self::Exact(number) => counted(number, noun),
            Self::UpTo(number) => format!("up to {}", counted(number, noun)),
            Self::Unknown => format!("an unknown number of {noun}s"),
        }
    }
}

impl std::iter::Sum for Count {
    fn sum<I: Iterator<Item = Self>>(counts: I) -> Self {
        counts.fold(Self::Exact(0), |total, count| match (total, count) {
            (Self::Exact(total), Self::Exact(count)) => Self::Exact(total + count),
            _ => total.number().zip(count.number()).map_or(Self::Unknown, |(a, b)| Self::UpTo(a + b)),
        })
    }
}

/// One consequence of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effect {
    /// Confirms this effect. It does not depend on the count, and differs for a recreated topic.
    pub id: String,
    /// What is affected.
    pub kind: EffectKind,
    /// The affected object. Empty if the caller may not see it.
    pub name: String,
    /// The topic in which it is affected, if any.
    pub topic: String,
    /// `None` for a kind that has no items.
    pub count: Option<Count>,
    /// Whether it goes beyond what the change names, so that the change is refused unless it is confirmed.
    pub needs_confirmation: bool,
    /// A lowercase phrase that completes "this will", such as `remove 20 jobs of queue billing in topic orders`.
    pub message: String,
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// How a node treats the effects of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Confirm {
    /// Checks the change and returns its effects, without making it.
    DryRun,
    /// Refuses the change if an effect needs a confirmation.
    #[default]
    Nothing,
    /// Refuses the change unless each of its effects has one of these IDs, which a dry run has returned.
    Effects(Vec<String>),
    /// Accepts any effect.
    Everything,
}

impl Confirm {
    /// Confirms the effects of a dry run, and no others.
    pub fn of<'a>(effects: impl IntoIterator<Item = &'a Effect>) -> Self {
        Self::Effects(effects.into_iter().map(|effect| effect.id.clone()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_is_as_uncertain_as_its_terms() {
        let sum = |counts: &[Count]| counts.iter().copied().sum::<Count>().of("job");
        assert_eq!(sum(&[Count::Exact(1), Count::Exact(0)]), "1 job");
        assert_eq!(sum(&[Count::Exact(1), Count::UpTo(2)]), "up to 3 jobs");
        assert_eq!(sum(&[Count::Unknown, Count::Exact(2)]), "an unknown number of jobs");
    }
}
