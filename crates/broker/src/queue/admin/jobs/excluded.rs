//! Counts the unsettled jobs that a new filter would exclude.

use super::change::Expiring;
use super::selection::{Match, offsets};
use crate::queue::types::run::Run;
use crate::queue::{Error, QueueManager};
use flotilla_machine::queue::Queue;
use flotilla_types::effect::Count;
use flotilla_types::{GroupId, Offset, ShardId};
use std::collections::BTreeSet;

impl QueueManager {
    /// Reads a bounded part of the backlog, and assumes that the rest is excluded.
    #[crate::boxed]
    pub(crate) async fn count_excluded(
        &self,
        shard: ShardId,
        group: &GroupId,
        filter: String,
    ) -> Result<Count, Error> {
        let queue = self.serve(shard, group).await?;
        let (start, end) = (queue.read_state(Queue::start)?, queue.shard.progress().high_watermark);
        // A negated filter would not match the records that lack a field.
        let none = &mut Expiring::default();
        let (all, searched) = queue.search(&Match::All, (start, end), none).await?;
        let (kept, searched) = queue.search(&Match::Filter(filter), (start, searched.min(end)), none).await?;
        let kept: BTreeSet<Offset> = offsets(&kept).collect();
        let excluded = offsets(&all).filter(|offset| *offset < searched && !kept.contains(offset));
        let excluded: Vec<Run> = excluded.map(|offset| (offset, offset.next())).collect();
        let (parked, _) = queue.parked_in(&excluded, excluded.len() + 1).await?;
        queue.read_state(|state| {
            let is_unsettled = |offset: &Offset| !state.standing(*offset, parked.get(offset)).is_settled();
            let jobs = offsets(&excluded).filter(is_unsettled).count() as u64;
            match searched >= end {
                true => Count::Exact(jobs),
                false => {
                    Count::UpTo(jobs + state.open_between(searched, end) + state.parking().totals().jobs())
                }
            }
        })
    }
}
