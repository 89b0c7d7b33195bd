//! Receives the notifications of this node's shards, such as applied batches and leader changes.
//!
//! The observer is created before the shards, because they notify it from their first entry on. It runs on their tasks,
//! so it must not block.

use crate::config::Config;
use crate::core::Core;
use crate::core::damage::Change;
use crate::core::notices::Notices;
use crate::fetch::tail::{FetchedBatch, Tail};
use crate::fetch::{Deliveries, Noted};
use crate::telemetry::metrics::Metrics;
use crate::{groups, transactions};
use flotilla_machine::{Command, Outcome};
use flotilla_raft::{AppliedEntry, BrokenCause, Host, Leadership, Observer};
use flotilla_types::trace::{Journey, Stage, TraceContext, Tracer};
use flotilla_types::{Clock, IndexRow, LogIndex, NodeId, Offset, ShardId};
use std::sync::{Arc, OnceLock, Weak};

/// Called after a fatal error. It must end the process.
pub type OnFatal = Box<dyn Fn(&str) + Send + Sync>;

/// The broker's observer of the shards. Pass it to [`Host::start`], and then to [`crate::Broker::start`].
pub struct BrokerObserver {
    pub(crate) tail: Arc<Tail>,
    pub(crate) groups: Arc<groups::Local>,
    pub(crate) transactions: Arc<transactions::Local>,
    pub(crate) deliveries: Arc<Deliveries>,
    pub(crate) notices: Arc<Notices>,
    pub(crate) metrics: Metrics,
    /// Weak, because the host owns the observer, and a stopped node must release its store.
    host: OnceLock<Weak<Host>>,
    core: OnceLock<Weak<Core>>,
    clock: OnceLock<Arc<dyn Clock>>,
    tracer: OnceLock<Tracer>,
    on_fatal: OnFatal,
}

impl std::fmt::Debug for BrokerObserver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BrokerObserver").field("tail_bytes", &self.tail.bytes()).finish_non_exhaustive()
    }
}

impl BrokerObserver {
    /// `on_fatal` ends the process.
    pub fn new(config: &Config, metrics: Metrics, on_fatal: OnFatal) -> Arc<Self> {
        Arc::new(Self {
            tail: Arc::new(Tail::new(config.tail_bytes.get(), metrics.clone())),
            groups: Arc::default(),
            transactions: Arc::default(),
            deliveries: Arc::default(),
            notices: Arc::default(),
            metrics,
            host: OnceLock::new(),
            core: OnceLock::new(),
            clock: OnceLock::new(),
            tracer: OnceLock::new(),
            on_fatal,
        })
    }

    /// Sets the tracer, before the observer is shared. Without one, no spans are recorded.
    #[must_use]
    pub fn traced(self: Arc<Self>, tracer: Tracer) -> Arc<Self> {
        assert!(self.tracer.set(tracer).is_ok(), "the tracer is set once");
        self
    }

    /// Enables evictions from the tail cache, which depend on what the store can read, and the choice of successors.
    pub(crate) fn attach(&self, host: &Arc<Host>, core: &Arc<Core>) {
        let _ = self.host.set(Arc::downgrade(host));
        let _ = self.core.set(Arc::downgrade(core));
        let _ = self.clock.set(core.clock.clone());
    }

    /// Wakes the requests that wait for the groups or transactions that a coordinator has changed.
    fn coordinator_applied(&self, shard: ShardId, batch: &[AppliedEntry<'_>]) {
        let changes = batch.iter().filter_map(|entry| match entry.outcome {
            Outcome::Transaction(outcome) => outcome.change.as_ref(),
            _ => None,
        });
        self.transactions.applied(shard, changes);
        let Some(clock) = self.clock.get() else { return };
        let mut news = false;
        for entry in batch {
            if let Outcome::Group(outcome) = entry.outcome {
                news |= self.groups.memory.applied(shard, outcome, clock.monotonic(), clock.wall());
            }
        }
        if news {
            self.groups.nudge();
        }
    }

    fn make_room(&self) {
        if let Some(host) = self.host.get().and_then(Weak::upgrade) {
            // All batches of a removed shard can be evicted.
            let all = Offset(u64::MAX);
            self.tail.evict(|shard| host.shard(shard).map_or(all, |shard| shard.stored_to()));
        }
    }
}

impl Observer for BrokerObserver {
    fn tracer(&self) -> Tracer {
        self.tracer.get().cloned().unwrap_or_default()
    }

    fn applied(&self, shard: ShardId, batch: &[AppliedEntry<'_>]) {
        if shard.is_coordinator() {
            return self.coordinator_applied(shard, batch);
        }
        for entry in batch {
            if let Outcome::TransactionEnded { resolved, .. } = entry.outcome {
                resolved.iter().for_each(|resolved| self.notices.resolutions.push(shard, resolved));
            }
            if matches!(
                entry.command,
                Some(
                    Command::Seal(_)
                        | Command::SealRemote(_)
                        | Command::DropChunks { .. }
                        | Command::Trim { .. }
                        | Command::TrimKeepingIds { .. }
                        | Command::TrimKeepingJobs { .. }
                )
            ) {
                self.notices.chunks.notify(shard, Change::State);
            }
            // An entry has the trace of its first batch.
            if let Some(row) = entry.index.first().filter(|row| row.position == 0)
                && let Some(noted) = entry.journey.and_then(|journey| noted(row, journey, self.tracer.get()?))
            {
                self.deliveries.note(shard, noted);
            }
        }
        let mut batches = batch.iter().flat_map(appended_batches).peekable();
        if batches.peek().is_some() {
            self.tail.push(shard, batches);
            self.make_room();
        }
    }

    fn known_leader_changed(&self, shard: ShardId) {
        self.notices.leaders.insert(shard);
    }

    fn successors(&self, shards: &[(ShardId, Vec<NodeId>)]) -> Vec<NodeId> {
        match self.core.get().and_then(Weak::upgrade) {
            Some(core) => core.successors(shards),
            None => shards.iter().map(|(_, candidates)| candidates[0]).collect(),
        }
    }

    fn leadership(&self, shard: ShardId, leadership: &Leadership) {
        tracing::debug!(%shard, leader = ?leadership.leader, term = %leadership.term, "leadership changed");
        self.notices.leaders.insert(shard);
        if leadership.is_leader {
            self.notices.elected.lock().insert(shard);
        }
        if shard.is_coordinator() {
            if !leadership.can_serve() {
                // Waiting requests must go to the new leader.
                self.groups.memory.end(shard);
                self.transactions.end(shard);
            }
            self.groups.nudge();
            self.transactions.work.notify_one();
        } else {
            self.notices.chunks.notify(shard, Change::State);
        }
    }

    fn installed(&self, shard: ShardId) {
        self.tail.forget(shard);
        self.notices.chunks.notify(shard, Change::State);
    }

    fn broken(&self, shard: ShardId, cause: BrokenCause, why: &str) {
        tracing::error!(%shard, why, "shard stopped on this node: its state or log is inconsistent");
        let mut broken = self.notices.broken.lock();
        broken.insert(shard, (cause, why.to_owned()));
        self.metrics.broken_shards.set(broken.len() as i64);
    }

    fn repair(&self, shard: ShardId, index: LogIndex) -> bool {
        self.notices.damaged_entries.report(shard, index);
        true
    }

    fn reverted(&self, shard: ShardId, peer: NodeId, why: &str) {
        tracing::error!(%shard, %peer, why, "replica lost entries that it had acknowledged");
        self.notices.reverted.lock().insert((shard, peer), why.to_owned());
    }

    fn fatal(&self, shard: ShardId, why: &str) {
        tracing::error!(%shard, why, "Raft cannot continue in this process");
        (self.on_fatal)(why);
    }
}

/// The batches of an entry that were neither refused nor duplicates.
fn appended_batches<'a>(entry: &'a AppliedEntry<'a>) -> impl Iterator<Item = FetchedBatch> {
    let mut rows = entry.index.iter().peekable();
    let stored = entry.command.into_iter().flat_map(|command| command.batches(entry.payload.len()));
    stored.zip(0..).filter_map(move |((append, body), position)| {
        let row = rows.next_if(|row| row.position == position)?;
        Some(FetchedBatch::new(row, append.batch, entry.payload.slice(body)))
    })
}

/// Records the spans of a batch that belongs to a sampled trace.
fn noted(row: &IndexRow, journey: &Journey, tracer: &Tracer) -> Option<Noted> {
    let place = journey.place()?;
    // The parent is the span of the produce request, on the node that received it.
    let above = place.parent.map_or(place.context, |span| TraceContext { span, ..place.context });
    // An entry that left the log's cache before its commit has no time for that stage.
    let committed = journey.passed(Stage::Quorum).unwrap_or_else(|| tracer.now());
    Some(Noted { base_offset: row.base_offset, above, committed })
}
