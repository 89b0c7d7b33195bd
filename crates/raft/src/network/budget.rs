//! Limits the entries in flight to a peer whose disk is slow.
//!
//! Further entries would time out, or fill the peer's [backlog](crate::inbound) and wait on the connection, ahead of the small
//! requests of every other shard. They wait here instead, in arrival order.

use flotilla_types::NodeId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Each stream may have this much in flight outside the budget.
pub(super) const FREE_BYTES: usize = 64 << 10;
/// The commit that the peer is writing, the next one, and one in transit.
const COMMITS: usize = 3;
/// The size of a budget changes with the disk's bandwidth, so it is divided into a fixed number of shares.
const SHARES: usize = 1 << 16;

#[derive(Debug, Default)]
pub(crate) struct Budgets(Mutex<BTreeMap<NodeId, Arc<Semaphore>>>);

impl Budgets {
    /// `commit_bytes` is from the peer's report. Two requests of any size can be in flight.
    pub(super) fn reserve(
        &self,
        peer: NodeId,
        bytes: usize,
        commit_bytes: usize,
    ) -> impl Future<Output = Option<OwnedSemaphorePermit>> + use<> {
        let shares = (bytes.saturating_mul(SHARES) / (COMMITS * commit_bytes).max(1)).clamp(1, SHARES / 2);
        let budget = self.0.lock().entry(peer).or_insert_with(|| Arc::new(Semaphore::new(SHARES))).clone();
        async move { budget.acquire_many_owned(shares as u32).await.ok() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn each_peer_has_three_commits_or_two_requests_in_flight() {
        const MIB: usize = 1 << 20;
        for (bytes, commit_bytes, expected) in [(MIB, MIB, 3), (MIB, 4 * MIB, 12), (64 * MIB, MIB, 2)] {
            let budgets = Budgets::default();
            let reserve = |peer| budgets.reserve(NodeId(peer), bytes, commit_bytes).now_or_never();
            let mut permits: Vec<_> = std::iter::from_fn(|| reserve(2)).collect();
            assert_eq!(permits.len(), expected, "{bytes} bytes, commits of {commit_bytes}");
            assert!(reserve(3).is_some());
            permits.pop();
            assert!(reserve(2).is_some());
        }
    }
}
