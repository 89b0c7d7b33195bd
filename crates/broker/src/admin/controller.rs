//! Admin requests to the controller's leader and to partition leaders, and their handlers.

use super::{Admin, CreateTopic, Error, Topic, UpdateTopic, compaction, dead_letters, mask, validate};
use crate::consent::Basis;
use crate::core::DropCause;
use crate::core::control::{ControllerLeader, ShardLeader, Version, check_labels, read_state, refused};
use crate::core::disk::DiskState;
use crate::forward::{LeaderRequest, RequestError, Retry, Wire, declare_request};
use crate::membership::capacity::{check_memory, gained, place};
use crate::placement;
use crate::routes::EARLIER_COUNT_MS;
use flotilla_machine::Outcome as Applied;
use flotilla_machine::controller::{Command, Outcome};
use flotilla_types::error::Describe;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{
    Failure, FeatureLevel, LogIndex, NodeId, Offset, ProducerId, Reason, ShardId, TopicId, TopicName,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Longest time that a trim waits for a replay of dead letters into its partition.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(2);
const REPLAY_POLL: Duration = Duration::from_millis(20);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TopicResponse {
    pub topic: Topic,
    pub version: LogIndex,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Trimmed {
    pub log_start: Offset,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ProducerIds {
    pub first: ProducerId,
    pub count: u32,
}

/// A requirement of a topic update that the controller's leader checks.
#[derive(Clone, Copy, Debug)]
pub(super) enum Constraint<'a> {
    /// The topic still has these labels.
    Labels(&'a BTreeMap<String, String>),
    /// The new partitions are placed on these nodes.
    Assignment(&'a [Vec<NodeId>]),
}

declare_request! {
    struct CreateTopicRequest { topic: Topic, validate_only: bool, request: u128 }
    wire: Wire::new("CreateTopic", "Topic"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |request| if request.validate_only { Retry::Safe } else { Retry::InDoubt },
    handle: |request, admin: &Admin| -> TopicResponse {
        admin.create_here(request, None).await
    }
}

impl CreateTopicRequest {
    pub fn new(create: &CreateTopic, request: u128) -> Self {
        let mut topic = requested(&create.name, create.partition_count, &create.config, &create.labels);
        topic.replication_factor = create.replication_factor;
        Self { topic, validate_only: create.validate_only, request }
    }
}

declare_request! {
    struct UpdateTopicRequest {
        topic: Topic,
        id: Option<TopicId>,
        fields: Vec<String>,
        validate_only: bool,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        bases: Vec<Basis>,
    }
    wire: Wire::new("UpdateTopic", "Topic"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |request| if request.validate_only { Retry::Safe } else { Retry::InDoubt },
    handle: |request, admin: &Admin| -> TopicResponse { admin.update_here(request, None).await }
}

impl UpdateTopicRequest {
    pub fn new(update: &UpdateTopic) -> Self {
        let mut topic = requested(&update.name, update.partition_count, &update.config, &update.labels);
        topic.replication_factor = update.new_replication_factor().unwrap_or(0);
        Self {
            topic,
            id: update.id,
            fields: update.fields.clone(),
            validate_only: update.validate_only,
            bases: Vec::new(),
        }
    }

    pub fn into_update(self) -> UpdateTopic {
        let Self { topic, id, fields, validate_only, .. } = self;
        let Topic { name, partition_count, replication_factor, config, labels, .. } = topic;
        UpdateTopic { name, id, fields, config, labels, partition_count, replication_factor, validate_only }
    }
}

declare_request! {
    struct DeleteTopic {
        name: TopicName,
        id: Option<TopicId>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        bases: Vec<Basis>,
    }
    wire: Wire::new("DeleteTopic", "Done"),
    handle: |request, admin: &Admin| -> Version {
        let _guard = admin.guard_change(&request.bases).await?;
        admin.delete_here(&request.name, request.id).await
    }
}

impl LeaderRequest for DeleteTopic {
    type Leader = ControllerLeader;

    fn leader(&self) -> ControllerLeader {
        ControllerLeader
    }

    /// Without the id, a retry could delete a topic that was created since under the same name.
    fn retry(&self) -> Retry {
        if self.id.is_some() { Retry::InDoubt } else { Retry::Never }
    }

    /// If the topic is gone, the attempt whose response was lost deleted it.
    fn recover(&self, error: &Error) -> Option<Version> {
        (error.describe().reason == Reason::NotFound).then_some(Version { version: LogIndex(0) })
    }
}

declare_request! {
    struct TrimPartition { shard: ShardId, before: Option<Offset> }
    wire: Wire::new("Trim", "Trimmed"),
    leader: ShardLeader = |request| ShardLeader(request.shard),
    retry: |_| Retry::InDoubt,
    handle: |request, admin: &Admin| -> Trimmed { admin.trim_here(request.shard, request.before).await }
}

declare_request! {
    struct AllocateProducerIds { count: u32 }
    wire: Wire::new("AllocateProducerIds", "ProducerIds"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, admin: &Admin| -> ProducerIds {
        match admin.command(Command::AllocateProducerIds { count: request.count }).await? {
            Outcome::ProducerIds { first, count } => Ok(ProducerIds { first, count }),
            _ => Err(Error::unexpected("allocating producer ids")),
        }
    }
}

impl Admin {
    pub(super) async fn create_here(
        &self,
        create: CreateTopicRequest,
        assignment: Option<&[Vec<NodeId>]>,
    ) -> Result<TopicResponse, Error> {
        let CreateTopicRequest { topic: mut wanted, validate_only, request } = create;
        compaction::adopt_kafka_labels(&mut wanted.config, &mut wanted.labels);
        let controller = self.confirmed_controller().await?;
        if self.disk.state() == DiskState::Full {
            return Err(Error::DiskFull(self.info.id.get()));
        }
        // A retry finds the partitions of its first attempt.
        let find_existing = || {
            read_state(&controller, |intent| match intent.topics().get(&wanted.name) {
                Some(topic) if topic.request != request => Err(Error::Exists(wanted.name.to_string())),
                topic => Ok(topic.map(|topic| topic.partitions.clone())),
            })?
        };
        find_existing()?;
        read_state(&controller, |intent| intent.schemas().check_topic(&wanted.config))?.map_err(refused)?;
        let schemas = read_state(&controller, |intent| intent.schemas().clone())?;
        self.schemas.check_message(schemas, &wanted.config).await?;
        self.refresh_capacities().await;
        // Concurrent requests would choose the same nodes, and could exceed their limits together.
        let _decision = self.membership.placement_decision.lock().await;
        let (existing, nodes) =
            (find_existing()?, read_state(&controller, |intent| self.node_layouts(intent))?);
        let partition_count =
            if wanted.partition_count == 0 { self.config.default_partitions } else { wanted.partition_count };
        let replication = match wanted.replication_factor {
            0 => self.config.default_replication.min(placement::active_count(&nodes)).max(1),
            asked => asked,
        };
        let replication = if assignment.is_some() {
            replication
        } else {
            self.membership.rounded_factor(&nodes, replication)
        };
        if replication == 2 && !validate_only {
            tracing::warn!(topic = %wanted.name, "{}", flotilla_types::topic::warnings::TWO_REPLICAS);
        }
        let placement = match (existing, assignment) {
            (Some(partitions), _) => partitions.iter().map(|placed| placed.nodes().collect()).collect(),
            (None, Some(assigned)) => {
                let placement = validate::assignment(assigned, &nodes, partition_count, replication)?;
                check_memory(&nodes, placement.iter().flatten().copied())?;
                placement
            }
            (None, None) => place(&nodes, &[], partition_count, replication)?,
        };
        let is_awaiting = wanted.replication_factor == 0
            && assignment.is_none()
            && replication < self.config.default_replication
            && self.has_level(FeatureLevel::V0_5);
        let now = self.clock.wall();
        let mut topic = Topic { partition_count, replication_factor: replication, created_at: now, ..wanted };
        if !validate_only {
            let outcome = self
                .command(Command::CreateTopic {
                    name: topic.name.clone(),
                    config: topic.config.clone(),
                    labels: topic.labels.clone(),
                    placement,
                    now,
                    request,
                })
                .await?;
            match outcome {
                Outcome::TopicCreated { topic: id, shards } => {
                    topic.id = id;
                    topic.partition_count = shards.len() as u32;
                }
                _ => return Err(Error::unexpected("creating a topic")),
            }
            if is_awaiting {
                self.command(Command::SetAwaitingReplicas { topic: topic.id, is_awaiting }).await?;
            }
        }
        Ok(TopicResponse { topic, version: self.version() })
    }

    pub(super) async fn update_here(
        &self,
        mut request: UpdateTopicRequest,
        constraint: Option<Constraint<'_>>,
    ) -> Result<TopicResponse, Error> {
        let (bases, update) = (std::mem::take(&mut request.bases), &request.into_update());
        let _guard = self.guard_change(&bases).await?;
        let _decision = self.membership.placement_decision.lock().await;
        let controller = self.confirmed_controller().await?;
        self.refresh_capacities().await;
        let (current, nodes) = read_state(&controller, |intent| {
            (intent.topics().get(&update.name).cloned(), self.node_layouts(intent))
        })?;
        let current =
            current.ok_or_else(|| Error::NotFound { what: "topic", name: update.name.to_string() })?;
        check_id(&update.name, current.id, update.id)?;
        // After a lost response, the retry finds the labels that it sets.
        if let Some(Constraint::Labels(expected)) = constraint
            && ![expected, &update.labels].contains(&&current.labels)
        {
            let message = format!("topic {} was changed concurrently; retry the request", update.name);
            return Err(Error::remote(Failure::new(Reason::Overloaded, message)));
        }
        mask::check(&update.fields)?;
        let (mut config, labels, count) = mask::merge(update, &current.config, &current.labels);
        if let Some(source) =
            read_state(&controller, |intent| dead_letters::excluded_source(intent, &labels))?
        {
            if update.lists("config.archive") && config.archive != Some(false) {
                let expected = format!(
                    "expected false while topic {source}, the source of its dead letters, is excluded"
                );
                return Err(Error::invalid("config.archive", true, expected));
            }
            config.archive = Some(false);
        }
        config.check()?;
        // Kafka accepts a retention that does not apply. Other senders of this constraint have checked it.
        if !matches!(constraint, Some(Constraint::Labels(_))) {
            compaction::check_update(update, &current.config, &config)?;
        }
        read_state(&controller, |intent| intent.schemas().check_topic(&config))?.map_err(refused)?;
        if config.schema_subject != current.config.schema_subject
            || config.schema_message != current.config.schema_message
        {
            let schemas = read_state(&controller, |intent| intent.schemas().clone())?;
            self.schemas.check_message(schemas, &config).await?;
        }
        check_labels(&labels)?;
        let before = current.partitions.len() as u32;
        let after = count.unwrap_or(before);
        check_count(&config, before, after)?;
        let factor =
            update.new_replication_factor().map(|factor| self.membership.rounded_factor(&nodes, factor));
        let moves = match factor {
            Some(factor) => self.membership.plan_factor(&current, factor).await?,
            None => Vec::new(),
        };
        let replicas =
            factor.unwrap_or(current.partitions.first().map_or(1, |placed| placed.replicas.len() as u32));
        // After a lost response, the retry finds the partitions that it adds.
        let ends_with = |nodes: &[Vec<NodeId>]| {
            let mut pairs = current.partitions.iter().rev().zip(nodes.iter().rev());
            pairs.all(|(placed, nodes)| placed.nodes().eq(nodes.iter().copied()))
        };
        let placement = match constraint {
            Some(Constraint::Assignment(assigned)) if after > before || !ends_with(assigned) => {
                validate::assignment(assigned, &nodes, after - before, replicas)?
            }
            _ => place(&nodes, &current.partitions, after - before, replicas)?,
        };
        let copies = moves.iter().flat_map(|planned| gained(&planned.from, &planned.to));
        check_memory(&nodes, copies.chain(placement.iter().flatten().copied()))?;
        if !update.validate_only {
            if config != current.config || labels != current.labels {
                let (config, labels) = (config.clone(), labels.clone());
                self.command(Command::UpdateTopic { topic: current.id, config, labels }).await?;
            }
            dead_letters::inherit_exclusions(self).await?;
            if factor.is_some()
                && read_state(&controller, |state| state.awaiting_replicas().contains(&current.id))?
            {
                self.command(Command::SetAwaitingReplicas { topic: current.id, is_awaiting: false }).await?;
            }
            self.membership.start_moves(moves).await?;
            if after > before {
                let (topic, from, now) = (current.id, before, self.clock.wall());
                self.command(Command::GrowTopic {
                    topic,
                    from,
                    placement,
                    now,
                    until: now + EARLIER_COUNT_MS,
                })
                .await?;
            }
        }
        let topic = Topic {
            name: update.name.clone(),
            id: current.id,
            partition_count: after,
            replication_factor: replicas,
            awaits_replicas: false,
            config,
            labels,
            created_at: current.created_at,
            partitions: Vec::new(),
        };
        Ok(TopicResponse { topic, version: self.version() })
    }

    async fn delete_here(&self, name: &TopicName, id: Option<TopicId>) -> Result<Version, Error> {
        let controller = self.confirmed_controller().await?;
        let current = read_state(&controller, |intent| intent.topics().get(name).map(|topic| topic.id))?;
        let current = current.ok_or_else(|| Error::NotFound { what: "topic", name: name.to_string() })?;
        check_id(name, current, id)?;
        self.command(Command::DeleteTopic { topic: current }).await?;
        Ok(self.done())
    }

    async fn trim_here(&self, id: ShardId, before: Option<Offset>) -> Result<Trimmed, Error> {
        let shard = self.confirmed_shard(id).await;
        let shard = shard.ok_or_else(|| Error::shard_unavailable(id, "leadership moved"))?;
        self.routes().check_writable(id).map_err(Error::remote)?;
        let end = shard.progress().high_watermark;
        let log_start = before.unwrap_or(end);
        if log_start > end {
            return Err(Error::OffsetOutOfRange { asked: log_start.get(), end: end.get() });
        }
        let started = self.clock.monotonic();
        let (trim, proposal) = loop {
            let forced = self.save_dead_letters(&shard, log_start, DropCause::Trim).await;
            let choose = || (forced.safe_end(&shard) == log_start).then_some(log_start);
            if let Some(proposed) = self.propose_log_start(&shard, self.clock.wall(), choose) {
                break proposed;
            }
            if self.clock.monotonic().since(started) >= REPLAY_TIMEOUT {
                return Err(Error::Replaying);
            }
            tokio::time::sleep(REPLAY_POLL).await;
        };
        match self.outcome_of(&shard, proposal).await? {
            Applied::Trimmed { log_start } => {
                self.report_dropped(&shard, &trim, DropCause::Trim);
                Ok(Trimmed { log_start })
            }
            Applied::TrimRefused { next_offset } => {
                Err(Error::OffsetOutOfRange { asked: log_start.get(), end: next_offset.get() })
            }
            _ => Err(Error::unexpected("a trim")),
        }
    }
}

/// A topic with only the fields that a request sets.
fn requested(
    name: &TopicName,
    partition_count: u32,
    config: &TopicSettings,
    labels: &BTreeMap<String, String>,
) -> Topic {
    Topic {
        name: name.clone(),
        id: TopicId(0),
        partition_count,
        replication_factor: 0,
        awaits_replicas: false,
        config: config.clone(),
        labels: labels.clone(),
        created_at: 0,
        partitions: Vec::new(),
    }
}

/// Refuses a topic that was recreated.
pub(crate) fn check_id(name: &TopicName, found: TopicId, asked: Option<TopicId>) -> Result<(), Error> {
    match asked {
        Some(asked) if asked != found => {
            Err(Error::OtherTopic { name: name.to_string(), found: found.to_wire(), asked: asked.to_wire() })
        }
        _ => Ok(()),
    }
}

/// Partitions are only ever added, and not while the topic has its own window for message IDs. A resend would go to
/// another partition, and be stored again.
fn check_count(config: &TopicSettings, before: u32, after: u32) -> Result<(), Error> {
    if after < before {
        return Err(Error::invalid(
            "partition_count",
            after,
            format!("expected at least the current count, {before}"),
        ));
    }
    validate::partition_count(after)?;
    if after > before && config.dedup_window > Some(std::time::Duration::ZERO) {
        let expected = format!("expected {before} while config.dedup_window is set");
        return Err(Error::invalid("partition_count", after, expected));
    }
    Ok(())
}
