//! Receives batches that are requested only while the application waits for them.

use super::handle::QueueHandle;
use super::lease_handle::LeaseHandle;
use super::shared::Shared;
use crate::error::Result;
use crate::record::ConsumedRecord;
use std::time::Duration;

/// How long an incomplete batch waits for partitions that have not responded.
const LINGER: Duration = Duration::from_millis(20);

impl QueueHandle {
    /// Waits for up to `most` records, and returns once every partition has responded or is known to be empty. It requires
    /// [`on_demand`](super::QueueBuilder::on_demand) and one call at a time. This method is cancel safe.
    pub async fn receive_batch(&self, most: usize) -> Result<Vec<(ConsumedRecord, LeaseHandle)>> {
        let (shared, most) = (&self.shared, most.max(1));
        let _waiting = Waiting(shared);
        loop {
            shared.change(|inside| inside.leases.want(most));
            shared.until(|inside| inside.leases.counts().1 > 0 || !inside.errors.is_empty()).await;
            let now = shared.now();
            shared.look(|inside| inside.leases.confirm_starts(now));
            let _ =
                tokio::time::timeout(LINGER, shared.until(|inside| inside.leases.is_batch_complete(most)))
                    .await;
            let begun = shared.begin(most)?;
            if !begun.is_empty() {
                return Ok(begun.into_iter().map(|begun| LeaseHandle::of(begun, shared)).collect());
            }
        }
    }

    /// Waits for the records that the client's producers have sent, and returns their first failure that the application
    /// has not seen. Call it before an acknowledgement.
    pub async fn results_stored(&self) -> Result<()> {
        self.shared.barrier.wait(self.topics()).await;
        self.shared.barrier.report()
    }
}

/// Pauses the demand when a call returns or is cancelled.
struct Waiting<'a>(&'a Shared);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let now = self.0.now();
        self.0.change(|inside| inside.leases.pause(now));
    }
}
