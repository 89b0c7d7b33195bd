//! Waits for the end of jobs by repeating the node's long poll. The node stores nothing, so any node can continue a wait.

use super::jobs::Job;
use super::selector::position_to_wire;
use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::{Class, Error, Result};
use crate::queue::wire::queue;
use flotilla_proto::convert::duration_to_wire;
use flotilla_proto::v1;
use flotilla_types::{Offset, PartitionId, Reason};
use std::fmt;
use std::time::Duration;

/// The API's limit on the jobs of one request.
const JOBS_MAX: usize = 1_000;
/// The longest wait of one request. It limits the delay that a hung node causes.
const POLL_MAX: Duration = Duration::from_secs(10);
/// The time between two requests, because a node that is stopping responds at once.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long the last response may take after the caller's timeout.
const RESPONSE_WAIT: Duration = Duration::from_secs(1);

/// The position of a job, displayed as `orders/0@3`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct JobAddress {
    /// The record's topic.
    pub topic: String,
    /// Its partition.
    pub partition: PartitionId,
    /// Its offset.
    pub offset: Offset,
}

impl fmt::Display for JobAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}@{}", self.topic, self.partition, self.offset)
    }
}

impl Admin {
    /// Waits until all these jobs of a queue are [final](Job::is_final), and returns them in the same order. This method
    /// is cancel safe.
    ///
    /// A timeout is not an error: the latest states are returned. `None` waits indefinitely, and zero reads the states
    /// once. Transient errors are retried until the timeout, and are returned only if a state could never be read.
    pub async fn wait_for_jobs(
        &self,
        queue: &str,
        jobs: &[JobAddress],
        timeout: Option<Duration>,
    ) -> Result<Vec<Job>> {
        let clock = &self.inner().options.clock;
        let (started, timeout) = (clock.monotonic(), timeout.unwrap_or(Duration::MAX));
        let left = || timeout.saturating_sub(clock.monotonic().since(started));
        let wait = Wait { admin: self, queue, left: &left };
        let mut states = Vec::with_capacity(jobs.len());
        for jobs in jobs.chunks(JOBS_MAX) {
            let mut latest = wait.read(jobs).await?;
            let following = wait.follow(jobs, &mut latest);
            tokio::time::timeout(left().saturating_add(RESPONSE_WAIT), following).await.unwrap_or(Ok(()))?;
            states.append(&mut latest);
        }
        Ok(states)
    }
}

struct Wait<'a> {
    admin: &'a Admin,
    queue: &'a str,
    /// The time until the caller's timeout.
    left: &'a (dyn Fn() -> Duration + Sync),
}

impl Wait<'_> {
    /// Reads the current states, so that there is a result whatever happens later.
    async fn read(&self, jobs: &[JobAddress]) -> Result<Vec<Job>> {
        let jobs: Vec<&JobAddress> = jobs.iter().collect();
        loop {
            match self.poll(&jobs, Duration::ZERO).await {
                Err(error) if is_transient(&error) && !(self.left)().is_zero() => {}
                result => return result,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Updates the states until all are final, or until the timeout.
    async fn follow(&self, jobs: &[JobAddress], states: &mut [Job]) -> Result<()> {
        let mut interval = Duration::ZERO;
        loop {
            let (jobs, states): (Vec<&JobAddress>, Vec<&mut Job>) =
                jobs.iter().zip(&mut *states).filter(|(_, state)| !state.is_final).unzip();
            if jobs.is_empty() || (self.left)().is_zero() {
                return Ok(());
            }
            tokio::time::sleep(std::mem::replace(&mut interval, POLL_INTERVAL)).await;
            match self.poll(&jobs, POLL_MAX).await {
                Ok(latest) => states.into_iter().zip(latest).for_each(|(state, latest)| *state = latest),
                Err(error) if is_transient(&error) => {}
                Err(error) => return Err(error),
            }
        }
    }

    async fn poll(&self, jobs: &[&JobAddress], max_wait: Duration) -> Result<Vec<Job>> {
        let response = anywhere(self.admin.inner(), Repeat::LongPoll(max_wait), |channel| {
            let request = v1::WaitJobsRequest {
                group_id: self.queue.to_owned(),
                jobs: jobs.iter().copied().map(to_wire).collect(),
                max_wait: Some(duration_to_wire(max_wait.min((self.left)()))),
            };
            async move { queue(channel).wait_jobs(request).await }
        });
        let states = response.await?.jobs;
        if states.len() != jobs.len() {
            let message = format!("invalid response: {} states for {} jobs", states.len(), jobs.len());
            return Err(Error::fatal(Reason::UnsupportedVersion, message));
        }
        Ok(states.into_iter().map(Job::from_wire).collect())
    }
}

fn to_wire(job: &JobAddress) -> v1::wait_jobs_request::Address {
    let v1::cancel_request::Position { partition, offset } = position_to_wire((job.partition, job.offset));
    v1::wait_jobs_request::Address { topic: job.topic.clone(), partition, offset }
}

fn is_transient(error: &Error) -> bool {
    error.class() != Class::Fatal
        && !error.is_about_access()
        && error.reason() != Some(Reason::UnknownTopicOrPartition)
}
