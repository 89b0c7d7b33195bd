//! Everything that happens, as one number: two runs of a seed are the same if this is.

use crate::clock::now;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Arguments;
use tokio::time::Instant;

/// What happened so far.
#[derive(Debug)]
pub struct Trace {
    origin: Instant,
    is_shown: bool,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    hash: u64,
    lines: u64,
    sometimes: BTreeMap<&'static str, u64>,
    faults: BTreeMap<&'static str, u64>,
}

impl Trace {
    /// Begins now. `is_shown` also prints each line.
    pub fn new(is_shown: bool) -> Self {
        let state =
            State { hash: 0xcbf2_9ce4_8422_2325, lines: 0, sometimes: counters(), faults: BTreeMap::new() };
        Self { origin: now(), is_shown, state: Mutex::new(state) }
    }

    /// When the simulation began.
    pub fn origin(&self) -> Instant {
        self.origin
    }

    /// Nanoseconds since the simulation began.
    pub fn at(&self) -> u64 {
        (now() - self.origin).as_nanos() as u64
    }

    /// Something happened now. FNV-1a over time and text.
    pub fn note(&self, what: Arguments<'_>) {
        let at = self.at();
        let line = format!("{}.{:06} {what}\n", at / 1_000_000_000, at / 1000 % 1_000_000);
        if self.is_shown {
            print!("{line}");
        }
        let mut state = self.state.lock();
        for byte in line.bytes() {
            state.hash = (state.hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
        state.lines += 1;
    }

    /// One of the strange things that should happen now and then did.
    ///
    /// # Panics
    ///
    /// If it is not in [`counters`].
    pub fn sometimes(&self, what: &'static str, count: u64) {
        *self.state.lock().sometimes.get_mut(what).expect("it is listed") += count;
    }

    /// A fault was made.
    pub fn fault(&self, kind: &'static str) {
        *self.state.lock().faults.entry(kind).or_default() += 1;
    }

    /// Hash and length of what happened.
    pub fn sum(&self) -> (u64, u64) {
        let state = self.state.lock();
        (state.hash, state.lines)
    }

    /// Faults made, by kind.
    pub fn faults(&self) -> BTreeMap<&'static str, u64> {
        self.state.lock().faults.clone()
    }

    /// How often each of the [`counters`] happened.
    pub fn happened(&self) -> BTreeMap<&'static str, u64> {
        self.state.lock().sometimes.clone()
    }
}

/// A counter at zero for each rare event.
pub fn counters() -> BTreeMap<&'static str, u64> {
    SOMETIMES
        .iter()
        .chain(crate::archive::PROBES)
        .chain(crate::compaction::PROBES)
        .chain(crate::jobs::PROBES)
        .chain(crate::rounds::PROBES)
        .chain(crate::settings::PROBES)
        .chain(crate::stalls::PROBES)
        .map(|name| (*name, 0))
        .collect()
}

/// What must happen in some seeds, or the workload is not strange enough.
const SOMETIMES: &[&str] = &[
    "a batch that came again was recognised",
    "a batch's outcome stayed unknown",
    "a call reached a node that does not lead",
    "a canary received records",
    "a client gave up waiting",
    "a commit was refused because the member is not the owner any more",
    "a commit with a rejected settlement was attempted",
    "a consensus library's error ended a process",
    "a crash kept writes that were not synced",
    "a crash lost writes that were not synced",
    "a damaged entry was repaired",
    "a dead node was removed",
    "a disk was full",
    "a disk was wiped during a rebuild",
    "a drain was cancelled",
    "a follower sent a reader back",
    "a follower served records",
    "a Kafka commit had an unknown outcome",
    "a Kafka commit succeeded after a retry",
    "a Kafka consumer waited for pending offsets",
    "a Kafka member's offsets were rejected after a rebalance",
    "a Kafka producer bumped its epoch",
    "a Kafka producer continued after its transaction timeout",
    "a Kafka producer crashed in a transaction",
    "a Kafka producer lost its transactional id",
    "a Kafka sequence continued in another transaction",
    "a Kafka zombie's batch was rejected",
    "a Kafka zombie's commit was rejected",
    "a late AddOffsetsToTxn succeeded",
    "a late AddPartitionsToTxn succeeded",
    "a late EndTxn closed its connection",
    "a late EndTxn succeeded",
    "a late InitProducerId succeeded",
    "a late Produce succeeded",
    "a late Produce was rejected",
    "a late TxnOffsetCommit closed its connection",
    "a late TxnOffsetCommit succeeded",
    "a late TxnOffsetCommit was rejected",
    "a leader changed during a Kafka transaction",
    "a leader changed while a transaction was open",
    "a leader changed while a settlement was pending",
    "a leader changed while it was cut off",
    "a leader handed over for a move",
    "a lost node returned after a recovery",
    "a member was put out of its group",
    "a move completed",
    "a move of the balancer was cancelled",
    "a move replaced all replicas",
    "a move was cancelled",
    "a node crashed between its registration and its start",
    "a node crashed during a joint membership",
    "a node joined",
    "a node started on a new store",
    "a node was assigned an id",
    "a node was removed",
    "a partition moved between members",
    "a process was replaced before others noticed",
    "a processor crashed with pending settlements",
    "a producer had to begin anew",
    "a queue group was paused",
    "a read of the disk failed",
    "a record came while there may have been two leaders",
    "a recovery committed a transaction",
    "a recovery forced the controller",
    "a recovery had an uncertain transaction",
    "a recovery lost a topic",
    "a recovery lost acknowledged records",
    "a recovery recreated a shard",
    "a recovery rewound a group",
    "a recovery was interrupted",
    "a removed node joined after its approval",
    "a removed node was refused",
    "a replica returned to a node under a new generation",
    "a replica took a snapshot",
    "a replication factor was set",
    "a request of an abandoned connection arrived",
    "a shard was unavailable until its store returned",
    "a sync failed",
    "a subscriber reconnected with work in flight",
    "a transaction was aborted by its producer",
    "a transaction was fenced or timed out",
    "a transaction's end was asked twice",
    "a wall clock jumped",
    "a worker died with records",
    "a worker settled a record too late",
    "a worker took records along to another stream",
    "a worker was told of lost records",
    "all nodes were gone at once",
    "an old build was left behind by the feature level",
    "an old copy was refused",
    "an old store returned",
    "an old store was not needed any more",
    "an operator moved a partition",
    "leadership was handed over",
    "records were removed while they were read",
];
