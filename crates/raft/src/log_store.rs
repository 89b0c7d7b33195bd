//! The consensus library's log storage over the store that all shards share.
//!
//! An append returns when the entries can be read from memory, and completes when they are synced. Votes,
//! entries, truncations and purges go through the store's one queue, so their order on disk is the order of
//! decisions.

use crate::encoding::{
    decode_log_id, decode_membership, decode_vote, encode_log_id, encode_membership, encode_vote,
};
use crate::error::BrokenCause;
use crate::health::{APPLY_RETRY_MAX, Health};
use crate::lease::InProgress;
use crate::liveness::support::Support;
use crate::recent::{Budget, Recent};
use crate::spans::{Spans, TimedEntries};
use crate::types::{Data, Entry, LogId, Types, Vote, from_raft, raft_id, to_raft};
use bytes::Bytes;
use flotilla_store::{EntryKind, LogRow, Permit, ReadError, Store, Write, WriteError};
use flotilla_types::{Generation, LogIndex, Monotonic, Mutant, Offset, ReplicaId, ShardId, planted};
use futures::Stream;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::oneshot;

/// The attempts of one read for a follower.
const REPLICATION_READ_ATTEMPTS: usize = 10;

/// A shard's log. Clones are readers of the same log.
#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    inner: Arc<Inner>,
    /// The first entry that this reader last read for a replica.
    replicated_from: Option<u64>,
    /// Set for the clone with which openraft stores votes.
    support: Option<Arc<Support>>,
}

#[derive(Debug)]
struct Inner {
    shard: ShardId,
    own: ReplicaId,
    store: Arc<dyn Store>,
    health: Arc<Health>,
    spans: Arc<Spans>,
    read_max_bytes: usize,
    state: Mutex<State>,
    append_completed: Notify,
    reservations: InProgress,
}

#[derive(Debug)]
struct State {
    recent: Recent,
    last: Option<LogId>,
    purged: Option<LogId>,
    vote: Option<Vote>,
    /// The last term whose leader has requested a transfer. It has revoked its lease for that term.
    transferred_term: Option<u64>,
    /// In memory only: after a restart the leader reports it again.
    committed: Option<LogId>,
    /// The last entry that was applied before the start or installed from a snapshot.
    restored: Option<u64>,
    /// Index rows below this offset point to entries up to this index.
    index_floor: Option<(u64, Offset)>,
    /// When each append was submitted that the store has not completed.
    unsynced: VecDeque<Monotonic>,
    completed_appends: u64,
}

/// Limits of the cache and of one read.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    pub read_max_bytes: usize,
    pub cache_shard_bytes: usize,
    pub budget: Arc<Budget>,
}

impl LogStore {
    /// Opens the log from its stored state.
    pub fn open(
        (shard, generation): (ShardId, Generation),
        store: Arc<dyn Store>,
        health: Arc<Health>,
        spans: Arc<Spans>,
        limits: &Limits,
    ) -> Result<Self, String> {
        let marks = store.shard_marks(shard).map_err(|error| health.read_failed(&error))?;
        let vote = marks.vote.map(decode_vote).transpose().map_err(|error| format!("vote {error}"))?;
        let own = ReplicaId { node: store.identity().node, generation };
        let purged = marks
            .purged
            .map(|purged| decode_log_id(purged.mark))
            .transpose()
            .map_err(|error| format!("purge point {error}"))?;
        let last = marks.last.map(to_raft).max(purged);
        let state = State {
            recent: Recent::new(limits.cache_shard_bytes, limits.budget.clone()),
            last,
            purged,
            vote,
            committed: None,
            transferred_term: None,
            restored: marks.applied.map(|applied| applied.id.index.0),
            index_floor: None,
            unsynced: VecDeque::new(),
            completed_appends: 0,
        };
        let read_max_bytes = limits.read_max_bytes;
        let state = Mutex::new(state);
        let inner = Arc::new(Inner {
            shard,
            own,
            store,
            health,
            spans,
            read_max_bytes,
            state,
            append_completed: Notify::new(),
            reservations: InProgress::default(),
        });
        Ok(Self { inner, replicated_from: None, support: None })
    }

    pub fn with_support(&self, support: Arc<Support>) -> Self {
        Self { support: Some(support), ..self.clone() }
    }

    pub fn note_transfer(&self, term: u64) {
        let mut state = self.inner.state.lock();
        state.transferred_term = state.transferred_term.max(Some(term));
    }

    pub fn is_transferred(&self, term: u64) -> bool {
        self.inner.state.lock().transferred_term == Some(term)
    }

    /// To be called before a purge up to `index`, which then also removes index rows below `offset`.
    pub fn set_index_floor(&self, index: LogIndex, offset: Offset) {
        self.inner.state.lock().index_floor = Some((index.0, offset));
    }

    /// A snapshot replaced everything up to `at`.
    pub fn installed(&self, at: LogId) {
        let mut state = self.inner.state.lock();
        state.recent.purge(at.index);
        state.restored = Some(at.index);
        state.purged = state.purged.max(Some(at));
        if state.last.is_none_or(|last| last.index < at.index) {
            state.last = Some(at);
        }
    }

    /// The replica that owns this log.
    pub fn replica_id(&self) -> ReplicaId {
        self.inner.own
    }

    pub fn purged(&self) -> Option<LogId> {
        self.inner.state.lock().purged
    }

    pub fn last(&self) -> Option<LogId> {
        self.inner.state.lock().last
    }

    pub fn committed(&self) -> Option<LogId> {
        self.inner.state.lock().committed
    }

    pub fn vote(&self) -> Option<Vote> {
        self.inner.state.lock().vote
    }

    /// Waits for capacity in the store's queue.
    pub async fn reserve(&self, bytes: usize) -> Permit {
        let _waiting = self.inner.reservations.enter();
        self.inner.store.reserve(self.inner.shard, bytes).await
    }

    /// Whether an append or the applier is waiting for that capacity.
    pub fn waits_for_disk(&self) -> bool {
        self.inner.reservations.any()
    }

    /// Waits until the store has completed all earlier appends, if one of them has been unsynced for `lag`.
    pub async fn wait_if_behind(&self, lag: Duration) {
        let submitted = {
            let state = self.inner.state.lock();
            if state.unsynced.front().is_none_or(|at| self.inner.spans.now().since(*at) < lag) {
                return;
            }
            state.completed_appends + state.unsynced.len() as u64
        };
        loop {
            let completed = self.inner.append_completed.notified();
            if self.inner.state.lock().completed_appends >= submitted {
                return;
            }
            completed.await;
        }
    }

    /// Bytes of the newest `entries`; `None` if they are too many to know.
    pub fn newest_bytes(&self, entries: u64) -> Option<u64> {
        self.inner.state.lock().recent.newest_bytes(entries)
    }

    /// The applier is done with the entries up to `last`.
    pub fn applied(&self, last: LogIndex) {
        let leads = self.leads();
        self.inner.state.lock().recent.applied(last.0, leads);
    }

    /// Whether this node leads the shard or campaigns, by its vote.
    fn leads(&self) -> bool {
        self.vote().is_some_and(|vote| vote.leader_id.voted_for == raft_id(self.inner.own))
    }

    /// Drops cached entries that the store can return.
    pub fn evict(&self) {
        self.inner.state.lock().recent.evict();
    }

    /// The same, when the shard is being quiesced.
    pub fn shrink(&self) {
        let mut state = self.inner.state.lock();
        state.recent.shrink();
        state.unsynced.shrink_to_fit();
    }

    /// Entries of `from..to`, from memory or disk: about `max_bytes`, but at least one if there is any.
    pub fn read(&self, from: u64, to: u64, max_bytes: usize) -> Result<Vec<Entry>, ReadError> {
        let to = {
            let state = self.inner.state.lock();
            let to = to.min(state.last.map_or(0, |last| last.index + 1));
            if from >= to {
                return Ok(Vec::new());
            }
            if let Some(entries) = state.recent.range(from, to, max_bytes) {
                return Ok(entries);
            }
            // Entries that are not in memory are synced. Cached ones may not be readable from disk yet.
            to.min(state.recent.first().unwrap_or(to))
        };
        let Inner { shard, store, .. } = &*self.inner;
        let rows = blocking(|| store.log(*shard, LogIndex(from)..LogIndex(to), max_bytes))?;
        let corrupt = |why| ReadError::Corrupt { shard: *shard, index: None, what: "a log entry", why };
        rows.into_iter().map(|row| entry_of(row).map_err(corrupt)).collect()
    }

    /// As [`LogStore::read`], with a bounded retry after I/O errors.
    async fn read_with_retry(&self, from: u64, to: u64) -> io::Result<Vec<Entry>> {
        let read = || self.read(from, to, self.inner.read_max_bytes);
        self.inner.health.retry(APPLY_RETRY_MAX, read).await.map_err(io::Error::other)
    }

    /// Fails unless the entries begin at `from`: consensus takes the first entry for the one it requested. If the log was
    /// purged in the meantime, a replica would get a log with a hole.
    fn check_start(&self, from: u64, entries: Vec<Entry>) -> io::Result<Vec<Entry>> {
        match entries.first().map(|first| first.log_id.index) {
            Some(first) if first != from => {
                let why = format!("the log starts at {first}, but Raft requested {from}");
                self.inner.health.break_down(BrokenCause::Invariant, why.clone());
                Err(io::Error::other(why))
            }
            _ => Ok(entries),
        }
    }

    /// As [`LogStore::read`], without a limit.
    async fn read_all(&self, mut from: u64, to: u64) -> io::Result<Vec<Entry>> {
        let mut out: Vec<Entry> = Vec::new();
        loop {
            let more = self.read_with_retry(from, to).await?;
            match more.last() {
                Some(last) => from = last.log_id.index + 1,
                None => return Ok(out),
            }
            out.extend(more);
        }
    }

    pub async fn write(&self, write: Write) -> io::Result<()> {
        let (done, wait) = oneshot::channel();
        self.inner.store.submit(
            write,
            Box::new(move |result| {
                let _ = done.send(result);
            }),
        );
        wait.await.unwrap_or(Err(WriteError::Closed)).map(drop).map_err(io::Error::other)
    }
}

/// Reads from disk may block. On a runtime with several threads, the others take over this thread's tasks.
pub(crate) fn blocking<T>(read: impl FnOnce() -> T) -> T {
    use tokio::runtime::{Handle, RuntimeFlavor};
    match Handle::try_current().map(|handle| handle.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(read),
        _ => read(),
    }
}

pub(crate) fn row_of(entry: &Entry) -> LogRow {
    let (kind, header, payload) = match &entry.payload {
        EntryPayload::Blank => (EntryKind::Blank, Bytes::new(), Bytes::new()),
        EntryPayload::Normal(data) => (EntryKind::Command, data.header.clone(), data.payload.clone()),
        EntryPayload::Membership(membership) => {
            (EntryKind::Membership, encode_membership(membership), Bytes::new())
        }
    };
    LogRow { id: from_raft(&entry.log_id), kind, header, payload }
}

pub(crate) fn entry_of(row: LogRow) -> Result<Entry, String> {
    let payload = match row.kind {
        EntryKind::Blank => EntryPayload::Blank,
        EntryKind::Command => EntryPayload::Normal(Data::new(row.header, row.payload)),
        EntryKind::Membership => EntryPayload::Membership(
            decode_membership(row.header).map_err(|error| format!("membership at {}: {error}", row.id))?,
        ),
    };
    Ok(Entry { log_id: to_raft(row.id), payload })
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(from) => *from,
        Bound::Excluded(before) => before + 1,
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(last) => last + 1,
        Bound::Excluded(to) => *to,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl RaftLogReader<Types> for LogStore {
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        use futures::{StreamExt, TryStreamExt};
        let (from, to) = bounds(&range);
        // openraft collects the whole range before it applies any of it, so a restore stores its entries as applied.
        futures::stream::try_unfold((self.clone(), from), move |(log, from)| async move {
            let entries = log.check_start(from, log.read_with_retry(from, to).await?)?;
            let next = entries.last().map(|last| last.log_id.index + 1);
            io::Result::Ok(next.map(|next| (futures::stream::iter(entries).map(Ok), (log, next))))
        })
        .try_flatten()
        .boxed()
    }

    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let (from, to) = bounds(&range);
        self.read_all(from, to).await
    }

    async fn limited_get_log_entries(&mut self, from: u64, to: u64) -> Result<Vec<Entry>, io::Error> {
        // The same entries again: the replica is away. openraft reads before each attempt, and keeps what it has
        // read until then. One entry is enough to try.
        let is_repeated = self.replicated_from.replace(from) == Some(from);
        let max_bytes = if is_repeated { 0 } else { self.inner.read_max_bytes };
        // Only one follower waits, so a failing read does not stop the shard. However, openraft neither purges nor truncates
        // the log during this call. The retries therefore end with no entries, after which openraft calls again.
        let (vote, mut attempts) = (self.vote(), 0);
        let read = || {
            attempts += 1;
            if attempts > REPLICATION_READ_ATTEMPTS || (attempts > 1 && self.vote() != vote) {
                return Ok(Vec::new());
            }
            self.read(from, to, max_bytes)
        };
        let entries = self.inner.health.retry(Duration::MAX, read).await.map_err(io::Error::other)?;
        self.check_start(from, entries)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.inner.state.lock().vote)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let state = self.inner.state.lock();
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: state.last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        // No election succeeds without stored votes, so this one place protects all read leases.
        let old = self.vote().filter(|old| !self.is_transferred(old.leader_id.term));
        if let Some((support, old)) = self.support.as_ref().zip(old) {
            Box::pin(support.before_vote(self.inner.shard, old, *vote)).await;
        }
        self.write(Write::Vote { shard: self.inner.shard, vote: encode_vote(vote) }).await?;
        self.inner.state.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let now = self.inner.spans.now();
        let mut state = self.inner.state.lock();
        let before = std::mem::replace(&mut state.committed, committed);
        if let Some(committed) = committed {
            let from = before.map_or(0, |before| before.index + 1);
            state.recent.committed(from, committed.index, now);
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.committed())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let rows: Vec<LogRow> = entries.iter().map(row_of).collect();
        let Some(last) = entries.last().map(|entry| entry.log_id) else {
            callback.io_completed(Ok(()));
            return Ok(());
        };
        let now = self.inner.spans.now();
        let followed = TimedEntries::of(&entries, now);
        // The one place where a slow disk slows consensus down: the bytes in flight to it are bounded.
        let permit = self.reserve(rows.iter().map(LogRow::weight).sum()).await;
        {
            let mut state = self.inner.state.lock();
            entries.into_iter().for_each(|entry| state.recent.push(entry));
            state.last = Some(last);
            state.unsynced.push_back(now);
        }
        let log = self.clone();
        let mut callback = Some(callback);
        if planted(Mutant::AckBeforeSync)
            && let Some(callback) = callback.take()
        {
            callback.io_completed(Ok(()));
        }
        self.inner.store.submit(
            Write::Append { shard: self.inner.shard, rows, keep_cached: self.leads() },
            Box::new(move |result| {
                drop(permit);
                if let Ok(written) = &result {
                    let Inner { shard, spans, .. } = &*log.inner;
                    spans.synced(*shard, &followed, written);
                    let mut state = log.inner.state.lock();
                    // Unless the entry was truncated and replaced in the meantime.
                    if state.recent.id_at(last.index) == Some(last) {
                        state.recent.synced(last.index);
                    }
                }
                let mut state = log.inner.state.lock();
                state.unsynced.pop_front();
                state.completed_appends += 1;
                drop(state);
                log.inner.append_completed.notify_waiters();
                let is_superseded = result.as_ref().is_ok_and(|written| written.superseded);
                match callback {
                    // Consensus keeps the newest only, and sleeps for a millisecond if it finds two in a row.
                    Some(IOFlushed::Notify(_)) if is_superseded => {}
                    Some(callback) => callback.io_completed(result.map(drop).map_err(io::Error::other)),
                    None => {}
                }
            }),
        );
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let from = last.map_or(0, |last| last.index + 1);
        {
            let mut state = self.inner.state.lock();
            let committed = state.committed.map(|id| id.index).max(state.restored);
            if let Some(committed) = committed.filter(|committed| *committed >= from) {
                let why = format!(
                    "the leader truncates the log from entry {from}, but entry {committed} is committed: this replica \
                     has stopped and keeps its data"
                );
                self.inner.health.break_down(BrokenCause::Invariant, why.clone());
                return Err(io::Error::other(why));
            }
            if !planted(Mutant::OffsetReuseAfterTruncate) {
                state.recent.truncate(from);
            }
            if state.last.is_some_and(|end| end.index >= from) {
                state.last = last.max(state.purged);
            }
        }
        self.write(Write::Truncate { shard: self.inner.shard, from: LogIndex(from) }).await
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        let index_below = {
            let mut state = self.inner.state.lock();
            if state.purged.is_some_and(|purged| purged >= upto) {
                return Ok(());
            }
            state.recent.purge(upto.index);
            state.purged = Some(upto);
            state.last = state.last.max(Some(upto));
            state
                .index_floor
                .filter(|(index, _)| *index <= upto.index)
                .map_or(Offset(0), |(_, offset)| offset)
        };
        let mark = encode_log_id(&upto);
        let upto = LogIndex(upto.index);
        self.write(Write::Purge { shard: self.inner.shard, upto, mark, index_below }).await
    }
}
