//! Kafka's share groups (KIP-932). A share group is a queue group, so Kafka consumers and gRPC workers can share one.
//!
//! Every member is assigned all partitions of its topics, so membership is only a table in the coordinator's memory
//! (`members`). A `session` is a worker's stream, which identifies records by offset instead of by delivery id.

mod batches;
pub(crate) mod configs;
mod members;
mod session;

pub use configs::{GroupConfig, GroupConfigEdit};
pub use members::{AssignedTopic, HeartbeatError, ShareHeartbeat, ShareHeartbeatResponse, ShareMember};
pub use session::{AckBatch, Acquired, SharePartition, ShareSession};

use super::QueueManager;
use super::error::Error;
use super::groups::UpdateQueue;
use super::names::check_group;
use crate::context::Context;
use crate::forward::RequestError;
use flotilla_machine::queue::{Policy, Setting};
use flotilla_types::{FeatureLevel, GroupId, TimestampMs, TopicName};
use members::Members;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which members are checked for expiry.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct ShareGroups {
    queues: Arc<QueueManager>,
    members: Mutex<Members>,
    /// Held while a group is created, so that its partitions agree on its policy and start.
    creation: tokio::sync::Mutex<()>,
}

impl ShareGroups {
    pub fn new(queues: Arc<QueueManager>) -> Self {
        Self { queues, members: Mutex::default(), creation: tokio::sync::Mutex::default() }
    }

    /// This node must lead the group's coordinator. The first member creates the queue group.
    pub async fn heartbeat(
        &self,
        context: &Context,
        request: ShareHeartbeat,
    ) -> Result<ShareHeartbeatResponse, HeartbeatError> {
        let (queues, group) = (&self.queues, request.group.clone());
        self.check_coordinator(&group)?;
        let clock = &queues.clock;
        let renewed =
            self.members.lock().renew(&request, &context.client, (clock.monotonic(), clock.wall()))?;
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
        self.members.lock().assign(&request, assigned)
    }

    /// The group's epoch and its members.
    pub fn members(&self, group: &GroupId) -> Result<(i32, Vec<ShareMember>), Error> {
        self.check_coordinator(group)?;
        Ok(self.members.lock().describe(group))
    }

    /// Creates the queue group from its configs unless it exists. Without a `since`, it starts at the first record.
    pub async fn ensure_exists(
        &self,
        context: &Context,
        group: &GroupId,
        topics: Vec<TopicName>,
        since: Option<TimestampMs>,
    ) -> Result<(), Error> {
        let queues = &self.queues;
        topics.iter().try_for_each(|topic| queues.check_uncompacted(topic))?;
        if queues.groups.find_queue(group).await.map_err(Error::Unavailable)?.is_some() {
            return Ok(());
        }
        let _creating = self.creation.lock().await;
        if queues.get_queue_group(context, group).await?.is_some() {
            return Ok(());
        }
        let stored = configs::stored(queues, group).await?;
        let policy = configs::apply(Policy::default(), &stored)?;
        let start = match since {
            Some(since) => configs::start_after(&stored, since)?,
            None => None,
        };
        let changes = start.map(Some).map(Setting::StartAfter).into_iter().collect();
        queues
            .update_queue_group(context, UpdateQueue { group: group.clone(), topics, policy, changes })
            .await?;
        configs::remove_policy(queues, group, &stored).await
    }

    pub async fn run_expiry(self: Arc<Self>) {
        loop {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            self.members.lock().expire(self.queues.clock.monotonic());
        }
    }

    fn check_coordinator(&self, group: &GroupId) -> Result<(), Error> {
        check_group(group)?;
        self.queues.require_level(FeatureLevel::V0_2).map_err(Error::remote)?;
        Ok(self.queues.groups.coordinator(group).map(drop)?)
    }
}
