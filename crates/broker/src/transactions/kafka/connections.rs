//! Detects delayed requests, which could otherwise end or change a producer's next transaction (KAFKA-17754).
//!
//! A client that gets no response closes the connection and retries on a new one. A request on an older connection than
//! the producer's newest is therefore rejected.

use crate::groups::Holder;
use flotilla_raft::Shard;
use flotilla_types::{GroupId, ProducerEpoch, ProducerId, ShardId, Term};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

/// At this number of streams, a coordinator starts over as in a new term.
const STREAMS_MAX: usize = 128 * 1024;

/// Orders the connections of this process by age. The value is only compared, and never leaves the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Connection(u64);

impl Connection {
    /// A connection that is newer than all others.
    pub fn newest() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// A producer's requests to its transaction coordinator, or to a group's coordinator. Clients may use separate
/// connections for these, even to the same node.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stream(ProducerId, ProducerEpoch, Option<GroupId>);

impl Stream {
    pub fn of(holder: &Holder, group: Option<&GroupId>) -> Self {
        Self(holder.producer, holder.epoch, group.cloned())
    }
}

/// The newest connection of each stream, by coordinator.
#[derive(Debug, Default)]
pub(crate) struct Connections(Mutex<BTreeMap<ShardId, History>>);

#[derive(Debug)]
struct History {
    term: Term,
    /// Older connections may have been abandoned before this history started.
    start: Connection,
    newest: BTreeMap<Stream, Connection>,
}

impl Connections {
    /// Starts the history before clients connect, so that their new connections are not rejected.
    pub fn start_term(&self, shard: ShardId, term: Term) {
        History::current(&mut self.0.lock(), shard, term);
    }

    /// Registers a request, and returns whether it may proceed. `is_first` means that the producer is in the first
    /// transaction of its epoch, so no request can be left from an earlier one.
    pub fn admit(&self, shard: &Shard, stream: Stream, connection: Connection, is_first: bool) -> bool {
        let term = shard.leadership().term;
        let mut all = self.0.lock();
        let history = History::current(&mut all, shard.id(), term);
        let newest =
            history.newest.entry(stream).or_insert(if is_first { connection } else { history.start });
        *newest = connection.max(*newest);
        *newest == connection
    }
}

impl History {
    fn current(all: &mut BTreeMap<ShardId, Self>, shard: ShardId, term: Term) -> &mut Self {
        let empty = || Self { term, start: Connection::newest(), newest: BTreeMap::new() };
        let history = all.entry(shard).or_insert_with(empty);
        if history.term != term || history.newest.len() >= STREAMS_MAX {
            *history = empty();
        }
        history
    }
}
