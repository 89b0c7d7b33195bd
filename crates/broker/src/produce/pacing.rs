//! Lets a batch wait until its replicas have time for it. See [`crate::core::admission::window`].

use super::{Error, Writer};
use crate::core::admission::OVERLOADED_BACKOFF;
use crate::core::admission::window::{Ticket, Window};
use flotilla_raft::Shard;
use flotilla_types::{NodeId, TopicId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How often a batch checks whether its stalled partition commits again.
const STALL_INTERVAL: Duration = Duration::from_millis(100);

impl Writer {
    /// Waits for at most `timeout`. Returns no ticket for the few bytes that a stalled partition may have in flight.
    pub(super) async fn pace(
        &self,
        (shard, voters): (&Shard, &BTreeSet<NodeId>),
        topic: TopicId,
        bytes: usize,
        timeout: Duration,
    ) -> Result<Option<Ticket>, Error> {
        let window = self.admission.window(voters);
        if !is_stalled(shard, &window)
            && let Some(ticket) = window.try_enter(topic, bytes)
        {
            return Ok(Some(ticket));
        }
        self.wait_for_window(shard, &window, topic, bytes, timeout).await
    }

    #[crate::boxed]
    async fn wait_for_window(
        &self,
        shard: &Shard,
        window: &Arc<Window>,
        topic: TopicId,
        bytes: usize,
        timeout: Duration,
    ) -> Result<Option<Ticket>, Error> {
        let entered = async {
            // Its batches would hold the window of the other partitions.
            while is_stalled(shard, window) {
                if self.admission.stays_small(shard.id(), bytes) {
                    return Ok(None);
                }
                if !shard.leadership().can_serve() {
                    return Err(Error::LeaderMoved(None));
                }
                tokio::time::sleep(STALL_INTERVAL).await;
            }
            Ok(Some(window.enter(topic, bytes).await))
        };
        // The response must arrive before the client's timeout, or the outcome would be unknown.
        tokio::time::timeout(timeout * 9 / 10, entered).await.unwrap_or_else(|_| {
            self.metrics.shed("commit_time");
            let why = "its replicas store records more slowly than they are produced; produce less, or check their disks";
            Err(Error::Behind { why: why.to_owned(), retry_after: OVERLOADED_BACKOFF })
        })
    }
}

fn is_stalled(shard: &Shard, window: &Window) -> bool {
    shard.commit_wait().is_some_and(|wait| wait >= window.stall_time() / 2)
}
