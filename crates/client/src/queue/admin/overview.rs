//! Lists queues with their depth, rates and last error.

use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::Result;
use crate::queue::wire::queue;
use flotilla_proto::convert::timestamp_from_wire;
use flotilla_proto::v1;
use flotilla_proto::v1::queue_overview::State;
use flotilla_types::TimestampMs;
use std::time::Duration;

/// The state of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum QueueState {
    /// It has no workers.
    Idle,
    /// It has workers.
    Active,
    /// It delivers no jobs.
    Paused,
    /// Its last three attempts have failed, or all attempts of the last hour.
    Failing,
    /// A state that is newer than this library.
    Unspecified,
}

impl QueueState {
    /// Its name, such as `ACTIVE`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Idle => "IDLE",
            Self::Active => "ACTIVE",
            Self::Paused => "PAUSED",
            Self::Failing => "FAILING",
            Self::Unspecified => "UNSPECIFIED",
        }
    }
}

/// A queue group, in the topics that the caller may describe. The counts may be slightly stale.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct QueueOverview {
    /// The name of the queue, which is its group ID.
    pub name: String,
    /// Its topics.
    pub topics: Vec<String>,
    /// Its state.
    pub state: QueueState,
    /// All unsettled jobs, including those that wait for a transaction or for their dead letter.
    pub depth: u64,
    /// The jobs that are due.
    pub waiting: u64,
    /// The jobs that are not due yet, and have not failed.
    pub delayed: u64,
    /// The jobs that workers hold.
    pub running: u64,
    /// The jobs that have failed, and wait for their next attempt.
    pub retrying: u64,
    /// The dead letters that were not replayed or purged. An upper bound if their topic is shared.
    pub dead: u64,
    /// The connected workers.
    pub workers: u64,
    /// The longest time for which an unsettled job has been due.
    pub oldest_age: Option<Duration>,
    /// The rate of acknowledgements, over the last 60 to 90 seconds.
    pub completed_per_minute: f64,
    /// The rate of failed attempts.
    pub failed_per_minute: f64,
    /// The attempts that have failed since the last acknowledgement.
    pub consecutive_failures: u64,
    /// The first line of the latest failure's reason. It requires `read` on its topic.
    pub last_error: Option<String>,
    /// The end of the pause, which may be [`UNTIL_RESUMED`](super::UNTIL_RESUMED).
    pub paused_until: Option<TimestampMs>,
    /// Whether a leader did not report, so that the counts are lower bounds.
    pub partial: bool,
}

impl QueueOverview {
    fn from_wire(wire: v1::QueueOverview) -> Self {
        Self {
            state: match wire.state() {
                State::Idle => QueueState::Idle,
                State::Active => QueueState::Active,
                State::Paused => QueueState::Paused,
                State::Failing => QueueState::Failing,
                State::Unspecified => QueueState::Unspecified,
            },
            name: wire.group_id,
            topics: wire.topics,
            depth: wire.depth.unsigned_abs(),
            waiting: wire.waiting.unsigned_abs(),
            delayed: wire.delayed.unsigned_abs(),
            running: wire.running.unsigned_abs(),
            retrying: wire.retrying.unsigned_abs(),
            dead: wire.dead.unsigned_abs(),
            workers: wire.workers.unsigned_abs(),
            oldest_age: wire.oldest_age.and_then(|age| age.try_into().ok()),
            completed_per_minute: wire.completed_per_minute,
            failed_per_minute: wire.failed_per_minute,
            consecutive_failures: wire.consecutive_failures.unsigned_abs(),
            last_error: Some(wire.last_error).filter(|error| !error.is_empty()),
            paused_until: wire.paused_until.and_then(|time| timestamp_from_wire("paused_until", time).ok()),
            partial: wire.partial,
        }
    }
}

impl Admin {
    /// Lists all queue groups by name, or only the given one.
    pub async fn list_queues(&self, name: Option<&str>) -> Result<Vec<QueueOverview>> {
        let group_id = name.unwrap_or_default().to_owned();
        let (mut request, mut all) = (v1::ListQueuesRequest { group_id, ..Default::default() }, Vec::new());
        loop {
            let page = anywhere(self.inner(), Repeat::Freely, |channel| {
                let request = request.clone();
                async move { queue(channel).list_queues(request).await }
            })
            .await?;
            all.extend(page.queues.into_iter().map(QueueOverview::from_wire));
            if page.next_page_token.is_empty() {
                return Ok(all);
            }
            request.page_token = page.next_page_token;
        }
    }
}
