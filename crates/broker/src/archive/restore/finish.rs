//! Restores the replication factors of restored topics, and makes them writable when an operator finishes the restore.
//! A failover finishes itself.

use crate::archive::setting;
use crate::archive::state::{Failover, SHORT_TOPICS, ShortTopics, short_topics, still_short};
use crate::archive::status::{RestoreStatus, restores};
use crate::archive::{Archiver, Error, state};
use crate::core::control::{self, ControllerLeader, ShardLeader};
use crate::forward::{Component, Retry, Wire, declare_request};
use crate::placement;
use crate::routes::RESTORED_BELOW;
use flotilla_machine::controller::{Controller, Topic, topic_restore_setting};
use flotilla_types::{LogIndex, ShardId, TimestampMs, TopicId, TopicName};
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Shorter, because producers wait for a failover.
const FAILOVER_CHECK_INTERVAL: Duration = Duration::from_millis(200);
const PARTITIONS_AT_ONCE: usize = 256;
/// The most topics that a report names.
const EXPIRING_MAX: usize = 100;

/// A restored topic with records that retention deletes once the restore is finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiring {
    pub topic: TopicName,
    /// The records that were appended before this time expire.
    pub before: TimestampMs,
    /// Whether that covers all records of the restore point.
    pub is_all: bool,
}

/// The result of finishing a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinishReport {
    /// The restore before this call.
    pub restore: RestoreStatus,
    /// Whether the data is writable now. False in a dry run, and while partitions lack replicas.
    pub is_finished: bool,
    /// The topics whose retention has passed records since the restore point.
    pub expiring: Vec<Expiring>,
}

declare_request! {
    /// Makes a partition skip the offsets that the source may have assigned after the point.
    struct StartHistory { shard: ShardId, empty_since: TimestampMs }
    wire: Wire::new("StartHistory", "StartedHistory"),
    leader: ShardLeader = |request| ShardLeader(request.shard),
    retry: |_| Retry::Safe,
    handle: |request, archiver: &Archiver| -> bool {
        let (core, StartHistory { shard, empty_since }) = (&archiver.core, request);
        let shard = core.led(shard).ok_or_else(|| control::Error::shard_unavailable(shard, "leadership moved"))?;
        core.outcome(&shard, flotilla_machine::Command::StartHistory { empty_since }).await.map(|_| true)
    }
}

declare_request! {
    /// Ends the restore of a topic, or of the cluster.
    struct FinishRestore { topic: Option<TopicName> }
    wire: Wire::new("FinishRestore", "FinishedRestore"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, archiver: &Archiver| -> LogIndex {
        let core = &archiver.core;
        core.confirmed_controller().await?;
        let id = request.topic.map(|name| control::find_topic(&core.routes(), &name).map(|topic| topic.id)).transpose()?;
        let mut factors = core.read_controller(state::restored_factors)?;
        factors.retain(|topic, _| id.is_none_or(|id| id == *topic));
        archiver.record_short_topics(factors).await?;
        let settings = match id {
            Some(id) => vec![topic_restore_setting(id)],
            None => vec![RESTORED_BELOW.to_owned(), state::CLUSTER_RESTORE.name.to_owned()],
        };
        for name in settings {
            setting::set(core, &name, None).await?;
        }
        Ok(core.version())
    }
}

/// The replication factors to which restored topics are raised, also after a forced finish.
pub(super) fn wanted_factors(controller: &Controller) -> BTreeMap<TopicId, u32> {
    let mut factors = state::restored_factors(controller);
    factors.extend(short_topics(controller).into_iter().map(|(id, (_, wanted))| (TopicId(id), wanted)));
    factors
}

impl Archiver {
    /// With `force`, it does not require the replication factors. Every partition must still be loaded.
    pub async fn finish(
        &self,
        topic: Option<&TopicName>,
        force: bool,
        dry_run: bool,
    ) -> Result<FinishReport, Error> {
        let core = &self.core;
        core.freshen().await?;
        core.read_controller(state::check)??;
        let routes = core.routes();
        let all = core.read_controller(|controller| restores(controller, &routes))?;
        let Some(restore) = all.iter().find(|restore| restore.topic.as_ref() == topic).cloned() else {
            let names: Vec<_> = all
                .iter()
                .map(|restore| match &restore.topic {
                    Some(name) => format!("topic {name} (pass --topic {name})"),
                    None => "the cluster (omit --topic)".to_owned(),
                })
                .collect();
            let what = topic.map_or("the cluster".to_owned(), |name| format!("topic {name}"));
            let others =
                if names.is_empty() { String::new() } else { format!("; unfinished: {}", names.join(", ")) };
            return Err(Error::Refused(format!("{what} has no unfinished restore{others}")));
        };
        let now = core.clock.wall();
        let own = routes
            .topics
            .values()
            .filter(|route| route.is_restoring && topic.is_none_or(|name| *name == route.name));
        let expiring = own.filter_map(|route| {
            let before = now.saturating_sub(route.resolved.retention?.as_millis() as i64);
            // The id of a restored topic is new, but its records can be as old as its retention.
            let is_affected = topic.is_some() || before > route.created_at;
            is_affected.then(|| Expiring { topic: route.name.clone(), before, is_all: before > restore.time })
        });
        let mut expiring: Vec<Expiring> = expiring.collect();
        expiring.sort_by_key(|topic| !topic.is_all);
        expiring.truncate(EXPIRING_MAX);
        let is_finished =
            !dry_run && restore.partitions == if force { restore.readable } else { restore.replicated };
        if is_finished {
            self.start_histories(&restore).await?;
            let version = self.call(FinishRestore { topic: topic.cloned() }).await?;
            core.spread(version).await;
            tracing::info!(topic = topic.map(TopicName::as_str), point = restore.point, "finished a restore");
        }
        Ok(FinishReport { restore, is_finished, expiring })
    }

    /// Covers the partitions of a restore that may have lost records.
    async fn start_histories(&self, restore: &RestoreStatus) -> Result<(), Error> {
        let (routes, mut requests) = (self.core.routes(), Vec::new());
        let (cluster, by_topic) =
            self.core.read_controller(|of| (state::cluster_restore(of), state::topic_restores(of)))?;
        let is_whole =
            restore.topic.is_none() && cluster.is_some_and(|of| of.failover == Some(Failover::Planned));
        for topic in routes.topics.values() {
            let is_included = match &restore.topic {
                Some(name) => *name == topic.name,
                None => topic.is_restoring && !by_topic.contains_key(&topic.id),
            };
            if is_included && !(is_whole && topic.resolved.archive) {
                let empty_since = topic.created_at.min(restore.time);
                requests.extend(
                    topic.partitions.iter().map(|placed| StartHistory { shard: placed.shard, empty_since }),
                );
            }
        }
        for step in requests.chunks(PARTITIONS_AT_ONCE) {
            let mut calls = Vec::new();
            for request in step {
                calls.push(self.call(request.clone()));
            }
            try_join_all(calls).await?;
        }
        Ok(())
    }

    pub(in crate::archive) async fn run_replication(&self) {
        let mut routes = self.core.watch_routes();
        loop {
            let is_failover = self
                .core
                .read_controller(state::cluster_restore)
                .is_ok_and(|of| of.is_some_and(|of| of.failover.is_some()));
            let is_restoring = is_failover || routes.borrow_and_update().topics.totals().read_only_topics > 0;
            let is_short = self
                .core
                .read_controller(|of| of.settings().contains_key(SHORT_TOPICS.name))
                .unwrap_or(false);
            if !is_restoring && !is_short {
                if routes.changed().await.is_err() {
                    return;
                }
                continue;
            }
            tokio::time::sleep(if is_failover { FAILOVER_CHECK_INTERVAL } else { CHECK_INTERVAL }).await;
            if self.core.led(ShardId::CONTROLLER).is_none() {
                continue;
            }
            if let Err(error) = Box::pin(self.add_replicas()).await {
                tracing::warn!(%error, "cannot add replicas to restored topics yet");
            }
            if is_failover && let Err(error) = Box::pin(self.finish(None, false, false)).await {
                tracing::warn!(%error, "cannot finish the failover yet");
            }
        }
    }

    async fn record_short_topics(&self, added: BTreeMap<TopicId, u32>) -> Result<(), control::Error> {
        let update = |topics: &mut ShortTopics| {
            topics.extend(added.into_iter().map(|(id, wanted)| (id.get(), (0, wanted))));
            self.core
                .read_controller(|controller| *topics = still_short(controller, std::mem::take(topics)))
                .ok();
        };
        self.update(&SHORT_TOPICS, update).await
    }

    /// Raises each loaded topic to its replication factor, as far as the active nodes allow.
    async fn add_replicas(&self) -> Result<(), control::Error> {
        let (core, routes) = (&self.core, self.core.routes());
        let growing: Vec<(Topic, u32)> = core.read_controller(|controller| {
            let nodes = placement::active_count(&core.node_layouts(controller));
            let growing = wanted_factors(controller).into_iter().filter_map(|(id, factor)| {
                let ((name, topic), factor) = (controller.topic_by_id(id)?, factor.min(nodes));
                let is_loaded =
                    routes.topics.get(name)?.partitions.iter().all(|placed| placed.leader.is_some());
                let is_short = topic.partitions.iter().any(|placed| placed.replicas.len() < factor as usize);
                (is_loaded && is_short).then(|| (topic.clone(), factor))
            });
            growing.collect()
        })?;
        for (topic, factor) in growing {
            let _decision = self.membership.placement_decision.lock().await;
            let moves = self.membership.plan_factor(&topic, factor).await?;
            self.membership.start_moves(moves).await?;
        }
        self.record_short_topics(BTreeMap::new()).await
    }
}
