//! The damaged log entries of this node. Readers add them and wait, and `repair` removes them.

mod chunks;

pub(crate) use chunks::{Change, ChunkNotices};

use flotilla_raft::BrokenCause;
use flotilla_types::{LogIndex, Monotonic, ShardId};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;

/// Most entries of one shard that are tracked. A read reports any further entry again.
const ENTRIES_PER_SHARD_MAX: usize = 256;
const BACKOFF_MIN: Duration = Duration::from_millis(200);
/// A damaged entry can block writes, for up to this long after the replica with an intact copy has returned.
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// The last failed attempt to repair an entry.
#[derive(Clone, Debug)]
struct Attempt {
    why: String,
    backoff: Duration,
    retry_at: Monotonic,
}

/// The value is `None` until an attempt has failed.
type Entries = BTreeMap<(ShardId, LogIndex), Option<Attempt>>;

#[derive(Debug)]
pub(crate) struct DamagedEntries(watch::Sender<Entries>);

impl Default for DamagedEntries {
    fn default() -> Self {
        Self(watch::Sender::new(Entries::new()))
    }
}

impl DamagedEntries {
    /// Requests a repair. Idempotent.
    pub fn report(&self, shard: ShardId, index: LogIndex) {
        self.0.send_if_modified(|entries| {
            let is_new = !entries.contains_key(&(shard, index))
                && of_shard(entries, shard).count() < ENTRIES_PER_SHARD_MAX;
            if is_new {
                entries.insert((shard, index), None);
            }
            is_new
        });
    }

    /// Requests a repair and waits for it. Returns false after `timeout`, or if an attempt has failed.
    pub async fn await_repair(&self, shard: ShardId, index: LogIndex, timeout: Duration) -> bool {
        self.report(shard, index);
        let mut entries = self.0.subscribe();
        let attempted = entries.wait_for(|entries| !matches!(entries.get(&(shard, index)), Some(None)));
        let result = tokio::time::timeout(timeout, attempted).await;
        matches!(result, Ok(Ok(entries)) if !entries.contains_key(&(shard, index)))
    }

    /// The entry is intact again, or no longer in the log.
    pub fn resolve(&self, shard: ShardId, index: LogIndex) {
        self.0.send_if_modified(|entries| entries.remove(&(shard, index)).is_some());
    }

    /// The replica was deleted.
    pub fn forget(&self, shard: ShardId) {
        self.0.send_if_modified(|entries| {
            let before = entries.len();
            entries.retain(|(of, _), _| *of != shard);
            entries.len() < before
        });
    }

    /// Records a failed attempt and schedules the next one. Returns whether it was the first.
    pub fn fail(&self, shard: ShardId, index: LogIndex, why: &str, now: Monotonic) -> bool {
        self.report(shard, index);
        let mut is_first = false;
        self.0.send_modify(|entries| {
            let Some(attempt) = entries.get_mut(&(shard, index)) else { return };
            is_first = attempt.is_none();
            let backoff = attempt.as_ref().map_or(BACKOFF_MIN, |last| (last.backoff * 2).min(BACKOFF_MAX));
            *attempt = Some(Attempt { why: why.to_owned(), backoff, retry_at: now.plus(backoff) });
        });
        is_first
    }

    /// The entry that is due first, and when. New entries come before retries.
    pub fn next(&self) -> Option<(Monotonic, ShardId, LogIndex)> {
        let entries = self.0.borrow();
        let due = entries.iter().map(|((shard, index), attempt)| {
            (attempt.as_ref().map_or_else(Monotonic::default, |attempt| attempt.retry_at), *shard, *index)
        });
        due.min()
    }

    /// Completes after the next change. Changes between this call and the first poll count too.
    pub fn changed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut entries = self.0.subscribe();
        async move {
            let _ = entries.changed().await;
        }
    }

    /// The first entry of a shard that is not repaired yet.
    pub fn first(&self, shard: ShardId) -> Option<LogIndex> {
        let entries = self.0.borrow();
        of_shard(&entries, shard).next()
    }

    /// The shards with an entry whose repair has failed, with the reason for the first such entry.
    pub fn unrepaired(&self) -> BTreeMap<ShardId, String> {
        let mut shards = BTreeMap::new();
        for ((shard, _), attempt) in self.0.borrow().iter() {
            if let Some(attempt) = attempt {
                shards.entry(*shard).or_insert_with(|| attempt.why.clone());
            }
        }
        shards
    }
}

fn of_shard(entries: &Entries, shard: ShardId) -> impl Iterator<Item = LogIndex> {
    entries.range((shard, LogIndex(0))..=(shard, LogIndex(u64::MAX))).map(|((_, index), _)| *index)
}

/// Whether a rebuild from the other replicas is the remedy.
pub(crate) const fn is_damage(cause: BrokenCause) -> bool {
    matches!(cause, BrokenCause::Corrupt | BrokenCause::Diverged)
}

/// The remedy for a replica of the controller, which is not rebuilt individually.
pub(crate) const CONTROLLER_REMEDY: &str =
    "if this persists, stop the node, move its data directory away and start it again, so that it heals";
