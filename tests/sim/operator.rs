//! An operator's requests about nodes, and what the operator does once the faults have ended.

use crate::calls::{Caller, PATIENCE, Unanswered, context};
use crate::placement;
use crate::registration::join_request;
use flotilla_broker::membership::{ChangeNodes, NodeAction};
use flotilla_broker::{Broker, admin};
use flotilla_machine::controller::NodeState;
use flotilla_types::error::Describe;
use flotilla_types::{NodeId, Reason, StoreId};
use std::sync::Arc;
use std::time::Duration;

const ATTEMPTS: u32 = 20;
const BACKOFF: Duration = Duration::from_millis(500);

/// The result of a request after its retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It took effect.
    Accepted,
    /// It had no effect.
    Refused,
    /// It may have taken effect.
    Unknown,
}

/// Sends one request to a random member. Unlike a client's request, it is dropped at its timeout, so that it does not
/// overtake the operator's next one.
pub async fn call<T, F>(caller: &Caller, send: impl FnOnce(Arc<Broker>) -> F) -> Result<T, Unanswered>
where
    F: Future<Output = Result<T, admin::Error>>,
{
    let serving = caller.cluster.net.broker(caller.any()).filter(|(broker, _)| broker.has_metadata());
    let (broker, life) = serving.ok_or(Unanswered::Unreachable)?;
    let response = send(broker);
    let result = tokio::select! {
        biased;
        () = life.ended() => Err(Unanswered::NoAnswer),
        () = tokio::time::sleep(PATIENCE) => Err(Unanswered::NoAnswer),
        result = response => result.map_err(|error| Unanswered::Refused(error.describe())),
    };
    if let Err(why) = &result {
        caller.cluster.trace.note(format_args!("process {}: operator request: {why}", caller.process));
    }
    result
}

/// Drains, removes, reactivates or approves a node.
pub async fn change_node(caller: &Caller, node: NodeId, action: NodeAction) -> Outcome {
    let roster = &caller.cluster.roster;
    let (removal, was_member) = (roster.removal(node), roster.contains(node));
    let mut is_in_doubt = false;
    for _ in 0..ATTEMPTS {
        // A retry must not apply to a node that has joined with the same id.
        if roster.removal(node) != removal || roster.contains(node) != was_member {
            break;
        }
        let request = ChangeNodes { nodes: [node].into(), action, validate_only: false };
        match call(caller, |broker| async move { broker.change_nodes(&context(), request).await }).await {
            Ok(_) => return Outcome::Accepted,
            Err(Unanswered::Unreachable) => {}
            Err(Unanswered::Refused(failure))
                if failure.reason == Reason::InvalidArgument && !is_in_doubt =>
            {
                return Outcome::Refused;
            }
            Err(_) => is_in_doubt = true,
        }
        tokio::time::sleep(BACKOFF).await;
    }
    Outcome::Unknown
}

/// Requests a join for a node that has a removed store and no approval. Acceptance is a violation.
pub async fn join_unapproved(caller: &Caller, node: NodeId, store: StoreId) -> Outcome {
    let cluster = &caller.cluster;
    for _ in 0..ATTEMPTS {
        let request = join_request(node, store, true);
        match call(caller, |broker| async move { broker.join_node(request).await }).await {
            Ok(joined) => {
                cluster.find(format!("removal: node {node} joined again without approval: {joined:?}"));
                return Outcome::Accepted;
            }
            Err(Unanswered::Refused(failure)) if failure.reason == Reason::PermissionDenied => {
                cluster.trace.sometimes("a removed node was refused", 1);
                return Outcome::Refused;
            }
            Err(_) => tokio::time::sleep(BACKOFF).await,
        }
    }
    Outcome::Unknown
}

/// Lowers each replication factor that blocks a drain. A move can raise the factor after the drain was accepted.
pub async fn unblock_drains(caller: &Caller) {
    let cluster = &caller.cluster;
    for _ in 0..ATTEMPTS {
        if let Some((placements, states)) = placement::all(cluster).zip(placement::node_states(cluster)) {
            let active = placement::nodes_in(&states, NodeState::Active);
            let blocked: Vec<_> = placements
                .iter()
                .filter(|(shard, placed)| shard.is_partition() && placed.nodes.len() > active.len())
                .map(|(shard, _)| *shard)
                .collect();
            if blocked.is_empty() {
                return;
            }
            for shard in blocked {
                let to = active.clone();
                let _ =
                    call(caller, |broker| async move { broker.move_replicas(&context(), shard, to).await })
                        .await;
            }
        }
        tokio::time::sleep(BACKOFF).await;
    }
}

/// Every acknowledged removal has completed, and the removed nodes cannot join without approval.
pub async fn audit(caller: &Caller) {
    let (cluster, roster) = (&caller.cluster, &caller.cluster.roster);
    let requested = roster.state.lock().requested.clone();
    for (node, previous) in requested {
        if roster.removal(node) == previous {
            cluster
                .find(format!("removal: the removal of node {node} was acknowledged, but did not complete"));
        }
    }
    let reserved = roster.state.lock().reserved.clone();
    for node in roster.removed().into_iter().filter(|node| !reserved.contains(node)) {
        let store = cluster.new_disk(node).store_id();
        if join_unapproved(caller, node, store).await == Outcome::Unknown {
            cluster.find(format!(
                "removal: {ATTEMPTS} joins of node {node} failed, but not for lack of approval"
            ));
        }
    }
}
