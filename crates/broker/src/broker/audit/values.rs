//! The fields with which each kind of resource appears in the audit log.

use super::Fields;
use crate::admin::{CreateTopic, Topic, Trim, UpdateTopic, described};
use crate::archive::restore::RestoreTopic;
use crate::groups::{OffsetCommit, SeekTo};
use crate::membership::{BalancerStatus, Features};
use crate::queue::{Due, LetterSelection, Policy, PolicyField, QueueChange, Setting};
use crate::routes::{PartitionRoute, Routes};
use crate::schedules::ScheduleSpec;
use flotilla_types::format::rfc3339;
use flotilla_types::schema::SubjectSetting;
use flotilla_types::topic::Entry;
use flotilla_types::{NodeId, PartitionId, SubjectName, TimestampMs, TopicName, duration};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

pub(crate) fn topic(topic: &Topic) -> Fields {
    topic_settings(&topic.config.entries(), &topic.labels)
        .with("partition_count", topic.partition_count)
        .with("replication_factor", topic.replication_factor)
}

pub(crate) fn current_topic(routes: &Routes, name: &TopicName) -> Fields {
    routes
        .topics
        .get(name)
        .map(|route| topic(&Topic { config: route.config.clone(), ..described(route) }))
        .unwrap_or_default()
}

pub(crate) fn topic_creation(create: &CreateTopic) -> Fields {
    topic_settings(&create.config.entries(), &create.labels)
        .without("default")
        .with("partition_count", create.partition_count)
}

pub(crate) fn topic_update(update: &UpdateTopic) -> Fields {
    let mut settings = update.selected_settings().entries();
    settings.retain(|(setting, value)| value.is_some() || update.lists(setting.path));
    topic_settings(&settings, &update.labels)
        .with_some("partition_count", update.new_partition_count())
        .with_some("replication_factor", update.new_replication_factor())
}

fn topic_settings(settings: &[Entry], labels: &BTreeMap<String, String>) -> Fields {
    let settings: Fields =
        settings.iter().map(|(setting, value)| (setting.name, or(*value, "default"))).collect();
    settings.and(labels.iter().map(|(name, value)| (format!("labels.{name}"), value)).collect())
}

/// Kafka configs, of which `None` restores the default.
pub(crate) fn configs(values: &BTreeMap<String, Option<String>>) -> Fields {
    values.iter().map(|(name, value)| (name, or(value.as_ref(), "default"))).collect()
}

pub(crate) fn trims(trims: &[Trim]) -> Fields {
    trims.iter().map(|trim| (format!("{}/{}", trim.topic, trim.partition), or(trim.before, "end"))).collect()
}

pub(crate) fn placement(routes: &Routes, name: &TopicName, partition: PartitionId) -> Fields {
    let fields = |placed: &PartitionRoute| {
        replicas(&placed.replicas).with_some("leader", placed.leader.map(|(node, _)| node))
    };
    routes.find(name, partition, None).map(|(_, placed)| fields(placed)).unwrap_or_default()
}

pub(crate) fn replicas(nodes: &[NodeId]) -> Fields {
    Fields::new().with("replicas", list(nodes))
}

pub(crate) fn balancer(enabled: Option<bool>, bytes_per_second: Option<u64>) -> Fields {
    Fields::new().with_some("enabled", enabled).with_some("bytes_per_second", bytes_per_second)
}

pub(crate) fn current_balancer(status: BalancerStatus) -> Fields {
    balancer(Some(status.is_enabled), Some(status.bytes_per_second))
}

pub(crate) fn features(features: &Features) -> Fields {
    Fields::new().with("level", features.level).with("held", features.held)
}

pub(crate) fn restore(request: &RestoreTopic) -> Fields {
    Fields::new()
        .with_some("at", request.at.map(rfc3339))
        .with("with_offsets", request.with_offsets)
        .with("accept_data_loss", request.accept_data_loss)
}

pub(crate) fn partitions(listed: &[PartitionId]) -> Fields {
    Fields::new().with("partitions", or((!listed.is_empty()).then(|| list(listed)), "all"))
}

pub(crate) fn lifetime(lifetime: Option<Duration>) -> Fields {
    Fields::new().with("lifetime", or(lifetime.map(duration::format), "unlimited"))
}

pub(crate) fn pause(until: Option<TimestampMs>) -> Fields {
    Fields::new().with("paused_until", or(until.map(rfc3339), "none"))
}

pub(crate) fn filter(filter: Option<&str>) -> Fields {
    Fields::new().with("filter", or(filter, "none"))
}

pub(crate) fn seek(to: &SeekTo) -> Fields {
    match to {
        SeekTo::Earliest => Fields::new().with("to", "earliest"),
        SeekTo::Latest => Fields::new().with("to", "latest"),
        SeekTo::Time(time) => Fields::new().with("to", rfc3339(*time)),
        SeekTo::ShiftBy(records) => Fields::new().with("shift_by", records),
        SeekTo::LikeGroup(group) => Fields::new().with("like_group", group),
        SeekTo::Offsets(listed) => offsets(listed),
    }
}

pub(crate) fn offsets(offsets: &[OffsetCommit]) -> Fields {
    offsets.iter().map(|of| (format!("{}/{}", of.topic, of.partition), of.offset)).collect()
}

pub(crate) fn queue(policy: &Policy, settings: &[Setting]) -> Fields {
    let Policy {
        lease_ms,
        max_deliveries,
        max_in_flight,
        order_by_key,
        backoff,
        dead_letter_topic,
        copy_value,
    } = policy;
    let time = |ms: u64| duration::format(Duration::from_millis(ms));
    queue_settings(settings)
        .with("lease", time(*lease_ms))
        .with("max_deliveries", max_deliveries)
        .with("max_in_flight", max_in_flight)
        .with("order_by_key", order_by_key)
        .with("backoff_initial", time(backoff.initial_ms))
        .with("backoff_max", time(backoff.max_ms))
        .with("backoff_multiplier", backoff.multiplier)
        .with("backoff_jitter", backoff.jitter)
        .with("dead_letter_topic", or(dead_letter_topic.as_ref(), "default"))
        .with("copy_value", copy_value)
}

/// Only the fields that the change sets.
pub(crate) fn queue_change(change: &QueueChange) -> Fields {
    let name = |field: &PolicyField| match field {
        PolicyField::LeaseDuration => "lease".to_owned(),
        PolicyField::Order => "order_by_key".to_owned(),
        PolicyField::DeadLetterCopyValue => "copy_value".to_owned(),
        field => field.name().replace('.', "_"),
    };
    let named: Fields = change.fields.iter().map(|field| (name(field), "")).collect();
    let attributes = change.sqs_attributes.iter().map(|(name, value)| (name, value)).collect();
    queue_settings(&change.settings).and(queue(&change.policy, &[]).named_in(&named)).and(attributes)
}

pub(crate) fn queue_settings(settings: &[Setting]) -> Fields {
    settings.iter().map(|setting| (setting.name(), or(setting.text(), "default"))).collect()
}

pub(crate) fn due(due: Due) -> Fields {
    match due {
        Due::At(time) => Fields::new().with("due", rfc3339(time)),
        Due::After(delay) => Fields::new().with("delay", duration::format(delay)),
    }
}

/// Omits the filter, which may quote records.
pub(crate) fn letters(selection: &LetterSelection) -> Fields {
    let offsets = (!selection.offsets.is_empty()).then(|| list(&selection.offsets));
    Fields::new().with("filtered", !selection.filter.is_empty()).with_some("offsets", offsets)
}

/// Has only the size of the record.
pub(crate) fn schedule(spec: &ScheduleSpec) -> Fields {
    Fields::new()
        .with("topic", &spec.topic)
        .with("recurrence", &spec.recurrence)
        .with_some("partition", spec.partition)
        .with_some("expire_after", spec.expire_after.map(duration::format))
        .with_some("key_bytes", spec.key.as_ref().map(Vec::len))
        .with_some("value_bytes", spec.value.as_ref().map(Vec::len))
        .with("header_count", spec.headers.len())
}

pub(crate) fn subject(settings: &[SubjectSetting]) -> Fields {
    let field = |setting: &SubjectSetting| match setting {
        SubjectSetting::Compatibility(level) => ("compatibility", or(level.as_ref(), "default")),
        SubjectSetting::Mode(mode) => {
            ("mode", or(mode.map(|mode| format!("{mode:?}").to_lowercase()), "default"))
        }
        SubjectSetting::Owner(owner) => ("owner", owner.clone()),
        SubjectSetting::Description(description) => ("description", description.clone()),
    };
    settings.iter().map(field).collect()
}

/// `None` selects the global settings.
pub(crate) fn current_subject(routes: &Routes, name: Option<&SubjectName>) -> Fields {
    let stored = match name {
        Some(name) => routes.schemas.subjects().get(name).map(|found| found.settings()),
        None => Some(routes.schemas.global_settings()),
    };
    let Some(stored) = stored.cloned() else { return Fields::new() };
    subject(&[
        SubjectSetting::Compatibility(stored.compatibility),
        SubjectSetting::Mode(stored.mode),
        SubjectSetting::Owner(stored.owner),
        SubjectSetting::Description(stored.description),
    ])
}

pub(crate) fn list(items: impl IntoIterator<Item: Display>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

pub(crate) fn or(value: Option<impl Display>, absent: &str) -> String {
    value.map_or_else(|| absent.to_owned(), |value| value.to_string())
}
