//! Replaces a damaged log entry with a copy from a peer.
//!
//! 1. Confirm the damage, and find the id of a readable entry at or after the damaged one.
//! 2. Request the entry from all other replicas. A peer returns it only if it passes the peer's own checksums.
//! 3. Verify the copy's checksums, and prove that it is the same entry and not another one with that index.
//! 4. Write it, on a condition that fails if the log was truncated in the meantime, and read it back.

use super::Repairer;
use crate::core::control::replicas::other_replicas;
use crate::core::damage::CONTROLLER_REMEDY;
use crate::core::{Serving, control};
use crate::forward::{Component, Wire, declare_request};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flotilla_machine::Command;
use flotilla_store::{EntryKind, LogRow, Precondition, ReadError, Store, Write, WriteError};
use flotilla_types::{LogId, LogIndex, Mutant, ShardId, Term, planted};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Most entries after a damaged one that are searched for a readable one.
const SUCCESSORS_MAX: u64 = 64;
/// How long a starting node tries to repair the controller's log.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const START_BACKOFF: Duration = Duration::from_millis(100);
/// Separates two repairs, so that a disk that fails reads at random cannot keep this task busy.
const REPAIR_INTERVAL: Duration = Duration::from_millis(1);

declare_request! {
    /// Returns an entry of a node's log, or `None` if the node has no intact copy.
    struct FetchEntry { shard: ShardId, index: LogIndex }
    wire: Wire::new("FetchEntry", "Entry"),
    handle: |request, repairer: &Repairer| -> Option<EntryCopy> {
        repairer.serve_entry(request.shard, request.index).await
    }
}

/// A peer's copy of an entry.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct EntryCopy {
    term: Term,
    kind: u8,
    /// Base64.
    header: String,
    /// Base64.
    payload: String,
    /// Covers the shard and the whole entry, including its index.
    checksum: u64,
    /// Whether the peer has applied the entry.
    is_applied: bool,
    /// The term of the following entry in the peer's log.
    next_term: Option<Term>,
}

/// What this node's log still proves about a damaged entry.
#[derive(Clone, Debug)]
struct Damaged {
    why: String,
    /// The last applied entry, if it is the damaged one or a later one.
    applied: Option<LogId>,
    /// The nearest known id at or after the damaged entry.
    successor: Option<LogId>,
}

impl Repairer {
    /// Repairs the entries that readers report, and retries with backoff.
    pub(super) async fn run_repairs(&self) {
        let entries = &self.notices.damaged_entries;
        loop {
            let (changed, now) = (entries.changed(), self.clock.monotonic());
            match entries.next() {
                None => changed.await,
                Some((due, ..)) if due > now => {
                    let _ = tokio::time::timeout(due.since(now), changed).await;
                }
                Some((_, shard, index)) => {
                    self.repair_entry(shard, index).await;
                    tokio::time::sleep(REPAIR_INTERVAL).await;
                }
            }
        }
    }

    /// Starts this node's replica of the controller, and repairs the entries that prevent that.
    pub(crate) async fn start_repaired_controller(
        &self,
        serving: &Serving,
    ) -> Result<(), flotilla_raft::Error> {
        let (shard, started) = (ShardId::CONTROLLER, self.clock.monotonic());
        loop {
            let result = self.start_controller(serving).await;
            let Err(flotilla_raft::Error::Broken { why, .. }) = result else {
                self.clear_started();
                return result;
            };
            let has_time = self.clock.monotonic().since(started) < START_TIMEOUT;
            let Some(index) = self.notices.damaged_entries.first(shard).filter(|_| has_time) else {
                let is_damage = self.notices.broken_cause(shard).is_some_and(crate::core::damage::is_damage);
                let why = if is_damage { format!("{why}; {CONTROLLER_REMEDY}") } else { why };
                return Err(flotilla_raft::Error::Broken { shard, why });
            };
            self.repair_entry(shard, index).await;
            tokio::time::sleep(START_BACKOFF).await;
        }
    }

    /// Makes one attempt and records its result. Returns whether the entry was rewritten.
    pub(super) async fn repair_entry(&self, shard: ShardId, index: LogIndex) -> bool {
        let _repairing = self.repairing.lock().await;
        match self.try_repair(shard, index).await {
            Ok(is_rewritten) => {
                if is_rewritten {
                    self.metrics.repaired_entries.inc();
                    tracing::warn!(%shard, %index, "repaired a damaged entry with a copy from another replica");
                }
                self.notices.damaged_entries.resolve(shard, index);
                is_rewritten
            }
            Err(why) => {
                self.metrics.repair_failures.inc();
                if self.notices.damaged_entries.fail(shard, index, &why, self.clock.monotonic()) {
                    tracing::error!(%shard, %index, why, "cannot repair a damaged entry; retrying");
                    self.resign(shard);
                }
                false
            }
        }
    }

    async fn try_repair(&self, shard: ShardId, index: LogIndex) -> Result<bool, String> {
        let Some(damaged) = self.inspect(shard, index).await? else { return Ok(false) };
        let Some((row, precondition)) = self.fetch_copy(shard, index, &damaged).await else {
            return Err(format!("{}; no other replica has returned an intact copy", damaged.why));
        };
        let store = &self.serving()?.store;
        let write = Write::Repair { shard, row, precondition };
        let permit = store.reserve(shard, write.weight()).await;
        let (sender, written) = oneshot::channel();
        store.submit(
            write,
            Box::new(move |result| {
                drop(permit);
                let _ = sender.send(result);
            }),
        );
        written.await.unwrap_or(Err(WriteError::Closed)).map_err(|error| error.to_string())?;
        match self.inspect(shard, index).await? {
            None => Ok(true),
            Some(damaged) => Err(format!("{}; rewriting the entry had no effect", damaged.why)),
        }
    }

    async fn inspect(&self, shard: ShardId, index: LogIndex) -> Result<Option<Damaged>, String> {
        let applied = self.applied(shard);
        let inspected = self.with_store(move |store| find_damage(store, shard, index, applied)).await?;
        inspected.map_err(|error| error.to_string())
    }

    /// The first copy that passes all checks.
    async fn fetch_copy(
        &self,
        shard: ShardId,
        index: LogIndex,
        damaged: &Damaged,
    ) -> Option<(LogRow, Precondition)> {
        let mut responses = FuturesUnordered::new();
        for node in other_replicas(&self.core, shard) {
            responses.push(self.send(node, FetchEntry { shard, index }));
        }
        while let Some(response) = responses.next().await {
            let Ok(Some(copy)) = response else { continue };
            let Some(row) = copy.verify(shard, index) else {
                tracing::warn!(%shard, %index, "ignoring a copy of an entry that fails its checksum");
                continue;
            };
            if let Some(precondition) = damaged.prove_identity(index, &copy) {
                return Some((row, precondition));
            }
        }
        None
    }

    async fn serve_entry(
        &self,
        shard: ShardId,
        index: LogIndex,
    ) -> Result<Option<EntryCopy>, control::Error> {
        let applied = self.applied(shard);
        let read = self.with_store(move |store| read_copy(store, shard, index, applied)).await;
        read.map_err(control::Error::Unavailable)?.or_else(|error| match error.damaged_entry() {
            Some(index) => {
                self.notices.damaged_entries.report(shard, index);
                Ok(None)
            }
            None => Err(control::Error::Unavailable(error.to_string())),
        })
    }
}

/// Returns `None` if the entry is intact or outside of the log.
fn find_damage(
    store: &dyn Store,
    shard: ShardId,
    index: LogIndex,
    applied: Option<LogId>,
) -> Result<Option<Damaged>, ReadError> {
    let read = store.log_row(shard, index);
    // Read second, so that an entry that was purged in between does not count as missing. Fails if the last row is damaged.
    let marks = store.shard_marks(shard).unwrap_or_default();
    let why = match read {
        Ok(Some(_)) => return Ok(None),
        Ok(None) => {
            let first = marks.purged.map_or(LogIndex(1), |purged| purged.upto.next());
            if index < first || marks.last.is_none_or(|last| last.index <= index) {
                return Ok(None);
            }
            format!("shard {shard}: entry {index} is missing from the log")
        }
        Err(error @ ReadError::Io { .. }) => return Err(error),
        Err(error) => error.to_string(),
    };
    let applied = applied.or(marks.applied.map(|applied| applied.id)).filter(|id| id.index >= index);
    let successor = (1..=SUCCESSORS_MAX)
        .find_map(|distance| store.log_row(shard, LogIndex(index.get() + distance)).ok())
        .flatten()
        .map(|row| row.id)
        .or(marks.last.filter(|last| last.index >= index));
    Ok(Some(Damaged { why, applied, successor }))
}

fn read_copy(
    store: &dyn Store,
    shard: ShardId,
    index: LogIndex,
    applied: Option<LogId>,
) -> Result<Option<EntryCopy>, ReadError> {
    // Read first: an entry that is applied by now cannot be replaced before it is read.
    let applied = applied.or_else(|| Some(store.shard_marks(shard).ok()?.applied?.id));
    // One read is one snapshot of the log. The following entry may be the damaged one here.
    let rows = store.log(shard, index..LogIndex(index.get().saturating_add(2)), usize::MAX);
    let rows = rows.or_else(|_| store.log(shard, index..LogIndex(index.get().saturating_add(1)), 0))?;
    let is_applied = applied.is_some_and(|id| id.index >= index);
    let row = rows.first().filter(|row| row.id.index == index);
    Ok(row.map(|row| EntryCopy::new(shard, row, is_applied, rows.get(1).map(|next| next.id.term))))
}

impl EntryCopy {
    fn new(shard: ShardId, row: &LogRow, is_applied: bool, next_term: Option<Term>) -> Self {
        Self {
            term: row.id.term,
            kind: row.kind as u8,
            header: STANDARD.encode(&row.header),
            payload: STANDARD.encode(&row.payload),
            checksum: checksum(shard, row),
            is_applied,
            next_term,
        }
    }

    /// Decodes the entry, and verifies the peer's checksum and the producer's.
    fn verify(&self, shard: ShardId, index: LogIndex) -> Option<LogRow> {
        let row = LogRow {
            id: LogId { term: self.term, index },
            kind: EntryKind::from_number(self.kind)?,
            header: STANDARD.decode(&self.header).ok()?.into(),
            payload: STANDARD.decode(&self.payload).ok()?.into(),
        };
        let has_intact_batch = match (row.kind, Command::decode(&row.header)) {
            (EntryKind::Command, Ok(command)) => command.has_intact_batches(&row.payload),
            _ => true,
        };
        let is_intact = has_intact_batch && checksum(shard, &row) == self.checksum;
        (is_intact || planted(Mutant::RepairUnverified)).then_some(row)
    }
}

fn checksum(shard: ShardId, row: &LogRow) -> u64 {
    let fields = [u64::from(shard.get()), row.id.index.get(), row.id.term.get(), u64::from(row.kind as u8)];
    let fields = fields.map(u64::to_le_bytes);
    let parts: [&[u8]; 3] = [fields.as_flattened(), &row.header, &row.payload];
    parts.into_iter().fold(0, |seed, part| xxh3_64_with_seed(part, seed))
}

impl Damaged {
    /// Returns the condition under which `copy` is the damaged entry, whose own term may be unreadable.
    ///
    /// Applied entries are the same on all replicas. Otherwise, two logs that each contain an entry of one term at or after
    /// `index` both equal the log of that term's leader up to `index`.
    fn prove_identity(&self, index: LogIndex, copy: &EntryCopy) -> Option<Precondition> {
        let shares_term = |id: &LogId| {
            copy.term == id.term
                || (id.index > index && copy.next_term == Some(id.term))
                || planted(Mutant::RepairIgnoresTerm)
        };
        if self.applied.is_some_and(|id| {
            shares_term(&id) || (copy.is_applied && copy.term < id.term && id.index > index)
        }) {
            return Some(Precondition::Applied);
        }
        self.successor.filter(shares_term).map(Precondition::Contains)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    const SHARD: ShardId = ShardId(1024);
    const INDEX: LogIndex = LogIndex(5);

    fn id(term: u64, index: u64) -> LogId {
        LogId { term: Term(term), index: LogIndex(index) }
    }

    fn row(term: u64) -> LogRow {
        let (header, payload) = (Bytes::from_static(b"header"), Bytes::from_static(b"payload"));
        LogRow { id: id(term, INDEX.get()), kind: EntryKind::Membership, header, payload }
    }

    #[test]
    fn a_copy_that_was_changed_or_misdirected_is_rejected() {
        let intact = EntryCopy::new(SHARD, &row(2), true, None);
        assert_eq!(intact.verify(SHARD, INDEX), Some(row(2)));
        assert_eq!(intact.verify(SHARD.next(), INDEX), None);
        assert_eq!(intact.verify(SHARD, INDEX.next()), None);
        for changed in [
            EntryCopy { term: Term(3), ..intact.clone() },
            EntryCopy { kind: EntryKind::Blank as u8, ..intact.clone() },
            EntryCopy { header: STANDARD.encode("headed"), ..intact.clone() },
            EntryCopy { payload: STANDARD.encode("paylaod"), ..intact.clone() },
            EntryCopy { payload: "?".to_owned(), ..intact.clone() },
        ] {
            assert_eq!(changed.verify(SHARD, INDEX), None, "{changed:?}");
        }
    }

    #[test]
    fn only_the_same_entry_replaces_a_damaged_one() {
        use Precondition::{Applied, Contains};
        // Local: applied and successor. Copy: term, whether it is applied, and the next term.
        for (applied, successor, (term, is_applied, next_term), expected) in [
            (Some(id(4, 9)), None, (2, true, None), Some(Applied)),
            (Some(id(4, 9)), None, (2, false, None), None),
            (Some(id(4, 9)), None, (4, false, None), Some(Applied)),
            (Some(id(4, 9)), None, (5, true, None), None),
            (Some(id(4, 5)), None, (2, true, Some(4)), None),
            (None, Some(id(2, 5)), (2, false, None), Some(Contains(id(2, 5)))),
            (None, Some(id(3, 5)), (2, true, Some(3)), None),
            (None, Some(id(3, 6)), (2, false, Some(3)), Some(Contains(id(3, 6)))),
            (None, Some(id(3, 6)), (2, true, Some(4)), None),
            (None, Some(id(2, 6)), (3, true, Some(3)), None),
            (None, None, (2, true, Some(2)), None),
        ] {
            let damaged = Damaged { why: String::new(), applied, successor };
            let copy = EntryCopy::new(SHARD, &row(term), is_applied, next_term.map(Term));
            assert_eq!(damaged.prove_identity(INDEX, &copy), expected, "{damaged:?} {copy:?}");
        }
    }
}
