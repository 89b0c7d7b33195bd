//! Gets, lists and retries jobs: records with their state in one queue group.

use super::selector::{JobSelector, position_to_wire};
use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use crate::queue::wire::queue;
use bytes::Bytes;
use flotilla_proto::convert::timestamp_from_wire;
use flotilla_proto::v1;
use flotilla_proto::v1::job::State;
use flotilla_types::{Offset, PartitionId, TimestampMs};

/// The API's limit on `page_size`.
const PAGE_MAX: usize = 1_000;

macro_rules! states {
    ($($(#[$doc:meta])+ $name:ident,)+) => {
        /// The state of a job.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum JobState {
            $($(#[$doc])+ $name,)+
            /// A state that is newer than this library.
            Unspecified,
        }

        impl JobState {
            /// All states that this library knows.
            pub const ALL: &'static [Self] = &[$(Self::$name),+];

            const fn to_wire(self) -> State {
                match self {
                    $(Self::$name => State::$name,)+
                    Self::Unspecified => State::Unspecified,
                }
            }

            const fn from_wire(wire: State) -> Self {
                match wire {
                    $(State::$name => Self::$name,)+
                    State::Unspecified => Self::Unspecified,
                }
            }
        }
    };
}

states! {
    /// It is due, and waits for a worker or for an earlier job with the same key.
    Waiting,
    /// Its producer has delayed it, or it was snoozed or rescheduled.
    Delayed,
    /// A worker holds it.
    Running,
    /// It has failed, and waits for its next attempt.
    Retrying,
    /// It was rejected, or has used all its attempts.
    Dead,
    /// It was cancelled.
    Cancelled,
    /// A worker has acknowledged it.
    Finished,
    /// Its expiry time passed before it was processed.
    Expired,
    /// The group's filter excludes it, or the group started or was moved after it.
    Skipped,
    /// It is not delivered again, but the partition no longer knows why.
    Settled,
    /// Its producer's transaction is open.
    Uncommitted,
    /// Retention or a trim has deleted it.
    Deleted,
    /// There is no record at this position.
    Unknown,
}

impl JobState {
    /// Its name, such as `WAITING`.
    pub fn name(self) -> &'static str {
        self.to_wire().as_str_name().trim_start_matches("STATE_")
    }
}

/// A record and its state in one queue group. To get its value, read its position.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Job {
    /// The record's topic.
    pub topic: String,
    /// Its partition.
    pub partition: PartitionId,
    /// Its offset.
    pub offset: Offset,
    /// Its state in the group.
    pub state: JobState,
    /// The failed attempts, plus the running one. Not kept for finished, cancelled and skipped jobs, like the next two
    /// fields.
    pub attempts: u32,
    /// The first 256 bytes of the reason of the last failed attempt.
    pub last_error: Option<String>,
    /// The member ID or the address of the worker that holds it, or else of the last one that failed.
    pub worker: Option<String>,
    /// When a waiting, delayed or retrying job became or becomes due.
    pub due: Option<TimestampMs>,
    /// The end of a running job's lease.
    pub lease_expires: Option<TimestampMs>,
    /// Whether it was cancelled while running, so that this attempt is its last.
    pub cancel_requested: bool,
    /// The first 1,024 bytes of its key.
    pub key: Option<Bytes>,
    /// Its message ID.
    pub message_id: Option<String>,
    /// The trace in which it was produced.
    pub trace_id: Option<String>,
    /// When it was stored.
    pub enqueued: Option<TimestampMs>,
    /// The start of the [stack](crate::queue::HandlerError::with_stack) of the last failed attempt.
    pub stack: Option<String>,
    /// Whether it has ended, so that only an operator can change its state. Always false from nodes of release 0.4.0.
    pub is_final: bool,
}

impl Job {
    pub(super) fn from_wire(wire: v1::Job) -> Self {
        let time = |time| timestamp_from_wire("time", time).ok();
        let text = |text: String| (!text.is_empty()).then_some(text);
        Self {
            state: JobState::from_wire(wire.state()),
            topic: wire.topic,
            partition: PartitionId(wire.partition as u32),
            offset: Offset(wire.offset as u64),
            attempts: wire.attempts.unsigned_abs(),
            last_error: text(wire.last_error),
            worker: text(wire.worker),
            due: wire.due.and_then(time),
            lease_expires: wire.lease_expires.and_then(time),
            cancel_requested: wire.cancel_requested,
            key: wire.key,
            message_id: text(wire.message_id),
            trace_id: text(wire.trace_id),
            enqueued: wire.enqueued.and_then(time),
            stack: text(wire.stack),
            is_final: wire.is_final,
        }
    }
}

/// The jobs to list. The default selects all jobs.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct JobQuery {
    /// If set, only these jobs are listed.
    pub selector: Option<JobSelector>,
    /// If not empty, only jobs in these states are listed.
    pub states: Vec<JobState>,
    /// Continues after a [`JobPage`] of the same query.
    pub page_token: Option<String>,
}

/// The result of [`Admin::list_jobs`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobPage {
    /// The jobs of each partition are in log order, also across pages.
    pub jobs: Vec<Job>,
    /// Set if the limit was reached before the whole topic was searched. The next page may be empty.
    pub next_page_token: Option<String>,
}

impl Admin {
    /// Returns the job at a position, without a scan. A position without a record has the state [`JobState::Unknown`] or
    /// [`JobState::Deleted`].
    pub async fn get_job(
        &self,
        group: &str,
        topic: &str,
        partition: PartitionId,
        offset: Offset,
    ) -> Result<Job> {
        let v1::cancel_request::Position { partition, offset } = position_to_wire((partition, offset));
        let job = anywhere(self.inner(), Repeat::Freely, |channel| {
            let request =
                v1::GetJobRequest { group_id: group.to_owned(), topic: topic.to_owned(), partition, offset };
            async move { queue(channel).get_job(request).await }
        });
        job.await.map(Job::from_wire)
    }

    /// Runs a dead, retrying or delayed job now, only in this group, and returns the state that it had. A dead job starts
    /// again at its first attempt, and a waiting job is unchanged. Any other state is an error.
    pub async fn retry_job(
        &self,
        group: &str,
        topic: &str,
        partition: PartitionId,
        offset: Offset,
    ) -> Result<JobState> {
        let v1::cancel_request::Position { partition, offset } = position_to_wire((partition, offset));
        let response = anywhere(self.inner(), Repeat::WhileNothingHappened, |channel| {
            let request = v1::RetryJobRequest {
                group_id: group.to_owned(),
                topic: topic.to_owned(),
                partition,
                offset,
            };
            async move { queue(channel).retry_job(request).await }
        });
        Ok(JobState::from_wire(response.await?.previous_state()))
    }

    /// Searches a topic until it has found `limit` jobs.
    pub async fn list_jobs(
        &self,
        group: &str,
        topic: &str,
        query: &JobQuery,
        limit: usize,
    ) -> Result<JobPage> {
        if limit == 0 {
            return Err(Error::invalid("limit is 0, expected a positive value").with("field", "limit"));
        }
        let request = v1::ListJobsRequest {
            group_id: group.to_owned(),
            topic: topic.to_owned(),
            selector: query.selector.as_ref().map(JobSelector::to_wire).transpose()?,
            states: query.states.iter().map(|state| state.to_wire() as i32).collect(),
            ..v1::ListJobsRequest::default()
        };
        let (mut jobs, mut token) = (Vec::new(), query.page_token.clone().unwrap_or_default());
        while jobs.len() < limit {
            let page_size = (limit - jobs.len()).min(PAGE_MAX) as i32;
            let page = anywhere(self.inner(), Repeat::Freely, |channel| {
                let request = v1::ListJobsRequest { page_size, page_token: token.clone(), ..request.clone() };
                async move { queue(channel).list_jobs(request).await }
            })
            .await?;
            jobs.extend(page.jobs.into_iter().map(Job::from_wire));
            if page.next_page_token.is_empty() {
                return Ok(JobPage { jobs, next_page_token: None });
            }
            token = page.next_page_token;
        }
        Ok(JobPage { jobs, next_page_token: Some(token) })
    }
}
