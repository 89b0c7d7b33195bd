//! For protocols whose clients do not retry after [`crate::Denied::NotReady`], such as browsers.

use crate::broker::Broker;
use std::sync::atomic::Ordering;
use std::time::Duration;

const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

#[crate::operations("it precedes authentication")]
impl Broker {
    /// Waits briefly until this node has confirmed its tokens and ACLs with the controller, which it does once after a start.
    pub async fn await_access(&self) {
        if !self.core.has_caught_up.load(Ordering::Relaxed) {
            tokio::time::timeout(CATCH_UP_TIMEOUT, self.core.freshen()).await.ok();
        }
    }
}
