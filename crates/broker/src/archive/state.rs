//! The archive's state in the controller's settings, which every node can read.

use super::Archiver;
use super::damage::Verification;
use super::piece::PackId;
use super::point::PointSummary;
use super::setting::{self, Setting};
use crate::core::control::Error;
use flotilla_machine::controller::{Controller, TOPIC_RESTORE_PREFIX};
use flotilla_types::{ClusterId, Term, TimestampMs, TopicId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The prefix of all these settings.
pub(super) const PREFIX: &str = "archive.";
/// The `archive.url` of the cluster.
pub(super) const URL: &str = "archive.url";
pub(super) const PROGRESS: Setting<Progress> = Setting::new("archive.progress");
pub(super) const CLUSTER_RESTORE: Setting<ClusterRestore> = Setting::new("archive.restore");
/// The cluster from which this one was restored.
pub(super) const ORIGIN: Setting<Option<ClusterId>> = Setting::new("archive.origin");
/// The clusters from which this one has taken over, oldest first.
pub(super) const PREDECESSORS: Setting<Vec<Predecessor>> = Setting::new("archive.predecessors");
const PREDECESSORS_MAX: usize = 8;
/// The ids of the last points that the controller's leaders have tried to write.
pub(super) const ANNOUNCED: Setting<Vec<u64>> = Setting::new("archive.announced");
pub(super) const VERIFICATION: Setting<Verification> = Setting::new("archive.verification");
/// The retention at the last sweep, in milliseconds.
pub(super) const RETENTION: Setting<u64> = Setting::new("archive.retention_ms");
/// The numbers of the points that are kept until an operator releases them.
pub(super) const HELD: Setting<BTreeSet<u64>> = Setting::new("archive.held");
/// The topics that were finished with too few replicas, and the most that fit in the setting.
pub(super) const SHORT_TOPICS: Setting<ShortTopics> = Setting::new("archive.short_topics");
const SHORT_TOPICS_MAX: usize = 3000;

/// The replication factor that each topic has reached, and the one that it had before its restore.
pub(super) type ShortTopics = BTreeMap<u64, (u32, u32)>;

/// A cluster that a failover or a forced resumption has replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Predecessor {
    pub cluster: ClusterId,
    /// The IDs below this one name the same topics in both clusters.
    pub topics_below: TopicId,
}

impl Predecessor {
    /// Adds it unless its cluster is listed, and drops the oldest at the limit.
    pub(super) fn add_to(self, predecessors: &mut Vec<Self>) {
        if predecessors.iter().all(|known| known.cluster != self.cluster) {
            predecessors.push(self);
            predecessors.drain(..predecessors.len().saturating_sub(PREDECESSORS_MAX));
        }
    }
}

/// The result of the last rounds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// When the URL was recorded.
    pub since: TimestampMs,
    pub last: Option<PointSummary>,
    pub last_complete: Option<PointSummary>,
    /// Why the last round wrote no point.
    pub error: Option<String>,
    /// Why the last sweep failed.
    pub sweep_error: Option<String>,
    /// The last pack that the controller's leader has seen in the archive. No other bucket has its random name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anchor: Option<PackId>,
    /// The points up to this number precede the adoption of the bucket, so no chain continues from them.
    #[serde(default)]
    pub adopted_after: u64,
    /// The consecutive rounds in which an upload has failed.
    #[serde(default)]
    pub failed_rounds: u32,
    /// Whether an operator has confirmed that no node has an `archive.url` any longer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_removal_confirmed: bool,
}

impl Progress {
    /// The age of a point, or without one that of the archive.
    pub fn age(&self, point: Option<&PointSummary>, now: TimestampMs) -> Duration {
        let since = point.map_or(self.since, |point| point.time);
        Duration::from_millis(if since == 0 { 0 } else { now.saturating_sub(since).max(0) as u64 })
    }

    /// The highest number that the controller has recorded, or 0.
    pub fn number(&self) -> u64 {
        self.last.as_ref().map_or(0, |point| point.number).max(self.adopted_after)
    }
}

/// A restored cluster that is not finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterRestore {
    pub source: ClusterId,
    pub point: u64,
    pub time: TimestampMs,
    /// The replication factor of the topics that are not in `replication_factors`.
    pub replication_factor: u32,
    pub replication_factors: BTreeMap<u64, u32>,
    /// Set by a failover, which finishes itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<Failover>,
}

/// How a cluster takes over from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failover {
    /// From the last point of a retired cluster, so nothing is lost.
    Planned,
    /// From a point that may lack acknowledged records.
    Unplanned,
}

/// A restored topic that is not finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicRestore {
    pub source: TopicId,
    pub point: u64,
    pub time: TimestampMs,
    pub replication_factor: u32,
    /// See [`flotilla_raft::seed::Seed::term`].
    pub term: Term,
    /// Whether lost objects are skipped.
    #[serde(default)]
    pub accepts_loss: bool,
}

pub(crate) fn url(controller: &Controller) -> Option<String> {
    controller.settings().get(URL).cloned()
}

/// Whether the cluster has ever had an archive, or was restored from one.
pub(super) fn has_history(controller: &Controller) -> bool {
    controller.settings().keys().any(|name| name.starts_with(PREFIX))
}

pub(crate) fn progress(controller: &Controller) -> Progress {
    PROGRESS.get_or_default(controller)
}

pub(super) fn verification(controller: &Controller) -> Verification {
    VERIFICATION.get_or_default(controller)
}

pub(crate) fn predecessors(controller: &Controller) -> Vec<Predecessor> {
    PREDECESSORS.get_or_default(controller)
}

pub(crate) fn cluster_restore(controller: &Controller) -> Option<ClusterRestore> {
    CLUSTER_RESTORE.get(controller).ok()?
}

pub(crate) fn topic_restores(controller: &Controller) -> BTreeMap<TopicId, TopicRestore> {
    let restore = |(name, value): (&String, &String)| {
        let id = name.strip_prefix(TOPIC_RESTORE_PREFIX)?.parse().ok()?;
        Some((TopicId(id), serde_json::from_str(value).ok()?))
    };
    controller.settings().iter().filter_map(restore).collect()
}

/// The replication factor that each topic had before its unfinished restore.
pub(crate) fn restored_factors(controller: &Controller) -> BTreeMap<TopicId, u32> {
    let mut factors = BTreeMap::new();
    if let Some(restore) = cluster_restore(controller) {
        let below =
            controller.settings().get(crate::routes::RESTORED_BELOW).and_then(|index| index.parse().ok());
        for topic in controller.topics().values().filter(|topic| Some(topic.id.get()) < below) {
            let own = restore.replication_factors.get(&topic.id.get());
            factors.insert(topic.id, own.copied().unwrap_or(restore.replication_factor));
        }
    }
    factors
        .extend(topic_restores(controller).into_iter().map(|(id, restore)| (id, restore.replication_factor)));
    factors
}

pub(super) fn short_topics(controller: &Controller) -> ShortTopics {
    still_short(controller, SHORT_TOPICS.get_or_default(controller))
}

/// Drops the topics that were deleted, have their factor, or whose factor an operator has lowered.
pub(super) fn still_short(controller: &Controller, topics: ShortTopics) -> ShortTopics {
    let short = topics.into_iter().filter_map(|(id, (reached, wanted))| {
        let (_, topic) = controller.topic_by_id(TopicId(id))?;
        let current = topic.partitions.iter().map(|placed| placed.replicas.len() as u32).min()?;
        (reached..wanted).contains(&current).then_some((id, (current, wanted)))
    });
    short.take(SHORT_TOPICS_MAX).collect()
}

/// Fails if a setting cannot be parsed. Nothing may then be uploaded or deleted, because it would count as absent.
pub(super) fn check(controller: &Controller) -> Result<(), Error> {
    PROGRESS.get(controller)?;
    CLUSTER_RESTORE.get(controller)?;
    ORIGIN.get(controller)?;
    PREDECESSORS.get(controller)?;
    ANNOUNCED.get(controller)?;
    VERIFICATION.get(controller)?;
    RETENTION.get(controller)?;
    HELD.get(controller)?;
    SHORT_TOPICS.get(controller)?;
    let mut topics = controller.settings().iter().filter(|(name, _)| name.starts_with(TOPIC_RESTORE_PREFIX));
    topics.try_for_each(|(name, text)| setting::parse::<TopicRestore>(name, text).map(drop))
}

impl Archiver {
    /// A lost update is repeated by the next round or sweep.
    pub(super) async fn update_progress(&self, update: impl FnOnce(&mut Progress)) {
        if let Err(error) = self.update(&PROGRESS, update).await {
            tracing::debug!(%error, "cannot record the archive's progress");
        }
    }
}
