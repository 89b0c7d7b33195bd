//! The balancer, which runs in the seeds where nodes change: the cancellation of its moves, and the check that it ends.

use crate::calls::{Caller, context};
use crate::cluster::Cluster;
use crate::scenario::Scenario;
use crate::{operator, placement};
use flotilla_broker::membership::{CancelMoves, UpdateBalancer};
use flotilla_types::{Generation, NodeId, ShardId};
use std::time::Duration;

/// The longest wait for a move to cancel.
const MOVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer than the balancer's delay, interval and pause.
const QUIET: Duration = Duration::from_secs(8);
const ATTEMPTS: u32 = 12;

/// Cancels all moves soon after one has started.
pub async fn cancel_moves(scenario: &Scenario) {
    let cluster = &scenario.cluster;
    let is_moving = || {
        let placements = placement::all(cluster).unwrap_or_default();
        placements.iter().any(|(shard, placed)| *shard != ShardId::CONTROLLER && placed.set.is_moving)
    };
    if !cluster.until(MOVE_TIMEOUT, is_moving).await {
        return;
    }
    scenario.short_delay().await;
    scenario.report("all moves are to be cancelled");
    let cancelled = operator::call(&scenario.caller, |broker| async move {
        broker.cancel_moves(&context(), CancelMoves { partition: None }).await
    });
    let Ok(cancelled) = cancelled.await else { return };
    let was_balancing = cancelled.warnings.iter().any(|warning| warning.contains("the balancer resumes"));
    cluster.trace.sometimes("a move of the balancer was cancelled", u64::from(was_balancing));
}

/// Once the faults have ended, the placement stops changing and the balancer proposes nothing more.
pub async fn audit(caller: &Caller) {
    let cluster = &caller.cluster;
    if !cluster.params.changes_nodes {
        return;
    }
    let mut proposed = None;
    for _ in 0..ATTEMPTS {
        let before = targets(cluster);
        tokio::time::sleep(QUIET).await;
        let request = UpdateBalancer { validate_only: true, ..UpdateBalancer::default() };
        let plan =
            operator::call(caller, |broker| async move { broker.update_balancer(&context(), request).await });
        proposed = plan.await.ok().map(|plan| plan.moves);
        if before.is_some() && before == targets(cluster) && proposed.as_ref().is_some_and(Vec::is_empty) {
            return;
        }
    }
    cluster.find(format!("balancer: replicas still move after the faults; a dry run returns {proposed:?}"));
}

/// The nodes of each shard, and its last generation, which reveals a move there and back.
fn targets(cluster: &Cluster) -> Option<Vec<(Vec<NodeId>, Generation)>> {
    Some(placement::all(cluster)?.into_values().map(|placed| (placed.nodes, placed.set.generation)).collect())
}
