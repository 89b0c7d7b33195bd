//! The archive: continuous backup, restore and tiered storage.
//!
//! | module | runs on | task |
//! | --- | --- | --- |
//! | `point`, `piece`, `succession`, `state`, `setting`, `damage` | | the formats in the bucket and in the controller's settings |
//! | `identity` | every node | checks that its bucket is the cluster's archive |
//! | `adoption` | the controller's leader | makes a bucket the cluster's archive |
//! | `sealing`, `merging` | a partition's leader | upload records as remote chunks, and combine small ones |
//! | `tiering` | a partition's leader | schedules that, and applies the local retention |
//! | `cut` | every node | records all positions at one instant |
//! | `upload` | every node | uploads the entries up to those positions |
//! | `rounds` | the controller's leader | writes a restore point per interval |
//! | `flush` | any node | requests a restore point now |
//! | `retirement` | every node | makes the cluster read-only for a failover, and has its last point written |
//! | `retention`, `sweep` | the controller's leader | decide which points expire, and delete their objects |
//! | `replay`, `verify`, `restore` | any node, or offline | read a restore point |
//! | `restrictions` | a restore, and the controller's leader | finds the access that was withdrawn after a point |
//! | `findings`, `verification` | the controller's leader | store the damage that was found, and verify points regularly |
//!
//! The bucket stores what a new replica receives: a checkpoint, the log entries after it, and the chunks. No feature
//! therefore needs export code. Uploads are asynchronous, so an outage of the bucket only makes the last point older. The
//! URL, the progress and the unfinished restores are settings of the controller, so every node can report them during an
//! outage.
//!
//! There is no standby that serves reads, which would need a new kind of replica, and no client-side encryption.

pub(crate) mod adoption;
pub(crate) mod cut;
mod damage;
mod error;
pub(crate) mod findings;
pub(crate) mod flush;
pub(crate) mod identity;
mod merging;
mod piece;
mod point;
mod replay;
pub mod restore;
mod restrictions;
pub(crate) mod retention;
pub(crate) mod retirement;
mod rounds;
mod sealing;
mod setting;
pub(crate) mod state;
pub(crate) mod status;
pub mod succession;
pub(crate) mod sweep;
mod tiering;
pub(crate) mod upload;
mod verification;
mod verify;

pub use error::Error;
pub use point::{PointSummary, late_after};
pub use restrictions::Restriction;
pub use state::Failover;
pub use status::{ArchiveStatus, PointPage, RestoreStatus};
pub use verify::VerifyPage;

use crate::core::Core;
use crate::core::control::ControlComponent;
use crate::core::objects::{Budget, Objects};
use crate::fetch::Reader;
use crate::forward::Handler;
use crate::membership::MembershipManager;
use flotilla_types::{ChunkId, Monotonic, ShardId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::Notify;

/// The downloaded bytes that the verifications and restores of a running node have in memory.
pub const VERIFY_BYTES: u64 = 16 << 20;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<Archiver>] = &[
    Handler::of::<cut::HoldApplies>(),
    Handler::of::<cut::ReleaseApplies>(),
    Handler::of::<upload::UploadShards>(),
    Handler::of::<flush::RequestPoint>(),
    Handler::of::<identity::FindObjects>(),
    Handler::of::<adoption::AdoptArchive>(),
    Handler::of::<adoption::FindAbsentChunk>(),
    Handler::of::<findings::RecordFindings>(),
    Handler::of::<retention::ReleasePoint>(),
    Handler::of::<sweep::CompareChunks>(),
    Handler::of::<restore::topic::CreateRestoredTopic>(),
    Handler::of::<restore::topic::RestoreOffsets>(),
    Handler::of::<restore::finish::StartHistory>(),
    Handler::of::<restore::finish::FinishRestore>(),
    Handler::of::<retirement::RetireCluster>(),
    Handler::of::<retirement::ResumeCluster>(),
    Handler::of::<retirement::AwaitFrozen>(),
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
    /// The number of the point that this node verifies now, or 0. It does not expire meanwhile.
    verifying: AtomicU64,
    /// The highest number that a request waits for. Rounds follow each other at once until it is written.
    awaited: AtomicU64,
    /// The controller's term in which this node last wrote a point, or 0.
    written_in: AtomicU64,
    /// The local chunks that this node has uploaded or found in the bucket, as of each shard's last round.
    uploaded: Mutex<BTreeMap<ShardId, BTreeSet<ChunkId>>>,
    /// Held while points expire, and while a restore selects one.
    expiry: tokio::sync::Mutex<()>,
    /// Held while a setting is read and changed.
    settings_turn: tokio::sync::Mutex<()>,
    /// Held while the retirement changes. Counts the attempts to resume.
    retirement_turn: tokio::sync::Mutex<u64>,
    /// When this node last found no restore point of another cluster.
    history_checked_at: Mutex<Option<Monotonic>>,
    /// How long the nodes took to confirm the last hold. Zero if one did not respond.
    hold_latency: Mutex<Duration>,
    /// The findings that the controller's leader has not stored yet, because it is unavailable.
    unstored: Mutex<Vec<damage::Finding>>,
    budget: Budget,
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
            verifying: AtomicU64::new(0),
            awaited: AtomicU64::new(0),
            written_in: AtomicU64::new(0),
            uploaded: Mutex::default(),
            expiry: tokio::sync::Mutex::new(()),
            settings_turn: tokio::sync::Mutex::new(()),
            retirement_turn: tokio::sync::Mutex::new(0),
            history_checked_at: Mutex::default(),
            hold_latency: Mutex::default(),
            unstored: Mutex::default(),
            budget: Budget::new(VERIFY_BYTES),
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
            Box::pin(self.run_verification()),
            Box::pin(self.run_reports()),
            Box::pin(self.run_identity_checks()),
            Box::pin(self.run_retirement_checks()),
            Box::pin(self.run_claim_renewals()),
            Box::pin(self.run_seeding()),
            Box::pin(self.run_replication()),
            Box::pin(self.run_gauges()),
        );
    }

    /// This node's bucket, for reads.
    fn objects(&self) -> Result<&Objects, Error> {
        self.core.objects.as_ref().ok_or(Error::NotConfigured(self.core.info.id))
    }

    /// This node's bucket, if its URL is the one that the controller has recorded. A change of the bucket also requires
    /// [`Self::confirmed_objects`].
    fn cluster_objects(&self) -> Result<&Objects, Error> {
        let objects = self.objects()?;
        self.core.read_controller(state::check)??;
        match self.core.read_controller(state::url)? {
            Some(url) if url == objects.url() => Ok(objects),
            recorded => {
                Err(Error::OtherUrl { node: self.core.info.id, own: objects.url().to_owned(), recorded })
            }
        }
    }

    fn archive<'a>(&'a self, objects: &'a Objects) -> replay::Archive<'a> {
        replay::Archive { objects, pool: &self.core.pool, budget: &self.budget }
    }

    /// Publishes or clears a shard's problem, and logs a change. The controller's shard stands for the whole node.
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
