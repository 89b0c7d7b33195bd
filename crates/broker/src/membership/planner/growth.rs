//! Gives the default number of replicas to the topics that were created while the cluster had too few nodes.

use crate::core::control::Error;
use crate::membership::MembershipManager;
use crate::membership::capacity::{check_memory, gained};
use crate::placement;
use flotilla_machine::controller::{Command, Topic};
use flotilla_types::{FeatureLevel, NodeId};
use std::collections::BTreeSet;

/// The topics of one round, and the running moves beyond which no further ones start.
const TOPICS_MAX: usize = 16;
const MOVES_MAX: usize = 64;

/// `settled` are the nodes that have been online for long enough.
#[crate::boxed]
pub(super) async fn add_replicas<'a>(
    manager: &'a MembershipManager,
    settled: &'a BTreeSet<NodeId>,
) -> Result<(), Error> {
    let (core, wanted) = (&manager.core, manager.core.config.default_replication);
    if core.read_controller(|state| state.awaits_topic_migration())? && core.has_level(FeatureLevel::V0_5) {
        core.command(Command::MigrateTopics {}).await?;
    }
    if core.read_controller(|state| state.awaiting_replicas().is_empty())? {
        return Ok(());
    }
    let active = core.read_controller(|state| placement::active_count(&core.node_layouts(state)))?;
    let factor = wanted.min(active).min(settled.len() as u32);
    // With two replicas, either node would stop the partition.
    if factor < wanted.min(3) || manager.moving_shards().len() >= MOVES_MAX {
        return Ok(());
    }
    let is_below = |topic: &Topic, count: u32| {
        topic.partitions.iter().any(|placed| placed.replicas.len() < count as usize)
    };
    let _decision = manager.placement_decision.lock().await;
    let due: Vec<Topic> = core.read_controller(|state| {
        let topics = state.awaiting_replicas().iter().filter_map(|id| Some(state.topic_by_id(*id)?.1));
        let due = topics.filter(|topic| is_below(topic, factor) || !is_below(topic, wanted));
        due.take(TOPICS_MAX).cloned().collect()
    })?;
    for topic in due {
        if is_below(&topic, factor) {
            let moves = manager.plan_factor(&topic, factor).await?;
            let nodes = core.read_controller(|state| core.node_layouts(state))?;
            check_memory(&nodes, moves.iter().flat_map(|planned| gained(&planned.from, &planned.to)))?;
            manager.start_moves(moves).await?;
        } else {
            core.command(Command::SetAwaitingReplicas { topic: topic.id, is_awaiting: false }).await?;
        }
    }
    Ok(())
}
