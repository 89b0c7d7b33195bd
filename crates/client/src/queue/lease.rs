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
    is_lost: AtomicBool,
    lost: Notify,
    /// The span that the record is processed in, if that is sampled.
    span: Mutex<Option<TraceContext>>,
}

impl Lease {
    pub(crate) fn new(id: Bytes, key: Key, offset: Offset, attempt: u32) -> Self {
        let (is_settled, is_lost) = (AtomicBool::new(false), AtomicBool::new(false));
        Self { id, key, offset, attempt, is_settled, is_lost, lost: Notify::new(), span: Mutex::new(None) }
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

    /// Another worker has the record, or may have it.
    pub(crate) fn lose(&self) {
        self.is_lost.store(true, Ordering::Release);
        self.lost.notify_waiters();
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Acquire)
    }

    /// Waits until it is lost.
    pub(crate) async fn lost(&self) {
        loop {
            // Made before the look, so that no notification falls in between.
            let lost = self.lost.notified();
            if self.is_lost() {
                return;
            }
            lost.await;
        }
    }

    pub(crate) fn process_in(&self, span: Option<TraceContext>) {
        *self.span.lock() = span;
    }

    pub(crate) fn span(&self) -> Option<TraceContext> {
        *self.span.lock()
    }
}

/// As people know the record.
impl fmt::Display for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}@{}", self.key.0, self.key.1, self.offset)
    }
}
