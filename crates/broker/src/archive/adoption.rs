//! Makes the bucket of the controller's leader the cluster's archive: the first one, a new URL, or on an operator's request.

use super::damage::Verification;
use super::identity::{CONFLICT, FindObjects, Witness};
use super::piece::PackId;
use super::state::{self, Progress};
use super::{Archiver, Error, point, setting};
use crate::core::control::reports::GetReport;
use crate::core::control::{self, ControllerLeader, ShardLeader};
use crate::core::objects::{Objects, chunk_key};
use crate::forward::{Component, Retry, Wire, declare_request};
use flotilla_store::PutMode;
use flotilla_types::{ChunkId, LogIndex, ShardId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

/// Adopts the bucket whatever it has lost, and whichever cluster has written to it last. Without a bucket, it confirms
/// that the archive was removed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AdoptArchive;

declare_request! {
    type AdoptArchive;
    wire: Wire::new("AdoptArchive", "AdoptedArchive"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |_, archiver: &Archiver| -> LogIndex {
        if archiver.core.objects.is_none() {
            archiver.update(&state::PROGRESS, |progress| progress.is_removal_confirmed = true).await?;
            return Ok(archiver.core.version());
        }
        archiver.record_url(true).await?;
        archiver.cluster_objects()?.delete(&[CONFLICT.to_owned()]).await.map_err(Error::from)?;
        archiver.point_requested.notify_one();
        Ok(archiver.core.version())
    }
}

declare_request! {
    /// Returns the first chunk that is only in the archive, and that the leader's bucket lacks.
    struct FindAbsentChunk { shard: ShardId }
    wire: Wire::new("FindAbsentChunk", "AbsentChunk"),
    leader: ShardLeader = |request| ShardLeader(request.shard),
    retry: |_| Retry::Safe,
    handle: |request, archiver: &Archiver| -> Option<ChunkId> { Ok(archiver.find_absent(request.shard).await?) }
}

impl Archiver {
    pub async fn adopt(&self) -> Result<(), Error> {
        if self.core.read_controller(state::url)?.is_none() {
            self.objects()?;
        }
        Ok(self.call(AdoptArchive).await.map(drop)?)
    }

    /// Records this node's URL as the cluster's. Another URL is replaced only when all members have the new one.
    pub(super) async fn record_url(&self, is_forced: bool) -> Result<(), Error> {
        let (core, objects) = (&self.core, self.objects()?);
        let own = objects.url();
        core.confirmed_controller().await?;
        match core.read_controller(state::url)? {
            Some(recorded) if recorded != own => {
                let request = GetReport { shards: Some(BTreeSet::new()) };
                let reports = core.gather_all(&**core, core.peers.timeout, request).await.complete()?;
                if reports.iter().any(|report| report.archive_url.as_deref() != Some(own)) {
                    return Ok(());
                }
                if !is_forced {
                    self.check_copy(objects, &recorded).await?;
                }
            }
            Some(_) if !is_forced => return Ok(()),
            // After the loss of all disks, `--init` can create an empty cluster with the same id. Its sweeps would delete
            // the backup.
            None if !point::numbers(objects, None).await?.is_empty() => {
                return Err(Error::Refused(format!(
                    "{own} has restore points of an earlier cluster with the id {}; restore them with \
                     `flotilla-server restore`, or set another archive.url",
                    objects.cluster()
                )));
            }
            _ => {}
        }
        self.record_bucket(objects).await
    }

    async fn record_bucket(&self, objects: &Objects) -> Result<(), Error> {
        let core = &self.core;
        let adopted_after = self.newest_number(objects).await?.max(self.writing.load(Ordering::SeqCst));
        let anchor = PackId { point: adopted_after, id: core.random.bits() };
        objects.put(&anchor.key(), vec!["\n".into()], PutMode::Overwrite).await?;
        if let Err(error) =
            self.check_shared(FindObjects { pack: Some(anchor), chunks: Vec::new() }, Witness::Required).await
        {
            objects.delete(&[anchor.key()]).await.ok();
            return Err(error);
        }
        self.agree_on_retention().await?;
        self.update(&state::VERIFICATION, Verification::restart).await?;
        let (since, anchor) = (core.clock.wall(), Some(anchor));
        let restart = |progress: &mut Progress| {
            *progress =
                Progress { since, last: progress.last.take(), anchor, adopted_after, ..Progress::default() };
        };
        self.update(&state::PROGRESS, restart).await?;
        setting::set(core, state::URL, Some(objects.url().to_owned())).await?;
        tracing::info!(url = objects.url(), "the cluster archives to this URL from now on");
        // The other nodes refuse to upload until they have the settings.
        core.spread(core.version()).await;
        Ok(())
    }

    /// A new URL must have every record that the nodes cannot upload again.
    async fn check_copy(&self, objects: &Objects, old_url: &str) -> Result<(), Error> {
        self.has_later_point(objects, self.core.read_controller(state::progress)?.number()).await?;
        let routes = self.core.routes();
        let shards: Vec<ShardId> = routes.partitions().map(|(_, _, placed)| placed.shard).collect();
        for shard in shards {
            if let Some(id) = self.call(FindAbsentChunk { shard }).await? {
                return Err(Error::Refused(format!(
                    "{} lacks {}/{}, the only copy of records of {}; copy the objects from {old_url} again, or run \
                     `flotilla archive adopt` if they are lost",
                    objects.url(),
                    objects.cluster(),
                    chunk_key(shard, id),
                    routes.log_name(shard)
                )));
            }
        }
        Ok(())
    }

    async fn find_absent(&self, id: ShardId) -> Result<Option<ChunkId>, Error> {
        let shard =
            self.core.led(id).ok_or_else(|| control::Error::shard_unavailable(id, "leadership moved"))?;
        let released: Vec<ChunkId> = shard.read(|state| {
            let Some(partition) = state.partition() else { return Vec::new() };
            partition
                .chunks()
                .remote()
                .filter(|chunk| partition.is_released(chunk))
                .map(|chunk| chunk.id)
                .collect()
        });
        if released.is_empty() {
            return Ok(None);
        }
        let stored = self.objects()?.list_chunks(id).await?;
        Ok(released.into_iter().find(|chunk| !stored.contains(chunk)))
    }
}
