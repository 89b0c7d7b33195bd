//! Limits the long polls that wait, because each holds a connection, and senders need some too.
//!
//! A poll beyond the limit still gets the records that are available, so idle queues cannot block busy ones. It is refused only
//! if it would have to wait: an empty response would make its client poll again without a backoff.

use super::error::Error;
use crate::metrics::{ListenerLabel, Metrics};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};

/// One of this many connections is reserved for other requests.
const RESERVED_DIVISOR: u32 = 8;

pub(crate) struct LongPolls {
    permits: Semaphore,
    limit: u32,
    connections: u32,
    metrics: Metrics,
}

/// A request that may wait for records, or for the end of jobs.
pub(super) struct LongPoll<'a> {
    /// The wait that was granted.
    pub max_wait: Duration,
    _permit: Option<SemaphorePermit<'a>>,
    /// Set if the requested wait was not granted.
    exceeded: Option<&'a LongPolls>,
}

impl LongPolls {
    pub fn new(connections: u32, metrics: Metrics) -> Self {
        let limit = (connections - connections.div_ceil(RESERVED_DIVISOR)).max(1);
        Self { permits: Semaphore::new(limit as usize), limit, connections, metrics }
    }

    pub(super) fn admit(&self, max_wait: Duration) -> LongPoll<'_> {
        if max_wait.is_zero() {
            return LongPoll { max_wait, _permit: None, exceeded: None };
        }
        match self.permits.try_acquire() {
            Ok(permit) => LongPoll { max_wait, _permit: Some(permit), exceeded: None },
            Err(_) => LongPoll { max_wait: Duration::ZERO, _permit: None, exceeded: Some(self) },
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.permits.available_permits() == 0
    }
}

impl LongPoll<'_> {
    /// Ends the wait. Fails if the poll has found nothing and was not allowed to wait.
    pub fn finish(self, is_empty: bool) -> Result<(), Error> {
        let Some(LongPolls { limit, connections, metrics, .. }) = self.exceeded.filter(|_| is_empty) else {
            return Ok(());
        };
        metrics.connections_refused.get_or_create(&ListenerLabel { listener: "web" }).inc();
        let cause = format!(
            "waiting long polls have reached their {limit} of limits.web_connections = {connections}"
        );
        Err(Error::unavailable(metrics.refusals.record(cause, None)))
    }
}
