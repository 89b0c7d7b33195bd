//! Orders a leader's reads of the rows of parked jobs after their writes.

use crate::replica::Replica;
use crate::shard::Shard;
use flotilla_machine::queue::parked::{Key, Parking};
use flotilla_store::{Write, WriteError};
use flotilla_types::{JobWrite, LogIndex};
use tokio::sync::oneshot;

impl Shard {
    /// Waits until the store has the rows of an applied entry. Never returns if the store has failed.
    pub async fn wait_until_stored(&self, entry: LogIndex) {
        // The sender is a field of the replica, so the wait cannot fail.
        let _ = self.replica.stored_entry.subscribe().wait_for(|stored| *stored >= entry).await;
    }

    /// The last entry that is no longer in this replica's log.
    pub fn purged_to(&self) -> Option<LogIndex> {
        self.log.purged().map(|id| LogIndex(id.index))
    }

    /// Queues a write of rows that only this replica has. They are deleted when it next starts.
    pub fn write_local_jobs(
        &self,
        writes: Vec<JobWrite>,
    ) -> impl Future<Output = Result<(), WriteError>> + use<> {
        let (done, written) = oneshot::channel();
        // The rows of a stopped replica may be destroyed.
        if !self.is_stopped() {
            let write = Write::LocalJobs { shard: self.id(), writes };
            self.replica.store.submit(write, Box::new(move |result| _ = done.send(result.map(drop))));
        }
        async move { written.await.unwrap_or(Err(WriteError::Closed)) }
    }
}

impl Replica {
    /// Deletes the rows that this replica wrote as a leader before it stopped.
    pub fn delete_local_jobs(&self) {
        let ((from, to), mut has_rows) = (Key::all(Parking::FIRST_LOCAL_ID, u64::MAX), false);
        let found = self.store.scan_job_rows(self.shard, &from[..]..&to[..], &mut |_, _| {
            has_rows = true;
            false
        });
        if found.is_ok() && has_rows {
            let writes = vec![JobWrite::DeleteRange(from, to)];
            self.store.submit(Write::LocalJobs { shard: self.shard, writes }, Box::new(drop));
        }
    }
}
