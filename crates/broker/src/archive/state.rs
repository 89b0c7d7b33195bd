//! The archive's state in the controller's settings, which every node can read.

use super::point::PointSummary;
use crate::core::Core;
use crate::core::control::Error;
use flotilla_machine::controller::{Command, Controller, TOPIC_RESTORE_PREFIX};
use flotilla_types::{ClusterId, Term, TimestampMs, TopicId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The prefix of all these settings.
pub(super) const PREFIX: &str = "archive.";
/// The `archive.url` of the cluster.
pub(super) const URL: &str = "archive.url";
pub(super) const PROGRESS: &str = "archive.progress";
pub(super) const CLUSTER_RESTORE: &str = "archive.restore";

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
}

pub(crate) fn url(controller: &Controller) -> Option<String> {
    controller.settings().get(URL).cloned()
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

fn read<T: DeserializeOwned>(controller: &Controller, name: &str) -> Option<T> {
    serde_json::from_str(controller.settings().get(name)?).ok()
}
