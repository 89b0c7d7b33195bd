//! The operator of a forced recovery, and the faults that interrupt it.

use super::clients::retry;
use super::history::History;
use crate::calls::{PATIENCE, Unanswered, context};
use crate::clock::now;
use crate::cluster::End;
use crate::scenario::Scenario;
use flotilla_broker::membership::RegisterStore;
use flotilla_broker::recovery::RecoveryPlan;
use flotilla_types::error::Describe;
use flotilla_types::{LogIndex, NodeId, ShardId};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::time::Duration;

/// Limit for all plans of a recovery. A crash can cost one of the broker's step timeouts.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(300);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a lost node runs on its old disk.
const RETURN_DURATION: Duration = Duration::from_secs(3);

/// Recovers a cluster whose survivors are running.
pub struct Operator<'a> {
    /// The cluster, and the source of randomness.
    pub scenario: &'a Scenario,
    /// Receives the plans.
    pub history: &'a Mutex<History>,
    /// The other nodes.
    pub survivors: &'a [NodeId],
    /// The nodes that are lost with their first stores.
    pub lost: &'a BTreeSet<NodeId>,
}

impl Operator<'_> {
    /// Plans and applies until a plan is empty. Returns whether that happened in time.
    pub async fn recover(&self) -> bool {
        let (cluster, caller) = (&self.scenario.cluster, &self.scenario.caller);
        let deadline = now() + RECOVERY_TIMEOUT;
        let mut crashes = caller.below(4);
        loop {
            let outcome = match self.plan().await {
                Ok(plan) if plan.shards.is_empty() && plan.skipped.is_empty() => return true,
                Ok(plan) if plan.shards.is_empty() => format!("the plan skips {:?}", plan.skipped),
                Ok(plan) => {
                    let (id, with_crash) = (plan.id.clone(), crashes > 0);
                    crashes = crashes.saturating_sub(1);
                    match self.apply(plan, with_crash).await {
                        Ok(()) => format!("plan {id} was applied"),
                        Err(why) => format!("plan {id} failed: {why}"),
                    }
                }
                Err(why) => format!("no plan: {why}"),
            };
            cluster.trace.note(format_args!("recovery: {outcome}"));
            if now() > deadline {
                let seconds = RECOVERY_TIMEOUT.as_secs();
                cluster
                    .find(format!("liveness: the recovery did not complete within {seconds} s: {outcome}"));
                return false;
            }
            caller.pause(Duration::from_secs(1)).await;
        }
    }

    fn any_survivor(&self) -> NodeId {
        self.scenario.choose(self.survivors).expect("one node survives")
    }

    async fn plan(&self) -> Result<RecoveryPlan, Unanswered> {
        let lost = self.lost.clone();
        let planned = self.scenario.caller.ask(self.any_survivor(), REQUEST_TIMEOUT, |broker| async move {
            broker.plan_recovery(&context(), &lost).await.map_err(|error| error.describe())
        });
        planned.await
    }

    async fn apply(&self, plan: RecoveryPlan, with_crash: bool) -> Result<(), Unanswered> {
        let (cluster, id) = (&self.scenario.cluster, plan.id.clone());
        cluster.trace.note(format_args!("recovery: {plan:?}"));
        let applied = self.scenario.caller.ask(self.any_survivor(), REQUEST_TIMEOUT, |broker| async move {
            broker.apply_recovery(&context(), &id).await.map(drop).map_err(|error| error.describe())
        });
        let crash = async {
            if with_crash {
                self.crash_survivor().await;
            }
        };
        let (result, ()) = futures::future::join(applied, crash).await;
        if result.is_ok() && !self.lost.iter().all(|node| self.is_rejected(*node)) {
            cluster.find(format!("recovery: a survivor still accepts a lost store after plan {}", plan.id));
        }
        // An outdated plan has no effect, so it permits no loss. Any other failure may come after some steps.
        if !result.as_ref().is_err_and(|why| why.to_string().contains("is outdated")) {
            cluster.trace.sometimes("a recovery was interrupted", u64::from(result.is_err()));
            self.record(plan);
        }
        result
    }

    fn record(&self, plan: RecoveryPlan) {
        let (shards, transactions) = (&plan.shards, &plan.transactions);
        for (event, has_happened) in [
            ("a recovery committed a transaction", transactions.iter().any(|ended| ended.commit)),
            ("a recovery forced the controller", shards.iter().any(|of| of.shard == ShardId::CONTROLLER)),
            ("a recovery had an uncertain transaction", transactions.iter().any(|ended| ended.is_uncertain)),
            ("a recovery recreated a shard", shards.iter().any(|of| of.is_empty)),
            ("a recovery rewound a group", !plan.groups.is_empty()),
        ] {
            self.scenario.cluster.trace.sometimes(event, u64::from(has_happened));
        }
        self.history.lock().plans.push(plan);
    }

    /// Crashes and restarts a survivor, at a random time or shortly after a membership change.
    async fn crash_survivor(&self) {
        let (cluster, caller) = (&self.scenario.cluster, &self.scenario.caller);
        let mut appended = cluster.ledger.watch_appended();
        for _ in 0..caller.below(4) {
            let _ = tokio::time::timeout(Duration::from_secs(2), appended.changed()).await;
        }
        self.scenario.short_delay().await;
        let node = self.any_survivor();
        self.scenario.report(&format!("node {node} crashes during the recovery"));
        cluster.end(node, if caller.below(2) == 0 { End::Process } else { End::Power });
        self.scenario.short_delay().await;
        cluster.start_node(node);
        cluster.await_started().await;
    }

    /// Whether all survivors reject the first store of a node.
    fn is_rejected(&self, node: NodeId) -> bool {
        let cluster = &self.scenario.cluster;
        self.survivors.iter().all(|survivor| !cluster.disk(*survivor).peers.accepts(node, LogIndex(0)))
    }

    /// Starts a lost node on its old disk, which must neither connect nor register. Unlike a server, which probes its peers
    /// first, it runs its replicas, as a node does that was only unreachable.
    pub async fn return_lost_node(&self) {
        let (cluster, caller) = (&self.scenario.cluster, &self.scenario.caller);
        // Without a plan, no store has been declared lost.
        if self.history.lock().plans.is_empty() {
            return;
        }
        let lost: Vec<NodeId> = self.lost.iter().copied().collect();
        let Some(node) = self.scenario.choose(&lost) else { return };
        self.scenario.report(&format!("node {node} returns with its old disk"));
        cluster.trace.sometimes("a lost node returned after a recovery", 1);
        cluster.roster.state.lock().dead.remove(&node);
        cluster.start_node(node);
        cluster.await_started().await;
        let is_connected = || self.survivors.iter().any(|survivor| cluster.net.is_connected(node, *survivor));
        if cluster.until(RETURN_DURATION, is_connected).await {
            cluster.find(format!("recovery: lost node {node} connected to a survivor with its old store"));
        }

        let disk = cluster.disk(node);
        let (store, last_batch) = (disk.store_id(), Some(disk.last_batch()));
        let register = || {
            let request = RegisterStore { node, store, last_batch, replaced_batch: 0 };
            caller.ask(self.any_survivor(), PATIENCE, |broker| async move {
                match broker.register_store(request).await.map_err(|error| error.describe()) {
                    Err(failure) if failure.to_string().contains("forced recovery") => Ok(true),
                    // A server would discard a store that is refused as outdated.
                    result => result.map(|_| false),
                }
            })
        };
        if retry(cluster, "the refusal of a lost store", register).await == Some(false) {
            cluster.find(format!("recovery: the old store of node {node} was not refused as lost"));
        }
        for (broker, _) in self.survivors.iter().filter_map(|survivor| cluster.running(*survivor)) {
            if broker.routes().stores.get(&node).is_some_and(|(current, _)| *current == store) {
                cluster.find(format!("recovery: the old store of node {node} is registered"));
            }
        }
        cluster.roster.state.lock().dead.insert(node);
        cluster.end(node, End::Process);
    }
}
