//! Restores a whole cluster into the empty store of its first node. The node does not run meanwhile.

use super::{
    Coordinators, SHARDS_AT_ONCE, Target, finish_shard, restored_term, select, with_alternative, write_shard,
};
use crate::archive::point::Point;
use crate::archive::replay::{Source, write};
use crate::archive::state::{self, ClusterRestore};
use crate::archive::{Error, PointSummary};
use crate::core::objects::Objects;
use crate::core::pool::Pool;
use crate::recovery::amend::Amendment;
use crate::recovery::contents::Ends;
use crate::routes::RESTORED_BELOW;
use crate::telemetry::metrics::Metrics;
use flotilla_machine::Shard as State;
use flotilla_machine::controller::{Controller, NodeSpec, RestoredCluster};
use flotilla_raft::seed::Seed;
use flotilla_store::{Bucket, Store};
use flotilla_types::{ClusterId, FeatureLevel, Offset, PartitionId, ShardId, TimestampMs, TopicName};
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The chunks that pass through memory at a time, if the bucket cannot copy them itself.
const COPIES_IN_MEMORY: usize = 4;
/// The most topics whose replication factor is recorded individually. The others get the highest.
const FACTORS_MAX: usize = 2_000;

/// What to restore.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoreCluster {
    /// May be omitted if the bucket has the archive of one cluster.
    pub cluster: Option<ClusterId>,
    /// Selects the last point at or before this time.
    pub at: Option<TimestampMs>,
    /// Also selects a partial point.
    pub accept_data_loss: bool,
}

/// A selected restore point. Nothing has been written.
#[derive(Debug)]
pub struct ClusterPlan {
    /// The cluster that wrote the point.
    pub source: ClusterId,
    /// The point.
    pub point: PointSummary,
    /// The feature level that the new store needs.
    pub level: FeatureLevel,
    /// The topics that were not archived. They are restored empty.
    pub empty_topics: Vec<TopicName>,
    /// The shards that are outdated or absent.
    pub losses: Vec<String>,
    /// The number of a later point that was skipped because it is partial.
    pub skipped_partial: Option<u64>,
    objects: Objects,
    stored: Point,
}

/// How far a restore is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestoreProgress {
    /// The partitions that are written.
    pub partitions: u32,
    /// The bytes of their entries and local chunks.
    pub local_bytes: u64,
    /// The bytes of their remote chunks.
    pub remote_bytes: u64,
    /// The transactions that were open in them, and that their coordinators had committed.
    pub committed: u32,
    /// The other open transactions.
    pub aborted: u32,
}

/// The new cluster.
pub struct Destination<'a> {
    /// Empty. Its identity has the new cluster's id.
    pub store: &'a dyn Store,
    /// The first node.
    pub node: NodeSpec,
    /// The bucket of the new cluster's `archive.url`. Required if the point has remote chunks.
    pub bucket: Option<Arc<dyn Bucket>>,
    /// Blocking work on the calling task, for simulations.
    pub work_in_place: bool,
}

/// Selects the restore point. Needs only read access.
#[crate::boxed]
pub async fn plan(bucket: Arc<dyn Bucket>, request: RestoreCluster) -> Result<ClusterPlan, Error> {
    let source = find_cluster(&*bucket, request.cluster).await?;
    let objects = Objects::new(bucket, source);
    let newest = select(&objects, request.at, |_| Ok(())).await?;
    let newest = newest.ok_or_else(|| no_point(&objects, request.at, ""))?;
    let (skipped_partial, stored) = if newest.partial.is_empty() || request.accept_data_loss {
        (None, newest)
    } else {
        let accept = |point: &Point| if point.partial.is_empty() { Ok(()) } else { Err(point.last_complete) };
        let complete = select(&objects, request.at, accept).await?;
        let hint = "; pass --accept-data-loss to restore a partial one";
        (Some(newest.number), complete.ok_or_else(|| no_point(&objects, request.at, hint))?)
    };
    Ok(ClusterPlan {
        source,
        point: stored.summary(),
        level: stored.level,
        empty_topics: stored
            .topics
            .iter()
            .filter(|topic| !topic.is_archived)
            .map(|topic| topic.name.clone())
            .collect(),
        losses: stored.partial.keys().filter_map(|shard| stored.problem(*shard)).collect(),
        skipped_partial,
        objects,
        stored,
    })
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

async fn find_cluster(bucket: &dyn Bucket, wanted: Option<ClusterId>) -> Result<ClusterId, Error> {
    let found: Vec<ClusterId> =
        bucket.list_directories().await?.iter().filter_map(|name| name.parse().ok().map(ClusterId)).collect();
    let (url, names) = (bucket.url(), found.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "));
    match (wanted, found.as_slice()) {
        (_, []) => Err(Error::NoPoint(format!("{url} has no archive; pass the archive.url of the cluster"))),
        (Some(wanted), _) if found.contains(&wanted) => Ok(wanted),
        (Some(wanted), _) => {
            Err(Error::NoPoint(format!("{url} has no archive of cluster {wanted}, only of {names}")))
        }
        (None, [only]) => Ok(*only),
        (None, _) => Err(Error::Refused(format!(
            "{url} has the archives of several clusters; pass --cluster with one of {names}"
        ))),
    }
}

impl ClusterPlan {
    /// Writes all shards. After an error, the store must be discarded.
    #[crate::boxed]
    pub async fn restore<'a>(
        &'a self,
        destination: Destination<'a>,
        on_progress: &'a (dyn Fn(RestoreProgress) + Send + Sync),
    ) -> Result<RestoreProgress, Error> {
        match self.write(destination, on_progress).await {
            Err(error) if error.is_loss() => {
                Err(with_alternative(&self.objects, self.stored.number, error).await)
            }
            result => result,
        }
    }

    async fn write(
        &self,
        destination: Destination<'_>,
        on_progress: &(dyn Fn(RestoreProgress) + Send + Sync),
    ) -> Result<RestoreProgress, Error> {
        let Destination { store, node, bucket, work_in_place } = destination;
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
        let (objects, copies) =
            (bucket.map(|bucket| Objects::new(bucket, cluster)), Semaphore::new(COPIES_IN_MEMORY));
        let source = Source { objects: &self.objects, point: &self.stored, pool: &pool };
        let target = Target { store, objects: objects.as_ref(), copies: &copies };
        let first = Seed { shard: ShardId::CONTROLLER, node: node.id, term: restored_term(&self.stored) };
        let absent = || Error::Refused("the restore point has no state of the controller".to_owned());
        let controller = source.replay(ShardId::CONTROLLER, None).await?.ok_or_else(absent)?.state;
        let coordinators = Coordinators::replay(source).await?;
        let (progress, ends) = write_partitions(source, target, first, &coordinators, on_progress).await?;
        for &shard in &self.stored.coordinators {
            let seed = Seed { shard, ..first };
            let Some(replayed) = write_shard(source, shard, target, seed).await? else { continue };
            let markers = coordinators.markers(shard, &replayed.state);
            let amendment =
                Amendment { markers, ends: ends.clone(), forget_ids: true, ..Amendment::default() };
            finish_shard(store, seed, replayed.state, &amendment).await?;
        }
        self.write_controller(controller, store, first, node).await?;
        Ok(progress)
    }

    async fn write_controller(
        &self,
        mut state: State,
        store: &dyn Store,
        seed: Seed,
        node: NodeSpec,
    ) -> Result<(), Error> {
        let (identity, applied) = (store.identity(), state.applied().unwrap_or_default());
        let controller = state.controller().expect("shard 0 is the controller");
        let of_source = controller.settings().keys().filter(|name| name.starts_with(state::PREFIX));
        let mut settings: BTreeMap<_, _> = of_source.map(|name| (name.clone(), None)).collect();
        settings.insert(state::CLUSTER_RESTORE.to_owned(), Some(state::encode(&self.record(controller))));
        settings.insert(RESTORED_BELOW.to_owned(), Some(applied.index.next().to_string()));
        let cluster = RestoredCluster { id: identity.cluster, node, store: identity.store, settings };
        state.restore_controller(seed.term, &cluster).map_err(|broken| Error::Refused(broken.to_string()))?;
        write(store, seed.vote()).await?;
        write(store, seed.snapshot(&state).expect("the restore has extended the chain")).await
    }

    /// The source may itself be a restored cluster that has not reached its replication factors.
    fn record(&self, controller: &Controller) -> ClusterRestore {
        let pending = state::restored_factors(controller);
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
            replication_factor: highest,
            replication_factors: factors
                .into_iter()
                .filter(|(_, factor)| *factor < highest)
                .take(FACTORS_MAX)
                .collect(),
        }
    }
}

/// Also returns the ends of the partitions that are older than the coordinators, whose offsets must move back.
async fn write_partitions(
    source: Source<'_>,
    target: Target<'_>,
    first: Seed,
    coordinators: &Coordinators,
    on_progress: &(dyn Fn(RestoreProgress) + Send + Sync),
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
            writes.push(write_shard(source, shard, target, Seed { shard, ..first }));
        }
        for (&(topic, number, shard), replayed) in step.iter().zip(try_join_all(writes).await?) {
            let partition = replayed.as_ref().and_then(|replayed| replayed.state.partition());
            if !topic.is_archived || source.point.partial.contains_key(&shard) {
                let end = partition.map_or(Offset(0), flotilla_machine::partitions::Partition::next_offset);
                ends.entry(topic.id).or_default().insert(number, end);
            }
            progress.partitions += u32::from(topic.is_archived);
            if let Some(partition) = partition {
                progress.local_bytes += partition.chunks().local_bytes();
                progress.remote_bytes += partition.chunks().remote_bytes();
            }
            let Some(replayed) = replayed else { continue };
            let markers = coordinators.markers(shard, &replayed.state);
            let committed = markers.iter().filter(|marker| marker.commit).count() as u32;
            progress.local_bytes += replayed.bytes;
            progress.committed += committed;
            progress.aborted += markers.len() as u32 - committed;
            let amendment = Amendment { markers, ..Amendment::default() };
            finish_shard(target.store, Seed { shard, ..first }, replayed.state, &amendment).await?;
        }
        on_progress(progress);
    }
    Ok((progress, ends))
}
