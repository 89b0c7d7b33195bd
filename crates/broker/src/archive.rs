//! The archive: continuous backup, restore and tiered storage. `docs/internals/decisions/archive.md` explains the design.
//!
//! | module | runs on | task |
//! | --- | --- | --- |
//! | `point`, `piece`, `state` | | the formats in the bucket and in the controller's settings |
//! | `sealing` | a partition's leader | uploads records as remote chunks |
//! | `tiering` | a partition's leader | schedules that, and applies the local retention |
//! | `cut` | every node | records all positions at one instant |
//! | `upload` | every node | uploads the entries up to those positions |
//! | `rounds` | the controller's leader | writes a restore point per interval |
//! | `sweep` | the controller's leader | deletes expired objects |
//! | `replay`, `verify`, `restore` | any node, or offline | read a restore point |

pub(crate) mod cut;
mod error;
mod piece;
mod point;
mod replay;
pub mod restore;
pub(crate) mod rounds;
mod sealing;
pub(crate) mod state;
pub(crate) mod status;
pub(crate) mod sweep;
mod tiering;
pub(crate) mod upload;
mod verify;

pub use error::Error;
pub use point::PointSummary;
pub use status::{ArchiveStatus, PointPage, RestoreStatus};
pub use verify::VerifyPage;

use crate::core::Core;
use crate::core::control::{self, ControlComponent};
use crate::core::objects::Objects;
use crate::fetch::Reader;
use crate::forward::{Handler, RequestError};
use crate::membership::MembershipManager;
use flotilla_types::{ChunkId, FeatureLevel, ShardId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio::sync::Notify;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<Archiver>] = &[
    Handler::of::<cut::HoldApplies>(),
    Handler::of::<cut::ReleaseApplies>(),
    Handler::of::<upload::UploadShards>(),
    Handler::of::<rounds::RequestPoint>(),
    Handler::of::<sweep::CompareChunks>(),
    Handler::of::<restore::topic::CreateRestoredTopic>(),
    Handler::of::<restore::topic::RestoreOffsets>(),
    Handler::of::<restore::finish::FinishRestore>(),
];

pub(crate) struct Archiver {
    core: Arc<Core>,
    reader: Arc<Reader>,
    membership: Arc<MembershipManager>,
    /// This node's part of the current round.
    round: Mutex<Option<cut::Round>>,
    /// Notified when an operator requests a restore point.
    point_requested: Notify,
    /// The number of the point that this node writes now, or 0.
    writing: AtomicU64,
    /// The highest number that a request waits for. Rounds follow each other at once until it is written.
    awaited: AtomicU64,
    /// The controller's term in which this node last wrote a point, or 0.
    written_in: AtomicU64,
    /// The local chunks that this node has uploaded or found in the bucket, as of each shard's last round.
    uploaded: Mutex<BTreeMap<ShardId, BTreeSet<ChunkId>>>,
    /// Held while points expire, and while a restore selects one.
    expiry: tokio::sync::Mutex<()>,
    /// Held while the recorded progress is changed.
    progress_turn: tokio::sync::Mutex<()>,
}

impl ControlComponent for Archiver {
    fn core(&self) -> &Core {
        &self.core
    }
}

impl Archiver {
    pub fn new(reader: Arc<Reader>, membership: Arc<MembershipManager>) -> Self {
        Self {
            core: Arc::clone(&reader.core),
            reader,
            membership,
            round: Mutex::default(),
            point_requested: Notify::new(),
            writing: AtomicU64::new(0),
            awaited: AtomicU64::new(0),
            written_in: AtomicU64::new(0),
            uploaded: Mutex::default(),
            expiry: tokio::sync::Mutex::new(()),
            progress_turn: tokio::sync::Mutex::new(()),
        }
    }

    /// Never returns.
    pub async fn run(self: Arc<Self>) {
        if self.core.objects.is_none() {
            // A cluster can be restored without an archive of its own, and the other nodes may have one.
            tokio::join!(Box::pin(self.run_replication()), Box::pin(self.run_gauges()));
            return;
        }
        tokio::join!(
            Box::pin(self.run_tiering()),
            Box::pin(self.run_rounds()),
            Box::pin(self.run_sweeps()),
            Box::pin(self.run_seeding()),
            Box::pin(self.run_replication()),
            Box::pin(self.run_gauges()),
        );
    }

    /// This node's bucket, for reads.
    fn objects(&self) -> Result<&Objects, Error> {
        self.core.objects.as_ref().ok_or(Error::NotConfigured(self.core.info.id))
    }

    /// This node's bucket, if it is the one that the controller has recorded.
    fn cluster_objects(&self) -> Result<&Objects, Error> {
        let objects = self.objects()?;
        self.core.require_level(FeatureLevel::V0_2).map_err(control::Error::remote)?;
        match self.core.read_controller(state::url)? {
            Some(url) if url == objects.url() => Ok(objects),
            recorded => {
                Err(Error::OtherUrl { node: self.core.info.id, own: objects.url().to_owned(), recorded })
            }
        }
    }

    /// Publishes or clears a shard's problem, and logs a change.
    fn set_problem(&self, shard: ShardId, problem: Option<String>) {
        let mut problems = self.core.notices.archive_problems.lock();
        match problem {
            Some(why) => {
                self.core.metrics.archive_errors.inc();
                if problems.insert(shard, why.clone()).is_none() {
                    tracing::warn!(%shard, why, "cannot archive or restore a shard; retrying");
                }
            }
            None if problems.remove(&shard).is_some() => {
                tracing::info!(%shard, "a shard's archive problem has ended");
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests;
