//! Queue groups as a whole: their policy, which every partition has, and their end.

use super::QueueManager;
use super::classes::check_classes;
use super::error::Error;
use super::names::{check_group, topic_of};
use super::partition::QueuePartition;
use super::policy::{PolicyDto, to_dtos};
use super::routing::PartitionLeader;
use super::stats::PartitionStats;
use super::warnings::{Facts, Warning, of_divergence, warnings};
use crate::context::Context;
use crate::forward::{Component, LeaderRequest, Retry, Wire, declare_request};
use crate::groups::DeleteOffsets;
use flotilla_machine::queue::{Command, Policy, Refusal, Setting, Settings};
use flotilla_types::{GroupId, Operation, Resource, ShardId, TimestampMs, TopicName};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Partitions that are told at once.
const TOLD_AT_ONCE: usize = 64;

/// A queue group as people see it.
#[derive(Clone, Debug, PartialEq)]
pub struct QueueGroup {
    /// Its name.
    pub group: GroupId,
    /// What it asks for. Its partitions have the same.
    pub policy: Policy,
    /// Its optional settings.
    pub settings: Settings,
    /// How it stands in the partitions of its topics.
    pub partitions: Vec<PartitionStats>,
    /// Its settings and those of its topics that contradict each other.
    pub warnings: Vec<Warning>,
}

impl QueueGroup {
    /// The end of the group's pause, if it is paused in any partition.
    pub fn paused_until(&self) -> Option<TimestampMs> {
        paused_until(&self.partitions)
    }
}

fn paused_until(partitions: &[PartitionStats]) -> Option<TimestampMs> {
    partitions.iter().filter_map(|partition| partition.summary.as_ref().ok()?.paused_until).max()
}

fn check_unused(group: &GroupId, partitions: &[PartitionStats]) -> Result<(), Error> {
    let summaries = || partitions.iter().filter_map(|partition| partition.summary.as_ref().ok());
    let records: u64 = summaries().map(|summary| summary.depth.acquired).sum();
    // A worker has a stream to each partition. Even one without records would create the group again.
    let workers = summaries().map(|summary| summary.workers).max().unwrap_or(0);
    if records > 0 || workers > 0 {
        Err(Error::InUse { group: group.clone(), workers, records })
    } else {
        Ok(())
    }
}

/// A change of a queue group.
#[derive(Clone, Debug, PartialEq)]
pub struct UpdateQueue {
    /// Which group. It is made in the topics named where it is not there.
    pub group: GroupId,
    /// In these topics, and in all that it was used with.
    pub topics: Vec<TopicName>,
    /// From now on.
    pub policy: Policy,
    /// The settings to change. The others keep their values.
    pub changes: Vec<Setting>,
}

declare_request! {
    struct Configure { group: GroupId, shard: ShardId, policy: PolicyDto }
    wire: Wire::queue("Configure", "Done"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> () {
        queues.configure_here(request.shard, request.group, request.policy).await
    }
}

declare_request! {
    struct DeleteQueue { group: GroupId, shard: ShardId }
    wire: Wire::queue("Delete", "Done"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> () {
        queues.delete_queue_here(request.shard, request.group).await
    }
}

impl QueueManager {
    pub async fn get_queue_group(
        &self,
        context: &Context,
        group: &GroupId,
    ) -> Result<Option<QueueGroup>, Error> {
        check_group(group)?;
        let partitions = self.queue_stats(context, group, None).await?;
        self.describe_partitions(context, group, partitions).await
    }

    /// Adds the policy and the warnings to a group's statistics. Returns `None` if no partition has the group.
    pub(crate) async fn describe_partitions(
        &self,
        context: &Context,
        group: &GroupId,
        partitions: Vec<PartitionStats>,
    ) -> Result<Option<QueueGroup>, Error> {
        let known =
            partitions.iter().find_map(|p| p.summary.as_ref().ok().filter(|summary| summary.is_there));
        let Some(shard) = known.map(|summary| summary.shard) else { return Ok(None) };
        let (policy, settings) = self.definition_of(group, shard).await?.unwrap_or_default();
        let topics: BTreeSet<&TopicName> = partitions.iter().map(|partition| &partition.topic).collect();
        let routes = self.routes();
        let mut warnings = warnings(|name| Facts::of(&routes, name), group, &policy, topics);
        warnings.extend(of_divergence(group, &partitions));
        warnings.retain(|of| self.may(context, Operation::Describe, &Resource::topic(of.topic.as_str())));
        Ok(Some(QueueGroup { group: group.clone(), policy, settings, partitions, warnings }))
    }

    pub async fn update_queue_group(
        &self,
        context: &Context,
        update: UpdateQueue,
    ) -> Result<QueueGroup, Error> {
        check_group(&update.group)?;
        update.policy.check().map_err(Refusal::from)?;
        self.check_settings(&update.changes)?;
        // An unavailable partition of another topic must not prevent the creation of a group.
        let (known, _) = self.collect_stats(&update.group, None).await?;
        if known.is_empty() {
            self.check_name(&update.group).await?;
        }
        let mut policy = PolicyDto::from(&update.policy);
        policy.paused_until = paused_until(&known);
        let settings = self.settings_among(&update.group, &known).await?.with(&update.changes);
        check_classes(&update.policy, &settings)?;
        policy.settings = to_dtos(&settings.entries());
        let topics = known.into_iter().map(|partition| partition.topic).chain(update.topics);
        let topics: BTreeSet<TopicName> = topics.collect();
        if update.policy.dead_letter_topic.is_some() {
            // Copies of their records go where the caller says.
            let read = topics.iter().map(|topic| (Operation::Read, Resource::topic(topic.as_str())));
            self.permit(context, read)?;
        }
        for topic in &topics {
            self.check_uncompacted(topic)?;
            self.check_uncompacted(&topic_of(&update.policy, topic, &update.group))?;
        }
        let shards = self.shards_of(topics.into_iter())?;
        if shards.is_empty() {
            let expected = "the topics in which to create the group";
            return Err(Error::invalid("group.topics", "", expected));
        }
        let call = |shard| Configure { group: update.group.clone(), shard, policy: policy.clone() };
        self.call_all(&shards, call).await?;
        self.send_settings(&update.group, &shards, &update.changes).await?;
        tracing::info!(group = %update.group, client = %context.client, "queue group policy set");
        let found = self.get_queue_group(context, &update.group).await?;
        found.ok_or_else(|| Refusal::UnknownGroup(update.group.clone()).into())
    }

    /// The group's settings, from the first of these partitions that has the group.
    async fn settings_among(&self, group: &GroupId, known: &[PartitionStats]) -> Result<Settings, Error> {
        let first =
            known.iter().filter_map(|stats| stats.summary.as_ref().ok()).find(|summary| summary.is_there);
        match first.filter(|summary| summary.settings_digest.is_some()) {
            Some(summary) => Ok(self.definition_of(group, summary.shard).await?.unwrap_or_default().1),
            None => Ok(Settings::default()),
        }
    }

    pub async fn delete_queue_group(
        &self,
        context: &Context,
        group: &GroupId,
        force: bool,
    ) -> Result<(), Error> {
        check_group(group)?;
        let stats = self.queue_stats(context, group, None).await?;
        if !force {
            check_unused(group, &stats)?;
        }
        if stats.is_empty() {
            return Err(Refusal::UnknownGroup(group.clone()).into());
        }
        let shards = self.shards_of(stats.into_iter().map(|partition| partition.topic))?;
        self.call_all(&shards, |shard| DeleteQueue { group: group.clone(), shard }).await?;
        tracing::info!(%group, client = %context.client, "queue group deleted");
        Ok(())
    }

    /// Deletes a group's state in one topic, and returns the number of partitions that had it.
    pub async fn detach_queue_group(&self, context: &Context, delete: &DeleteOffsets) -> Result<u32, Error> {
        let DeleteOffsets { group, topic, .. } = delete;
        check_group(group)?;
        let stats = self.queue_stats(context, group, Some(topic)).await?;
        check_unused(group, &stats)?;
        let is_affected =
            |stats: &&PartitionStats| !stats.summary.as_ref().is_ok_and(|summary| !summary.is_there);
        let count = stats.iter().filter(is_affected).count();
        if count > 0 {
            let shards = self.shards_of([topic.clone()].into_iter())?;
            self.call_all(&shards, |shard| DeleteQueue { group: group.clone(), shard }).await?;
            tracing::info!(%group, %topic, client = %context.client, "queue group detached from a topic");
        }
        Ok(count as u32)
    }

    /// The partitions of these topics.
    pub(super) fn shards_of(&self, topics: impl Iterator<Item = TopicName>) -> Result<Vec<ShardId>, Error> {
        let mut shards = Vec::new();
        for topic in topics.collect::<BTreeSet<_>>() {
            let route = self.topic_route(&topic)?;
            shards.extend(route.partitions.iter().map(|placed| placed.shard));
        }
        Ok(shards)
    }

    /// Each of these calls can be repeated: what a failure leaves undone, the next try does.
    pub(super) async fn call_all<R>(
        &self,
        shards: &[ShardId],
        request: impl Fn(ShardId) -> R,
    ) -> Result<(), Error>
    where
        R: LeaderRequest<Component = Self, Response = ()>,
    {
        let requests: Vec<R> = shards.iter().copied().map(request).collect();
        self.call_each(requests).await.into_iter().collect()
    }

    /// Sends all requests, even if some fail. Returns one result per request, in order.
    pub(super) async fn call_each<R>(&self, requests: Vec<R>) -> Vec<Result<R::Response, Error>>
    where
        R: LeaderRequest<Component = Self>,
    {
        let mut results = Vec::with_capacity(requests.len());
        for chunk in requests.chunks(TOLD_AT_ONCE) {
            let mut calls = Vec::with_capacity(chunk.len());
            for request in chunk {
                calls.push(self.call(request.clone()));
            }
            results.extend(join_all(calls).await);
        }
        results
    }

    pub(super) async fn configure_here(
        &self,
        id: ShardId,
        group: GroupId,
        policy: PolicyDto,
    ) -> Result<(), Error> {
        let (place, shard) = self.led_place(id)?;
        self.check_uncompacted(&place.topic)?;
        let (creation, policy) = (self.creation(&shard, &group, &policy).await?, Policy::from(policy));
        self.forget_deleted(&(id, group.clone())).await;
        if let Some(creation) = creation {
            self.configure_queue(&shard, creation).await?;
        }
        let command =
            Command::Configure { group: group.clone(), policy: Some(policy.clone()), now: self.clock.wall() };
        self.configure_queue(&shard, command).await?;
        let is_other = |served: &Arc<QueuePartition>| *served.table.lock().policy() != policy;
        match self.local.find(&(id, group)).filter(is_other) {
            Some(served) => served.adopt().await,
            None => Ok(()),
        }
    }

    pub(super) async fn delete_queue_here(&self, id: ShardId, group: GroupId) -> Result<(), Error> {
        let (_, shard) = self.led_place(id)?;
        let command = Command::Delete { group: group.clone(), now: self.clock.wall() };
        self.configure_queue(&shard, command).await?;
        if let Some(served) = self.local.find(&(id, group)) {
            self.forget_queue(&served).await;
        }
        Ok(())
    }
}
