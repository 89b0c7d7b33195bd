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
