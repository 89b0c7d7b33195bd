//! Fetch sessions (KIP-227): requests and responses list only the partitions that have changed.
//!
//! A connection has at most one session, which ends with it. Between fetches, the session is in the node's cache, where it
//! can be evicted. It holds no permissions: every fetch authorizes all of its partitions.

mod partitions;

use crate::errors::{Code, Error};
use crate::metrics::Metrics;
use flotilla_types::{Clock, Monotonic, Principal};
use kafka_protocol::messages::FetchRequest;
use parking_lot::Mutex;
use partitions::Partitions;
use prometheus_client::metrics::gauge::Gauge;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The epoch of a request that uses no session, and closes the one that it names.
const FINAL_EPOCH: i32 = -1;
/// The epoch of a full request that opens a session.
const INITIAL_EPOCH: i32 = 0;
/// One session may use this fraction of the capacity.
const SESSION_SHARE: usize = 4;
/// Active consumers would otherwise evict each other at every fetch.
const EVICTABLE_AFTER: Duration = Duration::from_secs(30);

/// The sessions of a node.
pub(crate) struct Cache {
    /// The sessions without a running fetch, least recently used first.
    idle: Mutex<BTreeMap<u64, (Monotonic, Session)>>,
    next_key: AtomicU64,
    memory: Arc<Semaphore>,
    session_max_bytes: usize,
    clock: Arc<dyn Clock>,
    metrics: Metrics,
}

/// A connection's access to its session.
pub(crate) struct Slot<'a> {
    cache: &'a Cache,
    key: Mutex<Option<u64>>,
}

pub(crate) struct Session {
    pub id: i32,
    pub partitions: Partitions,
    /// The epoch of the next request.
    epoch: i32,
    principal: Principal,
    uses_topic_ids: bool,
    memory: Option<Memory>,
}

/// A session's share of the capacity.
struct Memory {
    permit: OwnedSemaphorePermit,
    reserved: Gauge,
}

impl Cache {
    pub fn new(capacity_bytes: usize, clock: Arc<dyn Clock>, metrics: Metrics) -> Self {
        Self {
            idle: Mutex::default(),
            next_key: AtomicU64::new(0),
            memory: Arc::new(Semaphore::new(capacity_bytes)),
            session_max_bytes: capacity_bytes / SESSION_SHARE,
            clock,
            metrics,
        }
    }

    pub fn slot(&self) -> Slot<'_> {
        Slot { cache: self, key: Mutex::default() }
    }

    fn next_key(&self) -> u64 {
        self.next_key.fetch_add(1, Ordering::Relaxed)
    }

    /// Adjusts a session's memory to its partitions. Returns whether they fit.
    fn resize(&self, session: &mut Session) -> bool {
        let bytes = session.partitions.bytes();
        session.memory.take_if(|memory| memory.permit.num_permits() != bytes);
        session.memory = session.memory.take().or_else(|| self.reserve(bytes));
        session.memory.is_some()
    }

    fn reserve(&self, bytes: usize) -> Option<Memory> {
        let count = u32::try_from(bytes).ok().filter(|_| bytes <= self.session_max_bytes)?;
        let (mut idle, now) = (self.idle.lock(), self.clock.monotonic());
        loop {
            if let Ok(permit) = Arc::clone(&self.memory).try_acquire_many_owned(count) {
                self.metrics.fetch_session.inc_by(i64::from(count));
                return Some(Memory { permit, reserved: self.metrics.fetch_session.clone() });
            }
            idle.first_entry().filter(|oldest| now.since(oldest.get().0) >= EVICTABLE_AFTER)?.remove();
            self.metrics.fetch_sessions_evicted.inc();
        }
    }
}

impl Slot<'_> {
    /// Applies a request to its session, and completes its list of topics. Returns `None` for a fetch without a session.
    /// Pass the session to [`Slot::store`] after the fetch. An error closes it.
    pub fn open(
        &self,
        request: &mut FetchRequest,
        principal: &Principal,
        uses_topic_ids: bool,
    ) -> Result<Option<Session>, Error> {
        let (id, epoch) = (request.session_id, request.session_epoch);
        if (id, epoch) == (0, FINAL_EPOCH) {
            return Ok(None);
        }
        let previous = self
            .take()
            .filter(|session| epoch != INITIAL_EPOCH && session.id == id && session.principal == *principal);
        let mut session = match epoch {
            FINAL_EPOCH => return Ok(None),
            INITIAL_EPOCH => Session {
                id: (self.cache.next_key() % i32::MAX as u64) as i32 + 1,
                partitions: Partitions::default(),
                epoch,
                principal: principal.clone(),
                uses_topic_ids,
                memory: None,
            },
            _ => previous.ok_or_else(|| not_found(id))?,
        };
        session.advance(epoch, uses_topic_ids)?;
        if epoch != INITIAL_EPOCH {
            session.partitions.forget(&request.forgotten_topics_data);
        }
        session.partitions.update(&request.topics);
        if session.partitions.is_empty() {
            return Ok(None);
        }
        if !self.cache.resize(&mut session) {
            self.cache.metrics.fetch_sessions_declined.inc();
            return if epoch == INITIAL_EPOCH { Ok(None) } else { Err(not_found(id)) };
        }
        if epoch != INITIAL_EPOCH {
            request.topics = session.partitions.topics();
        }
        Ok(Some(session))
    }

    pub fn store(&self, session: Session) {
        let key = self.cache.next_key();
        self.cache.idle.lock().insert(key, (self.cache.clock.monotonic(), session));
        *self.key.lock() = Some(key);
    }

    fn take(&self) -> Option<Session> {
        let key = self.key.lock().take()?;
        self.cache.idle.lock().remove(&key).map(|(_, session)| session)
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.take();
    }
}

impl Session {
    fn advance(&mut self, epoch: i32, uses_topic_ids: bool) -> Result<(), Error> {
        if epoch != self.epoch {
            let message =
                format!("fetch session epoch is {epoch}, expected {}; send a full request", self.epoch);
            return Err(Error::new(Code::InvalidFetchSessionEpoch, message));
        }
        if uses_topic_ids != self.uses_topic_ids {
            let message = "a fetch session cannot change between topic names and ids; send a full request";
            return Err(Error::new(Code::FetchSessionTopicIdError, message));
        }
        self.epoch = epoch.checked_add(1).unwrap_or(1);
        Ok(())
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        self.reserved.dec_by(self.permit.num_permits() as i64);
    }
}

fn not_found(id: i32) -> Error {
    let message = format!("this connection has no fetch session {id}; send a full request");
    Error::new(Code::FetchSessionIdNotFound, message)
}
