//! Administration of topics, nodes, health, replica placement and access control. Any node accepts these
//! calls and forwards them if necessary.
//!
//! Reads are retried on each node in turn. A write is retried only if it is certain that it had no effect. If
//! its response is lost, it fails with an unknown outcome and the caller must check the result.
//!
//! A write that would delete more than it names is refused. Only [`Admin::change`] can confirm it.

use crate::call::{Repeat, anywhere, anywhere_with_history, final_error};
use crate::client::Inner;
use crate::config::Isolation;
use crate::connection::DECODE_MAX_BYTES;
use crate::error::{Error, Result};
use crate::offsets::{self, ListedOffset, OffsetQuery};
use crate::traces::TracedChannel;
use flotilla_proto::convert::admin::config_to_wire;
use flotilla_proto::v1;
use flotilla_proto::v1::admin_client::AdminClient;
use flotilla_proto::v1::cluster_client::ClusterClient;
use flotilla_types::topic::{TopicConfig, TopicSettings, required_level};
use flotilla_types::{FeatureLevel, NodeId, Offset, PartitionId, Reason};
use std::collections::BTreeMap;
use std::sync::Arc;

mod access;
mod acls;
mod archive;
mod balancer;
mod capacity;
mod changes;
mod compaction;
mod features;
mod health;
mod log_time;
mod moves;
mod nodes;
mod passwords;
mod previous_release;
mod quotas;
mod recovery;
mod routes;
mod schemas;
mod scrub;
mod traces;
mod view;
pub(crate) mod warnings;

pub use access::{NewToken, TokenInfo};
pub use acls::{AccessRule, AclList};
pub use archive::{
    ArchiveStatus, ExpiringTopic, FinishReport, RestorePoint, RestoreStatus, RestoredTopic, Retirement,
    TopicRestore, VerifyReport,
};
pub use balancer::{Balancer, BalancerPlan, BalancerUpdate, CancelledMoves, MoveList, MoveReason, ShardMove};
pub use changes::{Change, Changed};
pub use compaction::CompactionStatus;
pub use features::{Features, UpgradeState};
pub use flotilla_types::effect::{Confirm, Count, Effect, EffectKind, UNCONFIRMED};
pub use flotilla_types::trace::{TraceEvent, TraceSpan};
pub use log_time::LogTimeReset;
pub use moves::{MoveProgress, MoveScope, Moves, PartitionMove};
pub use nodes::{ControllerRole, NodeDescription, NodeState, StopCheck};
pub use passwords::PasswordInfo;
pub use recovery::{EndedTransaction, GroupRewind, PartitionLoss, RecoveryPlan, ShardRecovery, SkippedShard};
pub use schemas::{
    BreakingChange, Compatibility, CompatibilityCheck, CompatibilityReport, Deletion, NewSchema,
    RegisteredSchema, SchemaFormat, SchemaReference, Subject, SubjectUpdate,
};
pub use scrub::{ScrubReport, ScrubbedReplica};
pub use traces::{KeptTrace, NodeKept, NodeTrace};
pub use view::{
    Check, Cluster, Health, HealthStatus, Node, PartitionState, Replica, ReplicaRole, Topic, TopicDescription,
};

/// Items per page of a list; the lists here are gathered whole.
const PAGE_SIZE: i32 = 1_000;

/// The admin client. Created by [`crate::Client::admin`].
#[derive(Clone, Debug)]
pub struct Admin {
    client: Arc<Inner>,
    waits_for_capacity: bool,
}

/// A topic to create.
#[derive(Clone, Debug, PartialEq)]
pub struct NewTopic {
    /// The topic name.
    pub topic: String,
    /// The number of partitions. 0 selects the cluster's default.
    pub partition_count: u32,
    /// The number of replicas per partition. 0 selects the cluster's default.
    pub replication_factor: u32,
    /// The topic configuration. Unset fields use the defaults.
    pub config: TopicConfig,
    /// Free-form labels. The cluster does not interpret them.
    pub labels: BTreeMap<String, String>,
}

impl NewTopic {
    /// Describes a topic with the default configuration.
    pub fn new(topic: impl Into<String>, partition_count: u32, replication_factor: u32) -> Self {
        Self {
            topic: topic.into(),
            partition_count,
            replication_factor,
            config: TopicConfig::default(),
            labels: BTreeMap::new(),
        }
    }

    fn to_wire(&self, settings: &TopicSettings) -> v1::Topic {
        v1::Topic {
            topic: self.topic.clone(),
            partition_count: self.partition_count as i32,
            replication_factor: self.replication_factor as i32,
            config: Some(config_to_wire(settings)),
            labels: self.labels.clone().into_iter().collect(),
            ..v1::Topic::default()
        }
    }
}

/// An update to a topic. Only the fields listed in `mask` are changed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicUpdate {
    /// The API field paths to update, such as `partition_count`, `labels` or `config.retention`.
    pub mask: Vec<String>,
    /// The new configuration. A setting that is listed in `mask` but unset is reset to its default.
    pub config: TopicConfig,
    /// The new partition count. It can only increase.
    pub partition_count: u32,
    /// The new labels. The path `labels` replaces all existing ones, and `labels.KEY` sets or removes one.
    pub labels: BTreeMap<String, String>,
}

impl TopicUpdate {
    fn to_wire(&self, topic: &str, settings: &TopicSettings) -> v1::Topic {
        NewTopic { labels: self.labels.clone(), ..NewTopic::new(topic, self.partition_count, 0) }
            .to_wire(settings)
    }
}

/// Selects the partitions to list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PartitionFilter {
    /// All partitions.
    #[default]
    All,
    /// Partitions without a leader.
    Leaderless,
    /// Partitions with an unreachable or lagging replica.
    UnderReplicated,
    /// Partitions with a replica on this node.
    OnNode(NodeId),
}

fn admin(channel: TracedChannel) -> AdminClient<TracedChannel> {
    AdminClient::new(channel).max_decoding_message_size(DECODE_MAX_BYTES)
}

fn cluster(channel: TracedChannel) -> ClusterClient<TracedChannel> {
    ClusterClient::new(channel).max_decoding_message_size(DECODE_MAX_BYTES)
}

/// A topic with its partitions.
pub(crate) async fn topic_of(client: &Inner, topic: &str) -> Result<Topic> {
    Ok(describe(client, topic).await?.topic)
}

async fn describe(client: &Inner, topic: &str) -> Result<TopicDescription> {
    let request = v1::GetTopicRequest { topic: topic.to_owned() };
    let answer = anywhere(client, Repeat::Freely, |channel| {
        let request = request.clone();
        async move { admin(channel).get_topic(request).await }
    });
    Ok(TopicDescription::from_wire(answer.await?))
}

fn log_warnings(topic: &TopicDescription) {
    warnings::log(topic.warnings.as_deref().unwrap_or_default());
}

fn merge(config: &TopicConfig, settings: &TopicSettings) -> TopicSettings {
    config.entries().into_iter().map(|(setting, value)| (setting, settings.get(setting).or(value))).collect()
}

fn trim_request(topic: &str, before: &[(PartitionId, Offset)]) -> v1::TrimTopicRequest {
    let trims = before.iter().map(|(partition, offset)| v1::trim_topic_request::Trim {
        topic: topic.to_owned(),
        partition: partition.get() as i32,
        before_offset: offset.get() as i64,
    });
    v1::TrimTopicRequest { trims: trims.collect() }
}

fn trim_errors(response: v1::TrimTopicResponse, may_be_applied: bool) -> Vec<(PartitionId, Error)> {
    warnings::log(&response.warnings.unwrap_or_default().messages);
    let failed = response.errors.into_iter().filter_map(|failed| {
        let error = final_error(Error::from_wire(failed.error?), may_be_applied);
        Some((PartitionId(u32::try_from(failed.partition).ok()?), error))
    });
    failed.collect()
}

/// Fails if the result of a dry run shows that an older node has ignored a setting.
fn check_known(sent: &TopicSettings, validated: &TopicDescription) -> Result<()> {
    for (setting, value) in sent.entries() {
        let is_set =
            setting.level > FeatureLevel::OLDEST && value.is_some_and(|value| setting.accepts(value));
        if is_set && value != setting.default && validated.settings.get(setting).is_none() {
            let message =
                format!("{} requires feature level {}; upgrade all nodes", setting.path, setting.level);
            return Err(Error::fatal(Reason::UnsupportedVersion, message));
        }
    }
    Ok(())
}

impl Admin {
    pub(crate) fn new(client: Arc<Inner>) -> Self {
        Self { client, waits_for_capacity: true }
    }

    pub(crate) fn inner(&self) -> &Inner {
        &self.client
    }

    /// Lists all topics, sorted by name, without their partitions.
    pub async fn topics(&self) -> Result<Vec<Topic>> {
        Ok(self.describe_topics().await?.into_iter().map(|described| described.topic).collect())
    }

    /// Like [`Self::topics`], with all settings.
    pub async fn describe_topics(&self) -> Result<Vec<TopicDescription>> {
        let mut topics = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = v1::ListTopicsRequest { page_size: PAGE_SIZE, page_token, filter: String::new() };
            let answer = anywhere(&self.client, Repeat::Freely, |channel| {
                let request = request.clone();
                async move { admin(channel).list_topics(request).await }
            });
            let page = answer.await?;
            topics.extend(page.topics.into_iter().map(TopicDescription::from_wire));
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(topics);
            }
        }
    }

    /// Returns a topic with its partitions.
    pub async fn topic(&self, topic: &str) -> Result<Topic> {
        topic_of(&self.client, topic).await
    }

    /// Like [`Self::topic`], with all settings.
    pub async fn describe_topic(&self, topic: &str) -> Result<TopicDescription> {
        describe(&self.client, topic).await
    }

    /// Creates a topic. With `validate_only`, returns the topic without creating it.
    pub async fn create_topic(&self, new: &NewTopic, validate_only: bool) -> Result<Topic> {
        Ok(self.create_topic_with(new, &TopicSettings::default(), validate_only).await?.topic)
    }

    /// Like [`Self::create_topic`], with further settings. They take precedence over `new.config`.
    pub async fn create_topic_with(
        &self,
        new: &NewTopic,
        settings: &TopicSettings,
        validate_only: bool,
    ) -> Result<TopicDescription> {
        let settings = merge(&new.config, settings);
        if required_level(&settings.entries()) > FeatureLevel::OLDEST {
            check_known(&settings, &self.send_create(new, &settings, true).await?)?;
        }
        self.send_create(new, &settings, validate_only).await.inspect(log_warnings)
    }

    async fn send_create(
        &self,
        new: &NewTopic,
        settings: &TopicSettings,
        validate_only: bool,
    ) -> Result<TopicDescription> {
        let request = v1::CreateTopicRequest { topic: Some(new.to_wire(settings)), validate_only };
        let repeat = if validate_only { Repeat::Freely } else { Repeat::WhileNothingHappened };
        let answer = self.call_needing_capacity(repeat, |channel| {
            let request = request.clone();
            async move { admin(channel).create_topic(request).await }
        });
        let (made, _) = answer.await?;
        self.client.metadata.refresh();
        Ok(TopicDescription::from_wire(made))
    }

    /// Updates a topic. With `validate_only`, returns the result without applying the update.
    pub async fn update_topic(
        &self,
        topic: &str,
        update: &TopicUpdate,
        validate_only: bool,
    ) -> Result<Topic> {
        Ok(self.update_topic_with(topic, update, &TopicSettings::default(), validate_only).await?.topic)
    }

    /// Like [`Self::update_topic`], with further settings. They take precedence over `update.config`, and must also be
    /// listed in the mask.
    pub async fn update_topic_with(
        &self,
        topic: &str,
        update: &TopicUpdate,
        settings: &TopicSettings,
        validate_only: bool,
    ) -> Result<TopicDescription> {
        let settings = merge(&update.config, settings);
        let topic = update.to_wire(topic, &settings);
        // An older node rejects the path of an unknown setting, but accepts `config`.
        if update.mask.iter().any(|path| path == "config")
            && required_level(&settings.entries()) > FeatureLevel::OLDEST
        {
            check_known(&settings, &self.send_update(topic.clone(), update.mask.clone(), true).await?)?;
        }
        self.send_update(topic, update.mask.clone(), validate_only).await.inspect(log_warnings)
    }

    /// Changes the number of replicas of each partition. The cluster adds or removes them in the background; use
    /// [`Admin::watch_moves`] with [`MoveScope::Topic`] to wait for that. With `validate_only`, returns the result
    /// without applying the change.
    pub async fn set_replication_factor(
        &self,
        topic: &str,
        factor: u32,
        validate_only: bool,
    ) -> Result<Topic> {
        let replication_factor = i32::try_from(factor).unwrap_or(i32::MAX);
        let topic = v1::Topic { topic: topic.to_owned(), replication_factor, ..v1::Topic::default() };
        Ok(self.send_update(topic, vec!["replication_factor".to_owned()], validate_only).await?.topic)
    }

    async fn send_update(
        &self,
        topic: v1::Topic,
        paths: Vec<String>,
        validate_only: bool,
    ) -> Result<TopicDescription> {
        let request = v1::UpdateTopicRequest {
            topic: Some(topic),
            update_mask: Some(prost_types::FieldMask { paths }),
            validate_only,
        };
        // Settings are replaced, so repeating the call changes nothing.
        let repeat = if validate_only { Repeat::Freely } else { Repeat::IdempotentChange };
        let answer = anywhere(&self.client, repeat, |channel| {
            let request = request.clone();
            async move { admin(channel).update_topic(request).await }
        });
        let updated = answer.await?;
        self.client.metadata.refresh();
        Ok(TopicDescription::from_wire(updated))
    }

    /// Deletes a topic and all its records.
    pub async fn delete_topic(&self, topic: &str) -> Result<()> {
        let request = v1::DeleteTopicRequest { topic: topic.to_owned() };
        let answer = anywhere(&self.client, Repeat::WhileNothingHappened, |channel| {
            let request = request.clone();
            async move { admin(channel).delete_topic(request).await }
        });
        answer.await?;
        self.client.metadata.refresh();
        Ok(())
    }

    /// Deletes the records below the given offsets. Returns the partitions that failed, with their errors.
    pub async fn trim(
        &self,
        topic: &str,
        before: &[(PartitionId, Offset)],
    ) -> Result<Vec<(PartitionId, Error)>> {
        let request = trim_request(topic, before);
        let call = anywhere_with_history(&self.client, Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { admin(channel).trim_topic(request).await }
        });
        let (response, may_be_applied) = call.await?;
        Ok(trim_errors(response, may_be_applied))
    }

    /// Queries the leaders for the start offset, end offset or offset at a timestamp of each partition of a
    /// topic.
    pub async fn offsets(
        &self,
        topic: &str,
        query: OffsetQuery,
        isolation: Isolation,
    ) -> Result<Vec<ListedOffset>> {
        let listed = self.offsets_with_gaps(topic, query, isolation).await?;
        Ok(listed.into_iter().map(|(listed, _)| listed).collect())
    }

    /// Like [`Self::offsets`], with the offsets that a restore or a forced recovery has skipped in each partition. Use
    /// them to count records, or to find a position relative to the result.
    pub async fn offsets_with_gaps(
        &self,
        topic: &str,
        query: OffsetQuery,
        isolation: Isolation,
    ) -> Result<Vec<(ListedOffset, offsets::SkippedOffsets)>> {
        let count = self.client.metadata.topic(topic).await?.partitions.len() as u32;
        let timeout = self.client.options.call_timeout;
        let each = (0..count).map(|partition| {
            offsets::list_with_gaps(&self.client, topic, PartitionId(partition), query, isolation, timeout)
        });
        futures::future::join_all(each).await.into_iter().collect()
    }

    /// Like [`Self::offsets`], for a single partition.
    pub async fn partition_offset(
        &self,
        topic: &str,
        partition: PartitionId,
        query: OffsetQuery,
        isolation: Isolation,
    ) -> Result<ListedOffset> {
        let count = self.client.metadata.topic(topic).await?.partitions.len() as u32;
        if partition.get() >= count {
            let message =
                format!("topic {topic:?} has no partition {partition}; its partition count is {count}");
            return Err(Error::fatal(Reason::UnknownTopicOrPartition, message).with("topic", topic));
        }
        let timeout = self.client.options.call_timeout;
        offsets::list(&self.client, topic, partition, query, isolation, timeout).await
    }

    /// Lists partitions with their replicas.
    pub async fn partitions(&self, filter: PartitionFilter) -> Result<Vec<PartitionState>> {
        let filter = match filter {
            PartitionFilter::All => String::new(),
            PartitionFilter::Leaderless => "leaderless".to_owned(),
            PartitionFilter::UnderReplicated => "under_replicated".to_owned(),
            PartitionFilter::OnNode(node) => format!("node={node}"),
        };
        let mut partitions = Vec::new();
        let mut page_token = String::new();
        loop {
            let request =
                v1::ListPartitionsRequest { page_size: PAGE_SIZE, page_token, filter: filter.clone() };
            let answer = anywhere(&self.client, Repeat::Freely, |channel| {
                let request = request.clone();
                async move { cluster(channel).list_partitions(request).await }
            });
            let page = answer.await?;
            partitions.extend(page.partitions.into_iter().map(PartitionState::from_wire));
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(partitions);
            }
        }
    }

    /// Transfers the leadership of a partition to the given replica, or to one that the cluster chooses.
    pub async fn transfer_leadership(
        &self,
        topic: &str,
        partition: PartitionId,
        to: Option<NodeId>,
    ) -> Result<PartitionState> {
        let request = v1::TransferLeadershipRequest {
            topic: topic.to_owned(),
            partition: partition.get() as i32,
            to_node_id: to.map(|node| node.get() as i32),
        };
        let repeat = if to.is_some() { Repeat::IdempotentChange } else { Repeat::WhileNothingHappened };
        let answer = anywhere(&self.client, repeat, |channel| {
            let request = request.clone();
            async move { cluster(channel).transfer_leadership(request).await }
        });
        Ok(PartitionState::from_wire(answer.await?))
    }
}
