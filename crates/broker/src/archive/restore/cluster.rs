//! Restores a whole cluster into the store of its first node, which has never run.

use super::later::{self, restrictions_after};
use super::losses::salvage;
use super::replica::{Target, Written, stored_state};
use super::selection::{Search, find_cluster, with_remedies};
use super::{Coordinators, RETRY_TIME, SHARDS_AT_ONCE, restored_term};
use crate::archive::point::Point;
use crate::archive::replay::{Archive, Source, write};
use crate::archive::restrictions::{self, Restriction};
use crate::archive::state::{self, ClusterRestore, Failover, Predecessor};
use crate::archive::verify::Depth;
use crate::archive::{Error, PointSummary, VERIFY_BYTES, setting};
use crate::core::objects::{Budget, Objects};
use crate::core::pool::Pool;
use crate::recovery::amend::Amendment;
use crate::recovery::contents::Ends;
use crate::routes::RESTORED_BELOW;
use crate::telemetry::metrics::Metrics;
use flotilla_machine::Shard as State;
use flotilla_machine::controller::{Controller, NodeSpec, RestoredCluster};
use flotilla_raft::seed::Seed;
use flotilla_store::{Bucket, Store};
use flotilla_types::{
    ClusterId, FeatureLevel, Offset, PartitionId, ShardId, TimestampMs, TopicId, TopicName,
};
use futures::future::{try_join, try_join_all};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The most topics whose replication factor is recorded individually. The others get the highest.
const FACTORS_MAX: usize = 2_000;

/// What to restore.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoreCluster {
    /// May be omitted if the bucket has the archive of one cluster.
    pub cluster: Option<ClusterId>,
    /// Selects the last point at or before this time.
    pub at: Option<TimestampMs>,
    /// Also selects a partial point, and skips what is lost with missing or corrupt objects.
    pub accept_data_loss: bool,
    /// Searches for lost objects before anything is written. `accept_data_loss` implies that.
    pub find_losses: bool,
    /// Reads the chunks that an earlier restore has copied, and replaces the corrupt ones.
    pub verify_copies: bool,
    /// Lets the cluster become writable as soon as it has its replicas.
    pub failover: Option<Failover>,
}

/// A selected restore point. Nothing has been written.
#[derive(Debug)]
pub struct ClusterPlan {
    /// The cluster that wrote the point.
    pub source: ClusterId,
    pub point: PointSummary,
    /// The feature level that the new store needs.
    pub level: FeatureLevel,
    /// The topics that were not archived. They are restored empty.
    pub empty_topics: Vec<TopicName>,
    /// The cluster from which `source` was restored, for example in a rehearsal.
    pub origin: Option<ClusterId>,
    /// The shards that are outdated or absent, and the offsets of lost chunks.
    pub losses: Vec<String>,
    /// The access that was withdrawn after the point, and stays withdrawn.
    pub restrictions: Vec<Restriction>,
    /// The errors of the later objects that may have further restrictions.
    pub unreadable: Vec<String>,
    /// The number of a later point that was skipped because it is partial.
    pub skipped_partial: Option<u64>,
    /// The source's `archive.interval`, if the point records it.
    pub interval: Option<Duration>,
    objects: Objects,
    stored: Point,
    request: RestoreCluster,
}

/// How far a restore is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreProgress {
    /// The partitions that are written.
    pub partitions: u32,
    /// The bytes of their entries and local chunks that were downloaded.
    pub local_bytes: u64,
    /// The bytes of their remote chunks that were copied.
    pub remote_bytes: u64,
    /// The transactions that were open in them, and that their coordinators had committed.
    pub committed: u32,
    /// The other open transactions.
    pub aborted: u32,
    /// The lost chunks, including those that the plan has not found.
    pub losses: Vec<String>,
    /// The keys of the remote chunks that only an earlier restore needs.
    obsolete: Vec<String>,
}

impl RestoreProgress {
    /// Call this once the store of `cluster` cannot return to an earlier restore.
    pub async fn delete_obsolete(&self, bucket: Arc<dyn Bucket>, cluster: ClusterId) -> Result<(), Error> {
        Ok(Objects::new(bucket, cluster).delete(&self.obsolete).await?)
    }
}

/// The new cluster.
pub struct Destination<'a> {
    /// Empty, or only written by restores of the same source. Its identity has the new cluster's id.
    pub store: &'a dyn Store,
    /// The first node.
    pub node: NodeSpec,
    /// The bucket of the new cluster's `archive.url`. Required if the point has remote chunks.
    pub bucket: Option<Arc<dyn Bucket>>,
    /// The limit on the downloaded bytes in memory.
    pub memory_bytes: u64,
    /// Blocking work on the calling task, for simulations.
    pub work_in_place: bool,
}

/// Selects the restore point. Needs only read access.
#[crate::boxed]
pub async fn plan(bucket: Arc<dyn Bucket>, request: RestoreCluster) -> Result<ClusterPlan, Error> {
    let RestoreCluster { cluster, at, accept_data_loss: accepts_loss, find_losses, .. } = request;
    let (objects, numbers) = find_cluster(&bucket, cluster).await?;
    let (pool, budget) = (Pool::in_place(Metrics::default()), Budget::new(VERIFY_BYTES));
    let archive = Archive { objects: &objects, pool: &pool, budget: &budget };
    let mut search = Search::new(archive, numbers.clone(), at, accepts_loss).await?;
    let newest = search.next(&|_| Ok(())).await?;
    let skipped = search.skipped.first().map_or(String::new(), |why| format!("; {why}"));
    let newest = newest.ok_or_else(|| no_point(&objects, at, &skipped))?;
    let (skipped_partial, mut stored) = if newest.partial.is_empty() || accepts_loss {
        (None, newest)
    } else {
        let accept = |point: &Point| if point.partial.is_empty() { Ok(()) } else { Err(point.last_complete) };
        let hint = "; pass --accept-data-loss to restore a partial one";
        (Some(newest.number), search.next(&accept).await?.ok_or_else(|| no_point(&objects, at, hint))?)
    };
    let mut losses = search.skipped;
    losses.extend(stored.partial.keys().filter_map(|shard| stored.problem(*shard)));
    if accepts_loss || find_losses {
        check_controller(archive.at(&stored)).await?;
        let shards: Vec<ShardId> =
            stored.shards.keys().copied().filter(|shard| *shard != ShardId::CONTROLLER).collect();
        losses.extend(salvage(archive, &mut stored, &shards, Depth::Indexes).await?);
    }
    let newer: Vec<u64> = numbers.into_iter().filter(|number| *number > stored.number).collect();
    let (restrictions, unreadable) = restrictions_after(archive.at(&stored), newer).await?;
    Ok(ClusterPlan {
        source: objects.cluster(),
        origin: stored.origin,
        point: stored.summary(),
        level: stored.level,
        empty_topics: stored
            .topics
            .iter()
            .filter(|topic| !topic.is_archived)
            .map(|topic| topic.name.clone())
            .collect(),
        losses,
        restrictions,
        unreadable,
        skipped_partial,
        interval: stored.interval_ms.map(Duration::from_millis),
        objects: objects.retrying_for(RETRY_TIME),
        stored,
        request,
    })
}

async fn check_controller(source: Source<'_>) -> Result<(), Error> {
    let Err(error) = source.replay(ShardId::CONTROLLER).await else { return Ok(()) };
    Err(with_remedies(source.archive.objects, source.point.number, error).await)
}

fn no_point(objects: &Objects, at: Option<TimestampMs>, hint: &str) -> Error {
    let until =
        at.map_or(String::new(), |at| format!(" at or before {}", flotilla_types::format::rfc3339(at)));
    Error::NoPoint(format!(
        "{}/{} has no complete restore point{until}{hint}",
        objects.url(),
        objects.cluster()
    ))
}

/// Whether a node has run on a restored store. Its first action is an election, which appends to the controller's log.
pub fn has_started(store: &dyn Store) -> Result<bool, Error> {
    Ok(store.shard_marks(ShardId::CONTROLLER)?.last.is_some())
}

impl ClusterPlan {
    /// The bytes that were read from the source so far, which also shows progress within a partition.
    pub fn downloaded_bytes(&self) -> u64 {
        self.objects.downloaded_bytes()
    }

    /// Fails if the plan has losses that the request does not accept.
    pub fn check_losses(&self) -> Result<(), Error> {
        if self.request.accept_data_loss || self.losses.is_empty() {
            return Ok(());
        }
        Err(Error::Refused(format!(
            "restore point {} has missing or corrupt objects; pass --accept-data-loss to restore the rest, or --at to select \
             an earlier point",
            self.point.number
        )))
    }

    /// Call this before a complete restore is updated. Fails if the update cannot succeed, or would lose a later point.
    #[crate::boxed]
    pub async fn check_update(&self, store: &dyn Store) -> Result<(), Error> {
        let controller = stored_state(store, ShardId::CONTROLLER)?;
        let Some(ClusterRestore { point, .. }) = controller.controller().and_then(state::cluster_restore)
        else {
            return Ok(());
        };
        let (pool, budget) = (Pool::in_place(Metrics::default()), Budget::new(VERIFY_BYTES));
        let result = if point > self.point.number && self.request.at.is_none() {
            Err(Error::Refused(format!(
                "only --at replaces a later restore point with point {}",
                self.point.number
            )))
        } else {
            check_controller(
                Archive { objects: &self.objects, pool: &pool, budget: &budget }.at(&self.stored),
            )
            .await
        };
        result.map_err(|error| {
            Error::Refused(format!(
                "{error}; the directory still has point {point}, and a node can start on it"
            ))
        })
    }

    /// Writes all shards. After an error, the store must be rolled back, or another restore must continue.
    #[crate::boxed]
    pub async fn restore<'a>(
        &'a self,
        destination: Destination<'a>,
        on_progress: &'a (dyn Fn(&RestoreProgress) + Send + Sync),
    ) -> Result<RestoreProgress, Error> {
        self.check_losses()?;
        match self.write(destination, on_progress).await {
            Err(error) => Err(with_remedies(&self.objects, self.stored.number, error).await),
            result => result,
        }
    }

    async fn write(
        &self,
        destination: Destination<'_>,
        on_progress: &(dyn Fn(&RestoreProgress) + Send + Sync),
    ) -> Result<RestoreProgress, Error> {
        let Destination { store, node, bucket, memory_bytes, work_in_place } = destination;
        let cluster = store.identity().cluster;
        if cluster == self.source {
            return Err(Error::Refused(format!(
                "the restored cluster needs another id than its source, {cluster}"
            )));
        }
        store.level().raise(self.level).map_err(|error| Error::Failed(error.to_string()))?;
        let pool = if work_in_place {
            Pool::in_place(Metrics::default())
        } else {
            Pool::threads(SHARDS_AT_ONCE, 0, Metrics::default())
        };
        let objects = bucket.map(|bucket| Objects::new(bucket, cluster).retrying_for(RETRY_TIME));
        let budget = Budget::new(memory_bytes);
        let source = Archive { objects: &self.objects, pool: &pool, budget: &budget }.at(&self.stored);
        let obsolete = parking_lot::Mutex::default();
        let target = Target {
            obsolete: &obsolete,
            store,
            objects: objects.as_ref(),
            accepts_loss: self.request.accept_data_loss,
            verifies: self.request.verify_copies,
        };
        let first = Seed { shard: ShardId::CONTROLLER, node: node.id, term: restored_term(&self.stored) };
        for shard in store.shards()? {
            let is_needed =
                self.stored.shards.contains_key(&shard) || self.stored.damaged.contains_key(&shard);
            if !is_needed {
                target.remove(shard).await?;
            }
        }
        let (controller, coordinators) =
            try_join(later::controller(source), write_coordinators(source, target, first)).await?;
        let (progress, ends) = write_partitions(source, target, first, &coordinators, on_progress).await?;
        for (&shard, state) in &coordinators.states {
            let markers = coordinators.markers(shard, state);
            let amendment =
                Amendment { markers, ends: ends.clone(), forget_ids: true, ..Amendment::default() };
            target.finish(Seed { shard, ..first }, state.clone(), &amendment).await?;
        }
        target.remove(ShardId::CONTROLLER).await?;
        let has_losses = !self.losses.is_empty() || !progress.losses.is_empty();
        let failover =
            self.request.failover.map(|asked| if has_losses { Failover::Unplanned } else { asked });
        self.write_controller(controller, store, (first, node), failover).await?;
        Ok(RestoreProgress { obsolete: obsolete.into_inner(), ..progress })
    }

    async fn write_controller(
        &self,
        mut state: State,
        store: &dyn Store,
        (seed, node): (Seed, NodeSpec),
        failover: Option<Failover>,
    ) -> Result<(), Error> {
        let (identity, applied) = (store.identity(), state.applied().unwrap_or_default());
        let controller = state.controller().expect("shard 0 is the controller");
        let of_source = controller.settings().keys().filter(|name| name.starts_with(state::PREFIX));
        let mut settings: BTreeMap<_, _> = of_source.map(|name| (name.clone(), None)).collect();
        settings.insert(
            state::CLUSTER_RESTORE.name.to_owned(),
            Some(setting::encode(&self.record(controller, failover))),
        );
        settings.insert(state::ORIGIN.name.to_owned(), Some(setting::encode(&self.source)));
        settings.insert(RESTORED_BELOW.to_owned(), Some(applied.index.next().to_string()));
        if failover.is_some() {
            let mut predecessors = state::predecessors(controller);
            Predecessor { cluster: self.source, topics_below: TopicId(applied.index.next().get()) }
                .add_to(&mut predecessors);
            settings.insert(state::PREDECESSORS.name.to_owned(), Some(setting::encode(&predecessors)));
        }
        let cluster = RestoredCluster { id: identity.cluster, node, store: identity.store, settings };
        restrictions::apply(&mut state, &self.restrictions)?;
        state.restore_controller(seed.term, &cluster).map_err(|broken| Error::Refused(broken.to_string()))?;
        write(store, seed.vote()).await?;
        write(store, seed.snapshot(&state).expect("the restore has extended the chain")).await
    }

    /// The source may itself be a restored cluster that has not reached its replication factors.
    fn record(&self, controller: &Controller, failover: Option<Failover>) -> ClusterRestore {
        let pending = super::finish::wanted_factors(controller);
        let factors: Vec<(u64, u32)> = (controller.topics().values())
            .map(|topic| {
                let current =
                    topic.partitions.iter().map(|placed| placed.replicas.len() as u32).max().unwrap_or(1);
                (topic.id.get(), current.max(pending.get(&topic.id).copied().unwrap_or(1)))
            })
            .collect();
        let highest = factors.iter().map(|(_, factor)| *factor).max().unwrap_or(1);
        ClusterRestore {
            source: self.source,
            point: self.stored.number,
            time: self.stored.time,
            failover,
            replication_factor: highest,
            replication_factors: factors
                .into_iter()
                .filter(|(_, factor)| *factor < highest)
                .take(FACTORS_MAX)
                .collect(),
        }
    }
}

async fn write_coordinators(
    source: Source<'_>,
    target: Target<'_>,
    first: Seed,
) -> Result<Coordinators, Error> {
    let mut states = BTreeMap::new();
    for step in source.point.coordinators.chunks(SHARDS_AT_ONCE) {
        let mut writes = Vec::new();
        for &shard in step {
            writes.push(target.write(source, shard, Seed { shard, ..first }));
        }
        let written = step.iter().zip(try_join_all(writes).await?);
        states.extend(written.filter_map(|(shard, written)| Some((*shard, written?.state))));
    }
    Ok(Coordinators { states, count: source.point.coordinators.len() as u32 })
}

/// Also returns the ends of the partitions that are older than the coordinators, whose offsets must move back.
async fn write_partitions(
    source: Source<'_>,
    target: Target<'_>,
    first: Seed,
    coordinators: &Coordinators,
    on_progress: &(dyn Fn(&RestoreProgress) + Send + Sync),
) -> Result<(RestoreProgress, Ends), Error> {
    let (mut progress, mut ends) = (RestoreProgress::default(), Ends::new());
    let mut partitions = Vec::new();
    for topic in &source.point.topics {
        partitions.extend(
            (0..).map(PartitionId).zip(&topic.partitions).map(|(number, shard)| (topic, number, *shard)),
        );
    }
    for step in partitions.chunks(SHARDS_AT_ONCE) {
        let mut writes = Vec::new();
        for &(_, _, shard) in step {
            writes.push(target.write(source, shard, Seed { shard, ..first }));
        }
        for (&(topic, number, shard), written) in step.iter().zip(try_join_all(writes).await?) {
            let partition = written.as_ref().and_then(|written| written.state.partition());
            if !topic.is_archived || source.point.partial.contains_key(&shard) {
                let end = partition.map_or(Offset(0), flotilla_machine::partitions::Partition::next_offset);
                ends.entry(topic.id).or_default().insert(number, end);
            }
            progress.partitions += u32::from(topic.is_archived);
            let Some(Written { state, local_bytes, remote_bytes, lost }) = written else { continue };
            let markers = coordinators.markers(shard, &state);
            let committed = markers.iter().filter(|marker| marker.commit).count() as u32;
            let (lost_ranges, losses): (_, Vec<String>) = lost.into_iter().unzip();
            progress.local_bytes += local_bytes;
            progress.remote_bytes += remote_bytes;
            progress.committed += committed;
            progress.aborted += markers.len() as u32 - committed;
            progress.losses.extend(losses);
            let amendment = Amendment { markers, lost_ranges, ..Amendment::default() };
            target.finish(Seed { shard, ..first }, state, &amendment).await?;
        }
        on_progress(&progress);
    }
    Ok((progress, ends))
}
