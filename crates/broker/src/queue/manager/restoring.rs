//! Queue groups deliver, expire and dead-letter nothing while their topic is being restored, or the cluster is retired.

use crate::forward::RequestError;
use crate::queue::QueueManager;
use crate::queue::types::error::Error;
use flotilla_types::ShardId;

impl QueueManager {
    pub(in crate::queue) fn check_writable(&self, shard: ShardId) -> Result<(), Error> {
        self.routes().check_writable(shard).map_err(Error::remote)
    }

    /// Wakes the waiting workers whenever a restore may have ended.
    pub(in crate::queue) async fn run_restore_wakeups(&self) {
        let mut routes = self.watch_routes();
        loop {
            let has_restore = routes.borrow_and_update().topics.totals().read_only_topics > 0;
            if routes.changed().await.is_err() {
                return;
            }
            if has_restore {
                self.local.all().iter().for_each(|queue| queue.notify());
            }
        }
    }
}
