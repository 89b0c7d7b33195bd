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

/// The wire format of a policy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct PolicyDto {
    lease_ms: u64,
    max_deliveries: u32,
    max_in_flight: u32,
    order_by_key: bool,
    initial_ms: u64,
    max_ms: u64,
    multiplier: f64,
    jitter: f64,
    dead_letter_topic: Option<TopicName>,
    copy_value: bool,
    /// The end of the group's pause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_until: Option<TimestampMs>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<Setting>,
}

impl PolicyDto {
    fn of(queue: &Queue, now: TimestampMs) -> Self {
        Self { paused_until: queue.paused_until(now), ..Self::from(&queue.definition()) }
    }

    pub(crate) fn settings(&self) -> Settings {
        Settings::default().with(&self.settings)
    }
}

impl From<&Definition> for PolicyDto {
    fn from(Definition { policy, settings, paused_until }: &Definition) -> Self {
        Self { paused_until: *paused_until, settings: settings.entries(), ..Self::from(policy) }
    }
}

impl From<PolicyDto> for Definition {
    fn from(dto: PolicyDto) -> Self {
        Self { settings: dto.settings(), paused_until: dto.paused_until, policy: dto.into() }
    }
}

impl From<&Policy> for PolicyDto {
    fn from(policy: &Policy) -> Self {
        let Backoff { initial_ms, max_ms, multiplier, jitter } = policy.backoff;
        Self {
            lease_ms: policy.lease_ms,
            max_deliveries: policy.max_deliveries,
            max_in_flight: policy.max_in_flight,
            order_by_key: policy.order_by_key,
            initial_ms,
            max_ms,
            multiplier,
            jitter,
            dead_letter_topic: policy.dead_letter_topic.clone(),
            copy_value: policy.copy_value,
            paused_until: None,
            settings: Vec::new(),
        }
    }
}

impl From<PolicyDto> for Policy {
    fn from(dto: PolicyDto) -> Self {
        let PolicyDto { initial_ms, max_ms, multiplier, jitter, .. } = dto;
        Self {
            lease_ms: dto.lease_ms,
            max_deliveries: dto.max_deliveries,
            max_in_flight: dto.max_in_flight,
            order_by_key: dto.order_by_key,
            backoff: Backoff { initial_ms, max_ms, multiplier, jitter },
            dead_letter_topic: dto.dead_letter_topic,
            copy_value: dto.copy_value,
        }
    }
}

declare_request! {
    /// Returns `None` if the partition has no such group.
    struct GetPolicy { group: GroupId, shard: ShardId }
    wire: Wire::queue("Policy", "Policy"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> Option<PolicyDto> {
        queues.policy_here(request.shard, &request.group).await
    }
}

impl QueueManager {
    /// Requests a group's policy from a partition's leader. Returns `None` if the partition has no such group.
    pub(in crate::queue) async fn policy_of(
        &self,
        group: &GroupId,
        shard: ShardId,
    ) -> Result<Option<Policy>, Error> {
        Ok(self.definition_of(group, shard).await?.map(|definition| definition.policy))
    }

    /// The copy in the first of these partitions that has the group.
    pub(crate) async fn definition_among(
        &self,
        group: &GroupId,
        partitions: &[PartitionStats],
    ) -> Result<Option<Definition>, Error> {
        match partitions
            .iter()
            .find_map(|stats| stats.summary.as_ref().ok().filter(|summary| summary.is_there))
        {
            Some(summary) => self.definition_of(group, summary.shard).await,
            None => Ok(None),
        }
    }

    /// Like `policy_of`, with the group's settings.
    async fn definition_of(&self, group: &GroupId, shard: ShardId) -> Result<Option<Definition>, Error> {
        match self.call(GetPolicy { group: group.clone(), shard }).await {
            Ok(found) => Ok(found.map(Definition::from)),
            Err(error) if error.describe().reason == Reason::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(in crate::queue) async fn policy_here(
        &self,
        id: ShardId,
        group: &GroupId,
    ) -> Result<Option<PolicyDto>, Error> {
        let (_, shard) = self.confirmed_place(id).await?;
        let now = self.clock.wall();
        Ok(read_queue(&shard, group, |queue| PolicyDto::of(queue, now)))
    }
}
