//! The rule by which every protocol disconnects a client that holds memory and does not read.

use super::ReadMemory;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// Socket buffers and HTTP/2 windows hide several seconds of a slow link's progress.
const INTERVAL: Duration = Duration::from_secs(10);
/// A transfer continues if it would finish in this many intervals, or sends [`SUFFICIENT_BYTES`] in one.
const INTERVALS_MAX: usize = 10;
const SUFFICIENT_BYTES: usize = 256 << 10;

/// The progress of the responses of one stream or connection.
#[derive(Debug, Default)]
pub struct Transfer {
    queued: AtomicUsize,
    sent: AtomicUsize,
}

impl Transfer {
    /// Adds bytes to send.
    pub fn queue(&self, bytes: usize) {
        self.queued.fetch_add(bytes, Relaxed);
    }

    /// Counts bytes that were sent.
    pub fn advance(&self, bytes: usize) {
        self.sent.fetch_add(bytes, Relaxed);
    }

    /// Removes bytes that will not be sent.
    pub fn cancel(&self, bytes: usize) {
        self.queued.fetch_sub(bytes, Relaxed);
    }

    fn unsent(&self) -> usize {
        self.queued.load(Relaxed).saturating_sub(self.sent.load(Relaxed))
    }
}

impl ReadMemory {
    /// Completes if the transfer makes too little progress while other readers wait for memory. The caller aborts it.
    pub async fn await_stall(&self, transfer: &Transfer) {
        loop {
            let sent = transfer.sent.load(Relaxed);
            let unsent = transfer.unsent();
            tokio::time::sleep(INTERVAL).await;
            let required = unsent.div_ceil(INTERVALS_MAX).min(SUFFICIENT_BYTES);
            let is_slow = || transfer.sent.load(Relaxed) - sent < required && transfer.unsent() > 0;
            while is_slow() {
                if tokio::time::timeout(INTERVAL, self.await_starvation()).await.is_ok() && is_slow() {
                    tracing::warn!(
                        unsent_bytes = unsent,
                        "disconnecting a client that does not receive its response, because other readers need the memory of broker.read_bytes"
                    );
                    return self.0.metrics.shed("slow_reader");
                }
            }
        }
    }
}
