//! Kafka's group configs. The controller stores them until their group exists. From then on, the group's policy is the only
//! copy of those that it has a field for.

use crate::context::Context;
use crate::core::Core;
use crate::core::control::{ControllerLeader, Version};
use crate::forward::{Component, Handler, RequestError, Retry, Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::error::Error;
use crate::queue::groups::UpdateQueue;
use flotilla_machine::controller::Command;
use flotilla_machine::queue::{Backoff, Policy, Refusal};
use flotilla_types::{FeatureLevel, GroupId, TimestampMs, TopicName};
use std::collections::BTreeMap;

const OFFSET_RESET: &str = "share.auto.offset.reset";
const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

type Values = BTreeMap<String, String>;

/// A config that is a field of the policy.
struct Field {
    name: &'static str,
    expected: &'static str,
    get: fn(&Policy) -> String,
    set: fn(&mut Policy, &str) -> Option<()>,
}

/// In the order in which they are applied.
const FIELDS: [Field; 8] = [
    Field {
        name: "share.record.lock.duration.ms",
        expected: "a number of milliseconds",
        get: |policy| policy.lease_ms.to_string(),
        set: |policy, text| text.parse().ok().map(|value| policy.lease_ms = value),
    },
    Field {
        name: "share.delivery.count.limit",
        expected: "a number of attempts",
        get: |policy| policy.max_deliveries.to_string(),
        set: |policy, text| text.parse().ok().map(|value| policy.max_deliveries = value),
    },
    Field {
        name: "share.partition.max.record.locks",
        expected: "a number of records",
        get: |policy| policy.max_in_flight.to_string(),
        set: |policy, text| text.parse().ok().map(|value| policy.max_in_flight = value),
    },
    Field {
        name: DEAD_LETTER_TOPIC,
        expected: "a topic name",
        get: |policy| policy.dead_letter_topic.as_ref().map(ToString::to_string).unwrap_or_default(),
        set: |policy, text| {
            policy.dead_letter_topic = if text.is_empty() { None } else { Some(TopicName::new(text).ok()?) };
            Some(())
        },
    },
    Field {
        name: "errors.deadletterqueue.copy.record.enable",
        expected: "true or false",
        get: |policy| policy.copy_value.to_string(),
        set: |policy, text| text.to_ascii_lowercase().parse().ok().map(|value| policy.copy_value = value),
    },
    Field {
        name: "share.release.backoff.ms",
        expected: "a number of milliseconds",
        get: |policy| policy.backoff.initial_ms.to_string(),
        set: |policy, text| text.parse().ok().map(|value| policy.backoff.initial_ms = value),
    },
    Field {
        name: "share.release.backoff.max.ms",
        expected: "a number of milliseconds",
        get: |policy| policy.backoff.max_ms.to_string(),
        set: |policy, text| text.parse().ok().map(|value| policy.backoff.max_ms = value),
    },
    Field {
        name: "share.release.backoff.mode",
        expected: "off, fixed or exponential",
        get: backoff_mode,
        set: set_backoff_mode,
    },
];

/// The configs that are only stored: name, default, the accepted values, and their check. Only the first has an effect.
type Stored = (&'static str, &'static str, &'static str, fn(&str) -> bool);
const STORED: [Stored; 7] = [
    (OFFSET_RESET, "latest", "latest, earliest or by_duration:PnDTnHnMnS", |text| parse_reset(text).is_ok()),
    ("share.isolation.level", "read_committed", "read_committed", |text| text == "read_committed"),
    ("share.session.timeout.ms", "45000", "a number of milliseconds", |text| text.parse::<u32>().is_ok()),
    ("share.heartbeat.interval.ms", "5000", "a number of milliseconds", |text| text.parse::<u32>().is_ok()),
    ("share.assignment.interval.ms", "0", "a number of milliseconds", |text| text.parse::<i32>().is_ok()),
    ("share.assignor.offload.enable", "false", "true or false", |text| text.parse::<bool>().is_ok()),
    ("share.renew.acknowledge.enable", "true", "true or false", |text| text.parse::<bool>().is_ok()),
];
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
        core.command(Command::SetGroupConfigs { group, values }).await?;
        Ok(core.done())
    }
}

/// The requests between nodes that go to the controller's leader.
pub(crate) const HANDLERS: &[Handler<Core>] = &[Handler::of::<SetGroupConfigs>()];

impl QueueManager {
    pub async fn describe_group_configs(
        &self,
        context: &Context,
        group: &GroupId,
    ) -> Result<Vec<GroupConfig>, Error> {
        let stored = stored(self, group).await?;
        let policy = match self.get_queue_group(context, group).await? {
            Some(found) => found.policy,
            None => apply(Policy::default(), &stored)?,
        };
        let fields = FIELDS.iter().map(|field| {
            let value = (field.get)(&policy);
            GroupConfig { name: field.name, is_default: value == (field.get)(&Policy::default()), value }
        });
        let others = STORED.iter().map(|&(name, default, ..)| GroupConfig {
            name,
            value: stored.get(name).map_or(default, String::as_str).to_owned(),
            is_default: !stored.contains_key(name),
        });
        Ok(fields.chain(others).collect())
    }

    pub async fn edit_group_configs(&self, context: &Context, edit: &GroupConfigEdit) -> Result<(), Error> {
        self.require_level(FeatureLevel::V0_2).map_err(Error::remote)?;
        let names = FIELDS.iter().map(|field| field.name).chain(STORED.iter().map(|stored| stored.0));
        let mut values: BTreeMap<String, Option<String>> =
            names.filter(|_| edit.replaces_all).map(|name| (name.to_owned(), None)).collect();
        for (name, value) in &edit.values {
            let value = value.as_deref().map(str::trim);
            check(name, value)?;
            values.insert(name.clone(), value.map(str::to_owned));
        }
        let group = edit.group.clone();
        if let Some(found) = self.get_queue_group(context, &group).await? {
            let changed = FIELDS.iter().filter_map(|field| {
                let value = values.insert(field.name.to_owned(), None)?;
                Some((field.name.to_owned(), value.unwrap_or_else(|| (field.get)(&Policy::default()))))
            });
            let policy = apply(found.policy.clone(), &changed.collect())?;
            if policy != found.policy && !edit.validate_only {
                let update =
                    UpdateQueue { group: group.clone(), topics: Vec::new(), policy, changes: Vec::new() };
                self.update_queue_group(context, update).await?;
            }
        } else {
            let mut merged = stored(self, &group).await?;
            merged.retain(|name, _| !values.contains_key(name));
            merged.extend(values.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))));
            apply(Policy::default(), &merged)?;
        }
        if !edit.validate_only {
            self.core.call(SetGroupConfigs { group, values }).await?;
        }
        Ok(())
    }
}

/// The configs in the controller, including every acknowledged change.
pub(super) async fn stored(core: &Core, group: &GroupId) -> Result<Values, Error> {
    core.freshen().await?;
    Ok(core.read_controller(|state| state.group_configs().get(group).cloned().unwrap_or_default())?)
}

/// Removes the configs that a new group's policy has taken over.
pub(super) async fn remove_policy(
    queues: &QueueManager,
    group: &GroupId,
    stored: &Values,
) -> Result<(), Error> {
    let names = FIELDS.iter().map(|field| field.name).filter(|name| stored.contains_key(*name));
    let values: BTreeMap<_, _> = names.map(|name| (name.to_owned(), None)).collect();
    if !values.is_empty() {
        queues.core.call(SetGroupConfigs { group: group.clone(), values }).await?;
    }
    Ok(())
}

pub(super) fn apply(mut policy: Policy, values: &Values) -> Result<Policy, Error> {
    for field in &FIELDS {
        if let Some(value) = values.get(field.name) {
            (field.set)(&mut policy, value)
                .ok_or_else(|| Error::invalid(field.name, value, field.expected))?;
        }
    }
    policy.check().map_err(Refusal::from)?;
    Ok(policy)
}

/// The time until which a group that is created at `now` skips records.
pub(super) fn start_after(stored: &Values, now: TimestampMs) -> Result<Option<TimestampMs>, Error> {
    let age_ms = stored.get(OFFSET_RESET).map_or(Ok(Some(0)), |text| parse_reset(text))?;
    Ok(age_ms.map(|age_ms| now.saturating_sub(age_ms)))
}

/// The age of the oldest record to deliver, in milliseconds. `None` for any age.
fn parse_reset(text: &str) -> Result<Option<i64>, Error> {
    let by_duration = || {
        let span: jiff::Span =
            text.strip_prefix("by_duration:").filter(|rest| rest.starts_with('P'))?.parse().ok()?;
        i64::try_from(span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok()?.as_millis()).ok()
    };
    match text {
        "earliest" => Ok(None),
        "latest" => Ok(Some(0)),
        _ => by_duration().map(Some).ok_or_else(|| Error::invalid(OFFSET_RESET, text, STORED[0].2)),
    }
}

/// The values of the policy's fields are checked when they are applied.
fn check(name: &str, value: Option<&str>) -> Result<(), Error> {
    if let Some(value) = value.filter(|value| value.len() > VALUE_MAX_BYTES) {
        return Err(Error::invalid("config value", value, format!("at most {VALUE_MAX_BYTES} bytes")));
    }
    match STORED.iter().find(|stored| stored.0 == name) {
        Some(&(name, _, expected, is_valid)) => match value {
            Some(value) if !is_valid(value) => Err(Error::invalid(name, value, expected)),
            _ => Ok(()),
        },
        None if FIELDS.iter().any(|field| field.name == name) => Ok(()),
        None => Err(Error::invalid(
            "config name",
            name,
            "a config of share groups; describe the group's configs to list them",
        )),
    }
}

fn backoff_mode(policy: &Policy) -> String {
    let mode = match policy.backoff {
        Backoff { initial_ms: 0, .. } => "off",
        Backoff { multiplier, .. } if multiplier <= 1.0 => "fixed",
        _ => "exponential",
    };
    mode.to_owned()
}

fn set_backoff_mode(policy: &mut Policy, mode: &str) -> Option<()> {
    let (backoff, default) = (&mut policy.backoff, Backoff::default());
    let initial_ms =
        if backoff.initial_ms == 0 { default.initial_ms.min(backoff.max_ms) } else { backoff.initial_ms };
    (backoff.initial_ms, backoff.multiplier) = match mode {
        "off" => (0, backoff.multiplier),
        "fixed" => (initial_ms, 1.0),
        "exponential" if backoff.multiplier > 1.0 => (initial_ms, backoff.multiplier),
        "exponential" => (initial_ms, default.multiplier),
        _ => return None,
    };
    Some(())
}
