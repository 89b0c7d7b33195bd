//! The work that the log writer leaves to the two threads that reclaim space, and their wakeups.

use super::backlog::{Backlog, Span};
use crate::config::Config;
use crate::write::LogRow;
use flotilla_types::ShardId;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::collections::BTreeSet;
use std::time::Instant;

#[derive(Debug)]
pub(crate) struct Work {
    state: Mutex<State>,
    changed: Condvar,
    /// See [`Config::blob_min_bytes`].
    payload_min_bytes: usize,
    /// The backlog is moved when it has this size.
    backlog_bytes: usize,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub backlog: Backlog,
    /// Shards whose parts of segments do not reflect their purge points yet.
    pub purged: BTreeSet<ShardId>,
    /// Whether rows were deleted since the tables were last measured.
    pub has_deleted: bool,
    /// Whether rows were deleted since the last round, so that the write-ahead log may contain garbage.
    pub has_stale_wal: bool,
    /// The garbage in the database, as of the last compaction round.
    pub database_garbage_bytes: u64,
    /// The rounds that the reclaimer has finished, and the last one that the compactor has followed.
    pub rounds: u64,
    pub compacted_round: u64,
    stopped: bool,
}

impl Work {
    pub fn new(config: &Config) -> Self {
        Self {
            state: Mutex::new(State { has_deleted: true, has_stale_wal: true, ..State::default() }),
            changed: Condvar::new(),
            payload_min_bytes: config.blob_min_bytes.get(),
            // What is in the backlog when a memtable is flushed is written once more.
            backlog_bytes: config.log_memtable_bytes() / 16,
        }
    }

    /// Whether the payload's place is in a segment.
    pub fn belongs_in_segment(&self, row: &LogRow) -> bool {
        row.payload.len() >= self.payload_min_bytes
    }

    /// Entries were written with their payloads.
    pub fn appended(&self, shard: ShardId, rows: &[LogRow], keep_cached: bool) {
        let large = || rows.iter().filter(|row| self.belongs_in_segment(row));
        let Some((first, last)) = large().next().zip(large().next_back()) else { return };
        let span = Span { first: first.id.index, last: last.id.index, keep_cached };
        let mut state = self.state.lock();
        let was_due = self.is_backlog_due(&state);
        state.backlog.add(shard, span, large().map(|row| row.payload.len()).sum());
        if !was_due && self.is_backlog_due(&state) {
            self.changed.notify_all();
        }
    }

    pub fn purged(&self, shard: ShardId) {
        let mut state = self.state.lock();
        state.purged.insert(shard);
        (state.has_deleted, state.has_stale_wal) = (true, true);
    }

    pub fn destroyed(&self, shard: ShardId) {
        let mut state = self.state.lock();
        state.backlog.remove(shard);
        state.purged.remove(&shard);
        (state.has_deleted, state.has_stale_wal) = (true, true);
    }

    pub fn stop(&self) {
        self.update(|state| state.stopped = true);
    }

    /// Waits for a round that starts after this call, and for its compactions.
    #[cfg(test)]
    pub fn wait(&self) {
        let mut state = self.state.lock();
        let end = state.rounds + 2;
        self.changed.wait_while(&mut state, |state| !state.stopped && state.compacted_round < end);
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state.lock());
        self.changed.notify_all();
    }

    pub(super) fn is_backlog_due(&self, state: &State) -> bool {
        state.backlog.bytes() >= self.backlog_bytes
    }

    /// Waits until `deadline`, or until the backlog is due. Returns false once the store is closed.
    pub(super) fn wait_for_backlog(&self, deadline: Instant) -> bool {
        let mut state = self.state.lock();
        self.changed.wait_while_until(
            &mut state,
            |state| !state.stopped && !self.is_backlog_due(state),
            deadline,
        );
        !state.stopped
    }

    /// Waits for a round that the compactor has not followed. Returns `None` once the store is closed.
    pub(super) fn wait_for_round(&self) -> Option<u64> {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| !state.stopped && state.compacted_round == state.rounds);
        (!state.stopped).then_some(state.rounds)
    }
}
