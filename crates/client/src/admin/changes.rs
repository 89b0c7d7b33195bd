//! Administrative changes with their effects, which the node computes. The call is a method of [`Admin`].

use super::access::nodes;
use super::{
    Admin, NewTopic, TopicDescription, TopicUpdate, acls, log_warnings, merge, quotas, trim_errors,
    trim_request,
};
use crate::call::Repeat;
use crate::connection::DECODE_MAX_BYTES;
use crate::error::{Error, Result};
use crate::groups::TopicPartition;
use crate::groups::admin::{Plan, SeekTo, delete_offsets_request, seek_request};
use crate::queue::admin::{
    DeletedQueue, QueueChanges, QueueGroup, QueuePolicy, QueueSettings, QueueStart, QueueWarning, Schedule,
    ScheduleSpec,
};
use flotilla_proto::convert::changes::{
    QUOTA_FIELDS, confirm_to_wire, count_from_wire, effect_from_wire, start_to_wire,
};
use flotilla_proto::v1;
use flotilla_proto::v1::change_request::{self as request, Change as WireChange};
use flotilla_proto::v1::change_response::Result as WireResult;
use flotilla_proto::v1::changes_client::ChangesClient;
use flotilla_types::access::AclChanges;
use flotilla_types::effect::{Confirm, Count, Effect};
use flotilla_types::quota::QuotaChange;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{NodeId, Offset, PartitionId};

/// A change of one object, for [`Admin::change`]. Fields that it does not give keep their values.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each variant describes its fields")]
#[allow(clippy::large_enum_variant, reason = "a change is passed by reference")]
pub enum Change {
    /// Like [`Admin::update_topic_with`] and [`Admin::set_replication_factor`].
    UpdateTopic {
        topic: String,
        update: TopicUpdate,
        settings: TopicSettings,
        replication_factor: Option<u32>,
    },
    /// Deletes a topic with its records.
    DeleteTopic { topic: String },
    /// Deletes the records below these offsets.
    Trim { topic: String, before: Vec<(PartitionId, Offset)> },
    /// Fails if the group has been declared. Without `topics`, the queue reads the topic of its name, which is created
    /// from `topic` unless it exists.
    CreateQueue {
        name: String,
        topics: Vec<String>,
        policy: QueuePolicy,
        settings: QueueChanges,
        topic: Option<(NewTopic, TopicSettings)>,
        start: QueueStart,
    },
    /// Adds `topics`, and sets the fields of `policy` that are not `None`. The other fields that `reset` names, such as
    /// `order` or `backoff.max`, get their defaults. `start` applies only to the added topics, and to a group that
    /// has not been declared yet.
    UpdateQueue {
        name: String,
        topics: Vec<String>,
        policy: QueuePolicy,
        reset: Vec<String>,
        settings: QueueChanges,
        start: QueueStart,
    },
    /// Like [`Admin::delete_queue`].
    DeleteQueue { name: String, force: bool },
    /// Like [`Admin::delete_group`].
    DeleteGroup { group: String, force: bool },
    /// Like [`Admin::delete_group_offsets`].
    DeleteOffsets { group: String, topic: String, partitions: Vec<PartitionId> },
    /// Like [`Admin::purge_queue`].
    PurgeQueue { name: String },
    /// Like [`Admin::seek_group`].
    Seek { group: String, partitions: Vec<TopicPartition>, to: SeekTo },
    /// Creates a schedule, or changes all its fields except the `kept` ones: `topic`, `partition`, `recurrence`, `zone`,
    /// `key`, `value`, `headers` or `expire_after`.
    PutSchedule { spec: ScheduleSpec, kept: Vec<String> },
    /// Deletes a schedule. Its records remain.
    DeleteSchedule { name: String },
    /// Like [`Admin::change_acls`].
    Acls(AclChanges),
    /// Changes or removes a quota.
    Quota(QuotaChange),
}

/// What a [`Change`] has done, or in a dry run would do.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Changed {
    /// What it deletes, and the protections that it ends.
    pub effects: Vec<Effect>,
    /// The updated topic.
    pub topic: Option<TopicDescription>,
    /// The created or updated queue.
    pub queue: Option<(QueueGroup, QueueSettings)>,
    /// The conflicts between the settings of that queue and its topics.
    pub queue_warnings: Vec<QueueWarning>,
    /// The topics of a deleted queue.
    pub deleted_queue: Option<DeletedQueue>,
    /// The created or updated schedule.
    pub schedule: Option<Schedule>,
    /// The nodes that apply the old ACLs until they are reachable again.
    pub unreached_nodes: Vec<NodeId>,
    /// The partitions that were not trimmed.
    pub trim_errors: Vec<(PartitionId, Error)>,
    /// The moves and errors of a seek or a purge.
    pub seeked: Option<Plan>,
    /// The number of deleted offsets.
    pub deleted_offsets: u32,
    /// The stored records that a queue receives from the topics to which its start applies. With a filter, it is an upper
    /// bound.
    pub existing_records: Option<Count>,
}

impl Admin {
    /// Makes a change, or with [`Confirm::DryRun`] only returns its result and its effects. If `confirm` does not accept
    /// an effect, nothing is changed, and the error has the metadata key [`UNCONFIRMED`](super::UNCONFIRMED). Requires
    /// a node of release 0.5; see [`Self::change_with_fallback`].
    pub async fn change(&self, change: &Change, confirm: Confirm) -> Result<Changed> {
        let repeat = if confirm == Confirm::DryRun { Repeat::Freely } else { change.repeat() };
        let request =
            v1::ChangeRequest { change: Some(change.to_wire()?), confirm: confirm_to_wire(confirm) };
        let call = self.call_needing_capacity(repeat, |channel| {
            let request = request.clone();
            async move {
                ChangesClient::new(channel).max_decoding_message_size(DECODE_MAX_BYTES).change(request).await
            }
        });
        let (response, may_be_applied) = call.await?;
        if repeat != Repeat::Freely {
            self.client.metadata.refresh();
        }
        let effects = response.effects.into_iter().map(effect_from_wire).collect();
        let existing_records = response.existing_records.map(count_from_wire);
        let mut changed = Changed { effects, existing_records, ..Changed::default() };
        match response.result {
            None => {}
            Some(WireResult::Topic(topic)) => {
                changed.topic = Some(TopicDescription::from_wire(topic)).inspect(log_warnings);
            }
            Some(WireResult::Trimmed(trimmed)) => changed.trim_errors = trim_errors(trimmed, may_be_applied),
            Some(WireResult::Queue(mut group)) => {
                let warnings = group.warnings.drain(..);
                changed.queue_warnings =
                    warnings.map(|wire| QueueWarning { topic: wire.topic, message: wire.message }).collect();
                changed.queue = Some(QueueGroup::with_settings(group)?);
            }
            Some(WireResult::DeletedQueue(queue)) => {
                changed.deleted_queue = Some(DeletedQueue::from_wire(queue));
            }
            Some(WireResult::DeletedOffsets(offsets)) => {
                changed.deleted_offsets = offsets.deleted.unsigned_abs();
            }
            Some(WireResult::Seeked(plan)) => changed.seeked = Some(Plan::from_wire(plan)),
            Some(WireResult::Schedule(schedule)) => changed.schedule = Some(Schedule::from_wire(schedule)),
            Some(WireResult::ChangedAcls(acls)) => changed.unreached_nodes = nodes(&acls.unreached_node_ids),
        }
        Ok(changed)
    }

    /// Creates or updates a queue without a confirmation.
    pub(crate) async fn change_queue(&self, change: &Change) -> Result<(QueueGroup, QueueSettings)> {
        let changed = self.change_with_fallback(change, Confirm::Nothing).await?;
        changed.queue.ok_or_else(|| Error::outcome_unknown("invalid response: the queue is missing"))
    }
}

impl Change {
    const fn repeat(&self) -> Repeat {
        match self {
            Self::UpdateTopic { .. }
            | Self::Trim { .. }
            | Self::UpdateQueue { .. }
            | Self::PutSchedule { .. }
            | Self::Acls(_)
            | Self::Quota(_) => Repeat::IdempotentChange,
            _ => Repeat::WhileNothingHappened,
        }
    }

    fn to_wire(&self) -> Result<WireChange> {
        Ok(match self.clone() {
            Self::UpdateTopic { topic, update, settings, replication_factor } => {
                let mut topic = update.to_wire(&topic, &merge(&update.config, &settings));
                let mut paths = update.mask;
                if let Some(factor) = replication_factor {
                    topic.replication_factor = i32::try_from(factor).unwrap_or(i32::MAX);
                    paths.push("replication_factor".to_owned());
                }
                let update_mask = Some(prost_types::FieldMask { paths });
                WireChange::UpdateTopic(v1::UpdateTopicRequest {
                    topic: Some(topic),
                    update_mask,
                    validate_only: false,
                })
            }
            Self::DeleteTopic { topic } => WireChange::DeleteTopic(v1::DeleteTopicRequest { topic }),
            Self::Trim { topic, before } => WireChange::TrimTopic(trim_request(&topic, &before)),
            Self::CreateQueue { name, topics, policy, settings, topic, start } => {
                WireChange::CreateQueue(request::CreateQueue {
                    queue: Some(queue_change(name, topics, &policy, Vec::new(), &settings, start)?),
                    topic: topic.map(|(new, settings)| new.to_wire(&merge(&new.config, &settings))),
                })
            }
            Self::UpdateQueue { name, topics, policy, reset, settings, start } => {
                WireChange::UpdateQueue(queue_change(name, topics, &policy, reset, &settings, start)?)
            }
            Self::DeleteQueue { name, force } => WireChange::DeleteQueue(v1::DeleteQueueRequest {
                group_id: name,
                force,
                validate_only: false,
            }),
            Self::DeleteGroup { group, force } => {
                WireChange::DeleteGroup(v1::DeleteGroupRequest { group_id: group, force })
            }
            Self::DeleteOffsets { group, topic, partitions } => {
                WireChange::DeleteOffsets(delete_offsets_request(&group, &topic, &partitions))
            }
            Self::PurgeQueue { name } => WireChange::PurgeQueue(name),
            Self::Seek { group, partitions, to } => {
                WireChange::SeekGroup(seek_request(&group, &partitions, &to, false))
            }
            Self::PutSchedule { spec, kept } => WireChange::PutSchedule(request::PutSchedule {
                schedule: Some(spec.to_wire()),
                kept_fields: kept,
            }),
            Self::DeleteSchedule { name } => WireChange::DeleteSchedule(v1::DeleteScheduleRequest { name }),
            Self::Acls(changes) => WireChange::ChangeAcls(acls::changes_to_wire(&changes)),
            Self::Quota(QuotaChange { entity, limits, kept }) => {
                let kept = QUOTA_FIELDS.into_iter().zip(kept).filter(|(_, is_kept)| *is_kept);
                WireChange::ChangeQuota(request::ChangeQuota {
                    entry: Some(quotas::entry_to_wire(&entity, limits)),
                    kept_fields: kept.map(|(name, _)| name.to_owned()).collect(),
                })
            }
        })
    }
}

fn queue_change(
    group_id: String,
    topics: Vec<String>,
    policy: &QueuePolicy,
    mut policy_fields: Vec<String>,
    settings: &QueueChanges,
    start: QueueStart,
) -> Result<v1::QueueChange> {
    policy.check()?;
    policy_fields.extend(policy.given_fields().map(str::to_owned));
    policy_fields.sort();
    policy_fields.dedup();
    Ok(v1::QueueChange {
        group_id,
        topics,
        policy: Some(policy.to_wire()),
        policy_fields,
        settings: settings.to_wire(),
        start: start_to_wire(start),
    })
}
