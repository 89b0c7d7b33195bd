//! Records the replicas and memberships of all shards from the writes to the disks, and checks each write:
//!
//! - A replica belongs to one store and starts empty at most once.
//! - A shard has one first entry, which names only the first generation, unless a forced recovery recreates it.
//! - A membership has at most one replica per node.
//! - A learner is promoted only if the preceding membership is on its disk.
//! - A voter of the newest committed membership is not deleted.
//! - A shard that has lost its majority commits nothing.

use crate::membership::{Membership, list};
use crate::trace::Trace;
use flotilla_store::{Done, EntryKind, MemoryStore, ReplicaRecord, Store, Write};
use flotilla_types::{Generation, LogId, LogIndex, NodeId, ReplicaId, ShardId, StoreId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::watch;

/// The replicas that one life of a node has written to. `None` after a replica's deletion.
pub type OpenReplicas = BTreeMap<ShardId, Option<Generation>>;

/// What all disks of the cluster have been given to write.
#[derive(Debug)]
pub struct Ledger {
    trace: Arc<Trace>,
    shards: Mutex<BTreeMap<ShardId, History>>,
    /// Each shard's most recently appended membership.
    appended: watch::Sender<BTreeMap<ShardId, Membership>>,
    violations: Mutex<BTreeSet<String>>,
}

#[derive(Debug, Default)]
struct History {
    replicas: BTreeMap<ReplicaId, Replica>,
    /// Every membership that any replica has appended.
    memberships: BTreeMap<LogId, Membership>,
    /// The newest membership that any replica has applied.
    committed: Option<Membership>,
    /// The entry of the membership that each node applied last.
    applied: BTreeMap<NodeId, LogId>,
    /// The highest entry that any replica has appended.
    last: LogId,
    /// The value of `last` when the shard lost its majority, until it has one again.
    commit_limit: Option<LogId>,
}

#[derive(Debug)]
struct Replica {
    store: MemoryStore,
    /// A write has reached the disk. Before that, a crash may leave the replica empty.
    has_data: bool,
    is_deleted: bool,
}

impl Replica {
    fn has_entry(&self, shard: ShardId, entry: LogId) -> bool {
        let purged = self.store.shard_marks(shard).ok().and_then(|marks| marks.purged);
        // Only applied entries are damaged.
        let is_stored =
            self.store.log_row(shard, entry.index).map_or(true, |row| row.is_some_and(|row| row.id == entry));
        purged.is_some_and(|purged| purged.upto >= entry.index) || is_stored
    }
}

impl Ledger {
    /// An empty ledger.
    pub fn new(trace: Arc<Trace>) -> Arc<Self> {
        Arc::new(Self {
            trace,
            shards: Mutex::default(),
            appended: watch::Sender::new(BTreeMap::new()),
            violations: Mutex::default(),
        })
    }

    /// Each shard's most recently appended membership, committed or not.
    pub fn watch_appended(&self) -> watch::Receiver<BTreeMap<ShardId, Membership>> {
        self.appended.subscribe()
    }

    /// The committed membership and the later ones, which may be in effect on a replica.
    pub fn possible_memberships(&self, shard: ShardId) -> Vec<Membership> {
        let shards = self.shards.lock();
        let Some(history) = shards.get(&shard) else { return Vec::new() };
        let from = history.committed.as_ref().map(|committed| committed.entry).unwrap_or_default();
        history.memberships.range(from..).map(|(_, membership)| membership.clone()).collect()
    }

    /// The store that holds a replica. `None` if the replica has not written anything yet.
    pub fn store_of(&self, shard: ShardId, replica: ReplicaId) -> Option<StoreId> {
        Some(self.shards.lock().get(&shard)?.replicas.get(&replica)?.store.identity().store)
    }

    /// Starts or ends the time in which no new entry of the shard may be committed.
    pub fn expect_unavailable(&self, shard: ShardId, is_unavailable: bool) {
        let mut shards = self.shards.lock();
        let history = shards.entry(shard).or_default();
        history.commit_limit = is_unavailable.then_some(history.last);
    }

    /// The violations so far.
    pub fn violations(&self) -> BTreeSet<String> {
        self.violations.lock().clone()
    }

    /// Checks a write before it is submitted to `store`. Returns the callback to submit with it.
    pub fn observe(
        self: &Arc<Self>,
        store: &MemoryStore,
        open: &mut OpenReplicas,
        write: &Write,
        done: Done,
    ) -> Done {
        // The store ignores a repair of a deleted replica.
        if matches!(write, Write::Repair { .. }) {
            return done;
        }
        let (shard, node) = (write.shard(), store.identity().node);
        let mut shards = self.shards.lock();
        let history = shards.entry(shard).or_default();
        let Some((generation, is_empty)) = generation_of(store, open, write) else {
            if !matches!(write, Write::Destroy { .. }) {
                self.report(shard, format!("node {node} wrote to a deleted replica"));
            }
            return done;
        };
        let id = ReplicaId { node, generation };
        if open.insert(shard, Some(generation)) != Some(Some(generation)) || is_empty {
            self.open_replica(shard, history, id, store, is_empty);
        }
        match write {
            Write::Append { rows, .. } => {
                history.last = rows.iter().map(|row| row.id).fold(history.last, Ord::max);
                for row in rows.iter().filter(|row| row.kind == EntryKind::Membership) {
                    self.append(shard, history, node, Membership::from_header(row.id, &row.header));
                }
            }
            Write::Apply { applied, membership, .. } | Write::Install { applied, membership, .. } => {
                if let Some(limit) = history.commit_limit.filter(|limit| applied > limit) {
                    self.report(
                        shard,
                        format!("an entry after {limit} was committed without a majority of disks"),
                    );
                }
                if let Some(membership) = Membership::from_state(membership) {
                    self.apply(history, node, membership);
                }
            }
            Write::Destroy { .. } => {
                open.insert(shard, None);
                self.delete(shard, history, id);
            }
            _ => {}
        }
        if !is_empty || !write.needs_sync() {
            return done;
        }
        let ledger = self.clone();
        Box::new(move |result| {
            if result.is_ok() {
                let mut shards = ledger.shards.lock();
                if let Some(replica) =
                    shards.get_mut(&shard).and_then(|history| history.replicas.get_mut(&id))
                {
                    replica.has_data = true;
                }
            }
            done(result);
        })
    }

    fn open_replica(
        &self,
        shard: ShardId,
        history: &mut History,
        id: ReplicaId,
        store: &MemoryStore,
        is_empty: bool,
    ) {
        let has_returned = !history.replicas.contains_key(&id)
            && history.replicas.keys().any(|earlier| earlier.node == id.node);
        self.trace.sometimes("a replica returned to a node under a new generation", u64::from(has_returned));
        let new = || Replica { store: store.clone(), has_data: false, is_deleted: false };
        let replica = history.replicas.entry(id).or_insert_with(new);
        let (first, second) = (replica.store.identity().store, store.identity().store);
        if first != second {
            self.report(shard, format!("replica {id} ran on stores {first} and {second}"));
        }
        if is_empty && replica.has_data {
            self.report(shard, format!("replica {id} started empty for a second time"));
        }
        replica.has_data |= !is_empty;
    }

    fn append(&self, shard: ShardId, history: &mut History, node: NodeId, membership: Membership) {
        let (entry, replicas) = (membership.entry, list(&membership.replicas));
        if let Some(known) = history.memberships.get(&entry) {
            if *known != membership {
                let known = list(&known.replicas);
                self.report(
                    shard,
                    format!("entry {entry} has members {known}, but {replicas} on node {node}"),
                );
            }
            return;
        }
        if entry.index == LogIndex(0) && entry.term.era() == 0 {
            if history.memberships.keys().any(|other| other.index == LogIndex(0)) {
                self.report(shard, format!("node {node} initialized it again, with {replicas}"));
            }
            if membership.replicas.iter().any(|replica| replica.generation != Generation::FIRST) {
                self.report(shard, format!("node {node} initialized it with a later generation: {replicas}"));
            }
        }
        let nodes: BTreeSet<NodeId> = membership.replicas.iter().map(|replica| replica.node).collect();
        if nodes.len() < membership.replicas.len() {
            self.report(shard, format!("entry {entry} has two replicas on one node: {replicas}"));
        }
        self.check_promotions(shard, history, node, &membership);
        self.trace.note(format_args!("shard {shard} entry {entry} has members {replicas}"));
        history.memberships.insert(entry, membership.clone());
        self.appended.send_modify(|appended| {
            appended.insert(shard, membership);
        });
    }

    /// `leader` is the first node that appends `membership`. The membership that it has applied precedes the change.
    fn check_promotions(&self, shard: ShardId, history: &History, leader: NodeId, membership: &Membership) {
        let [old, new] = membership.configs.as_slice() else { return };
        let Some(preceding) = history.applied.get(&leader).copied() else { return };
        for id in new.difference(old) {
            // A deposed leader can try to promote a learner that its successor has removed.
            let is_valid = |replica: &Replica| replica.is_deleted || replica.has_entry(shard, preceding);
            if !history.replicas.get(id).is_some_and(is_valid) {
                self.report(
                    shard,
                    format!("learner {id} was promoted without entry {preceding} on its disk"),
                );
            }
        }
    }

    fn apply(&self, history: &mut History, node: NodeId, membership: Membership) {
        history.applied.insert(node, membership.entry);
        if let Some(before) = &history.committed {
            if before.entry >= membership.entry {
                return;
            }
            if let [old, new] = before.configs.as_slice() {
                self.trace.sometimes("a move completed", u64::from(membership.learners().next().is_none()));
                self.trace.sometimes("a move replaced all replicas", u64::from(old.is_disjoint(new)));
            }
            let is_cancelled = before.learners().any(|learner| !membership.replicas.contains(&learner));
            self.trace.sometimes("a move was cancelled", u64::from(is_cancelled));
        }
        history.committed = Some(membership);
    }

    fn delete(&self, shard: ShardId, history: &mut History, id: ReplicaId) {
        if let Some(committed) = history.committed.as_ref().filter(|committed| committed.is_voter(id)) {
            let entry = committed.entry;
            self.report(shard, format!("replica {id} was deleted, but is a voter as of entry {entry}"));
        }
        if let Some(replica) = history.replicas.get_mut(&id) {
            replica.is_deleted = true;
        }
    }

    fn report(&self, shard: ShardId, what: String) {
        let violation = format!("shard {shard}: {what}");
        self.trace.note(format_args!("WRONG: {violation}"));
        self.violations.lock().insert(violation);
    }
}

/// The generation that a write belongs to, and whether the write is the first of an empty replica. `None` if the store's
/// replica has been deleted.
fn generation_of(store: &MemoryStore, open: &OpenReplicas, write: &Write) -> Option<(Generation, bool)> {
    if let Write::Create { generation, .. } = write {
        return Some((*generation, true));
    }
    if let Some(known) = open.get(&write.shard()).copied() {
        return known.map(|generation| (generation, false));
    }
    match store.shard_marks(write.shard()).expect("only a mounted disk fails reads").replica() {
        Some(ReplicaRecord::Live(generation)) => Some((generation, false)),
        Some(ReplicaRecord::Removed(_)) => None,
        None => Some((Generation::FIRST, true)),
    }
}
