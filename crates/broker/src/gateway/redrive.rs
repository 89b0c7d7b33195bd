//! Moves the jobs of a dead-letter queue to their sources, or to another topic, in the background.
//!
//! A redrive is a worker of that queue, with its caller's permissions: it leases jobs, sends them, and acknowledges them.
//! Unlike a replay, it therefore skips the jobs that other workers hold, and can have any destination. It exists only in the
//! memory of its node. If that stops, the remaining jobs stay in the queue, and their message IDs deduplicate a repeated send.

use super::Gateway;
use crate::admin::Error;
use crate::browse::Record;
use crate::context::Context;
use crate::forward::{RequestError, Wire, declare_request};
use crate::monitor::NODE_TIMEOUT;
use crate::produce::NewRecord;
use crate::queue::{self, Delivery, Depth, Origin, Outcome, Pull, Settlement, Side};
use flotilla_types::error::Describe;
use flotilla_types::{
    Action, Failure, GroupId, Permission, Rate, Reason, Resource, TimestampMs, TopicId, TopicName,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// The limit on the running redrives of a node.
const RUNNING_MAX: usize = 100;
/// Beyond this many redrives, a node forgets the oldest one that has ended.
const KEPT_MAX: usize = 1_000;
const BATCH_MAX: u32 = 100;
/// A redrive ends once no job has been available for this long.
const IDLE_TIME: Duration = Duration::from_secs(1);
/// It outlasts a send that waits for a leader.
const LEASE: Duration = Duration::from_secs(60);
/// A request with a temporary error is attempted this often, with this backoff.
const ATTEMPTS: u32 = 30;
const BACKOFF: Duration = Duration::from_secs(1);

/// A request to move jobs.
#[derive(Clone, Debug)]
pub struct StartRedrive {
    /// The dead-letter topic.
    pub source: TopicName,
    /// Its queue group.
    pub group: GroupId,
    /// `None` returns each job to the topic in which it has failed.
    pub destination: Option<TopicName>,
    /// `None` for no limit.
    pub rate: Option<Rate>,
}

/// A redrive that runs or has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redrive {
    /// Random, so that it is unique among all nodes.
    pub id: u64,
    source: TopicId,
    /// As requested.
    pub destination: Option<TopicName>,
    /// As requested.
    pub rate: Option<Rate>,
    /// By its node's clock.
    pub started: TimestampMs,
    /// The waiting jobs at its start. It moves no more, so that it ends even if they keep failing.
    pub total: u64,
    /// The jobs that it has sent and acknowledged.
    pub moved: u64,
    /// Whether it runs, or why it has ended.
    pub state: RedriveState,
}

/// The state of a [`Redrive`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RedriveState {
    /// It is moving jobs.
    Running,
    /// It has moved all jobs that were available.
    Completed,
    /// It starts no further batch.
    Cancelled,
    /// Contains the error. The jobs that it has not moved are still in the queue.
    Failed(String),
}

declare_request! {
    /// Returns a node's redrives of a topic, and then cancels one.
    struct GetRedrives { source: TopicId, cancel: Option<u64> }
    wire: Wire::new("Redrives", "Redrives"),
    handle: |request, gateway: &Gateway| -> Vec<Redrive> {
        let found = gateway.redrives.lock().iter().filter(|of| of.source == request.source).cloned().collect::<Vec<_>>();
        if let Some(id) = request.cancel.filter(|id| found.iter().any(|of| of.id == *id)) {
            gateway.end_redrive(id, RedriveState::Cancelled);
        }
        Ok(found)
    }
}

impl Gateway {
    /// Omits the redrives of the nodes that do not respond, which have usually stopped.
    #[crate::boxed]
    pub async fn redrives(&self, source: &TopicName, cancel: Option<u64>) -> Result<Vec<Redrive>, Error> {
        let request = GetRedrives { source: self.find_topic(source).await?.id, cancel };
        let (by_node, _) = self.core.gather_all(self, NODE_TIMEOUT, request).await.partial();
        let mut all: Vec<Redrive> = by_node.into_values().flatten().collect();
        all.sort_by_key(|redrive| redrive.started);
        all.reverse();
        Ok(all)
    }

    #[crate::boxed]
    pub async fn start_redrive(
        self: &Arc<Self>,
        context: &Context,
        start: StartRedrive,
    ) -> Result<u64, Error> {
        let (source, name) = (self.find_topic(&start.source).await?.id, &start.source);
        let is_running = |redrive: &&Redrive| redrive.state == RedriveState::Running;
        if self.redrives(name, None).await?.iter().any(|redrive| is_running(&redrive)) {
            let message =
                format!("the jobs of queue {name} are already being moved; wait for that, or cancel it");
            return Err(Error::remote(Failure::new(Reason::InvalidArgument, message)));
        }
        let total = self.waiting_jobs(context, &start).await.map_err(Error::remote)?;
        self.core.recheck(context)?;
        let (id, started) = (self.core.random.bits(), self.core.clock.wall());
        let mut all = self.redrives.lock();
        if all.iter().filter(is_running).count() >= RUNNING_MAX {
            return Err(Error::remote(
                queue::Error::Full { what: "redrives on this node", limit: RUNNING_MAX }.describe(),
            ));
        }
        if let Some(oldest) = all.iter().position(|of| !is_running(&of)).filter(|_| all.len() >= KEPT_MAX) {
            all.remove(oldest);
        }
        let (destination, rate) = (start.destination.clone(), start.rate);
        all.push(Redrive {
            id,
            source,
            destination,
            rate,
            started,
            total,
            moved: 0,
            state: RedriveState::Running,
        });
        drop(all);
        let context =
            Context { deadline: None, carried: None, trace: None, propagated: None, ..context.clone() };
        let run = Run { gateway: Arc::clone(self), context, start, id, source };
        self.core.background.spawn(async move {
            let state = match run.move_jobs(total).await {
                Ok(()) => RedriveState::Completed,
                Err(failure) => {
                    tracing::warn!(topic = %run.start.source, %failure, "redrive failed");
                    RedriveState::Failed(failure.message)
                }
            };
            run.gateway.end_redrive(id, state);
        });
        Ok(id)
    }

    async fn waiting_jobs(&self, context: &Context, start: &StartRedrive) -> Result<u64, Failure> {
        let stats = self.queues.queue_stats(context, &start.group, Some(&start.source)).await;
        let depths =
            stats.map_err(|error| error.describe())?.into_iter().map(|stats| Ok(stats.summary?.depth));
        depths.map(|depth: Result<Depth, Failure>| depth.map(|depth| depth.available + depth.blocked)).sum()
    }

    fn change_redrive<T>(&self, id: u64, change: impl FnOnce(&mut Redrive) -> T) -> Option<T> {
        self.redrives.lock().iter_mut().find(|redrive| redrive.id == id).map(change)
    }

    fn end_redrive(&self, id: u64, state: RedriveState) {
        self.change_redrive(id, |redrive| {
            if redrive.state == RedriveState::Running {
                redrive.state = state;
            }
        });
    }
}

struct Run {
    gateway: Arc<Gateway>,
    context: Context,
    start: StartRedrive,
    id: u64,
    source: TopicId,
}

impl Run {
    #[crate::boxed]
    async fn move_jobs(&self, total: u64) -> Result<(), Failure> {
        let (gateway, StartRedrive { source, group, rate, .. }) = (&self.gateway, &self.start);
        // Ten batches a second, so that the rate is even.
        let size =
            rate.map_or(BATCH_MAX, |rate| rate.records_in(Duration::from_millis(100)).clamp(1, BATCH_MAX));
        let is_running =
            || gateway.change_redrive(self.id, |of| of.state == RedriveState::Running) == Some(true);
        let mut left = total;
        while left > 0 && is_running() {
            let started = gateway.core.clock.monotonic();
            let pull = Pull {
                group: group.clone(),
                topic: source.clone(),
                max_records: left.min(size.into()) as u32,
                max_wait: IDLE_TIME,
                lease: Some(LEASE),
                side: Side::Stable,
            };
            let pull = || async {
                // A pull would create the group of a deleted queue again.
                if !gateway.core.queue_record(group).topics.contains_key(&self.source) {
                    return Err(Failure::new(Reason::NotFound, format!("queue {source} was deleted")));
                }
                gateway.queues.pull(&self.context, pull.clone()).await.map_err(|error| error.describe())
            };
            let jobs = retried(pull).await?;
            if jobs.is_empty() {
                let waiting = retried(|| gateway.waiting_jobs(&self.context, &self.start)).await?;
                if waiting > 0 {
                    let message = format!(
                        "{waiting} of its jobs cannot be received, because queue {source} is paused or limited, or a \
                         worker holds an earlier job with their key; `flotilla group explain {group}` shows the cause"
                    );
                    return Err(Failure::new(Reason::InvalidRecordState, message));
                }
                break;
            }
            let count = jobs.len();
            self.move_batch(jobs).await?;
            left = left.saturating_sub(count as u64);
            if let Some(rate) = rate.filter(|_| left > 0) {
                let elapsed = gateway.core.clock.monotonic().since(started);
                tokio::time::sleep(rate.time_for(count as u32).saturating_sub(elapsed)).await;
            }
        }
        Ok(())
    }

    /// Releases the jobs from the first one that cannot be moved.
    async fn move_batch(&self, mut jobs: Vec<Delivery>) -> Result<(), Failure> {
        while !jobs.is_empty() {
            match self.send_first(&jobs).await {
                Ok(count) => {
                    let sent: Vec<Delivery> = jobs.drain(..count).collect();
                    retried(|| self.acknowledge(&sent)).await?;
                    self.gateway.change_redrive(self.id, |redrive| redrive.moved += count as u64);
                }
                Err(failure) => {
                    self.gateway.queues.release_unprocessed(&self.start.group, jobs).await.ok();
                    return Err(failure);
                }
            }
        }
        Ok(())
    }

    /// Sends the first job, and the following ones with the same destination. Returns their number.
    async fn send_first(&self, jobs: &[Delivery]) -> Result<usize, Failure> {
        let (destination, first) = self.convert(&jobs[0])?;
        let others =
            jobs[1..].iter().map_while(|job| self.convert(job).ok().filter(|(to, _)| *to == destination));
        let records: Vec<NewRecord> = [first].into_iter().chain(others.map(|(_, record)| record)).collect();
        let send = || async {
            let (gateway, write) =
                (&self.gateway, (Permission::Write, Resource::topic(destination.as_str())));
            gateway.core.permit(&self.context, [write]).map_err(|denied| denied.describe())?;
            // A missing topic is not a temporary error, because the lookup includes the controller.
            let sent = gateway.send_records(&self.context, &destination, &records).await;
            sent.map_err(|error| match error.describe() {
                missing if missing.reason == Reason::UnknownTopicOrPartition => missing.action(Action::Fail),
                other => other,
            })
        };
        retried(send).await.map(|sent| sent.len())
    }

    /// The destination of a job, and its record without the headers of a dead letter.
    fn convert(&self, job: &Delivery) -> Result<(TopicName, NewRecord), Failure> {
        let Delivery { topic, partition, offset, schema_id, .. } = job;
        let refuse =
            |why| Failure::new(Reason::InvalidArgument, format!("job {topic}/{partition}@{offset} {why}"));
        let Record { key, value, headers, .. } = Record::parse_shared(&job.record, 0);
        let origin = Origin::of(&job.record);
        if origin.as_ref().is_some_and(|origin| !origin.is_copy) {
            return Err(refuse("has no copy of its record; replay it with `flotilla dead-letter replay`"));
        }
        if self.start.destination.is_none() && origin.as_ref().is_some_and(|origin| self.is_shared(origin)) {
            return Err(refuse(
                "has failed in a queue that shares its topic; replay it with `flotilla dead-letter replay`",
            ));
        }
        let destination = self.start.destination.clone().or(origin.map(|origin| origin.topic));
        let headers = headers.into_iter().filter(|header| !header.key.starts_with(Origin::HEADER_PREFIX));
        let record = NewRecord {
            key: key.map(Vec::from),
            value: value.map(Vec::from),
            headers: headers.map(|header| (header.key, header.value.into())).collect(),
            message_id: Some(format!("redrive-{}-{partition}-{offset}", self.source.to_wire())),
            schema_id: *schema_id,
            ..NewRecord::default()
        };
        Ok((
            destination
                .ok_or_else(|| refuse("is not a dead letter, so it has no source; specify a destination"))?,
            record,
        ))
    }

    /// Whether the job has failed in one of several queues that subscribe to its topic. They would all run a new record.
    fn is_shared(&self, origin: &Origin) -> bool {
        origin.group.as_str() != origin.topic.as_str()
            && self.gateway.core.read_controller(|state| {
                state.queue_groups().of_topic(origin.position.0).any(|(group, _)| *group != origin.group)
            }) != Ok(false)
    }

    /// A job whose lease has ended is in the destination too, which its message ID reveals to the next attempt.
    async fn acknowledge(&self, jobs: &[Delivery]) -> Result<(), Failure> {
        let settle = |job: &Delivery| Settlement {
            id: job.id.clone(),
            outcome: Outcome::Acknowledge,
            delay: None,
            reason: String::new(),
            unprocessed: false,
        };
        let settled =
            self.gateway.queues.settle(None, &self.start.group, jobs.iter().map(settle).collect()).await;
        let mut failures = settled.map_err(|error| error.describe())?.into_iter().flatten();
        failures.find(|failure| failure.action != Action::Fail).map_or(Ok(()), Err)
    }
}

async fn retried<T, F: Future<Output = Result<T, Failure>>>(request: impl Fn() -> F) -> Result<T, Failure> {
    for _ in 1..ATTEMPTS {
        match request().await {
            Err(failure) if failure.action != Action::Fail => tokio::time::sleep(BACKOFF).await,
            result => return result,
        }
    }
    request().await
}
