//! Orders a leader's reads of the rows of parked jobs after their writes.

use crate::replica::Replica;
use crate::shard::Shard;
use flotilla_machine::queue::parked::{Key, Parking};
use flotilla_store::Write;
use flotilla_types::{JobWrite, LogIndex};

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
}

impl Replica {
    /// Deletes the rows that a leader of an earlier release wrote only to this store. Their jobs are still in the log.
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
