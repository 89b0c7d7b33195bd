//! Reads a queue group's policy. Every partition of the group stores a copy.

use super::QueueManager;
use super::error::Error;
use super::partition::read_queue;
use super::routing::PartitionLeader;
use crate::core::gather::NodeFailure;
use crate::forward::{Component, Retry, Wire, declare_request};
use crate::groups::NAME_CHECK_MAX;
use crate::groups::describe::GetGroup;
use flotilla_machine::queue::{Backoff, Command, Policy, Queue, Setting, Settings};
use flotilla_raft::Shard;
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, Rate, Reason, Selector, ShardId, Share, TimestampMs, TopicName};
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
    /// The end of the group's pause, which a partition inherits if it does not have the group yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_until: Option<TimestampMs>,
    /// The group's settings, which are inherited in the same way.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<SettingDto>,
}

impl PolicyDto {
    fn of(queue: &Queue, now: TimestampMs) -> Self {
        let settings = to_dtos(&queue.settings().entries());
        Self { paused_until: queue.paused_until(now), settings, ..Self::from(queue.policy()) }
    }

    pub(crate) fn settings(&self) -> Settings {
        Settings::default().with(&from_dtos(&self.settings))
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

/// The wire format of a setting. A node rejects one that it does not know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SettingDto {
    Filter(Option<String>),
    MaxRate(Option<Rate>),
    Canary(Option<Share>),
    PriorityBy(Option<Selector>),
    FairBy(Option<Selector>),
    MaxInFlightPerTenant(Option<u32>),
    StartAfter(Option<TimestampMs>),
}

pub(crate) fn to_dtos(settings: &[Setting]) -> Vec<SettingDto> {
    let convert = |setting| match setting {
        Setting::Filter(filter) => SettingDto::Filter(filter),
        Setting::MaxRate(rate) => SettingDto::MaxRate(rate),
        Setting::Canary(share) => SettingDto::Canary(share),
        Setting::PriorityBy(selector) => SettingDto::PriorityBy(selector),
        Setting::FairBy(selector) => SettingDto::FairBy(selector),
        Setting::MaxInFlightPerTenant(limit) => SettingDto::MaxInFlightPerTenant(limit),
        Setting::StartAfter(time) => SettingDto::StartAfter(time),
    };
    settings.iter().cloned().map(convert).collect()
}

pub(super) fn from_dtos(dtos: &[SettingDto]) -> Vec<Setting> {
    let convert = |dto| match dto {
        SettingDto::Filter(filter) => Setting::Filter(filter),
        SettingDto::MaxRate(rate) => Setting::MaxRate(rate),
        SettingDto::Canary(share) => Setting::Canary(share),
        SettingDto::PriorityBy(selector) => Setting::PriorityBy(selector),
        SettingDto::FairBy(selector) => Setting::FairBy(selector),
        SettingDto::MaxInFlightPerTenant(limit) => Setting::MaxInFlightPerTenant(limit),
        SettingDto::StartAfter(time) => Setting::StartAfter(time),
    };
    dtos.iter().cloned().map(convert).collect()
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
    /// The command that creates a group with its pause and settings. `None` if it has neither.
    pub(super) async fn creation(
        &self,
        shard: &Shard,
        group: &GroupId,
        dto: &PolicyDto,
    ) -> Result<Option<Command>, Error> {
        let (group, policy, settings) = (group.clone(), Policy::from(dto.clone()), dto.settings());
        let (paused_until, now) = (dto.paused_until, self.clock.wall());
        if settings.is_empty() {
            return Ok(paused_until.map(|until| Command::CreatePaused { group, policy, until, now }));
        }
        let Some(time) = settings.start_after else {
            return Ok(Some(Command::Create { group, settings, policy, paused_until, now }));
        };
        // Records that are appended during the search must not be skipped.
        let end = shard.progress().high_watermark;
        let found = self.reader.offset_at(shard.id(), time.saturating_add(1)).await?;
        let start = found.map_or(end, |(offset, _)| offset);
        Ok(Some(Command::CreateAt { group, settings, policy, paused_until, start, now }))
    }

    /// Requests a group's policy from a partition's leader. Returns `None` if the partition has no such group.
    pub(super) async fn policy_of(&self, group: &GroupId, shard: ShardId) -> Result<Option<Policy>, Error> {
        Ok(self.definition_of(group, shard).await?.map(|(policy, _)| policy))
    }

    /// Like `policy_of`, with the group's settings.
    pub(super) async fn definition_of(
        &self,
        group: &GroupId,
        shard: ShardId,
    ) -> Result<Option<(Policy, Settings)>, Error> {
        match self.call(GetPolicy { group: group.clone(), shard }).await {
            Ok(found) => Ok(found.map(|dto| (Policy::from(dto.clone()), dto.settings()))),
            Err(error) if error.describe().reason == Reason::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn policy_here(&self, id: ShardId, group: &GroupId) -> Result<Option<PolicyDto>, Error> {
        let (_, shard) = self.confirmed_place(id).await?;
        let now = self.clock.wall();
        Ok(read_queue(&shard, group, |queue| PolicyDto::of(queue, now)))
    }

    /// Finds the group's policy in other partitions, for a partition that does not have the group yet. Returns `None`
    /// if no partition has it. Fails if the name belongs to a consumer group.
    pub(super) async fn policy_elsewhere(&self, group: &GroupId) -> Result<Option<PolicyDto>, Error> {
        if let Some(queue) = self.local.find_any(group) {
            // Drop the leader hint: it would refer to a different partition than the caller's.
            let unconfirmed =
                |error: Error| Error::Unavailable(format!("the group's policy cannot be read: {error}"));
            self.confirm_led(&queue).await.map_err(unconfirmed)?;
            let now = self.clock.wall();
            if let Ok(policy) = queue.read_state(|state| PolicyDto::of(state, now)) {
                return Ok(Some(policy));
            }
        }
        let Some((node, shard)) = self.groups.find_queue(group).await.map_err(Error::Unavailable)? else {
            return self.check_name(group).await.map(|()| None);
        };
        match self.send_within(node, GetPolicy { group: group.clone(), shard }, NAME_CHECK_MAX).await {
            Ok(policy) => Ok(policy),
            Err(error) if node == self.info.id => Err(error),
            Err(_) => Err(Error::Unavailable(format!("node {node} did not return the group's policy"))),
        }
    }

    /// Rejects a new queue group's name if it belongs to a consumer group.
    pub(super) async fn check_name(&self, group: &GroupId) -> Result<(), Error> {
        let get = self.groups.call(GetGroup { group: group.clone() });
        match tokio::time::timeout(NAME_CHECK_MAX, get).await {
            Ok(Ok(_)) => Err(Error::OtherType(group.clone())),
            Ok(Err(_)) => Ok(()),
            Err(_) => {
                let routes = self.routes();
                let silent = routes.nodes.keys().map(|node| (*node, NodeFailure::NoResponse)).collect();
                match routes.coordinator_of(group).and_then(|placed| self.silent_leader(placed, &silent)) {
                    Some(node) => Err(Error::Unavailable(format!(
                        "node {node} has not reported whether it has a consumer group of this name"
                    ))),
                    None => Ok(()),
                }
            }
        }
    }
}
