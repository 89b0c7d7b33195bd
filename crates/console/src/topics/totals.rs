//! The sums and the health of a set of partitions.

use crate::partial;
use crate::ui::{self, Tone};
use flotilla_broker::monitor::{MissingNodes, TopicState};
use flotilla_broker::partitions::PartitionState;
use flotilla_types::format::size;
use maud::{Markup, html};
use std::sync::Arc;

/// Ordered by severity.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Health {
    #[default]
    Healthy,
    /// The leader did not report the partition.
    Unknown,
    UnderReplicated,
    Leaderless,
}

impl Health {
    pub fn of(partition: &PartitionState) -> Self {
        if partition.is_leaderless() {
            Self::Leaderless
        } else if partition.is_under_replicated() {
            Self::UnderReplicated
        } else if partition.known {
            Self::Healthy
        } else {
            Self::Unknown
        }
    }

    pub fn badge(self) -> Markup {
        match self {
            Self::Healthy => ui::badge(Tone::Good, "Healthy"),
            Self::Unknown => ui::badge(Tone::Neutral, "Not reported"),
            Self::UnderReplicated => ui::badge(Tone::Warning, "Under-replicated"),
            Self::Leaderless => ui::badge(Tone::Danger, "No leader"),
        }
    }
}

#[derive(Default)]
pub(super) struct Totals {
    pub partitions: u64,
    pub unhealthy: u64,
    pub records: u64,
    pub bytes: u64,
    /// Of the worst partition.
    pub health: Health,
    /// Whether a partition was not reported, so that `records` and `bytes` are lower bounds.
    is_partial: bool,
    /// Whether `records` includes the offsets of a compacted topic, and is therefore an upper bound.
    has_gaps: bool,
}

impl Totals {
    pub fn of<'a>(topics: impl IntoIterator<Item = &'a Arc<TopicState>>) -> Self {
        let mut totals = Self::default();
        for (topic, partition) in
            topics.into_iter().flat_map(|of| of.partitions.iter().map(move |one| (of, one)))
        {
            let health = Health::of(partition);
            totals.partitions += 1;
            totals.unhealthy += u64::from(health != Health::Healthy);
            totals.records += records(partition);
            totals.bytes += partition.size_bytes;
            totals.health = totals.health.max(health);
            totals.is_partial |= !partition.known;
            totals.has_gaps |= topic.route.resolved.cleanup.is_compacted() && records(partition) > 0;
        }
        totals
    }

    pub fn record_count(&self) -> Markup {
        match (self.has_gaps, self.is_partial) {
            (false, is_partial) => partial::count(self.records, is_partial),
            (true, false) => at_most(self.records),
            (true, true) => ui::missing(),
        }
    }

    pub fn size(&self) -> Markup {
        partial::amount(self.bytes, self.is_partial, size)
    }

    /// Items for [`ui::stats`].
    pub fn figures(&self) -> Markup {
        let tone = match self.health {
            Health::Healthy => Tone::Neutral,
            Health::Unknown | Health::UnderReplicated => Tone::Warning,
            Health::Leaderless => Tone::Danger,
        };
        let healthy = ui::stat("Healthy partitions", ui::number(self.partitions - self.unhealthy));
        html! {
            (healthy.unit(&format!("of {}", ui::number(self.partitions))).tone(tone))
            (ui::stat("Records", self.record_count()).detail("retained"))
            (ui::stat("Size", self.size()).detail("of one replica"))
        }
    }

    pub fn warning(&self, missing: &MissingNodes) -> Markup {
        html! {
            @if self.is_partial { (partial::incomplete(missing, "The records and sizes of some partitions are unknown.")) }
        }
    }
}

/// The number of records in this many offsets of a compacted topic.
pub(super) fn at_most(offsets: u64) -> Markup {
    html! { span title="Compaction leaves gaps between offsets" { "≤ " (ui::number(offsets)) } }
}

/// The retained offsets, which include those of aborted and compacted records.
pub(super) fn records(partition: &PartitionState) -> u64 {
    partition.skipped.count_between(partition.log_start.get(), partition.high_watermark.get())
}
