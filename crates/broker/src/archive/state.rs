//! The archive's state in the controller's settings, which every node can read.

use super::Archiver;
use super::piece::PackId;
use super::point::PointSummary;
use crate::core::Core;
use crate::core::control::Error;
use flotilla_machine::controller::{Command, Controller, TOPIC_RESTORE_PREFIX};
use flotilla_types::{ClusterId, Term, TimestampMs, TopicId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The prefix of all these settings.
pub(super) const PREFIX: &str = "archive.";
/// The `archive.url` of the cluster.
pub(super) const URL: &str = "archive.url";
pub(super) const PROGRESS: &str = "archive.progress";
pub(super) const CLUSTER_RESTORE: &str = "archive.restore";
/// The cluster from which this one was restored.
pub(super) const ORIGIN: &str = "archive.origin";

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
    read(controller, PROGRESS).unwrap_or_default()
}

pub(crate) fn cluster_restore(controller: &Controller) -> Option<ClusterRestore> {
    read(controller, CLUSTER_RESTORE)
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

pub(super) fn encode(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("the keys are numbers or strings")
}

/// Changes a setting of the controller, which must be led here.
pub(super) async fn set(core: &Core, name: &str, value: Option<String>) -> Result<(), Error> {
    core.command(Command::SetSetting { name: name.to_owned(), value }).await.map(drop)
}

pub(super) fn read<T: DeserializeOwned>(controller: &Controller, name: &str) -> Option<T> {
    serde_json::from_str(controller.settings().get(name)?).ok()
}

impl Archiver {
    /// This node's copy of a setting.
    pub(super) fn setting<T: DeserializeOwned + Default>(&self, name: &str) -> Result<T, Error> {
        self.core.read_controller(|controller| read(controller, name).unwrap_or_default())
    }

    /// Changes a setting on the controller's leader. The default value is not stored.
    pub(super) async fn update<T>(&self, name: &str, update: impl FnOnce(&mut T)) -> Result<(), Error>
    where
        T: Serialize + DeserializeOwned + Clone + Default + PartialEq,
    {
        let _turn = self.settings_turn.lock().await;
        let before: T = self.setting(name)?;
        let mut value = before.clone();
        update(&mut value);
        if value == before {
            return Ok(());
        }
        set(&self.core, name, (value != T::default()).then(|| encode(&value))).await
    }

    /// A lost update is repeated by the next round or sweep.
    pub(super) async fn update_progress(&self, update: impl FnOnce(&mut Progress)) {
        if let Err(error) = self.update(PROGRESS, update).await {
            tracing::debug!(%error, "cannot record the archive's progress");
        }
    }
}
