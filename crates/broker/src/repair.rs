//! Finds and repairs damage in this node's replicas.
//!
//! | module | task |
//! | --- | --- |
//! | `entry` | replaces a damaged log entry with a verified copy from a peer |
//! | `rebuild` | requests a new generation for a replica with other damage |
//! | `scrub` | reads all stored data at a limited rate |
//! | `schedule` | scrubs periodically, and after a restart with known damage |
//! | `request` | scrubs all nodes for an operator |
//!
//! Entries are repaired through the store alone, so a replica that cannot start can be repaired and can serve copies.
//!
//! A rebuild needs an intact majority, so it cannot fix different damage on every replica. Replacing single entries can
//! (protocol-aware recovery, doi 10.1145/3241062). A replica applies nothing while it waits for a repair.
//!
//! A damaged payload at the end of a log does not quarantine the store, because the log still ends at the right id.

pub(crate) mod entry;
mod jobs;
pub(crate) mod rebuild;
pub(crate) mod request;
mod schedule;
mod scrub;

pub use request::{ScrubPage, ScrubbedReplica};
pub use schedule::ScrubProgress;

use crate::core::Core;
use crate::core::control::ControlComponent;
use crate::forward::Handler;
use flotilla_store::Store;
use flotilla_types::{LogId, Monotonic, ShardId};
use parking_lot::Mutex;
use std::ops::Deref;
use std::sync::Arc;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<Repairer>] = &[
    Handler::of::<entry::FetchEntry>(),
    Handler::of::<rebuild::GetIntegrity>(),
    Handler::of::<rebuild::RebuildReplica>(),
    Handler::of::<request::ScrubNode>(),
];

pub(crate) struct Repairer {
    core: Arc<Core>,
    /// Held during the repair of an entry, so that a scrub and a reader do not both repair it.
    repairing: tokio::sync::Mutex<()>,
    /// When the rate limit allows the next read. All scrubs share it.
    next_read_at: Mutex<Monotonic>,
    verification: jobs::Running,
    pub progress: Mutex<ScrubProgress>,
}

impl Deref for Repairer {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.core
    }
}

impl ControlComponent for Repairer {
    fn core(&self) -> &Core {
        &self.core
    }
}

impl Repairer {
    pub fn new(core: Arc<Core>) -> Self {
        Self {
            core,
            repairing: tokio::sync::Mutex::new(()),
            next_read_at: Mutex::default(),
            verification: jobs::Running::default(),
            progress: Mutex::default(),
        }
    }

    /// Runs all background tasks. Never returns.
    pub async fn run(self: Arc<Self>) {
        tokio::join!(self.run_repairs(), self.run_rebuilds(), self.run_rechecks(), self.run_scrubs());
    }

    /// Reads from the store on the pool.
    async fn with_store<T: Send + 'static>(
        &self,
        read: impl FnOnce(&dyn Store) -> T + Send + 'static,
    ) -> Result<T, String> {
        let store = self.serving()?.store.clone();
        self.pool.run(move || read(&*store)).await.map_err(|full| full.to_string())
    }

    /// The last entry that this node's replica has applied, if it has started.
    fn applied(&self, shard: ShardId) -> Option<LogId> {
        self.shard(shard)?.progress().applied
    }
}

#[cfg(test)]
mod tests;
