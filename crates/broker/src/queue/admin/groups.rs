//! The requests that describe, change and delete a queue group.

use super::stats::PartitionStats;
use super::warnings::{Warning, of_divergence, warnings};
use crate::admin::CreateTopic;
use crate::consent::Reach;
use crate::context::Context;
use crate::forward::RequestError;
use crate::groups::DeleteOffsets;
use crate::queue::QueueManager;
use crate::queue::manager::edit::Edit;
use crate::queue::manager::implicit::Joiner;
use crate::queue::manager::registry::Edited;
use crate::queue::types::error::Error;
use crate::queue::types::fields::PolicyField;
use crate::queue::types::names::check_group;
use flotilla_filter::Filter;
use flotilla_machine::queue::{Definition, Policy, Refusal, Setting, Settings};
use flotilla_types::api::QueueStart;
use flotilla_types::effect::Count;
use flotilla_types::topic::{Retention, TopicSettings};
use flotilla_types::{GroupId, Permission, Resource, TimestampMs, TopicName};
use std::collections::{BTreeMap, BTreeSet};

/// A queue group as people see it.
#[derive(Clone, Debug, PartialEq)]
pub struct QueueGroup {
    pub group: GroupId,
    /// What it asks for. Its partitions have the same.
    pub policy: Policy,
    /// Its optional settings.
    pub settings: Settings,
    /// Unlike `partitions`, they are also set by a dry run.
    pub topics: BTreeSet<TopicName>,
    /// How it stands in the partitions of its topics.
    pub partitions: Vec<PartitionStats>,
    /// Its settings and those of its topics that contradict each other.
    pub warnings: Vec<Warning>,
    /// In the result of [`Broker::change`](crate::Broker::change), the stored records that it receives from its new topics.
    pub existing_records: Option<Count>,
}

impl QueueGroup {
    /// The end of the group's pause, if it is paused in any partition.
    pub fn paused_until(&self) -> Option<TimestampMs> {
        self.partitions.iter().filter_map(|partition| partition.summary.as_ref().ok()?.paused_until).max()
    }
}

fn check_unused(group: &GroupId, partitions: &[PartitionStats]) -> Result<(), Error> {
    let summaries = || partitions.iter().filter_map(|partition| partition.summary.as_ref().ok());
    let records: u64 = summaries().map(|summary| summary.depth.acquired).sum();
    // Each partition counts the same workers. Even one without records would create the group again.
    let workers = summaries().map(|summary| summary.workers).max().unwrap_or(0);
    if records > 0 || workers > 0 {
        Err(Error::InUse { group: group.clone(), workers, records })
    } else {
        Ok(())
    }
}

/// A change that replaces the whole policy of a queue group.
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

/// The fields of a queue group to change. All others keep their values.
#[derive(Clone, Debug, PartialEq)]
pub struct QueueChange {
    pub group: GroupId,
    /// The topics to add.
    pub topics: Vec<TopicName>,
    /// The values of `fields`.
    pub policy: Policy,
    pub fields: Vec<PolicyField>,
    pub settings: Vec<Setting>,
    /// The parts of the setting `sqs` to change.
    pub sqs_attributes: Vec<(String, String)>,
    /// The retention of the topic that has the queue's name.
    pub retention: Option<Retention>,
    /// Where the group starts in the topics that are new to it, or in all if a worker has created it.
    pub start: QueueStart,
}

impl QueueChange {
    /// Changes nothing.
    pub fn new(group: GroupId) -> Self {
        let (topics, policy, fields, settings, sqs_attributes, retention) = Default::default();
        Self { group, topics, policy, fields, settings, sqs_attributes, retention, start: QueueStart::Oldest }
    }

    fn edit(&self, creates: bool) -> Edit {
        let Self { topics, policy, fields, mut settings, sqs_attributes, start, .. } = self.clone();
        // The filter of a worker that has created the group would skip jobs that the declared queue expects.
        if creates && !settings.iter().any(|setting| matches!(setting, Setting::Filter(_))) {
            settings.push(Setting::Filter(None));
        }
        Edit {
            initial: creates.then(Definition::default),
            must_be_undeclared: creates,
            start,
            topics,
            policy: Some(policy),
            fields: Some(fields),
            changes: settings,
            sqs_attributes,
            ..Edit::default()
        }
    }
}

/// A new queue, and the counts and settings of its topic if that is created too.
#[derive(Clone, Debug)]
pub struct CreateQueue {
    pub queue: QueueChange,
    /// 0 selects the default, as for the next field.
    pub partition_count: u32,
    pub replication_factor: u32,
    pub config: TopicSettings,
    pub labels: BTreeMap<String, String>,
}

impl CreateQueue {
    pub fn new(queue: QueueChange) -> Self {
        let (partition_count, replication_factor, config, labels) = Default::default();
        Self { queue, partition_count, replication_factor, config, labels }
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

    /// Adds the policy and the warnings to a group's statistics. Returns `None` if the group does not exist.
    pub(crate) async fn describe_partitions(
        &self,
        context: &Context,
        group: &GroupId,
        partitions: Vec<PartitionStats>,
    ) -> Result<Option<QueueGroup>, Error> {
        let record = self.queue_record(group);
        let definition = if record.topics.is_empty() {
            self.definition_among(group, &partitions).await?
        } else {
            Some(record.definition)
        };
        let Some(Definition { policy, settings, .. }) = definition else { return Ok(None) };
        let topics: BTreeSet<TopicName> =
            partitions.iter().map(|partition| partition.topic.clone()).collect();
        let mut warnings = warnings(&self.core, None, group, &policy, &settings, &topics);
        warnings.extend(of_divergence(group, &partitions));
        let warnings = self.visible_warnings(context, warnings);
        Ok(Some(QueueGroup {
            group: group.clone(),
            policy,
            settings,
            topics,
            partitions,
            warnings,
            existing_records: None,
        }))
    }

    pub(super) fn visible_warnings(&self, context: &Context, mut warnings: Vec<Warning>) -> Vec<Warning> {
        warnings.retain(|of| self.may(context, Permission::Describe, &Resource::topic(of.topic.as_str())));
        warnings
    }

    pub async fn update_queue_group(
        &self,
        context: &Context,
        update: UpdateQueue,
    ) -> Result<QueueGroup, Error> {
        let UpdateQueue { group, topics, policy, changes } = update;
        let (initial, policy) = (Some(Definition::default()), Some(policy));
        self.change_existing(context, &group, &Edit { initial, topics, policy, changes, ..Edit::default() })
            .await
    }

    /// With `creates`, the group must not have been declared.
    pub async fn change_queue(
        &self,
        context: &Context,
        change: &QueueChange,
        creates: bool,
    ) -> Result<QueueGroup, Error> {
        self.change_existing(context, &change.group, &change.edit(creates)).await
    }

    /// Creates a group with the default policy, which a later declaration replaces. Its partitions get it before retention runs.
    pub async fn create_implicit(&self, group: &GroupId, topic: &TopicName) -> Result<(), Error> {
        let edit = Edit {
            initial: Some(Definition::default()),
            joiner: Some(Joiner::Sender),
            topics: vec![topic.clone()],
            ..Edit::default()
        };
        self.edit_group(&Context::internal(), group, &edit).await?;
        Ok(self.freshen().await?)
    }

    /// Checks the creation of a queue whose topic does not exist yet, and returns the group that it would have.
    pub async fn check_new_queue(
        &self,
        context: &Context,
        queue: &QueueChange,
        topic: &CreateTopic,
    ) -> Result<QueueGroup, Error> {
        let edit = Edit { planned_topic: Some(topic.clone()), ..queue.edit(true) };
        self.change_existing(context, &queue.group, &edit).await
    }

    /// Returns `None` if there is no such queue group.
    pub async fn set_queue_filter(
        &self,
        context: &Context,
        group: &GroupId,
        filter: Option<Filter>,
    ) -> Result<Option<QueueGroup>, Error> {
        let changes = vec![Setting::Filter(filter.map(|filter| filter.as_str().to_owned()))];
        self.change_group(context, group, &Edit { changes, ..Edit::default() }).await
    }

    pub async fn change_queue_settings(
        &self,
        context: &Context,
        group: &GroupId,
        changes: Vec<Setting>,
    ) -> Result<QueueGroup, Error> {
        self.change_existing(context, group, &Edit { changes, ..Edit::default() }).await
    }

    async fn change_existing(
        &self,
        context: &Context,
        group: &GroupId,
        edit: &Edit,
    ) -> Result<QueueGroup, Error> {
        if let Some(updated) = self.change_group(context, group, edit).await? {
            return Ok(updated);
        }
        self.check_name(group).await?;
        Err(Refusal::UnknownGroup(group.clone()).into())
    }

    /// Stops deliveries until a time, or resumes them. Settlements, lease expiry and dead-lettering continue. Returns `None`
    /// if there is no such queue group.
    pub async fn pause_queue_group(
        &self,
        context: &Context,
        group: &GroupId,
        until: Option<TimestampMs>,
    ) -> Result<Option<QueueGroup>, Error> {
        self.change_group(context, group, &Edit { sets_pause: true, paused_until: until, ..Edit::default() })
            .await
    }

    /// Returns once all partitions have the change. If one fails, it applies the change when it has a leader again.
    pub(in crate::queue) async fn change_group(
        &self,
        context: &Context,
        group: &GroupId,
        edit: &Edit,
    ) -> Result<Option<QueueGroup>, Error> {
        let Some(Edited { record, start, .. }) = self.edit_group(context, group, edit).await? else {
            return Ok(None);
        };
        let is_dry_run = edit.is_dry_run(context);
        if !is_dry_run {
            self.sync_topics(group, record.topics.keys().copied().collect()).await?;
        }
        let mut existing_records = None;
        if context.consent.concerns(Reach::Named) {
            existing_records = self.count_existing(edit, &record, &start).await;
        }
        if is_dry_run {
            let mut topics = self.topics_of(&record);
            topics.extend(edit.planned_topic.iter().map(|topic| topic.name.clone()));
            let Definition { policy, settings, .. } = record.definition;
            let warnings = warnings(&self.core, None, group, &policy, &settings, &topics);
            topics.retain(|topic| self.may(context, Permission::Describe, &Resource::topic(topic.as_str())));
            let (group, partitions, warnings) =
                (group.clone(), Vec::new(), self.visible_warnings(context, warnings));
            return Ok(Some(QueueGroup {
                group,
                policy,
                settings,
                topics,
                partitions,
                warnings,
                existing_records,
            }));
        }
        tracing::info!(%group, changes = ?edit.changes, paused_until = edit.paused_until, client = %context.client, "group updated");
        Ok(self.get_queue_group(context, group).await?.map(|found| QueueGroup { existing_records, ..found }))
    }

    /// Fails if the group has workers or running jobs.
    pub async fn require_unused(&self, context: &Context, group: &GroupId) -> Result<(), Error> {
        check_unused(group, &self.queue_stats(context, group, None).await?)
    }

    pub async fn delete_queue_group(
        &self,
        context: &Context,
        group: &GroupId,
        force: bool,
    ) -> Result<(), Error> {
        check_group(group)?;
        let stats = self.queue_stats(context, group, None).await?;
        let is_in_use = match check_unused(group, &stats) {
            Err(error) if !force => return Err(error),
            checked => checked.is_err(),
        };
        if stats.is_empty() && self.queue_record(group).detaching.is_empty() {
            return Err(Refusal::UnknownGroup(group.clone()).into());
        }
        let topics = stats.into_iter().map(|partition| partition.topic).collect();
        context.review(self.detach_effects(context, group, &topics).await, false).map_err(Error::remote)?;
        if context.consent.is_dry_run() {
            return Ok(());
        }
        self.announce_deletion(group, &topics, !is_in_use).await;
        self.detach(group, topics).await?;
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
        if count > 0 || self.topics_of(&self.queue_record(group)).contains(topic) {
            let topics = BTreeSet::from([topic.clone()]);
            context
                .review(self.detach_effects(context, group, &topics).await, false)
                .map_err(Error::remote)?;
            if context.consent.is_dry_run() {
                return Ok(count as u32);
            }
            self.announce_deletion(group, &topics, true).await;
            self.detach(group, topics).await?;
            tracing::info!(%group, %topic, client = %context.client, "queue group detached from a topic");
        }
        Ok(count as u32)
    }
}
