//! Forced recovery: continues the shards that have lost their majority from what the surviving nodes have.
//!
//! | module | task |
//! | --- | --- |
//! | `survey` | collects the position of every replica, and the newest surviving metadata |
//! | `sources` | decides which shards have no majority, and from which replica each continues |
//! | `contents` | reads end offsets, open transactions and group offsets |
//! | `lost_chunks` | finds the chunks that a forced replica lacks, and copies those that another survivor has |
//! | `outcomes` | decides how the affected transactions end |
//! | `plan` | combines these into a plan, and changes nothing |
//! | `amend` | derives the commands that make a shard consistent with the recovered ones |
//! | `apply` | executes a plan |
//!
//! No step needs the controller's leader before the controller is recovered, and no node stores a plan. After a failure,
//! a new plan covers the remaining work.
//!
//! A cluster without a majority can neither commit nor raise its feature level, so a recovery uses no command, row or format
//! of its own. The plan id contains the lost nodes and a digest of the selected logs. The node that applies it creates the
//! plan again, and refuses if the id differs.
//!
//! - A shard is forced only if no surviving replica can be elected under its own last membership. Any other shard is read
//!   only from its leader, because a follower may lack the latest markers and offsets. A plan fails while such a shard can
//!   elect a leader but has none, and skips it if too few of its replicas are running.
//! - The survivor with the highest last log id, which may be a learner, keeps its whole log, because any entry may have been
//!   committed. It becomes the only voter, in a much later term, which also identifies positions from before the recovery.
//! - Other survivors keep their generation and data, and return as learners. Rebuilding them would delete the second-last
//!   copy.
//! - The controller continues from a snapshot 2^32 entries beyond its log, and skips shard ids, producer ids and generations,
//!   because lost commands may have issued ids that are still in use.
//! - Each lost node gets a placeholder store, which every survivor records before any other shard is forced. Its old replicas
//!   are then rejected, and healing restores the replication factor.
//! - Group offsets beyond a recovered end are set back, or the group would skip the new records at those offsets.

pub(crate) mod amend;
pub(crate) mod apply;
pub(crate) mod contents;
pub(crate) mod lost_chunks;
mod outcomes;
mod plan;
mod report;
mod sources;
pub(crate) mod survey;
#[cfg(test)]
mod tests;

pub use report::{EndedTransaction, GroupRewind, PartitionLoss, RecoveryPlan, ShardRecovery, SkippedShard};

use crate::core::Core;
use crate::core::control::ControlComponent;
use crate::forward::Handler;
use crate::membership::MembershipManager;
use std::sync::Arc;
use std::time::Duration;

/// The timeout of each request to a survivor, and of each wait.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<RecoveryManager>] = &[
    Handler::of::<survey::SurveyReplicas>(),
    Handler::of::<survey::ReadTopology>(),
    Handler::of::<contents::ReadContents>(),
    Handler::of::<contents::FindEvidence>(),
    Handler::of::<lost_chunks::ListChunks>(),
    Handler::of::<lost_chunks::CheckChunks>(),
    Handler::of::<lost_chunks::CollectChunk>(),
    Handler::of::<amend::AmendShard>(),
    Handler::of::<apply::ForceController>(),
    Handler::of::<apply::DeclareLost>(),
    Handler::of::<apply::AwaitFence>(),
    Handler::of::<apply::ForceReplica>(),
];

pub(crate) struct RecoveryManager {
    pub core: Arc<Core>,
    pub membership: Arc<MembershipManager>,
}

impl ControlComponent for RecoveryManager {
    fn core(&self) -> &Core {
        &self.core
    }
}
