//! The mock's long poll for the end of jobs.

use super::{Queue, State};
use crate::mock::Cluster;
use crate::mock::groups::status;
use flotilla_proto::v1;
use flotilla_types::{Failure, Reason};
use std::time::Duration;
use tonic::Status;

/// The node shortens a wait to this, so that clients must repeat their calls.
const WAIT_MAX: Duration = Duration::from_millis(100);
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

pub(super) async fn wait(
    cluster: &Cluster,
    node: usize,
    request: v1::WaitJobsRequest,
) -> Result<Vec<v1::Job>, Status> {
    cluster.queue.lock().waits.push((node, request.clone()));
    if !(1..=1_000).contains(&request.jobs.len()) {
        return Err(Status::invalid_argument("expected 1 to 1000 jobs"));
    }
    let mut left = super::duration(request.max_wait).unwrap_or_default().min(WAIT_MAX);
    loop {
        let jobs = read(cluster, &request)?;
        if left.is_zero() || jobs.iter().all(|job| job.is_final) {
            return Ok(jobs);
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
        left = left.saturating_sub(CHECK_INTERVAL);
    }
}

fn read(cluster: &Cluster, request: &v1::WaitJobsRequest) -> Result<Vec<v1::Job>, Status> {
    if cluster.partitions.lock().iter().any(|partition| partition.leader.is_none()) {
        return Err(status(&Failure::new(Reason::LeaderNotAvailable, "no leader")));
    }
    let queue = cluster.queue.lock();
    queue.names.resolve(&request.group_id)?;
    Ok(request.jobs.iter().map(|address| job(&queue, address)).collect())
}

fn job(queue: &Queue, address: &v1::wait_jobs_request::Address) -> v1::Job {
    let v1::wait_jobs_request::Address { topic, partition, offset } = address.clone();
    let (state, is_final) = match queue.entries.get(&(partition, offset)).map(|entry| &entry.state) {
        Some(State::Settled) => (v1::job::State::Finished, true),
        Some(State::Dead) => (v1::job::State::Dead, true),
        Some(State::Acquired(_) | State::Pending) => (v1::job::State::Running, false),
        Some(State::Available) | None => (v1::job::State::Waiting, false),
    };
    let letter = queue.dead.iter().find(|letter| (letter.partition, letter.offset) == (partition, offset));
    let last_error = letter.map(|letter| letter.reason.clone()).unwrap_or_default();
    v1::Job { topic, partition, offset, state: state.into(), is_final, last_error, ..Default::default() }
}
