//! Why a shard stopped on this node, if it did, and retries of reads that fail with an I/O error. All parts of the shard
//! share it; the first reason stays.

use flotilla_store::ReadError;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const BACKOFF_MIN: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// How long a read is retried while the state machine waits for it. Then the process ends, so that other nodes take over.
pub(crate) const APPLY_RETRY_MAX: Duration = Duration::from_secs(60);

/// Healthy until the first failure is recorded.
#[derive(Debug, Default)]
pub(crate) struct Health {
    broken: OnceLock<String>,
    /// A shard that starts or stops does not retry: other shards wait for it.
    is_running: AtomicBool,
    had_io_error: AtomicBool,
}

impl Health {
    /// Records that the shard cannot go on here. The rest of the node can.
    pub fn break_down(&self, why: String) {
        let _ = self.broken.set(why);
    }

    pub fn broken(&self) -> Option<&str> {
        self.broken.get().map(String::as_str)
    }

    pub fn set_running(&self, is_running: bool) {
        self.is_running.store(is_running, Ordering::Release);
    }

    /// Records a read that finally failed, and returns its message. Only corruption breaks the shard.
    pub fn read_failed(&self, error: &ReadError) -> String {
        match error {
            ReadError::Corrupt { .. } => self.break_down(error.to_string()),
            ReadError::Io { .. } => self.had_io_error.store(true, Ordering::Release),
        }
        error.to_string()
    }

    /// Whether a read failed with an I/O error, and nothing is known to be corrupt.
    pub fn is_unreadable(&self) -> bool {
        self.had_io_error.load(Ordering::Acquire) && self.broken().is_none()
    }

    /// Retries `read` after I/O errors for up to `limit`, because consensus treats each storage error as final.
    pub async fn retry<T>(
        &self,
        limit: Duration,
        mut read: impl FnMut() -> Result<T, ReadError>,
    ) -> Result<T, String> {
        let (mut waited, mut backoff) = (Duration::ZERO, BACKOFF_MIN);
        loop {
            match read() {
                Err(error @ ReadError::Io { .. })
                    if waited < limit && self.is_running.load(Ordering::Acquire) =>
                {
                    if waited.is_zero() {
                        tracing::warn!(%error, "a read failed; retrying");
                    }
                }
                result => return result.map_err(|error| self.read_failed(&error)),
            }
            tokio::time::sleep(backoff).await;
            waited += backoff;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }
}
