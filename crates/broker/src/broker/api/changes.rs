//! The call that makes any administrative change, and reports its effects. `consent` has the rules.

use super::{AnyGroup, DeletedQueue};
use crate::admin::{Error, Topic, Trim, TrimFailed, UpdateTopic};
use crate::broker::Broker;
use crate::consent::{Consent, Report};
use crate::context::Context;
use crate::forward::RequestError;
use crate::groups::{DeleteOffsets, Seek, SeekTo, Seeked};
use crate::queue::{self, CreateQueue, QueueChange, QueueGroup};
use crate::schedules::{ScheduleChange, ScheduleField, ScheduleInfo, ScheduleSpec};
use flotilla_types::access::AclChanges;
use flotilla_types::effect::{Confirm, Effect};
use flotilla_types::error::Describe;
use flotilla_types::quota::QuotaChange;
use flotilla_types::{GroupId, NodeId, TopicId, TopicName};
use std::sync::Arc;

/// A change of one object. A nested `validate_only` makes it a dry run.
#[derive(Clone, Debug)]
pub enum Change {
    UpdateTopic(UpdateTopic),
    DeleteTopic {
        name: TopicName,
        id: Option<TopicId>,
    },
    Trim(Vec<Trim>),
    CreateQueue(CreateQueue),
    UpdateQueue(QueueChange),
    DeleteQueue {
        group: GroupId,
        force: bool,
    },
    DeleteGroup {
        group: GroupId,
        force: bool,
    },
    DeleteOffsets(DeleteOffsets),
    Seek(Seek),
    PurgeQueue(GroupId),
    /// Creates a schedule, or changes all its fields except the `kept` ones.
    PutSchedule {
        spec: ScheduleSpec,
        kept: Vec<ScheduleField>,
    },
    DeleteSchedule(String),
    Acls(AclChanges),
    Quota(QuotaChange),
}

/// What a change has done, or in a dry run would do.
#[derive(Clone, Debug)]
pub struct Changed {
    pub effects: Vec<Effect>,
    pub result: ChangeResult,
}

/// The response of the operation that makes a change.
#[derive(Clone, Debug)]
pub enum ChangeResult {
    None,
    Topic(Topic),
    Trimmed(Vec<TrimFailed>),
    Queue(QueueGroup),
    DeletedQueue(DeletedQueue),
    DeletedOffsets(u32),
    Seeked(Seeked),
    Schedule(ScheduleInfo),
    UnreachedNodes(Vec<NodeId>),
}

#[crate::operations("each change calls the operation that checks it")]
impl Broker {
    /// Makes a change, unless it has an effect that `confirm` does not accept.
    pub async fn change(
        &self,
        context: &Context,
        change: Change,
        confirm: Confirm,
    ) -> Result<Changed, Error> {
        let validate_only = match &change {
            Change::UpdateTopic(UpdateTopic { validate_only: true, .. })
            | Change::Seek(Seek { validate_only: true, .. }) => true,
            _ => confirm == Confirm::DryRun,
        };
        let report = Report::new(if validate_only { Confirm::DryRun } else { confirm });
        let context = &Context { consent: Consent::Reported(Arc::clone(&report)), ..context.clone() };
        let result = match change {
            Change::UpdateTopic(update) => ChangeResult::Topic(
                self.update_topic(context, UpdateTopic { validate_only, ..update }).await?,
            ),
            Change::DeleteTopic { name, id } => self.delete_topic(context, &name, id).await.map(none)?,
            Change::Trim(trims) => ChangeResult::Trimmed(self.trim(context, trims).await?),
            Change::CreateQueue(create) => {
                ChangeResult::Queue(self.create_queue(context, create).await.map_err(failed)?)
            }
            Change::UpdateQueue(change) => {
                ChangeResult::Queue(self.change_queue(context, change).await.map_err(failed)?)
            }
            Change::DeleteQueue { group, force } => ChangeResult::DeletedQueue(
                self.delete_queue(context, &group, force, validate_only).await.map_err(failed)?,
            ),
            Change::DeleteGroup { group, force } => {
                self.delete_group(context, group, force).await.map(none).map_err(failed)?
            }
            Change::DeleteOffsets(delete) => {
                ChangeResult::DeletedOffsets(self.delete_offsets(context, delete).await.map_err(failed)?)
            }
            Change::Seek(seek) => ChangeResult::Seeked(
                self.seek_group(context, Seek { validate_only, ..seek }).await.map_err(failed)?,
            ),
            Change::PurgeQueue(group) => {
                if let AnyGroup::Consumer(_) =
                    self.describe_group(context, group.clone()).await.map_err(failed)?
                {
                    return Err(failed(queue::Error::OtherType(group)));
                }
                let seek = Seek { group, partitions: Vec::new(), to: SeekTo::Latest, validate_only };
                ChangeResult::Seeked(self.seek_group(context, seek).await.map_err(failed)?)
            }
            Change::PutSchedule { spec, kept } => {
                ChangeResult::Schedule(self.put_schedule(context, &spec, &kept, validate_only).await?)
            }
            Change::DeleteSchedule(name) => {
                self.change_schedule(context, &name, ScheduleChange::Delete).await.map(none)?
            }
            Change::Acls(changes) => ChangeResult::UnreachedNodes(self.change_acls(context, changes).await?),
            Change::Quota(change) => self.change_quota(context, change, validate_only).await.map(none)?,
        };
        Ok(Changed { effects: report.take_effects(), result })
    }
}

fn none<T>(_: T) -> ChangeResult {
    ChangeResult::None
}

fn failed(error: impl Describe) -> Error {
    Error::remote(error.describe())
}
