//! Reports the archive's state and its restore points.

use super::point::{self, Point};
use super::tiering::has_local_retention;
use super::{Archiver, Error, PointSummary, retention, state};
use crate::core::control::reports::{GetReport, NodeReport};
use crate::routes::{Routes, TopicRoute};
use flotilla_machine::controller::{Controller, Retirement};
use flotilla_types::{ClusterId, NodeId, ShardId, TimestampMs, TopicName, duration};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const PAGE_DEFAULT: usize = 20;
const PAGE_MAX: usize = 200;
/// The points that are read at a time.
const POINTS_AT_ONCE: usize = 16;
/// The most topics that one message names.
const NAMED_MAX: usize = 10;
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
    /// The longest `archive.retention` of all nodes.
    pub retention: Duration,
    /// The newest restore point.
    pub last_point: Option<PointSummary>,
    /// The newest one without partial shards.
    pub last_complete: Option<PointSummary>,
    /// What keeps the cluster from archiving, deleting or restoring.
    pub problems: Vec<String>,
    /// The restores that are not finished.
    pub restores: Vec<RestoreStatus>,
    /// The newest complete point in which a verification has found no damage.
    pub last_verified: Option<PointSummary>,
    /// The points from before a forced recovery, which do not expire.
    pub held_points: Vec<u64>,
    /// Differences from the configuration that do not degrade health.
    pub warnings: Vec<String>,
    /// The consecutive rounds in which an upload has failed.
    pub failed_rounds: u32,
    /// Set if the cluster is retired.
    pub retirement: Option<Retirement>,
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

/// The problems in the controller's state and in the reports of the nodes. `with_partial` includes those of a partial point.
pub(crate) fn problems(
    controller: &Controller,
    routes: &Routes,
    reports: &BTreeMap<NodeId, NodeReport>,
    with_partial: bool,
) -> Vec<String> {
    let (url, progress, verification) =
        (state::url(controller), state::progress(controller), state::verification(controller));
    let url = url.as_deref().or_else(|| reports.values().find_map(|report| report.archive_url.as_deref()));
    if reports.values().all(|report| report.archive_url.is_none()) {
        let url = url.unwrap_or("its former value");
        let unreadable =
            |topics| format!("records of {topics} are only in the archive; set archive.url to {url} again");
        return Vec::from_iter(remote_topics(routes, reports, |_| true).map(unreadable));
    }
    let mut problems =
        Vec::from_iter(progress.error.map(|why| format!("cannot write a restore point: {why}")));
    problems.extend(state::check(controller).err().map(|error| error.to_string()));
    for NodeReport { node, archive_url, archive_problems, .. } in reports.values() {
        if archive_url.as_deref() != url {
            let (own, url) = (archive_url.as_deref().unwrap_or("unset"), url.unwrap_or_default());
            problems.push(format!(
                "node {node} does not archive, because its archive.url is {own} instead of {url}"
            ));
        }
        problems.extend(archive_problems.iter().map(|(shard, why)| match *shard {
            ShardId::CONTROLLER => format!("node {node}: {why}"),
            shard => format!("node {node}, {}: {why}", routes.log_name(shard)),
        }));
    }
    problems.extend(verification.findings.iter().map(|found| format!("not repaired yet: {}", found.why)));
    if verification.is_incomplete {
        problems.push("more objects may be damaged; all chunks are read after the repairs".to_owned());
    }
    problems.extend(verification.error.map(|why| format!("cannot verify a restore point: {why}")));
    if let Some(point) = progress.last.filter(|_| with_partial) {
        problems.extend(
            point.problems.iter().map(|why| format!("restore point {} is partial: {why}", point.number)),
        );
    }
    problems.extend(progress.sweep_error.iter().map(|why| format!("cannot delete expired objects: {why}")));
    problems
}

/// See [`ArchiveStatus::warnings`].
pub(crate) fn warnings(
    controller: &Controller,
    routes: &Routes,
    reports: &BTreeMap<NodeId, NodeReport>,
) -> Vec<String> {
    let (longest, mut warnings) = (retention::of_cluster(controller, reports), Vec::new());
    let progress = state::progress(controller);
    let is_removed =
        !progress.is_removal_confirmed && reports.values().all(|report| report.archive_url.is_none());
    warnings.extend(state::url(controller).filter(|_| is_removed).map(|url| {
        let last = progress.last_complete.map_or(progress.since, |point| point.time);
        format!(
            "archive.url was removed, so nothing was backed up after {}; set it to {url} again, or confirm the removal with \
             `flotilla archive adopt`",
            flotilla_types::format::rfc3339(last)
        )
    }));
    // A node without an archive reports none.
    let is_known = reports.values().all(|report| report.archive_retention_ms.is_some());
    for (node, report) in reports.iter().filter(|_| is_known) {
        if let Some(own) =
            report.archive_retention_ms.map(Duration::from_millis).filter(|own| *own != longest)
        {
            let (own, longest) = (duration::format(own), duration::format(longest));
            warnings.push(format!(
                "node {node} has archive.retention {own}, but {longest} applies until all nodes agree"
            ));
        }
    }
    warnings.extend(retention::held_points(controller).into_iter().map(|point| {
        format!("restore point {point} precedes a forced recovery, and is kept until `flotilla archive release {point}`")
    }));
    warnings.extend(remote_topics(routes, reports, |topic| !has_local_retention(&topic.resolved)).map(
        |topics| {
            format!("older records of {topics} are only in the archive, although no local retention is set")
        },
    ));
    let is_excluded = |name: &str| routes.topics.get(name).is_some_and(|topic| !topic.resolved.archive);
    let has_copies = |topic: &TopicRoute| {
        topic.resolved.archive && flotilla_types::dead_letter::sources(&topic.labels).any(is_excluded)
    };
    warnings.extend(name_topics(routes, has_copies).map(|topics| {
        format!("{topics} may have earlier dead letters of an excluded topic; set --archive false, or trim them and remove their label")
    }));
    let short = state::short_topics(controller);
    warnings.extend(name_topics(routes, |topic| short.contains_key(&topic.id.get())).map(|topics| {
        format!("the replication factor of {topics} is lower than before the restore; it rises when nodes are added")
    }));
    warnings
}

/// Names the selected topics that have records only in the archive.
fn remote_topics(
    routes: &Routes,
    reports: &BTreeMap<NodeId, NodeReport>,
    is_selected: fn(&TopicRoute) -> bool,
) -> Option<String> {
    name_topics(routes, |topic| {
        is_selected(topic) && reports.values().any(|report| report.remote_topics.contains(&topic.id))
    })
}

fn name_topics(routes: &Routes, is_selected: impl Fn(&TopicRoute) -> bool) -> Option<String> {
    let names: Vec<&str> =
        routes.topics.values().filter(|topic| is_selected(topic)).map(|topic| topic.name.as_str()).collect();
    match names.len() {
        0 => None,
        1 => Some(format!("topic {}", names[0])),
        2..=NAMED_MAX => Some(format!("topics {}", names.join(", "))),
        count => Some(format!("topics {} and {} more", names[..NAMED_MAX].join(", "), count - NAMED_MAX)),
    }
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
        let is_enabled = reports.values().any(|report| report.archive_url.is_some());
        let mut status = core.read_controller(|controller| {
            let (url, progress) = (state::url(controller), state::progress(controller));
            ArchiveStatus {
                url: url.or_else(|| Some(core.objects.as_ref()?.url().to_owned())).filter(|_| is_enabled),
                interval: core.config.archive.interval,
                retention: retention::of_cluster(controller, &reports),
                last_point: progress.last,
                last_complete: progress.last_complete,
                problems: problems(controller, &routes, &reports, true),
                restores: restores(controller, &routes),
                last_verified: state::verification(controller).last,
                held_points: retention::held_points(controller).into_iter().collect(),
                warnings: warnings(controller, &routes, &reports),
                failed_rounds: progress.failed_rounds,
                retirement: controller.retirement().or(routes.retirement),
            }
        })?;
        status.problems.extend(missing.keys().map(|node| format!("node {node} did not respond")));
        Ok(status)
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
        let (mut points, held) =
            (Vec::new(), self.core.read_controller(retention::held_points).unwrap_or_default());
        while points.len() < size && !numbers.is_empty() {
            let newest =
                numbers.split_off(numbers.len().saturating_sub(POINTS_AT_ONCE.min(size - points.len())));
            let mut loads = Vec::new();
            for number in newest.iter().rev() {
                loads.push(Point::load(objects, *number));
            }
            for (number, loaded) in newest.iter().rev().zip(join_all(loads).await) {
                match (loaded, topic) {
                    (Ok(point), Some(name)) => match point.topic(name) {
                        Some(topic) => points.push(point.summary_for(topic)),
                        None => {
                            let last = point.last_point_with(name);
                            numbers.retain(|number| Some(*number) <= last || held.contains(number));
                        }
                    },
                    (Ok(point), None) => points.push(point.summary()),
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
            self.find_remote_topics();
            if core.objects.is_some() {
                self.reader.evict_idle_remote(CACHE_IDLE);
                let progress = core.read_controller(state::progress).unwrap_or_default();
                let verification = core.read_controller(state::verification).unwrap_or_default();
                let age = |point: &Option<PointSummary>| {
                    progress.age(point.as_ref(), core.clock.wall()).as_secs() as i64
                };
                // The last point of a retired cluster does not become outdated.
                let is_outdated = i64::from(self.last_point().is_none());
                metrics.archive_point_age_seconds.set(is_outdated * age(&progress.last_complete));
                metrics.archive_verified_age_seconds.set(is_outdated * age(&verification.last));
                metrics.archive_findings.set(verification.findings.len() as i64);
                metrics.archive_interval_seconds.set(core.config.archive.interval.as_secs() as i64);
            }
        }
    }

    fn find_remote_topics(&self) {
        let (core, routes) = (&self.core, self.core.routes());
        if core.objects.is_none() && core.read_controller(|of| !state::has_history(of)).unwrap_or(true) {
            return;
        }
        let is_remote =
            |shard| core.led(shard).and_then(|shard| shard.read(|state| state.partition()?.remote_end()));
        let topics = routes
            .topics
            .values()
            .filter(|topic| topic.partitions.iter().any(|placed| is_remote(placed.shard).is_some()));
        *core.notices.remote_topics.lock() = topics.map(|topic| topic.id).collect();
    }
}

fn unreadable(number: u64, error: &Error) -> PointSummary {
    PointSummary { number, partial_shards: 1, problems: vec![error.to_string()], ..PointSummary::default() }
}
