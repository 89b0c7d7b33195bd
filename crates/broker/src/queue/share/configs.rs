//! Kafka's group configs. The controller stores them as they were set, also before and after the life of their group.
//! While it exists, its definition has the values that are in effect.

mod table;

pub(super) use table::RENEW_ENABLE;

use crate::context::Context;
use crate::core::Core;
use crate::core::control::{ControllerLeader, Version};
use crate::forward::{Component, Retry, Wire, declare_request};
use crate::groups::kafka::{SESSION_TIMEOUT, bounded_interval};
use crate::queue::manager::edit::Edit;
use crate::queue::types::error::Error;
use crate::queue::types::fields::PolicyField;
use crate::queue::{QueueManager, check_group};
use flotilla_machine::controller::{Command, GroupRecord};
use flotilla_machine::queue::{Definition, Refusal, Setting, Settings};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Offset, TimestampMs, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;
use table::{DEAD_LETTER_TOPIC, FIELDS, OFFSET_RESET, OFFSET_RESETS, STORED, Stored};

/// The defaults of [`Timing`], which are Kafka's.
const SESSION_TIMEOUT_MS: u64 = 45_000;
const HEARTBEAT_INTERVAL_MS: u64 = 5_000;
const BY_DURATION: &str = "by_duration:";

type Values = BTreeMap<String, String>;

/// Longer values are invalid for every config.
const VALUE_MAX_BYTES: usize = 256;

/// A config of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// Its name in Kafka.
    pub name: &'static str,
    /// The value in effect.
    pub value: String,
    /// Whether the group has no value of its own.
    pub is_default: bool,
    /// The value without one of its own.
    pub default: String,
    /// Its effect.
    pub help: &'static str,
}

/// The heartbeats of a share group's members.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
}

impl Timing {
    /// The time without a heartbeat after which a member loses the leases of earlier leaders. Kafka ends them with the leadership.
    pub fn silence(self) -> Duration {
        const MIN: Duration = Duration::from_secs(15);
        (3 * self.heartbeat_interval).max(MIN).min(self.session_timeout)
    }

    pub fn of(core: &Core, group: &GroupId) -> Self {
        let read = |name, default| Duration::from_millis(core.group_config(group, name).unwrap_or(default));
        let bounds = &core.config.groups;
        let session_timeout = read(table::SESSION_TIMEOUT, SESSION_TIMEOUT_MS)
            .max(bounds.session_timeout_min)
            .min(bounds.session_timeout_max);
        let interval = read(table::HEARTBEAT_INTERVAL, HEARTBEAT_INTERVAL_MS);
        Self { session_timeout, heartbeat_interval: bounded_interval(interval, session_timeout) }
    }
}

/// A change of some configs of a share group.
#[derive(Clone, Debug)]
pub struct GroupConfigEdit {
    /// The group, which need not exist.
    pub group: GroupId,
    /// `None` restores the default.
    pub values: BTreeMap<String, Option<String>>,
    /// Whether the configs that are not listed are reset.
    pub replaces_all: bool,
    /// Changes nothing.
    pub validate_only: bool,
}

impl GroupConfigEdit {
    /// The dead-letter topic that it selects.
    pub(crate) fn dead_letter_topic(&self) -> Option<&str> {
        self.values.get(DEAD_LETTER_TOPIC)?.as_deref().map(str::trim).filter(|name| !name.is_empty())
    }
}

declare_request! {
    struct SetGroupConfigs { group: GroupId, values: BTreeMap<String, Option<String>> }
    wire: Wire::new("SetGroupConfigs", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, core: &Core| -> Version {
        let SetGroupConfigs { group, values } = request;
        core.client_command(Command::SetGroupConfigs { group, values }).await?;
        Ok(core.done())
    }
}

impl QueueManager {
    pub async fn describe_group_configs(
        &self,
        _context: &Context,
        group: &GroupId,
    ) -> Result<Vec<GroupConfig>, Error> {
        check_group(group)?;
        let (stored, record) = (stored(self, group).await?, self.current_record(group).await?);
        let default = defaults_for(self, &record);
        let definition =
            if record.topics.is_empty() { apply(default.clone(), &stored)? } else { record.definition };
        let fields = FIELDS.iter().map(|field| {
            let (value, default) = ((field.get)(&definition), (field.get)(&default));
            let is_default = !stored.contains_key(field.name) && value == default;
            GroupConfig { name: field.name, value, is_default, default, help: field.help }
        });
        let session_ms = self.config.groups.session_timeout.as_millis().to_string();
        let others = STORED.iter().map(|&Stored { name, help, default, .. }| {
            let default = if name == SESSION_TIMEOUT { session_ms.clone() } else { default.to_owned() };
            let value = stored.get(name).unwrap_or(&default).clone();
            GroupConfig { name, value, is_default: !stored.contains_key(name), default, help }
        });
        Ok(fields.chain(others).collect())
    }

    pub async fn edit_group_configs(&self, context: &Context, edit: &GroupConfigEdit) -> Result<(), Error> {
        let names = FIELDS.iter().map(|field| field.name).chain(STORED.iter().map(|stored| stored.name));
        let mut values: BTreeMap<String, Option<String>> =
            names.filter(|_| edit.replaces_all).map(|name| (name.to_owned(), None)).collect();
        for (name, value) in &edit.values {
            let value = value.as_deref().map(str::trim);
            check(name, value)?;
            if let Some(value) = value.filter(|_| name.starts_with("consumer.")) {
                self.check_consumer_config(name, value)?;
            }
            values.insert(name.clone(), value.map(str::to_owned));
        }
        let group = edit.group.clone();
        check_group(&group)?;
        let record = self.current_record(&group).await?;
        let mut merged = stored(self, &group).await?;
        merged.retain(|name, _| !values.contains_key(name));
        merged.extend(values.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))));
        // The configs must also be valid for the next group of this name.
        apply(defaults(self, []), &merged)?;
        if !record.topics.is_empty() {
            let (old, default) = (&record.definition, defaults_for(self, &record));
            let configured = apply(default, &merged)?;
            let changed = FIELDS.iter().filter_map(|field| {
                Some((
                    field.name.to_owned(),
                    values.get(field.name)?.clone().unwrap_or_else(|| (field.get)(&configured)),
                ))
            });
            let Definition { policy, settings, .. } = apply(old.clone(), &changed.collect())?;
            let changes = [
                Setting::HoldRetention(settings.hold_retention),
                Setting::DeadLetters(settings.dead_letters),
            ];
            let changes = if settings == old.settings { Vec::new() } else { changes.to_vec() };
            let change = Edit {
                fields: Some(PolicyField::differing(&old.policy, &policy)),
                policy: (policy != old.policy).then_some(policy),
                changes,
                ..Edit::default()
            };
            if !edit.validate_only && (change.policy.is_some() || !change.changes.is_empty()) {
                self.change_group(context, &group, &change).await?;
            }
        }
        if !edit.validate_only {
            self.core.call(SetGroupConfigs { group, values }).await?;
        }
        Ok(())
    }

    /// The offset at which a group starts in a partition, for the time of [`start_after`]. A duration applies to the
    /// timestamps of the records, as in ListOffsets. The end of the log is found by their append time.
    pub(in crate::queue) async fn start_offset(
        &self,
        shard: &Shard,
        group: &GroupId,
        time: TimestampMs,
    ) -> Result<Offset, Error> {
        // Records that are appended during the search must not be skipped.
        let (reader, progress) = (&self.log.reader, shard.progress());
        let found = if self
            .group_config(group, OFFSET_RESET)
            .is_some_and(|reset: String| reset.starts_with(BY_DURATION))
        {
            let offsets = progress.log_start..progress.high_watermark;
            reader.first_record_at(shard, offsets, time).await?.map(|record| record.offset)
        } else {
            reader.offset_at(shard.id(), time.saturating_add(1)).await?.map(|(offset, _)| offset)
        };
        Ok(found.unwrap_or(progress.high_watermark))
    }

    fn check_consumer_config(&self, name: &str, value: &str) -> Result<(), Error> {
        let groups = &self.config.groups;
        let (min, max) = (groups.session_timeout_min.as_millis(), groups.session_timeout_max.as_millis());
        if name == SESSION_TIMEOUT && !value.parse().is_ok_and(|ms: u128| (min..=max).contains(&ms)) {
            return Err(Error::invalid(SESSION_TIMEOUT, value, format!("{min} to {max}")));
        }
        Ok(())
    }
}

/// The configs in the controller, including every acknowledged change.
pub(super) async fn stored(core: &Core, group: &GroupId) -> Result<Values, Error> {
    core.freshen().await?;
    Ok(core.read_controller(|state| state.group_configs().get(group).cloned().unwrap_or_default())?)
}

/// The definition with which a Kafka client creates a group of these topics.
pub(super) fn defaults<'a>(
    queues: &QueueManager,
    topics: impl IntoIterator<Item = &'a TopicName>,
) -> Definition {
    let mut definition = Definition::default();
    // As in Kafka.
    definition.policy.backoff.initial_ms = 0;
    definition.settings.close_uses_attempt = Some(true);
    // Compaction removes records whether or not they are settled.
    let is_compacted = topics.into_iter().any(|topic| queues.check_uncompacted(topic).is_err());
    definition.settings.hold_retention = is_compacted.then_some(false);
    definition
}

/// A native group keeps its own defaults when a config is deleted.
fn defaults_for(queues: &QueueManager, record: &GroupRecord) -> Definition {
    if record.topics.is_empty() || record.definition.settings.close_uses_attempt.is_some() {
        defaults(queues, &queues.topics_of(record))
    } else {
        Definition::default()
    }
}

/// Whether a Kafka client has created the group, in any release.
pub(super) const fn is_from_kafka(settings: &Settings) -> bool {
    settings.close_uses_attempt.is_some() || settings.start_after.is_some()
}

pub(super) fn apply(mut definition: Definition, values: &Values) -> Result<Definition, Error> {
    for field in &FIELDS {
        if let Some(value) = values.get(field.name) {
            (field.set)(&mut definition, value)
                .ok_or_else(|| Error::invalid(field.name, value, field.expected))?;
        }
    }
    definition.policy.check().map_err(Refusal::from)?;
    Ok(definition)
}

/// The time until which a group skips the records of a topic that it subscribes to at `now`. Without the config, a native
/// group skips none.
pub(super) fn start_after(
    stored: &Values,
    now: TimestampMs,
    is_native: bool,
) -> Result<Option<TimestampMs>, Error> {
    let age_ms = stored.get(OFFSET_RESET).map_or(Ok((!is_native).then_some(0)), |text| parse_reset(text))?;
    Ok(age_ms.map(|age_ms| now.saturating_sub(age_ms)))
}

/// The age of the oldest record to deliver, in milliseconds. `None` for any age.
fn parse_reset(text: &str) -> Result<Option<i64>, Error> {
    let by_duration = || {
        let span: jiff::Span =
            text.strip_prefix(BY_DURATION).filter(|rest| rest.starts_with('P'))?.parse().ok()?;
        i64::try_from(span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok()?.as_millis()).ok()
    };
    match text {
        "earliest" => Ok(None),
        "latest" => Ok(Some(0)),
        _ => by_duration().map(Some).ok_or_else(|| Error::invalid(OFFSET_RESET, text, OFFSET_RESETS)),
    }
}

/// The values of the policy's fields are checked when they are applied.
fn check(name: &str, value: Option<&str>) -> Result<(), Error> {
    if let Some(value) = value.filter(|value| value.len() > VALUE_MAX_BYTES) {
        return Err(Error::invalid("config value", value, format!("at most {VALUE_MAX_BYTES} bytes")));
    }
    match STORED.iter().find(|stored| stored.name == name) {
        Some(&Stored { name, expected, is_valid, .. }) => match value {
            Some(value) if !is_valid(value) => Err(Error::invalid(name, value, expected)),
            _ => Ok(()),
        },
        None if FIELDS.iter().any(|field| field.name == name) => Ok(()),
        None => Err(Error::invalid(
            "config name",
            name,
            "a group config; describe the group's configs to list them",
        )),
    }
}
