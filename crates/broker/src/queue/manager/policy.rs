//! The wire format of a queue group's definition, and the request for a partition's copy.

use super::routing::PartitionLeader;
use crate::forward::{Component, Retry, Wire, declare_request};
use crate::queue::partition::read_queue;
use crate::queue::types::error::Error;
use crate::queue::{PartitionStats, QueueManager};
use flotilla_machine::queue::{Backoff, Definition, Policy, Queue, Setting, Settings};
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, Reason, ShardId, TimestampMs, TopicName};
use serde::{Deserialize, Serialize};

/// The wire format of a definition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct PolicyDto {
    #[serde(flatten, with = "PolicyFields")]
    pub policy: Policy,
    /// The end of the group's pause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_until: Option<TimestampMs>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<Setting>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Policy")]
struct PolicyFields {
    lease_ms: u64,
    max_deliveries: u32,
    max_in_flight: u32,
    order_by_key: bool,
    #[serde(flatten, with = "BackoffFields")]
    backoff: Backoff,
    dead_letter_topic: Option<TopicName>,
    copy_value: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Backoff")]
struct BackoffFields {
    initial_ms: u64,
    max_ms: u64,
    multiplier: f64,
    jitter: f64,
}

impl PolicyDto {
    pub(crate) fn settings(&self) -> Settings {
        Settings::default().with(&self.settings)
    }
}

impl From<&Definition> for PolicyDto {
    fn from(Definition { policy, settings, paused_until }: &Definition) -> Self {
        Self { policy: policy.clone(), paused_until: *paused_until, settings: settings.entries() }
    }
}

impl From<PolicyDto> for Definition {
    fn from(dto: PolicyDto) -> Self {
        Self { settings: dto.settings(), paused_until: dto.paused_until, policy: dto.policy }
    }
}

declare_request! {
    /// Returns `None` if the partition has no such group.
    struct GetPolicy { group: GroupId, shard: ShardId }
    wire: Wire::queue("Policy", "Policy"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> Option<PolicyDto> {
        let ((_, shard), now) = (queues.confirmed_place(request.shard).await?, queues.clock.wall());
        let copy = |queue: &Queue| PolicyDto { paused_until: queue.paused_until(now), ..(&queue.definition()).into() };
        Ok(read_queue(&shard, &request.group, copy))
    }
}

impl QueueManager {
    /// The copy in the first of these partitions that has the group.
    pub(crate) async fn definition_among(
        &self,
        group: &GroupId,
        partitions: &[PartitionStats],
    ) -> Result<Option<Definition>, Error> {
        let mut summaries = partitions.iter().filter_map(|stats| stats.summary.as_ref().ok());
        let Some(summary) = summaries.find(|summary| summary.is_there) else { return Ok(None) };
        self.definition_of(group, summary.shard).await
    }

    /// Requests a partition's copy from its leader. Returns `None` if the partition has no such group.
    pub(in crate::queue) async fn definition_of(
        &self,
        group: &GroupId,
        shard: ShardId,
    ) -> Result<Option<Definition>, Error> {
        match self.call(GetPolicy { group: group.clone(), shard }).await {
            Err(error) if error.describe().reason == Reason::NotFound => Ok(None),
            found => Ok(found?.map(Definition::from)),
        }
    }
}
