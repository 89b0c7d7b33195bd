//! Runs one job now: a dead job through its dead letter, and a retrying or delayed one by changing its due time.

use super::replay::{LetterSelection, ReplayTo};
use crate::context::Context;
use crate::forward::RequestError;
use crate::queue::admin::jobs::{Due, JobSelection, JobState};
use crate::queue::{Error, QueueManager};
use flotilla_types::{Failure, GroupId, Offset, PartitionId, Reason, TopicName};
use std::sync::Arc;
use std::time::Duration;

/// A job is dead shortly before its dead letter is stored.
const LETTER_TIMEOUT: Duration = Duration::from_secs(2);
const BACKOFF: Duration = Duration::from_millis(200);

impl QueueManager {
    /// Returns the state that the job had.
    #[crate::boxed]
    pub async fn retry_job(
        self: &Arc<Self>,
        context: &Context,
        group: &GroupId,
        topic: &TopicName,
        position: (PartitionId, Offset),
    ) -> Result<JobState, Error> {
        let started = self.clock.monotonic();
        let (state, why) = loop {
            let state = self.get_job(context, group, topic, position).await?.state;
            self.recheck(context)?;
            let is_retried = match state {
                JobState::Waiting => true,
                JobState::Delayed | JobState::Retrying => {
                    let job = JobSelection::at(group.clone(), topic.clone(), vec![position]);
                    let page = self.reschedule_jobs(context, &job, Due::After(Duration::ZERO)).await?;
                    page.rescheduled + page.leased > 0
                }
                JobState::Dead | JobState::Expired | JobState::Settled | JobState::Deleted => {
                    match self.replay_job(context, group, topic, position).await? {
                        Ok(is_found) => is_found,
                        Err(why) => break (state, why),
                    }
                }
                JobState::Unknown => break (state, "there is no job at this address".to_owned()),
                JobState::Running => break (state, "it is running; wait for its result".to_owned()),
                JobState::Uncommitted => {
                    break (state, "its transaction is open; wait for the commit".to_owned());
                }
                JobState::Cancelled | JobState::Finished | JobState::Skipped => {
                    break (state, format!("it is {}; send it again", state.name()));
                }
            };
            if is_retried {
                return Ok(state);
            }
            if self.clock.monotonic().since(started) >= LETTER_TIMEOUT {
                break (state, format!("it is {}, and has no dead letter; send it again", state.name()));
            }
            tokio::time::sleep(BACKOFF).await;
        };
        let reason = if state == JobState::Unknown { Reason::NotFound } else { Reason::InvalidArgument };
        let message = format!("cannot retry job {topic}/{}@{}: {why}", position.0, position.1);
        Err(Error::remote(Failure::new(reason, message)))
    }

    /// Returns whether the job had a dead letter, or why it cannot be replayed.
    async fn replay_job(
        self: &Arc<Self>,
        context: &Context,
        group: &GroupId,
        topic: &TopicName,
        (partition, offset): (PartitionId, Offset),
    ) -> Result<Result<bool, String>, Error> {
        let filter = format!("job={partition}@{offset}");
        let letter =
            LetterSelection { group: group.clone(), topic: topic.clone(), filter, offsets: Vec::new() };
        let mut run = self.start_letter_run(context, letter, Some((ReplayTo::Group, None)), false).await?;
        while let Some(progress) = run.next().await {
            if progress?.done > 0 {
                return Ok(Ok(true));
            }
        }
        Ok(run.failures().next().map_or(Ok(false), |(cause, _)| Err(cause.to_owned())))
    }
}
