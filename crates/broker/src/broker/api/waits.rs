//! Waiting for jobs. It requires only `describe`, so that a sender can wait for its jobs.

use crate::broker::Broker;
use crate::broker::needs::{group, topic};
use crate::context::Context;
use crate::queue::{Error, Job, JobAddress};
use flotilla_types::{GroupId, Permission, Resource};
use std::time::Duration;

#[crate::operations]
impl Broker {
    /// Returns one job for each address, once all are final or after `max_wait`. It returns earlier before the caller's
    /// deadline, and fails when the node stops. Without `read` on its topic, a job has only its position and its state.
    #[gate(needs = jobs.iter().map(|job| topic(Permission::Describe, &job.topic))
            .chain([group(Permission::Describe, group_id)]),
        recheck = response)]
    pub async fn wait_jobs(
        &self,
        context: &Context,
        group_id: &GroupId,
        jobs: &[JobAddress],
        max_wait: Duration,
    ) -> Result<Vec<Job>, Error> {
        let mut found = self.queues.wait_jobs(context, group_id, jobs, max_wait).await?;
        for (job, address) in found.iter_mut().zip(jobs) {
            if !self.core.may(context, Permission::Read, &Resource::topic(address.topic.as_str())) {
                *job =
                    Job { partition: job.partition, offset: job.offset, state: job.state, ..Job::default() };
            }
        }
        Ok(found)
    }
}
