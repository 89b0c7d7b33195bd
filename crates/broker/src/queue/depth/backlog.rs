//! Reads a group's backlog without a worker: into its survey and, if the group orders by key or has priorities or tenants,
//! into its lease table, which alone can determine the blocked and the urgent records. Neither read proposes anything for ordinary records.

use crate::fetch::Isolation;
use crate::queue::QueueManager;
use crate::queue::partition::read_queue;
use crate::queue::types::error::Error;
use crate::queue::types::names::LETTERS_GROUP;
use crate::queue::types::request::Side;
use crate::queue::types::survey::Survey;
use flotilla_machine::queue::filter_hash;
use flotilla_raft::Shard;
use flotilla_types::{GroupId, ShardId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The size of one read from the log.
const READ_BYTES: usize = 256 << 10;
/// The backoff after a failed read.
const READ_BACKOFF: Duration = Duration::from_secs(2);
/// Lease tables are filled without a worker only while all tables of the node have fewer records than this.
const TABLE_RECORDS_MAX: usize = 250_000;
/// How long a request for statistics may read, and how many reads it may use per partition.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(200);
const REFRESH_READS_MAX: usize = 16;

/// How many more records the node's lease tables may take. Computed on first use.
pub(super) type TableRoom = Option<usize>;

impl QueueManager {
    /// The group's survey, which is created if necessary. The internal group of a dead-letter topic has none, because
    /// dead letters do not expire.
    pub(in crate::queue) fn survey_of(&self, shard: &Shard, group: &GroupId) -> Option<Arc<Mutex<Survey>>> {
        if group.as_str() == LETTERS_GROUP {
            return None;
        }
        let term = shard.leadership().term;
        let epoch = read_queue(shard, group, |queue| (term, queue.created(), filter_hash(queue.settings())))?;
        let survey = Arc::clone(self.local.surveys.lock().entry((shard.id(), group.clone())).or_default());
        let mut current = survey.lock();
        if current.epoch != epoch {
            *current = Survey::new(epoch, self.clock.monotonic());
        }
        drop(current);
        Some(survey)
    }

    /// Reads what the background task has not read yet, within a time limit, so that statistics include recent records.
    pub(in crate::queue) async fn refresh_backlog(
        &self,
        shards: &BTreeMap<ShardId, Arc<Shard>>,
        group: &GroupId,
    ) {
        let (started, mut room) = (self.clock.monotonic(), None);
        for shard in shards.values() {
            for _ in 0..REFRESH_READS_MAX {
                let left = REFRESH_TIMEOUT.saturating_sub(self.clock.monotonic().since(started));
                if left.is_zero() {
                    return;
                }
                let read = self.read_backlog(shard, group, true, &mut room);
                if !tokio::time::timeout(left, read).await.unwrap_or(false) {
                    break;
                }
            }
        }
    }

    /// Reads the next part of the backlog. Returns whether another call would read more.
    pub(in crate::queue) async fn read_backlog(
        &self,
        shard: &Arc<Shard>,
        group: &GroupId,
        with_keys: bool,
        room: &mut TableRoom,
    ) -> bool {
        let Some(survey) = self.survey_of(shard, group) else { return false };
        let retry_at = survey.lock().retry_at;
        if self.clock.monotonic() < retry_at {
            return false;
        }
        let mut result = self.advance_survey(shard, group, &survey).await;
        if with_keys && matches!(result, Ok(false)) {
            result = self.scan_keys(shard, group, room).await;
        }
        result.unwrap_or_else(|error| {
            tracing::debug!(%group, shard = %shard.id(), %error, "cannot read the backlog of a queue group");
            survey.lock().retry_at = self.clock.monotonic().plus(READ_BACKOFF);
            false
        })
    }

    async fn advance_survey(
        &self,
        shard: &Arc<Shard>,
        group: &GroupId,
        survey: &Mutex<Survey>,
    ) -> Result<bool, Error> {
        let position = |survey: &Survey| (survey.epoch, survey.cursor);
        let before = position(&survey.lock());
        let bound = crate::fetch::bound(Isolation::ReadCommitted, &shard.progress());
        let found = read_queue(shard, group, |queue| (queue.next_open(before.1), queue.settings().clone()));
        let Some((from, settings)) = found else {
            return Ok(false);
        };
        let (batches, end) = if from < bound {
            self.log.read_records(shard, from, READ_BYTES).await?
        } else {
            (Vec::new(), from)
        };
        let excluded = self.log.find_excluded(settings, from, &batches).await?;
        let mut survey = survey.lock();
        if position(&survey) != before || survey.epoch.2 != excluded.filter_hash {
            // Another task has read this part, or the filter has changed.
            return Ok(true);
        }
        if end > from {
            let now = self.clock.wall();
            if read_queue(shard, group, |state| survey.add(state, (from, end), &batches, &excluded, now))
                .is_none()
            {
                return Ok(false);
            }
            if end < bound {
                return Ok(true);
            }
        } else {
            survey.cursor = from;
        }
        Ok(survey.rescan_if_due(self.clock.wall(), self.clock.monotonic()))
    }

    /// Whether a group does not deliver in log order, and has unsettled records that its lease table lacks.
    pub(in crate::queue) fn has_unscanned_keys(&self, shard: &Shard, group: &GroupId) -> bool {
        if !read_queue(shard, group, |queue| queue.policy().order_by_key || queue.settings().has_classes())
            .unwrap_or(false)
        {
            return false;
        }
        let served = self.local.current(shard.id(), group);
        let cursor = served.map(|queue| queue.table.lock().cursor()).unwrap_or_default();
        let bound = crate::fetch::bound(Isolation::ReadCommitted, &shard.progress());
        read_queue(shard, group, |queue| queue.next_open(cursor) < bound).unwrap_or(false)
    }

    async fn scan_keys(&self, shard: &Shard, group: &GroupId, room: &mut TableRoom) -> Result<bool, Error> {
        if !self.has_unscanned_keys(shard, group) {
            return Ok(false);
        }
        let room = room.get_or_insert_with(|| TABLE_RECORDS_MAX.saturating_sub(self.local.table_records()));
        if *room == 0 {
            return Ok(false);
        }
        let queue = self.serve(shard.id(), group, false).await?;
        // A delivery in progress scans as far as its worker needs.
        let Ok(_delivering) = queue.delivery_lock.try_lock() else { return Ok(false) };
        let bound = queue.version().end;
        let cursor = queue.table.lock().cursor();
        let records = queue.table.lock().records();
        self.scan_ahead(&queue, (Side::Stable, usize::MAX)).await?;
        let table = queue.table.lock();
        *room = room.saturating_sub(table.records().saturating_sub(records));
        Ok(cursor < table.cursor() && table.cursor() < bound)
    }
}
