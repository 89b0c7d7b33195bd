//! Drops the SQS messages of a queue after its retention period. Its other jobs stay, as do the messages in other groups.

use super::change::ChangeJobs;
use super::selection::Match;
use crate::queue::partition::read_queue;
use crate::queue::{Error, QueueManager};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, LogIndex, Offset};

/// The pages of one partition in one round of retention.
const PAGES_MAX: usize = 8;

/// How far a leader has searched, so that the jobs that stay are read only once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExpiryCursor {
    /// The entry that created or rewound the group.
    created: LogIndex,
    next: Offset,
}

impl QueueManager {
    /// Drops some of the messages below `end`.
    #[crate::boxed]
    pub(crate) async fn expire_messages<'a>(
        &'a self,
        shard: &'a Shard,
        group: &'a GroupId,
        end: Offset,
        cursor: &'a mut ExpiryCursor,
    ) -> Result<(), Error> {
        let Some((created, start)) = read_queue(shard, group, |queue| (queue.created(), queue.start()))
        else {
            return Ok(());
        };
        let next = if created == cursor.created { cursor.next.max(start) } else { start };
        *cursor = ExpiryCursor { created, next };
        for _ in 0..PAGES_MAX {
            if cursor.next >= end {
                break;
            }
            let request = ChangeJobs {
                group: group.clone(),
                shard: shard.id(),
                target: Match::SqsMessage,
                range: Some((cursor.next, end)),
                validate_only: false,
                due: None,
                revoke_leases: false,
            };
            cursor.next = self.change_jobs_here(request).await?.1.map_or(end, |(next, _)| next);
        }
        Ok(())
    }
}
