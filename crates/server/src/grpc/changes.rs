//! `flotilla.v1.Changes`: administrative changes with their effects.

use crate::grpc::call::Changes;
use crate::grpc::groups::wire::{self as groups, group_id};
use crate::grpc::queue::{self, overview, schedules};
use crate::grpc::{Api, access, admin, count, size};
use flotilla_broker::queue::{CreateQueue, PolicyField, QueueChange};
use flotilla_broker::schedules::ScheduleField;
use flotilla_broker::{Change, ChangeResult};
use flotilla_proto::convert::changes::{
    QUOTA_FIELDS, confirm_from_wire, count_to_wire, effect_to_wire, fields_from_wire, start_from_wire,
};
use flotilla_proto::convert::{self, Invalid};
use flotilla_proto::v1;
use flotilla_proto::v1::change_request::{self as request, Change as WireChange};
use flotilla_proto::v1::change_response::Result as WireResult;
use flotilla_proto::v1::changes_server::Changes as Service;
use flotilla_types::effect::Confirm;
use flotilla_types::quota::QuotaChange;
use tonic::{Request, Response, Status};

#[flotilla_macros::service]
impl Service for Api {
    async fn change(
        &self,
        request: Request<v1::ChangeRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        let (context, (change, confirm)) = self.calls.accept("Change", request, request_from_wire)?;
        let changes = if confirm == Confirm::DryRun { Changes::Nothing } else { Changes::State };
        let update = if let Change::UpdateTopic(update) = &change { Some(update.clone()) } else { None };
        let work = async {
            let changed = self.broker.change(&context, change, confirm).await?;
            let mut existing_records = None;
            let result = match changed.result {
                ChangeResult::None => None,
                ChangeResult::Topic(topic) => {
                    let messages = self.broker.topic_warnings(&context, &topic, update.as_ref()).await;
                    Some(WireResult::Topic(v1::Topic {
                        warnings: Some(v1::Warnings { messages }),
                        ..admin::topic_to_wire(topic)
                    }))
                }
                ChangeResult::Trimmed(failed) => Some(WireResult::Trimmed(admin::trimmed_to_wire(failed))),
                ChangeResult::Queue(group) => {
                    existing_records = group.existing_records.map(count_to_wire);
                    Some(WireResult::Queue(queue::groups::group_to_wire(group)))
                }
                ChangeResult::DeletedQueue(queue) => {
                    Some(WireResult::DeletedQueue(overview::deleted_to_wire(queue)))
                }
                ChangeResult::DeletedOffsets(count) => {
                    Some(WireResult::DeletedOffsets(v1::DeleteOffsetsResponse { deleted: count as i32 }))
                }
                ChangeResult::Seeked(seeked) => Some(WireResult::Seeked(groups::seeked_to_wire(seeked))),
                ChangeResult::Schedule(schedule) => Some(WireResult::Schedule(schedules::to_wire(schedule))),
                ChangeResult::UnreachedNodes(nodes) => {
                    let unreached_node_ids = access::nodes_to_wire(&nodes);
                    Some(WireResult::ChangedAcls(v1::ChangeAclsResponse { unreached_node_ids }))
                }
            };
            let effects = changed.effects.into_iter().map(effect_to_wire).collect();
            Ok::<_, flotilla_broker::admin::Error>(v1::ChangeResponse { effects, existing_records, result })
        };
        self.calls.unary("Change", &context, changes, work).await.map(size::fit_response)
    }
}

fn request_from_wire(wire: v1::ChangeRequest) -> Result<(Change, Confirm), Invalid> {
    let change = wire.change.ok_or_else(|| Invalid::missing("change"))?;
    let confirm = match change {
        WireChange::UpdateTopic(v1::UpdateTopicRequest { validate_only: true, .. })
        | WireChange::DeleteQueue(v1::DeleteQueueRequest { validate_only: true, .. })
        | WireChange::SeekGroup(v1::SeekGroupRequest { validate_only: true, .. }) => Confirm::DryRun,
        _ => confirm_from_wire(wire.confirm),
    };
    Ok((change_from_wire(change)?, confirm))
}

fn change_from_wire(wire: WireChange) -> Result<Change, Invalid> {
    Ok(match wire {
        WireChange::UpdateTopic(wire) => Change::UpdateTopic(admin::update_from_wire(wire)?),
        WireChange::DeleteTopic(wire) => {
            Change::DeleteTopic { name: convert::topic_name(&wire.topic)?, id: None }
        }
        WireChange::TrimTopic(wire) => Change::Trim(admin::trims_from_wire(wire)?),
        WireChange::CreateQueue(wire) => Change::CreateQueue(creation(wire)?),
        WireChange::UpdateQueue(wire) => Change::UpdateQueue(queue_change(wire)?),
        WireChange::DeleteQueue(wire) => {
            Change::DeleteQueue { group: group_id(&wire.group_id)?, force: wire.force }
        }
        WireChange::DeleteGroup(wire) => {
            Change::DeleteGroup { group: group_id(&wire.group_id)?, force: wire.force }
        }
        WireChange::DeleteOffsets(wire) => Change::DeleteOffsets(groups::delete_offsets(&wire)?),
        WireChange::SeekGroup(wire) => Change::Seek(groups::seek(wire)?),
        WireChange::PurgeQueue(group) => Change::PurgeQueue(group_id(&group)?),
        WireChange::PutSchedule(wire) => {
            let fields = ScheduleField::ALL.map(|field| (field, field.name()));
            let kept = fields_from_wire("kept_fields", &wire.kept_fields, &fields)?;
            Change::PutSchedule { spec: schedules::spec(wire.schedule)?, kept }
        }
        WireChange::DeleteSchedule(wire) => Change::DeleteSchedule(wire.name),
        WireChange::ChangeAcls(wire) => Change::Acls(access::acls::changes(wire)?),
        WireChange::ChangeQuota(wire) => {
            let (entity, limits) = access::quota_entry(wire.entry.ok_or_else(|| Invalid::missing("entry"))?)?;
            let kept =
                fields_from_wire("kept_fields", &wire.kept_fields, &QUOTA_FIELDS.map(|name| (name, name)))?;
            Change::Quota(QuotaChange { entity, limits, kept: QUOTA_FIELDS.map(|name| kept.contains(&name)) })
        }
    })
}

fn creation(wire: request::CreateQueue) -> Result<CreateQueue, Invalid> {
    let topic = wire.topic.unwrap_or_default();
    Ok(CreateQueue {
        queue: queue_change(wire.queue.ok_or_else(|| Invalid::missing("queue"))?)?,
        partition_count: count("topic.partition_count", topic.partition_count)?,
        replication_factor: count("topic.replication_factor", topic.replication_factor)?,
        config: convert::admin::config_from_wire(&topic.config.unwrap_or_default())?,
        labels: topic.labels.into_iter().collect(),
    })
}

fn queue_change(wire: v1::QueueChange) -> Result<QueueChange, Invalid> {
    let mut settings: Vec<_> = wire.settings.iter().collect();
    settings.sort();
    let settings = settings.into_iter().map(|(name, text)| {
        queue::groups::named_setting("settings", name, Some(text.as_str()).filter(|text| !text.is_empty()))
    });
    let fields = PolicyField::ALL.map(|field| (field, field.name()));
    Ok(QueueChange {
        topics: wire.topics.iter().map(|topic| convert::topic_name(topic)).collect::<Result<_, _>>()?,
        policy: queue::wire::policy_from_wire(wire.policy.unwrap_or_default())?,
        fields: fields_from_wire("policy_fields", &wire.policy_fields, &fields)?,
        settings: settings.collect::<Result<_, _>>()?,
        start: start_from_wire(wire.start)?,
        ..QueueChange::new(group_id(&wire.group_id)?)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nested_dry_run_takes_precedence_over_a_confirmation() {
        let delete = v1::DeleteQueueRequest { group_id: "q".to_owned(), force: true, validate_only: true };
        let (change, confirm) =
            (Some(WireChange::DeleteQueue(delete)), Some(request::Confirm::ConfirmAll(true)));
        assert_eq!(request_from_wire(v1::ChangeRequest { change, confirm }).unwrap().1, Confirm::DryRun);
    }

    #[test]
    fn an_unknown_field_is_refused() {
        let queue = || v1::QueueChange { group_id: "q".to_owned(), ..Default::default() };
        let names = || vec!["other".to_owned()];
        let entry = Some(v1::QuotaEntry { principal: "p".to_owned(), ..Default::default() });
        let settings = [("other".to_owned(), String::new())].into();
        for (change, field) in [
            (WireChange::UpdateQueue(v1::QueueChange { policy_fields: names(), ..queue() }), "policy_fields"),
            (WireChange::UpdateQueue(v1::QueueChange { settings, ..queue() }), "settings"),
            (
                WireChange::PutSchedule(request::PutSchedule { schedule: None, kept_fields: names() }),
                "kept_fields",
            ),
            (WireChange::ChangeQuota(request::ChangeQuota { entry, kept_fields: names() }), "kept_fields"),
        ] {
            assert_eq!(change_from_wire(change).unwrap_err().field, field);
        }
    }
}
