//! Loads the first replicas of a restored topic from the archive. `reconcile` starts each when it is complete.

use super::losses::salvage;
use super::replica::{Target, Written};
use super::selection::with_remedies;
use super::{Coordinators, PLAN_RETRY_TIME, SHARDS_AT_ONCE};
use crate::archive::replay::Source;
use crate::archive::state::{self, TopicRestore};
use crate::archive::verify::Depth;
use crate::archive::{Archiver, Error};
use crate::core::notices::Seeding;
use crate::membership::reconcile::restored_replicas;
use crate::recovery::amend::Amendment;
use flotilla_raft::seed::Seed;
use flotilla_types::ShardId;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;

const BACKOFF: Duration = Duration::from_secs(2);

/// The replicas of one topic that this node must load, each with its partition number.
type Pending = (TopicRestore, Vec<(ShardId, usize)>);

impl Archiver {
    pub(in crate::archive) async fn run_seeding(&self) {
        let mut routes = self.core.watch_routes();
        loop {
            let mut has_failed = false;
            for (restore, shards) in self.pending_seeds() {
                if let Err(error) = Box::pin(self.seed_topic(restore, &shards)).await {
                    has_failed = true;
                    let unfinished = |shard: &ShardId| {
                        self.core.notices.seeds.lock().get(shard) != Some(&Seeding::Complete)
                    };
                    for shard in shards.iter().map(|(shard, _)| *shard).filter(unfinished) {
                        self.set_problem(shard, Some(format!("cannot restore it: {error}")));
                    }
                }
            }
            if has_failed {
                tokio::time::sleep(BACKOFF).await;
            } else if routes.changed().await.is_err() {
                return;
            }
        }
    }

    fn pending_seeds(&self) -> Vec<Pending> {
        let (core, node) = (&self.core, self.core.info.id);
        let read = core.read_controller(|controller| {
            core.owns_replicas(controller)
                .then(|| (restored_replicas(controller, node), state::topic_restores(controller)))
        });
        let (replicas, restores) = read.ok().flatten().unwrap_or_default();
        let mut seeds = core.notices.seeds.lock();
        for (shard, _) in seeds.extract_if(.., |shard, _| !replicas.contains_key(shard)) {
            self.set_problem(shard, None);
        }
        let mut pending: BTreeMap<_, Pending> = BTreeMap::new();
        for (shard, (topic, number)) in replicas {
            let state = *seeds.entry(shard).or_insert(Seeding::Waiting);
            if let Some(restore) = restores.get(&topic).filter(|_| state == Seeding::Waiting) {
                pending.entry(topic).or_insert((*restore, Vec::new())).1.push((shard, number));
            }
        }
        pending.into_values().collect()
    }

    async fn seed_topic(&self, restore: TopicRestore, shards: &[(ShardId, usize)]) -> Result<(), Error> {
        let store = &*self.core.serving().map_err(Error::Failed)?.store;
        let mut missing = Vec::new();
        for &(shard, number) in shards {
            // Without the bucket, so that a restart does not depend on it.
            let marks = store.shard_marks(shard)?;
            let last = marks.last.max(marks.applied.map(|applied| applied.id));
            if self.core.shard(shard).is_some() || last.is_some_and(|last| last.term >= restore.term) {
                self.set_seeding(shard, Seeding::Complete);
            } else {
                missing.push((shard, number));
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        let objects = &self.confirmed_objects().await?.retrying_for(PLAN_RETRY_TIME);
        let (archive, mut point) = (self.archive(objects), self.load_point(objects, restore.point).await?);
        let topic = point.topics.iter().find(|topic| topic.id == restore.source);
        let partitions = topic.map(|topic| topic.partitions.clone()).unwrap_or_default();
        if restore.accepts_loss {
            let mut read = point.coordinators.clone();
            read.extend(missing.iter().filter_map(|(_, number)| partitions.get(*number)));
            salvage(archive, &mut point, &read, Depth::Indexes).await?;
        }
        let (source, mut result) = (archive.at(&point), Ok(()));
        let coordinators = Coordinators::replay(source).await?;
        // The sweep deletes them.
        let obsolete = &parking_lot::Mutex::default();
        let target = Target {
            store,
            objects: Some(objects),
            accepts_loss: restore.accepts_loss,
            verifies: false,
            obsolete,
        };
        for step in missing.chunks(SHARDS_AT_ONCE) {
            let mut seeds = Vec::new();
            for &(shard, number) in step {
                let seed = Seed { shard, node: self.core.info.id, term: restore.term };
                let from = partitions.get(number).copied();
                seeds.push(self.seed_partition(source, from, target, seed, &coordinators));
            }
            result = join_all(seeds).await.into_iter().fold(result, Result::and);
        }
        match result {
            Err(error) => Err(with_remedies(objects, point.number, error).await),
            result => result,
        }
    }

    /// A partition without a backup starts empty.
    async fn seed_partition(
        &self,
        source: Source<'_>,
        from: Option<ShardId>,
        target: Target<'_>,
        seed: Seed,
        coordinators: &Coordinators,
    ) -> Result<(), Error> {
        let Some(from) = from else {
            self.set_seeding(seed.shard, Seeding::Complete);
            return Ok(());
        };
        // In this order: `reconcile` first finds that a topic is deleted, and then checks the state.
        self.set_seeding(seed.shard, Seeding::Running);
        let is_placed = self.core.read_controller(|controller| controller.partition_of(seed.shard).is_some());
        let seeded = async {
            if !is_placed? {
                return Err(Error::Failed("its topic was deleted".to_owned()));
            }
            if self.core.disk.state() != crate::core::disk::DiskState::Normal {
                return Err(crate::core::control::Error::DiskFull(self.core.info.id.get()).into());
            }
            let Some(Written { state, lost, .. }) = target.write(source, from, seed).await? else {
                return Ok(());
            };
            // Objects that are only hidden must not count as lost.
            self.confirmed_objects().await?;
            let mut amendment =
                Amendment { markers: coordinators.markers(from, &state), ..Amendment::default() };
            for (range, why) in lost {
                tracing::warn!(shard = %seed.shard, why, "restoring a partition without a lost chunk");
                amendment.lost_ranges.push(range);
            }
            target.finish(seed, state, &amendment).await
        };
        let result = seeded.await;
        self.set_seeding(seed.shard, if result.is_ok() { Seeding::Complete } else { Seeding::Waiting });
        result
    }

    fn set_seeding(&self, shard: ShardId, state: Seeding) {
        self.core.notices.seeds.lock().insert(shard, state);
        if state == Seeding::Complete {
            self.set_problem(shard, None);
            self.core.intent_changed.notify_one();
        }
    }
}
