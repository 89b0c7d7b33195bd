//! Reports the archive's state and its restore points.

use super::point::{self, Point};
use super::rounds::RequestPoint;
use super::state::{self, Progress};
use super::{Archiver, Error, PointSummary};
use crate::core::control::reports::{GetReport, NodeReport};
use crate::forward::Component;
use crate::routes::Routes;
use flotilla_machine::controller::Controller;
use flotilla_types::{ClusterId, NodeId, TimestampMs, TopicName};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const PAGE_DEFAULT: usize = 20;
const PAGE_MAX: usize = 200;
/// The points that are read at a time.
const POINTS_AT_ONCE: usize = 16;
const GAUGE_INTERVAL: Duration = Duration::from_secs(5);
/// Cached remote ranges are freed after this time without a reader.
const CACHE_IDLE: Duration = Duration::from_secs(60);

/// The state of a cluster's archive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveStatus {
    /// `None` if the cluster has no archive.
    pub url: Option<String>,
    /// The responding node's `archive.interval`.
    pub interval: Duration,
    /// The responding node's `archive.retention`.
    pub retention: Duration,
    /// The newest restore point.
    pub last_point: Option<PointSummary>,
    /// The newest one without partial shards.
    pub last_complete: Option<PointSummary>,
    /// What keeps the cluster from archiving, deleting or restoring.
    pub problems: Vec<String>,
    /// The restores that are not finished.
    pub restores: Vec<RestoreStatus>,
}

/// A restore that is not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreStatus {
    /// `None` for the whole cluster.
    pub topic: Option<TopicName>,
    /// The cluster that wrote the restore point.
    pub source_cluster: ClusterId,
    /// The number of the restore point.
    pub point: u64,
    /// Its time.
    pub time: TimestampMs,
    /// The restored partitions.
    pub partitions: u32,
    /// Those that can be read.
    pub readable: u32,
    /// Those that have their replication factor.
    pub replicated: u32,
}

/// Restore points, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PointPage {
    /// An unreadable point has only its number and the problem.
    pub points: Vec<PointSummary>,
    /// Pass this as `before` for the next page. `None` after the last one.
    pub next_before: Option<u64>,
}

/// The problems in the controller's state and in the reports of the nodes.
pub(crate) fn problems(
    url: Option<&str>,
    progress: &Progress,
    routes: &Routes,
    reports: &BTreeMap<NodeId, NodeReport>,
) -> Vec<String> {
    let mut problems = Vec::new();
    let url = url.or_else(|| reports.values().find_map(|report| report.archive_url.as_deref()));
    // An archive that all nodes have disabled has no problems.
    if reports.values().all(|report| report.archive_url.is_none()) {
        return problems;
    }
    for NodeReport { node, archive_url, archive_problems, .. } in reports.values() {
        if archive_url.as_deref() != url {
            let (own, url) = (archive_url.as_deref().unwrap_or("unset"), url.unwrap_or_default());
            problems.push(format!(
                "node {node} does not archive, because its archive.url is {own} instead of {url}"
            ));
        }
        let of_shards = archive_problems.iter();
        problems
            .extend(of_shards.map(|(shard, why)| format!("node {node}, {}: {why}", routes.log_name(*shard))));
    }
    problems.extend(progress.error.iter().map(|why| format!("cannot write a restore point: {why}")));
    if let Some(point) = &progress.last {
        problems.extend(
            point.problems.iter().map(|why| format!("restore point {} is partial: {why}", point.number)),
        );
    }
    problems.extend(progress.sweep_error.iter().map(|why| format!("cannot delete expired objects: {why}")));
    problems
}

/// The unfinished restores, the cluster's first.
pub(crate) fn restores(controller: &Controller, routes: &Routes) -> Vec<RestoreStatus> {
    let (factors, by_topic) = (state::restored_factors(controller), state::topic_restores(controller));
    let new = |topic, source_cluster, point, time| RestoreStatus {
        topic,
        source_cluster,
        point,
        time,
        partitions: 0,
        readable: 0,
        replicated: 0,
    };
    let cluster = state::cluster_restore(controller)
        .map(|restore| new(None, restore.source, restore.point, restore.time));
    let mut all: Vec<RestoreStatus> = cluster.into_iter().collect();
    for topic in routes.topics.values() {
        let Some(factor) = factors.get(&topic.id) else { continue };
        let status = match by_topic.get(&topic.id).zip(routes.cluster) {
            Some((restore, cluster)) => {
                all.push(new(Some(topic.name.clone()), cluster, restore.point, restore.time));
                all.last_mut()
            }
            None => all.first_mut(),
        };
        let Some(status) = status else { continue };
        for placed in &topic.partitions {
            let is_moving = controller.replica_sets().get(&placed.shard).is_some_and(|set| set.is_moving);
            status.partitions += 1;
            status.readable += u32::from(placed.leader.is_some());
            status.replicated +=
                u32::from(placed.leader.is_some() && !is_moving && placed.replicas.len() >= *factor as usize);
        }
    }
    all
}

impl Archiver {
    pub async fn status(&self) -> Result<ArchiveStatus, Error> {
        let core = &self.core;
        // Without the controller's leader, this node's copy still helps an operator.
        core.freshen().await.ok();
        let request = GetReport { shards: Some(BTreeSet::new()) };
        let (reports, missing) = core.gather_all(&**core, core.peers.timeout, request).await.partial();
        let routes = core.routes();
        let (url, progress, restores) = core
            .read_controller(|state| (state::url(state), state::progress(state), restores(state, &routes)))?;
        let mut problems = problems(url.as_deref(), &progress, &routes, &reports);
        problems.extend(missing.keys().map(|node| format!("node {node} did not respond")));
        let is_enabled = reports.values().any(|report| report.archive_url.is_some());
        if is_enabled && let Err(failure) = core.require_level(flotilla_types::FeatureLevel::V0_2) {
            problems.push(format!("the archive waits for the upgrade: {}", failure.message));
        }
        Ok(ArchiveStatus {
            url: url.or_else(|| Some(core.objects.as_ref()?.url().to_owned())).filter(|_| is_enabled),
            interval: core.config.archive.interval,
            retention: core.config.archive.retention,
            last_point: progress.last,
            last_complete: progress.last_complete,
            problems,
            restores,
        })
    }

    /// Starts a round, and returns the lowest number of a point that has everything that was acknowledged before.
    pub async fn flush(&self) -> Result<u64, Error> {
        self.objects()?;
        self.core
            .require_level(flotilla_types::FeatureLevel::V0_2)
            .map_err(<crate::core::control::Error as crate::forward::RequestError>::remote)?;
        Ok(self.call(RequestPoint).await?)
    }

    /// The points below `before` and at or before `at`. With `topic`, only those that have it.
    pub async fn list(
        &self,
        topic: Option<&TopicName>,
        (at, before): (Option<TimestampMs>, Option<u64>),
        page_size: u32,
    ) -> Result<PointPage, Error> {
        let objects = self.objects()?;
        let size = if page_size == 0 { PAGE_DEFAULT } else { PAGE_MAX.min(page_size as usize) };
        let mut numbers = point::numbers(objects, None).await?;
        numbers.retain(|number| before.is_none_or(|before| *number < before));
        if let Some(at) = at {
            numbers.truncate(point::count_until(objects, &numbers, at).await?);
        }
        let mut points = Vec::new();
        while points.len() < size && !numbers.is_empty() {
            let newest =
                numbers.split_off(numbers.len().saturating_sub(POINTS_AT_ONCE.min(size - points.len())));
            let mut loads = Vec::new();
            for number in newest.iter().rev() {
                loads.push(Point::load(objects, *number));
            }
            for (number, loaded) in newest.iter().rev().zip(join_all(loads).await) {
                match (loaded, topic) {
                    (Ok(point), Some(name)) if point.topic(name).is_none() => {
                        let last = point.last_point_with(name);
                        numbers.retain(|number| Some(*number) <= last);
                    }
                    (Ok(point), _) => points.push(point.summary()),
                    (Err(error), _) if error.is_loss() => points.push(unreadable(*number, &error)),
                    (Err(error), _) => return Err(error),
                }
            }
        }
        Ok(PointPage { next_before: numbers.last().map(|number| number + 1), points })
    }

    pub(super) async fn run_gauges(&self) {
        let (core, metrics) = (&self.core, &self.core.metrics);
        loop {
            tokio::time::sleep(GAUGE_INTERVAL).await;
            self.drop_abandoned_round();
            if core.objects.is_some() {
                self.reader.evict_idle_remote(CACHE_IDLE);
                let progress = core.read_controller(state::progress).unwrap_or_default();
                let since = progress.last_complete.map_or(progress.since, |point| point.time);
                let age_ms = if since == 0 { 0 } else { core.clock.wall().saturating_sub(since).max(0) };
                metrics.archive_point_age_seconds.set(age_ms / 1000);
                metrics.archive_interval_seconds.set(core.config.archive.interval.as_secs() as i64);
            }
        }
    }
}

fn unreadable(number: u64, error: &Error) -> PointSummary {
    PointSummary {
        number,
        time: 0,
        topics: 0,
        partitions: 0,
        partial_shards: 1,
        problems: vec![error.to_string()],
    }
}
