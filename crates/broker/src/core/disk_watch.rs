//! Measures the disk periodically, and notifies the shards when it is full.

use super::Core;
use super::disk::{DiskState, STALL_REMEDY, remedy};
use flotilla_raft::Space;
use std::sync::Arc;

impl Core {
    pub(crate) async fn run_disk_checks(self: Arc<Self>) {
        loop {
            tokio::time::sleep(self.config.disk.interval).await;
            // The traffic history shares this timer, so that it causes no wakeup of its own.
            self.traffic.sample(self.clock.monotonic());
            self.check_disk().await;
        }
    }

    /// Why this node's disk cannot be measured or read at present.
    pub fn disk_error(&self) -> Option<String> {
        let read_error = || Some(self.serving().ok()?.store.recent_read_error()?.to_string());
        let is_stalled = self.serving().is_ok_and(|serving| serving.host.is_disk_stalled());
        let stall = is_stalled.then(|| format!("a read or write of its disk hangs: {STALL_REMEDY}"));
        self.disk.error().or_else(read_error).or(stall)
    }

    pub(crate) async fn check_disk(&self) {
        let Ok(serving) = self.serving() else { return };
        let store = serving.store.clone();
        let Some(measured) = self.pool.run_unqueued(move || store.disk()).await else { return };
        if self.disk.set_error(measured.as_ref().err().cloned()) {
            match &measured {
                Ok(_) => tracing::info!("free disk space can be measured again"),
                Err(why) => tracing::error!(why, "free disk space is unknown"),
            }
        }
        let Ok(usage) = measured else { return };
        let (state, news) = self.disk.observe(usage);
        serving.host.set_space(match state {
            DiskState::Normal | DiskState::NearlyFull => Space::Available,
            // The leaders have until the next measurement to commit the batches that are in flight.
            DiskState::Full if !news && usage.free < self.config.disk.reserve(usage.total) => {
                Space::Exhausted
            }
            DiskState::Full => Space::Full,
        });
        if news {
            let (free, remedy) = (usage.free, remedy(self.config.disk.resume_free(usage.total), usage.total));
            match state {
                DiskState::Normal => tracing::info!(free, "disk has enough free space again"),
                DiskState::NearlyFull => {
                    tracing::warn!(
                        free,
                        limit = self.disk.soft_limit(),
                        remedy,
                        "disk is nearly full: produce requests are rejected"
                    );
                }
                DiskState::Full => {
                    let limit = self.config.disk.hard(usage.total);
                    tracing::error!(free, limit, remedy, "disk is full: all appends are rejected");
                }
            }
        }
    }
}
