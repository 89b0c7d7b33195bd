//! Detects delayed requests, which could otherwise end or change a producer's next transaction (KAFKA-17754).
//!
//! A client that gets no response closes the connection and retries on a new one. A request on an older connection than
//! the producer's newest is therefore rejected.

use crate::groups::Holder;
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
type Stream = (ProducerId, Option<GroupId>);

/// The newest connection of each stream, by coordinator.
#[derive(Debug, Default)]
pub(crate) struct Connections(Mutex<BTreeMap<ShardId, History>>);

#[derive(Debug)]
struct History {
    term: Term,
    /// Older connections may have been abandoned before this history started.
    start: Connection,
    newest: BTreeMap<Stream, (ProducerEpoch, Connection)>,
}

impl Connections {
    /// Starts the history before clients connect, so that their new connections are not rejected.
    pub fn start_term(&self, shard: ShardId, term: Term) {
        History::current(&mut self.0.lock(), shard, term);
    }

    pub fn end_term(&self, shard: ShardId) {
        self.0.lock().remove(&shard);
    }

    /// Registers a request, and returns whether it may proceed. `is_first` means that the stream has only started in this
    /// epoch, so a connection from before the history cannot carry a request of an earlier transaction.
    pub fn admit(
        &self,
        (shard, term): (ShardId, Term),
        holder: &Holder,
        group: Option<&GroupId>,
        connection: Connection,
        is_first: bool,
    ) -> bool {
        let mut all = self.0.lock();
        let history = History::current(&mut all, shard, term);
        let stream = (holder.producer, group.cloned());
        let is_current = match history.newest.get(&stream) {
            Some(&(epoch, newest)) if epoch >= holder.epoch => epoch == holder.epoch && connection >= newest,
            _ => is_first || connection > history.start,
        };
        if is_current {
            history.newest.insert(stream, (holder.epoch, connection));
        }
        is_current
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

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::TransactionalId;

    const SHARD: ShardId = ShardId(1);

    fn admit(
        all: &Connections,
        (producer, epoch): (u64, u16),
        connection: Connection,
        is_first: bool,
    ) -> bool {
        let id = TransactionalId::new("t").unwrap();
        let holder = Holder { id, producer: ProducerId(producer), epoch: ProducerEpoch::from_kafka(epoch) };
        all.admit((SHARD, Term(1)), &holder, None, connection, is_first)
    }

    #[test]
    fn a_producer_has_one_entry_until_the_term_ends() {
        let (all, old) = (Connections::default(), Connection::newest());
        all.start_term(SHARD, Term(1));
        let new = Connection::newest();
        for (epoch, connection, is_first, expected) in [
            (0, old, false, false),
            (0, old, true, true),
            (0, old, false, true),
            (0, new, false, true),
            (0, old, true, false),
            (1, old, false, false),
            (1, old, true, true),
            (0, new, false, false),
        ] {
            assert_eq!(
                admit(&all, (7, epoch), connection, is_first),
                expected,
                "{epoch} {connection:?} {is_first}"
            );
        }
        assert_eq!(all.0.lock()[&SHARD].newest.len(), 1);
        all.end_term(SHARD);
        assert!(all.0.lock().is_empty());
    }

    #[test]
    fn a_full_history_starts_over() {
        let (all, old) = (Connections::default(), Connection::newest());
        for producer in 0..STREAMS_MAX as u64 {
            assert!(admit(&all, (producer, 0), old, true));
        }
        assert!(!admit(&all, (0, 0), old, false));
        assert!(admit(&all, (0, 0), Connection::newest(), false));
        assert_eq!(all.0.lock()[&SHARD].newest.len(), 1);
    }
}
