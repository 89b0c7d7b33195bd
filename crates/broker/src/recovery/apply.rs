//! Executes a recovery plan.
//!
//! The order lets a new plan continue after a failure at any point:
//!
//! 1. The controller is forced, and the lost stores are replaced with placeholders.
//! 2. Every survivor records that, and rejects the lost stores from then on. Forced replicas copy missing chunks.
//! 3. The available shards and the forced coordinators are amended, while all partitions still show their loss.
//! 4. The partitions are forced, each with its markers.
//! 5. The coordinators are forced. Only now do they forget the outcomes of their transactions.

use super::amend::{AmendShard, Amendment, skip_sealed_entries};
use super::plan::{Plan, lost_nodes};
use super::report::RecoveryPlan;
use super::sources::Source;
use super::{RecoveryManager, STEP_TIMEOUT};
use crate::context::Context;
use crate::core::control::{ControllerLeader, Error, Version, read_state};
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use flotilla_machine::controller::{Command, DECLARED_LOST, placeholder_store};
use flotilla_raft::Override;
use flotilla_types::{LogId, LogIndex, NodeId, ShardId, StoreId, Term};
use futures::future::try_join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Shards that are forced, amended or moved at once.
const SHARDS_AT_ONCE: usize = 16;
/// The timeout of the copy of one chunk.
const COPY_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

declare_request! {
    /// Forces the node's replica of the controller, if its log ends at `last`.
    struct ForceController { last: Option<LogId>, term: Term, lost: BTreeSet<NodeId> }
    wire: Wire::new("ForceController", "Forced"),
    handle: |request, recovery: &RecoveryManager| -> LogId {
        let lost = request.lost.iter().map(|node| (*node, placeholder_store(recovery.core.random.bits()))).collect();
        recovery.force(ShardId::CONTROLLER, request.last, request.term, Override::Controller(lost)).await
    }
}

declare_request! {
    /// Replaces these stores with placeholders, unless they have been replaced, and moves the shards without a survivor.
    struct DeclareLost { stores: BTreeMap<NodeId, Option<StoreId>>, moves: BTreeMap<ShardId, Vec<NodeId>> }
    wire: Wire::new("DeclareLost", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, recovery: &RecoveryManager| -> Version { recovery.declare_lost(request).await }
}

declare_request! {
    /// Returns once the node has applied `version`, has durably recorded the new stores of the lost nodes, and may lead.
    struct AwaitFence { version: LogIndex, lost: BTreeSet<NodeId> }
    wire: Wire::new("AwaitFence", "Done"),
    handle: |request, recovery: &RecoveryManager| -> Version {
        let is_fenced = || {
            let routes = recovery.core.routes();
            let mut stores = routes.stores.iter().filter(|(node, _)| request.lost.contains(node));
            routes.version >= request.version
                && stores.all(|(node, (_, epoch))| recovery.core.peers.has_recorded(*node, *epoch))
        };
        wait_until(is_fenced, &format!("node {} to reject the lost data directories", recovery.core.info.id)).await?;
        let is_compared = || recovery.core.cluster_clock.is_compared();
        recovery.core.watermarks.clear();
        wait_until(is_compared, &format!("node {} to compare its clock", recovery.core.info.id)).await?;
        Ok(recovery.core.done())
    }
}

declare_request! {
    /// Amends the node's replica without consensus, if its log ends at `last`. With `lead`, it becomes the only voter.
    struct ForceReplica { shard: ShardId, last: Option<LogId>, term: Term, amendment: Amendment, lead: bool }
    wire: Wire::new("ForceReplica", "Forced"),
    handle: |request, recovery: &RecoveryManager| -> LogId { recovery.force_replica(request).await }
}

/// Gives up before the sender's timeout, so that the error names the cause.
async fn wait_until(condition: impl Fn() -> bool, what: &str) -> Result<(), Error> {
    let reached = async {
        while !condition() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let timed_out = |_| Error::Unavailable(format!("timed out waiting for {what}"));
    tokio::time::timeout(STEP_TIMEOUT * 2 / 3, reached).await.map_err(timed_out)
}

impl RecoveryManager {
    /// Continues in the background if the caller disconnects.
    pub async fn apply_recovery(
        self: &Arc<Self>,
        context: &Context,
        id: &str,
    ) -> Result<RecoveryPlan, Error> {
        let plan = self.core.counted(self.current_plan(id).await)?;
        let shards = plan.report.shards.len();
        tracing::warn!(plan = id, shards, client = %context.client, "starting a forced recovery");
        let (recovery, (done, result)) = (Arc::clone(self), oneshot::channel());
        self.core.background.spawn(async move {
            let applied = recovery.apply_plan(&plan).await.map_err(|error| {
                Error::Refused(format!(
                    "the recovery is incomplete: {error}; create a new plan for the remaining shards"
                ))
                .with_outcome_unknown()
            });
            match &applied {
                Ok(()) => tracing::warn!(plan = plan.report.id, "completed the forced recovery"),
                Err(error) => tracing::error!(plan = plan.report.id, "{error}"),
            }
            done.send(applied.map(|()| plan.report))
        });
        self.core.counted(
            result
                .await
                .unwrap_or_else(|_| Err(Error::outcome_unknown("the node stopped during the recovery"))),
        )
    }

    async fn current_plan(&self, id: &str) -> Result<Plan, Error> {
        let plan = self.create_plan(&lost_nodes(id)?).await?;
        if plan.report.id != id {
            let why = if plan.report.shards.is_empty() {
                "no shard can be recovered now, so it may have been applied already"
            } else {
                "the surviving replicas have changed; create a new plan"
            };
            return Err(Error::Refused(format!("plan {id} is outdated: {why}")));
        }
        Ok(plan)
    }

    async fn apply_plan(&self, plan: &Plan) -> Result<(), Error> {
        let term = plan.term();
        if let Some(Source { node, last }) = plan.controller {
            let request = ForceController { last, term, lost: plan.report.lost_nodes.clone() };
            let at = self.send_within(node, request, STEP_TIMEOUT).await?;
            let is_led = || {
                self.core.cluster_clock.is_compared()
                    && self.core.routes().version >= at.index
                    && self.core.routes().controller.is_some_and(|(_, of)| of > at.term)
            };
            wait_until(is_led, "the controller's leader").await?;
        }
        self.fence_lost_stores(plan).await?;
        for (node, request) in &plan.copies {
            self.send_within(*node, request.clone(), COPY_TIMEOUT).await?;
        }

        let mut forced = plan.sources.forced.clone();
        let amendments: Vec<_> =
            plan.amendments.iter().filter(|(shard, _)| !forced.contains_key(shard)).collect();
        for chunk in amendments.chunks(SHARDS_AT_ONCE) {
            let mut requests = Vec::new();
            for (shard, amendment) in chunk {
                requests.push(self.call(AmendShard { shard: **shard, amendment: (*amendment).clone() }));
            }
            try_join_all(requests).await?;
        }
        let request = |shard: ShardId, source: &Source, amendment: Amendment, lead: bool| {
            self.send_within(
                source.node,
                ForceReplica { shard, last: source.last, term, amendment, lead },
                STEP_TIMEOUT,
            )
        };
        for (shard, source) in &mut forced {
            if let Some(amendment) = plan.amendments.get(shard).filter(|_| shard.is_coordinator()) {
                source.last = Some(request(*shard, source, amendment.clone(), false).await?);
            }
        }
        let routes = self.core.routes();
        let (coordinators, partitions): (Vec<_>, Vec<_>) =
            forced.iter().partition(|(shard, _)| shard.is_coordinator());
        for chunk in partitions.chunks(SHARDS_AT_ONCE).chain(coordinators.chunks(SHARDS_AT_ONCE)) {
            let mut requests = Vec::new();
            for &(shard, source) in chunk {
                let amendment = if shard.is_coordinator() {
                    Amendment { forget_ids: true, ..Amendment::default() }
                } else {
                    let created_at = routes.of_shard(*shard).map_or(0, |(topic, ..)| topic.created_at);
                    let new_history = Some(created_at);
                    Amendment { new_history, ..plan.amendments.get(shard).cloned().unwrap_or_default() }
                };
                requests.push(request(*shard, source, amendment, true));
            }
            try_join_all(requests).await?;
        }

        // The shards are forced, and become available even if this wait ends first.
        let is_available = || {
            self.core.routes().placed().all(|placed| {
                !forced.contains_key(&placed.shard) || placed.leader.is_some_and(|(_, of)| of > term)
            })
        };
        if let Err(error) = wait_until(is_available, "the leaders of the recovered shards").await {
            tracing::warn!("{error}");
        }
        Ok(())
    }

    /// Recovers like the releases before 0.4.0, after which the partition `shard` reuses its lost offsets.
    #[cfg(test)]
    pub(crate) async fn recover_without_new_history(&self, lost: &BTreeSet<NodeId>, shard: ShardId) {
        let mut plan = self.create_plan(lost).await.unwrap();
        let (term, Source { node, last }) = (plan.term(), plan.sources.forced.remove(&shard).unwrap());
        let amendment = plan.amendments.remove(&shard).unwrap_or_default();
        self.apply_plan(&plan).await.unwrap();
        self.send(node, ForceReplica { shard, last, term, amendment, lead: true }).await.unwrap();
    }

    /// Ensures that no lost replica can take part in consensus again.
    async fn fence_lost_stores(&self, plan: &Plan) -> Result<(), Error> {
        let lost = &plan.report.lost_nodes;
        let stores = plan.topology.nodes.iter().filter(|(node, _)| lost.contains(node));
        let stores: BTreeMap<_, _> = stores.map(|(node, member)| (*node, member.store)).collect();
        let mut version = self.call(DeclareLost { stores, moves: BTreeMap::new() }).await?.version;
        let moves: Vec<_> = plan.sources.moves.clone().into_iter().collect();
        for chunk in moves.chunks(SHARDS_AT_ONCE) {
            let request = DeclareLost { stores: BTreeMap::new(), moves: chunk.iter().cloned().collect() };
            version = self.call(request).await?.version;
        }
        let requests: Vec<_> =
            plan.surveys.keys().map(|node| (*node, AwaitFence { version, lost: lost.clone() })).collect();
        self.core.gather(self, STEP_TIMEOUT, requests).await.complete().map(drop)
    }

    async fn declare_lost(&self, request: DeclareLost) -> Result<Version, Error> {
        let _decision = self.membership.placement_decision.lock().await;
        let controller = self.core.confirmed_controller().await?;
        for (node, store) in request.stores {
            let is_unchanged = read_state(&controller, |state| {
                !state.is_declared_lost(node)
                    && state.nodes().get(&node).is_some_and(|known| known.store == store)
            })?;
            if is_unchanged {
                let store = placeholder_store(self.core.random.bits());
                self.core
                    .command(Command::ReplaceStore {
                        node,
                        store,
                        last_batch: None,
                        replaced_batch: DECLARED_LOST,
                    })
                    .await?;
            }
        }
        let mut commands = Vec::new();
        for (shard, to) in request.moves {
            // The topic may have been deleted since the plan.
            if let Some(from) = read_state(&controller, |state| state.placement(shard))? {
                commands.push(self.core.command(Command::MoveReplicas { shard, from, to }));
            }
        }
        try_join_all(commands).await?;
        Ok(self.core.done())
    }

    async fn force_replica(&self, request: ForceReplica) -> Result<LogId, Error> {
        let ForceReplica { shard, last, term, amendment, lead } = request;
        // The replica of a shard that is recreated empty may not have started yet.
        let is_running = || {
            let wanted = self
                .core
                .replica_set(shard)
                .and_then(|set| set.member_on(self.core.info.id).map(|member| member.id));
            self.core
                .shard(shard)
                .is_some_and(|running| wanted.is_none_or(|wanted| wanted == running.replica_id()))
        };
        wait_until(is_running, &format!("the replica of shard {shard} on node {}", self.core.info.id))
            .await?;
        let replica = self.running_shard(shard)?;
        let state = self.replay(&replica)?.state;
        let lacks_entries = state
            .partition()
            .is_some_and(|partition| replica.first_logged_offset(partition) > partition.entries_start());
        drop(replica);
        let mut commands = Vec::from_iter(skip_sealed_entries(&state).filter(|_| lacks_entries));
        commands.extend(amendment.commands(state, self.core.clock.wall())?);
        for range in &amendment.lost_ranges {
            tracing::warn!(%shard, start = %range.start, end = %range.end, "forced recovery: no survivor has these offsets");
        }
        self.force(
            shard,
            last,
            term,
            if lead { Override::Lead(commands) } else { Override::Append(commands) },
        )
        .await
    }

    async fn force(
        &self,
        shard: ShardId,
        last: Option<LogId>,
        term: Term,
        change: Override,
    ) -> Result<LogId, Error> {
        let leads = !matches!(change, Override::Append(_));
        let forced =
            self.core.serving().map_err(Error::quarantined)?.host.force(shard, last, term, change).await;
        let at = forced.map_err(|error| Error::Refused(format!("node {}: {error}", self.core.info.id)))?;
        if leads {
            self.core.metrics.forced_shards.inc();
            tracing::warn!(%shard, %at, "forced recovery: this replica is now the only voter of its shard");
        }
        Ok(at)
    }
}
