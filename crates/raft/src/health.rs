//! Why a shard stopped on this node, if it did, and retries of reads that fail with an I/O error or a damaged entry. All
//! parts of the shard share it; the first reason stays.

use crate::error::BrokenCause;
use crate::observer::Observer;
use flotilla_store::ReadError;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const BACKOFF_MIN: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// How long a read is retried while the state machine waits for it. Then the process ends, so that other nodes take over.
pub(crate) const APPLY_RETRY_MAX: Duration = Duration::from_secs(60);

/// Healthy until the first failure is recorded.
#[derive(Default)]
pub(crate) struct Health {
    broken: OnceLock<String>,
    /// Also set if a damaged entry keeps the shard from starting.
    cause: OnceLock<BrokenCause>,
    /// A shard that starts or stops does not retry: other shards wait for it.
    is_running: AtomicBool,
    had_io_error: AtomicBool,
    /// Repairs damaged entries.
    observer: Option<Arc<dyn Observer>>,
}

impl std::fmt::Debug for Health {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Health").field("broken", &self.broken).finish_non_exhaustive()
    }
}

impl Health {
    pub fn new(observer: Arc<dyn Observer>) -> Self {
        Self { observer: Some(observer), ..Self::default() }
    }

    /// Records that the shard cannot go on here. The rest of the node can.
    pub fn break_down(&self, cause: BrokenCause, why: String) {
        let _ = self.cause.set(cause);
        let _ = self.broken.set(why);
    }

    pub fn broken(&self) -> Option<&str> {
        self.broken.get().map(String::as_str)
    }

    pub fn cause(&self) -> BrokenCause {
        self.cause.get().copied().unwrap_or(BrokenCause::Invariant)
    }

    pub fn set_running(&self, is_running: bool) {
        self.is_running.store(is_running, Ordering::Release);
    }

    /// Records a read that finally failed, and returns its message. Only corruption breaks the shard.
    pub fn read_failed(&self, error: &ReadError) -> String {
        match error {
            ReadError::Corrupt { .. } => self.break_down(BrokenCause::Corrupt, error.to_string()),
            ReadError::Io { .. } | ReadError::Unreadable { .. } => {
                self.had_io_error.store(true, Ordering::Release);
            }
        }
        error.to_string()
    }

    /// Whether a read failed with an I/O error, and nothing is known to be corrupt.
    pub fn is_unreadable(&self) -> bool {
        self.had_io_error.load(Ordering::Acquire) && self.broken().is_none()
    }

    /// Retries `read` after I/O errors for up to `limit`, because consensus treats each storage error as final. A damaged
    /// entry is retried until it is repaired or the shard stops.
    pub async fn retry<T>(
        &self,
        limit: Duration,
        mut read: impl FnMut() -> Result<T, ReadError>,
    ) -> Result<T, String> {
        let (mut waited, mut backoff) = (Duration::ZERO, BACKOFF_MIN);
        loop {
            match read() {
                Err(error) if self.request_repair(&error) => {
                    if !self.is_running.load(Ordering::Acquire) {
                        if error.is_io() {
                            return Err(self.read_failed(&error));
                        }
                        let _ = self.cause.set(BrokenCause::Corrupt);
                        return Err(error.to_string());
                    }
                }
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

    /// Returns whether the error is that of a damaged entry, and the observer will try to repair it.
    fn request_repair(&self, error: &ReadError) -> bool {
        let (ReadError::Corrupt { shard, .. }
        | ReadError::Io { shard, .. }
        | ReadError::Unreadable { shard, .. }) = error;
        let request = self.observer.as_ref().zip(error.damaged_entry());
        request.is_some_and(|(observer, index)| observer.repair(*shard, index))
    }
}
