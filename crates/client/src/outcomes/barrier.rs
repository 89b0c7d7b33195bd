//! Delays a group consumer's commits until the records that its client has sent are stored.

use super::{CLOCK, Failure, Outcomes, tick};
use crate::error::Result;
use flotilla_types::TopicName;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How long a commit waits for records to a topic that `max_backlog` throttles, if the same client consumes it. Only a
/// commit can reduce that backlog.
const THROTTLED_TOPIC_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct CommitBarrier {
    outcomes: Arc<Outcomes>,
    /// Earlier failures do not concern this consumer. Also its key in `State::consumed`.
    created_at: u64,
    /// The application has continued after the failures that it had seen by this time.
    confirmed_at: AtomicU64,
}

impl CommitBarrier {
    pub(crate) fn new(outcomes: Arc<Outcomes>) -> Self {
        outcomes.0.lock().collect();
        Self { outcomes, created_at: tick(), confirmed_at: AtomicU64::new(0) }
    }

    /// Notes that the application continues despite the failures that it has seen.
    pub(crate) fn confirm(&self) {
        self.confirmed_at.store(CLOCK.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Waits for the records that were sent so far, before a commit of offsets in `topics`.
    pub(crate) async fn wait(&self, topics: Vec<TopicName>) {
        self.outcomes.0.lock().consumed.entry(self.created_at).or_default().extend(topics);
        let (pending, mut is_overdue) = (self.outcomes.pending(), false);
        for batch in &pending {
            while !(is_overdue && self.outcomes.needs_commit(&batch.topic))
                && tokio::time::timeout(THROTTLED_TOPIC_WAIT, batch.outcome.later.clone()).await.is_err()
            {
                is_overdue = true;
            }
        }
    }

    /// For an automatic commit: fails unless the application has seen every failure and has continued afterwards.
    pub(crate) fn check(&self) -> Result<()> {
        let confirmed_at = self.confirmed_at.load(Ordering::Relaxed);
        let is_unhandled = |failure: &&Failure| {
            failure.at > self.created_at && failure.seen_at().is_none_or(|at| at > confirmed_at)
        };
        let mut state = self.outcomes.0.lock();
        state.collect();
        state.failures.iter().find(is_unhandled).map_or(Ok(()), |failure| Err(failure.error.clone()))
    }

    /// For an explicit commit: returns the failures that the application has not seen, once.
    pub(crate) fn report(&self) -> Result<()> {
        self.confirm();
        self.outcomes.report(|failure| failure.at > self.created_at)
    }
}

impl Drop for CommitBarrier {
    fn drop(&mut self) {
        self.outcomes.0.lock().consumed.remove(&self.created_at);
    }
}
