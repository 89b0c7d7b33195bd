//! Which restore points are kept: those within the cluster's retention, and those from before a forced recovery.
//!
//! The newest complete point never expires, and the point of an unfinished topic restore is pinned. A forced recovery does
//! not continue a shard from the bucket, because it must work while the bucket is down.

use super::point::{self, Point};
use super::state::{self, HELD, RETENTION};
use super::{Archiver, Error};
use crate::config::ArchiveConfig;
use crate::core::Core;
use crate::core::control::ControllerLeader;
use crate::core::control::reports::{GetReport, NodeReport};
use crate::forward::{Component, Retry, Wire, declare_request};
use flotilla_machine::controller::Controller;
use flotilla_types::format::rfc3339;
use flotilla_types::{LogIndex, NodeId, Offset, ShardId, shell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A recovery must not depend on the bucket, so its plan waits only this long.
const PLAN_TIMEOUT: Duration = Duration::from_secs(5);
/// The most topics that the notes of a plan name.
const NOTED_TOPICS_MAX: usize = 1000;
const OUTDATED: &str = "This node's data is older than archive.retention, so chunks that it lists may have been merged and deleted. \
                        Only a restore reads their records. Consider `flotilla-server restore` instead of this recovery.";

declare_request! {
    /// Lets a held point expire.
    struct ReleasePoint { point: u64 }
    wire: Wire::new("ReleasePoint", "ReleasedPoint"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::Safe,
    handle: |request, archiver: &Archiver| -> LogIndex {
        archiver.core.confirmed_controller().await?;
        archiver.update(&HELD, |held: &mut BTreeSet<u64>| held.retain(|point| *point != request.point)).await?;
        Ok(archiver.core.version())
    }
}

pub(super) fn held_points(controller: &Controller) -> BTreeSet<u64> {
    HELD.get_or_default(controller)
}

/// The longest `archive.retention` of all members. One that has not reported its own counts with the last result.
pub(super) fn of_cluster(controller: &Controller, reports: &BTreeMap<NodeId, NodeReport>) -> Duration {
    let last = RETENTION
        .get(controller)
        .ok()
        .flatten()
        .map_or(ArchiveConfig::default().retention, Duration::from_millis);
    let of_node = |node| {
        reports.get(node).and_then(|report| report.archive_retention_ms).map_or(last, Duration::from_millis)
    };
    controller.nodes().keys().map(of_node).max().unwrap_or(last)
}

/// The number of the earliest point that has the last archived state of all these shards.
fn last_point_of(newest: &Point, shards: impl Iterator<Item = ShardId>) -> Option<u64> {
    shards.filter_map(|shard| Some(newest.shards.get(&shard)?.point)).max()
}

impl Archiver {
    /// The cluster's retention at the last sweep, or this node's if that is longer.
    pub(super) fn retention(&self) -> Duration {
        Duration::from_millis(self.setting(&RETENTION).unwrap_or(0)).max(self.core.config.archive.retention)
    }

    /// Queries the nodes, and records the cluster's retention.
    pub(super) async fn agree_on_retention(&self) -> Result<Duration, Error> {
        let (core, request) = (&self.core, GetReport { shards: Some(BTreeSet::new()) });
        let (reports, _) = core.gather_all(&**core, core.peers.timeout, request).await.partial();
        let retention = core.read_controller(|controller| of_cluster(controller, &reports))?;
        self.update(&RETENTION, |ms: &mut u64| *ms = retention.as_millis() as u64).await?;
        Ok(retention)
    }

    /// Call this before `point` is written. Until then, no point from the last complete one on expires.
    pub(super) async fn hold_before_recovery(&self, previous: &Point, point: &Point) -> Result<(), Error> {
        let era = |point: &Point, shard| point.shards.get(&shard).map(|backup| backup.last.term.era());
        let forced = point.shards.keys().copied().filter(|shard| era(previous, *shard) < era(point, *shard));
        let Some(number) = last_point_of(previous, forced) else { return Ok(()) };
        tracing::warn!(point = number, "keeping the last restore point from before a forced recovery");
        Ok(self.update(&HELD, |held: &mut BTreeSet<u64>| held.extend([number])).await?)
    }

    pub async fn release_point(&self, point: u64) -> Result<(), Error> {
        self.core.freshen().await?;
        if !self.core.read_controller(held_points)?.contains(&point) {
            return Err(Error::NoPoint(format!(
                "restore point {point} is not held; `flotilla archive status` shows the held points"
            )));
        }
        self.core.spread(self.call(ReleasePoint { point }).await?).await;
        Ok(())
    }
}

/// What a forced recovery keeps of a partition.
#[derive(Clone, Copy)]
pub(crate) struct Kept {
    pub end_offset: Offset,
    /// The number of lost offsets before the end.
    pub gaps: u64,
}

/// The shards that a recovery forces. Only partitions have a value.
pub(crate) type Forced = BTreeMap<ShardId, Option<Kept>>;

/// What the archive has of the shards that a recovery forces, and how to get it back. `known` has all surviving shards.
pub(crate) async fn recovery_notes(core: &Core, forced: &Forced, known: &BTreeSet<ShardId>) -> Vec<String> {
    let Some(objects) = core.objects.as_ref().filter(|_| !forced.is_empty()) else { return Vec::new() };
    let held = async {
        let recorded = core.read_controller(state::progress).unwrap_or_default().number();
        let mut numbers = point::numbers(objects, recorded.checked_sub(1)).await?;
        let is_outdated = recorded > 0 && numbers.first() != Some(&recorded);
        numbers.reverse();
        let newest = Point::load_first(objects, numbers).await?;
        let number = newest.and_then(|newest| last_point_of(&newest, forced.keys().copied()));
        Ok(Point::load_first(objects, Vec::from_iter(number)).await?.map(|point| (point, is_outdated)))
    };
    let late = |_| Err(Error::Failed(format!("no response within {PLAN_TIMEOUT:?}")));
    match tokio::time::timeout(PLAN_TIMEOUT, held).await.unwrap_or_else(late) {
        Ok(Some((point, is_outdated))) => describe(&point, forced, known)
            .into_iter()
            .chain(is_outdated.then(|| OUTDATED.to_owned()))
            .collect(),
        Ok(None) => vec![format!("{} has no restore point with these shards.", objects.url())],
        Err(error) => vec![format!(
            "The archive may have the lost records, but cannot be read ({error}). Its last restore point is kept, and \
             `flotilla archive status` shows it after the recovery."
        )],
    }
}

fn describe(point: &Point, forced: &Forced, known: &BTreeSet<ShardId>) -> Vec<String> {
    let (number, time) = (point.number, rfc3339(point.time));
    let has_lost_metadata = forced.contains_key(&ShardId::CONTROLLER);
    // `None` if the point does not record the offsets.
    let lost_offsets = |shard: &ShardId| {
        let (kept_to, gaps) = match forced.get(shard).copied().flatten() {
            Some(kept) => (kept.end_offset, kept.gaps),
            None if has_lost_metadata && !known.contains(shard) => (Offset(0), 0),
            None => return Some(0),
        };
        let (start, end) =
            point.shards.get(shard).map_or(Some((kept_to, kept_to)), |backup| backup.offsets)?;
        Some(end.get().saturating_sub(start.max(kept_to).get()) + gaps)
    };
    let topics = point.archived_topics().filter_map(|topic| {
        let amount = match topic.partitions.iter().map(lost_offsets).sum::<Option<u64>>() {
            Some(0) => return None,
            Some(count) => format!("has {}", flotilla_types::plural::counted(count, "offset")),
            None => "may have records".to_owned(),
        };
        let (name, copy) = (topic.name.as_str(), format!("{}-archived", topic.name));
        let mut options = vec![("--at", Some(time.as_str())), ("--as", Some(copy.as_str()))];
        options.extend((!point.partial.is_empty()).then_some(("--accept-data-loss", None)));
        let command = shell::command("topic restore", &[name], &options);
        Some(format!("It {amount} of topic {name} that no survivor has. After the recovery, run: {command}"))
    });
    let first = format!(
        "Restore point {number} of {time} is kept until you run `flotilla archive release {number}`."
    );
    [first].into_iter().chain(topics.take(NOTED_TOPICS_MAX)).collect()
}
