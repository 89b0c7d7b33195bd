//! Kafka's share groups (KIP-932). A share group is a queue group, so Kafka consumers and gRPC workers can share one.
//!
//! Every member is assigned all partitions of its topics, so membership is only a table in the coordinator's memory
//! (`members`). A `session` is a worker's stream, which identifies records by offset instead of by delivery id.
//!
//! The start in each topic is stored as a time, which gives partitions without a leader, and those that are added later, the
//! right start without coordination.

mod batches;
pub(crate) mod configs;
pub(crate) mod departure;
mod members;
mod session;
mod settlements;
mod size;
mod turns;

pub use super::partition::TopicPartition as SharePartition;
pub use configs::{GroupConfig, GroupConfigEdit};
pub use members::{AssignedTopic, HeartbeatError, ShareHeartbeat, ShareHeartbeatResponse, ShareMember};
pub use session::{AckBatch, Acquired, ShareSession};
pub(crate) use size::partitions_max;

use super::QueueManager;
use super::manager::edit::Edit;
use super::manager::implicit::Joiner;
use super::manager::routing::CONCURRENCY;
use super::types::error::Error;
use super::types::names::check_group;
use crate::context::Context;
use flotilla_types::{GroupId, Permission, Resource, TimestampMs, TopicName};
use futures::StreamExt;
use members::Members;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which members expire, and the leases of those that have left end.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long a heartbeat waits for the partitions of a new topic.
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct ShareGroups {
    queues: Arc<QueueManager>,
    members: Mutex<Members>,
}

impl ShareGroups {
    pub fn new(queues: Arc<QueueManager>) -> Self {
        Self { queues, members: Mutex::default() }
    }

    /// This node must lead the group's coordinator. The first member creates the queue group.
    pub async fn heartbeat(
        &self,
        context: &Context,
        request: ShareHeartbeat,
    ) -> Result<ShareHeartbeatResponse, HeartbeatError> {
        let (queues, group) = (&self.queues, request.group.clone());
        self.check_coordinator(&group)?;
        let (clock, timing) = (&queues.clock, configs::Timing::of(queues, &group));
        let renewed = self.members.lock().renew(
            &request,
            &context.client,
            (clock.monotonic(), clock.wall()),
            timing,
            &queues.reserve(),
        )?;
        let Some(renewed) = renewed else { return Ok(ShareHeartbeatResponse::left()) };
        let routes = queues.routes();
        let assigned =
            renewed.topics.iter().filter_map(|name| routes.topics.get(name)).map(|topic| AssignedTopic {
                name: topic.name.clone(),
                id: topic.id,
                partitions: topic.partitions.len() as u32,
            });
        let assigned: Vec<AssignedTopic> = assigned.collect();
        if !assigned.is_empty() && (renewed.must_check || assigned != renewed.assigned) {
            let topics = assigned.iter().map(|topic| topic.name.clone()).collect();
            if let Err(error) = self.ensure_exists(context, &group, topics, Some(renewed.since)).await {
                // A member that has its assignment can go on while another node is unavailable.
                if assigned != renewed.assigned {
                    self.members.lock().abort_join(&request);
                    return Err(error.into());
                }
            }
        }
        self.members.lock().assign(&request, assigned, timing.heartbeat_interval)
    }

    /// The group's epoch and its members.
    pub fn members(&self, group: &GroupId) -> Result<(i32, Vec<ShareMember>), Error> {
        self.check_coordinator(group)?;
        Ok(self.members.lock().describe(group))
    }

    /// Creates the queue group from its configs, and adds the topics that it lacks. `since` is the time of the subscription;
    /// without it, they start at their first record.
    #[crate::boxed]
    pub async fn ensure_exists(
        &self,
        context: &Context,
        group: &GroupId,
        mut topics: Vec<TopicName>,
        since: Option<TimestampMs>,
    ) -> Result<(), Error> {
        let queues = &self.queues;
        let known = queues.topics_of(&queues.queue_record(group));
        // A principal must not make a group hold back a topic that it cannot read.
        let may_add =
            |topic: &TopicName| queues.may(context, Permission::Read, &Resource::topic(topic.as_str()));
        topics.retain(|topic| !known.contains(topic) && may_add(topic));
        if topics.is_empty() {
            return Ok(());
        }
        let (stored, record) = (configs::stored(queues, group).await?, queues.current_record(group).await?);
        let initial = configs::apply(configs::defaults(queues, &topics), &stored)?;
        let is_native = !record.topics.is_empty() && !configs::is_from_kafka(&record.definition.settings);
        let start_after =
            since.map(|since| configs::start_after(&stored, since, is_native)).transpose()?.flatten();
        let joiner = since.map(|_| Joiner::Worker);
        let edit = Edit { initial: Some(initial), joiner, topics, start_after, ..Edit::default() };
        let edited = queues.edit_group(context, group, &edit).await?;
        let topics = edited.into_iter().flat_map(|edited| edited.record.topics.into_keys()).collect();
        // A partition without a leader gets the same start later.
        _ = tokio::time::timeout(SYNC_TIMEOUT, queues.sync_topics(group, topics)).await;
        Ok(())
    }

    pub async fn run_expiry(self: Arc<Self>) {
        loop {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            let departures = {
                let mut members = self.members.lock();
                members.expire(self.queues.clock.monotonic(), |group| self.check_coordinator(group).is_ok());
                members.take_departures()
            };
            let attempts = futures::stream::iter(departures).map(|left| left.end_leases(&self.queues));
            let pending: Vec<_> = attempts.buffered(CONCURRENCY).collect().await;
            self.members.lock().add_departures(pending.into_iter().flatten());
        }
    }

    fn check_coordinator(&self, group: &GroupId) -> Result<(), Error> {
        check_group(group)?;
        Ok(self.queues.groups.coordinator(group).map(drop)?)
    }
}
