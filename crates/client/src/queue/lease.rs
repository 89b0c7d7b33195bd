//! One record in work: what its handler and the consumer's tasks both know of it.

use super::Key;
use crate::error::{Error, Result};
use bytes::Bytes;
use flotilla_types::Offset;
use flotilla_types::trace::TraceContext;
use parking_lot::Mutex;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;

/// A worker's right to settle a record.
#[derive(Debug)]
pub(crate) struct Lease {
    /// The contract's `delivery_id`.
    pub(crate) id: Bytes,
    pub(crate) key: Key,
    pub(crate) offset: Offset,
    pub(crate) attempt: u32,
    is_settled: AtomicBool,
    /// Another worker has the record, or may have it.
    pub(crate) lost: Signal,
    pub(crate) cancelled: Signal,
    /// The span that the record is processed in, if that is sampled.
    span: Mutex<Option<TraceContext>>,
}

impl Lease {
    pub(crate) fn new(id: Bytes, key: Key, offset: Offset, attempt: u32) -> Self {
        let (is_settled, lost, cancelled, span) = Default::default();
        Self { id, key, offset, attempt, is_settled, lost, cancelled, span }
    }

    /// Succeeds only for the first caller, which must then settle the record.
    pub(crate) fn claim(&self) -> Result<()> {
        if self.is_settled.swap(true, Ordering::AcqRel) {
            return Err(Error::invalid(format!("record {self} was already settled")));
        }
        Ok(())
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.is_settled.load(Ordering::Acquire)
    }

    pub(crate) fn process_in(&self, span: Option<TraceContext>) {
        *self.span.lock() = span;
    }

    pub(crate) fn span(&self) -> Option<TraceContext> {
        *self.span.lock()
    }
}

/// A flag that is raised at most once, and that tasks can wait for.
#[derive(Debug, Default)]
pub(crate) struct Signal {
    is_raised: AtomicBool,
    raised: Notify,
}

impl Signal {
    pub(crate) fn raise(&self) {
        self.is_raised.store(true, Ordering::Release);
        self.raised.notify_waiters();
    }

    pub(crate) fn is_raised(&self) -> bool {
        self.is_raised.load(Ordering::Acquire)
    }

    pub(crate) async fn wait(&self) {
        // Created before the check, so that no notification is missed.
        let raised = self.raised.notified();
        if !self.is_raised() {
            raised.await;
        }
    }
}

/// As people know the record.
impl fmt::Display for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}@{}", self.key.0, self.key.1, self.offset)
    }
}
