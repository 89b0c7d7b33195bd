//! Checks that the bucket at a node's URL is the cluster's archive, before the node uploads, releases or deletes anything.
//!
//! The bucket must have what the controller recorded last, and no later restore point that the controller has not announced.
//!
//! A URL does not identify a bucket: a mount can be missing, and a copy has the same names and any marker object. The last
//! pack does identify it, because pack names are random and change in every round.
//!
//! - The rule about later points stops one of two clusters that share a history. Neither can know which is the original, so
//!   one that loses the archive while it runs stops the other's deletions.
//! - A second node must find what a node has written. If none responds, backups continue, but no local record is released.
//! - An emptied bucket looks like a missing mount, so only an operator can adopt it.

use super::piece::PackId;
use super::point::{self, Point};
use super::state::{self, ANNOUNCED, Progress};
use super::{Archiver, Error};
use crate::core::objects::{Objects, chunk_key};
use crate::forward::{Wire, declare_request};
use flotilla_types::{ChunkId, NodeId, ShardId};
use futures::future::try_join_all;
use std::time::Duration;

const ANNOUNCED_MAX: usize = 8;
/// The object that a cluster writes when a copy of it has taken over the archive. No cluster deletes while it exists.
pub(super) const CONFLICT: &str = "conflict";
/// How often a node with the wrong bucket checks it again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

declare_request! {
    /// Returns whether the node's bucket has all these objects.
    struct FindObjects { pack: Option<PackId>, chunks: Vec<(ShardId, ChunkId)> }
    wire: Wire::new("FindObjects", "FoundObjects"),
    handle: |request, archiver: &Archiver| -> bool {
        let mut keys = Vec::from_iter(request.pack.map(PackId::key));
        keys.extend(request.chunks.iter().map(|(shard, id)| chunk_key(*shard, *id)));
        Ok(!exist(archiver.objects()?, &keys).await?.contains(&false))
    }
}

/// Whether a second node must confirm that it finds some objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Witness {
    /// For a bucket that is adopted, and for objects that become the only copy.
    Required,
    /// For a backup, which the last surviving node needs most.
    IfAnyResponds,
}

/// Whether each of the objects exists.
pub(super) async fn exist(objects: &Objects, keys: &[String]) -> Result<Vec<bool>, Error> {
    let mut requests = Vec::new();
    for key in keys {
        requests.push(objects.exists(key));
    }
    Ok(try_join_all(requests).await?)
}

/// Either the anchor or the last point is enough, so that one lost object does not stop the archive.
async fn has_recorded(objects: &Objects, progress: &Progress) -> Result<bool, Error> {
    if let Some(anchor) = progress.anchor
        && objects.exists(&anchor.key()).await?
    {
        return Ok(true);
    }
    let Some(last) = progress.last.as_ref().filter(|last| last.number > progress.adopted_after) else {
        return Ok(progress.anchor.is_none());
    };
    Ok(Point::load_first(objects, vec![last.number]).await?.is_some_and(|point| point.time == last.time))
}

impl Archiver {
    /// This node's bucket, after it has proved to be the cluster's archive.
    #[crate::boxed]
    pub(super) async fn confirmed_objects(&self) -> Result<&Objects, Error> {
        let objects = self.cluster_objects()?;
        let result = self.check_identity(objects).await;
        if matches!(result, Ok(()) | Err(Error::OtherBucket { .. } | Error::OtherCluster { .. })) {
            self.set_problem(ShardId::CONTROLLER, result.as_ref().err().map(Error::to_string));
        }
        result.map(|()| objects)
    }

    async fn check_identity(&self, objects: &Objects) -> Result<(), Error> {
        let (now, progress) = (self.core.clock.monotonic(), self.core.read_controller(state::progress)?);
        let has_recorded = has_recorded(objects, &progress).await?;
        // A listing costs as much as twelve reads.
        let checked_at = *self.history_checked_at.lock();
        if has_recorded && checked_at.is_some_and(|at| now.since(at) < self.core.config.archive.interval) {
            return Ok(());
        }
        if !self.has_later_point(objects, progress.number()).await? && !has_recorded {
            return Err(Error::OtherBucket { url: objects.url().to_owned() });
        }
        *self.history_checked_at.lock() = Some(now);
        Ok(())
    }

    /// Fails if the newest point after `number` is another cluster's.
    pub(super) async fn has_later_point(&self, objects: &Objects, number: u64) -> Result<bool, Error> {
        let mut later = point::numbers(objects, Some(number)).await?;
        later.reverse();
        let Some(newest) = Point::load_first(objects, later).await? else { return Ok(false) };
        self.check_writer(objects, &newest).await.map(|()| true)
    }

    pub(super) async fn check_writer(&self, objects: &Objects, point: &Point) -> Result<(), Error> {
        if !self.is_own(point)? {
            self.core.freshen().await?;
        }
        if self.is_own(point)? {
            return Ok(());
        }
        *self.history_checked_at.lock() = None;
        Err(Error::OtherCluster { url: objects.url().to_owned() })
    }

    fn is_own(&self, point: &Point) -> Result<bool, Error> {
        let announced: Vec<u64> = self.setting(&ANNOUNCED)?;
        // A forced recovery of the controller can lose the announcements.
        let applied = self.core.shard(ShardId::CONTROLLER).and_then(|shard| shard.progress().applied);
        let precedes_recovery = (point.shards.get(&ShardId::CONTROLLER).zip(applied))
            .is_some_and(|(backup, applied)| backup.last.term.era() < applied.term.era());
        let is_recorded = point.number <= self.core.read_controller(state::progress)?.number();
        Ok(is_recorded || precedes_recovery || point.id.is_none_or(|id| announced.contains(&id)))
    }

    /// Records that the point is this cluster's, in case its writer fails before it records the result.
    pub(super) async fn announce(&self, point: &Point) -> Result<(), Error> {
        let add = |ids: &mut Vec<u64>| {
            ids.extend(point.id);
            ids.drain(..ids.len().saturating_sub(ANNOUNCED_MAX));
        };
        Ok(self.update(&ANNOUNCED, add).await?)
    }

    /// Succeeds if another node finds the objects, which proves that they outlast this node's machine.
    pub(super) async fn check_shared(&self, request: FindObjects, witness: Witness) -> Result<(), Error> {
        let (core, own) = (&self.core, self.core.info.id);
        let mut others: Vec<NodeId> =
            core.routes().nodes.keys().copied().filter(|node| *node != own).collect();
        let mut is_needed = witness == Witness::Required && !others.is_empty();
        others.sort_by_key(|node| !self.is_responsive(*node));
        for node in others {
            let (found, _) = core.gather(self, core.peers.timeout, [(node, request.clone())]).await.partial();
            if found.get(&node) == Some(&true) {
                return Ok(());
            }
            is_needed |= !found.is_empty();
        }
        if !is_needed {
            return Ok(());
        }
        Err(Error::Failed(format!(
            "no other node can read what node {own} has written to {}; the nodes must share that location",
            self.objects()?.url()
        )))
    }

    /// Clears the node's problem even if no round requests an upload.
    pub(super) async fn run_identity_checks(&self) {
        loop {
            tokio::time::sleep(RECHECK_INTERVAL).await;
            if self.core.notices.archive_problems.lock().contains_key(&ShardId::CONTROLLER) {
                self.confirmed_objects().await.ok();
            }
        }
    }
}
