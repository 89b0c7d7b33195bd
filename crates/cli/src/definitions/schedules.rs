//! The section `schedules`.

use super::plan::{Fields, Plan, Step};
use super::reader::{Object, Result, Section, invalid, refused, text};
use super::state::State;
use super::topics::Topics;
use crate::args::positive_duration;
use crate::exit::is_not_found;
use crate::json::inline;
use bytes::Bytes;
use flotilla_client::partitioner::partition_for;
use flotilla_client::queue::admin::{Recurrence, ScheduleSpec};
use flotilla_client::{Admin, Header};
use flotilla_export::yaml::document::{Content, Entry, Node, NodeId};
use flotilla_types::{PartitionId, TopicName, duration};
use serde_json::json;
use std::collections::BTreeMap;

const KEYS: &[&str] =
    &["topic", "cron", "zone", "every", "key", "value", "headers", "partition", "expire_after", "paused"];

pub(super) struct Schedule {
    at: NodeId,
    spec: ScheduleSpec,
    /// If it is omitted, an operator's pause remains.
    paused: Option<bool>,
}

impl Schedule {
    pub(super) fn parse(entry: &Entry) -> Result<Self> {
        let (at, object) = (entry.id, Object::new(&entry.value, KEYS)?);
        let rule = (object.optional("cron", str::parse)?, object.optional("zone", str::parse)?);
        let recurrence = match (rule, object.optional("every", positive_duration)?) {
            ((Some(expression), zone), None) => {
                Recurrence::Cron { expression, zone: zone.unwrap_or("UTC".to_owned()) }
            }
            ((None, None), Some(interval)) => Recurrence::Every(interval),
            _ => return Err(invalid(at, "a schedule has either `cron` with an optional `zone`, or `every`")),
        };
        let mut spec =
            ScheduleSpec::new(&entry.key, object.required("topic", TopicName::new)?.as_str(), recurrence);
        spec.key = object.node("key").map(bytes).transpose()?;
        spec.value = object.node("value").map(bytes).transpose()?;
        spec.partition = object.optional("partition", str::parse)?.map(PartitionId);
        spec.expire_after = object.optional("expire_after", positive_duration)?;
        for node in object.list("headers")? {
            let header = Object::new(node, &["key", "value"])?;
            let value = header.node("value").map(bytes).transpose()?.unwrap_or_default();
            spec.headers.push(Header { key: header.required("key", str::parse)?, value });
        }
        Ok(Self { at, spec, paused: object.optional("paused", str::parse)? })
    }
}

/// Text, or `{base64: …}`.
fn bytes(node: &Node) -> Result<Bytes> {
    match &node.content {
        Content::Map(entries) if matches!(&entries[..], [only] if only.key == "base64") => {
            let decode = |text: &str| flotilla_export::from_base64(text).ok_or("expected base64");
            Ok(Object::new(node, &["base64"])?.required("base64", decode)?.into())
        }
        _ => Ok(text(node)?.to_owned().into()),
    }
}

fn fields(spec: &ScheduleSpec, paused: bool) -> Fields {
    let fields = Fields::default().with("topic", &spec.topic);
    let fields = match &spec.recurrence {
        Recurrence::Every(interval) => fields.with("every", duration::format(*interval)),
        Recurrence::Cron { expression, zone } => fields
            .with("cron", expression)
            .with("zone", Some(zone).filter(|zone| !["", "UTC"].contains(&zone.as_str()))),
    };
    let header = |header: &Header| json!({ "key": header.key, "value": inline(Some(&header.value)) });
    fields
        .with("key", inline(spec.key.as_deref()))
        .with("value", inline(spec.value.as_deref()))
        .with("headers", spec.headers.iter().map(header).collect::<Vec<_>>())
        .with("partition", spec.partition)
        .with("expire_after", spec.expire_after.map(duration::format))
        .with("paused", paused.then_some(true))
}

/// Omits a partition that the key or the name selects, so that the schedule can still follow its key.
pub(super) fn export(state: &State) -> BTreeMap<&String, Fields> {
    let mut exported = BTreeMap::new();
    for (name, schedule) in &state.schedules {
        let mut spec = schedule.spec.clone();
        // A schedule whose topic was deleted cannot be created.
        let Some(found) = state.topics.get(&spec.topic) else { continue };
        let default =
            partition_for(spec.key.as_deref().unwrap_or(name.as_bytes()), found.topic.partition_count);
        spec.partition.take_if(|partition| *partition == default);
        exported.insert(name, fields(&spec, schedule.paused));
    }
    exported
}

/// Returns the topic of each schedule that exists after the plan, with the description of that schedule.
pub(super) async fn plan(
    admin: &Admin,
    (state, topics): (&State, &Topics),
    section: Option<&Section<Schedule>>,
    plan: &mut Plan,
) -> Result<Vec<(String, String)>> {
    let mut remaining: BTreeMap<_, _> =
        state.schedules.iter().map(|(name, found)| (name, &found.spec)).collect();
    if let Some(section) = section {
        for Schedule { at, spec, paused } in &section.items {
            let (name, current) = (&spec.name, state.schedules.get(&spec.name));
            let was_paused = current.is_some_and(|current| current.paused);
            let paused = paused.unwrap_or(was_paused);
            let mut before = current.map(|current| current.spec.clone());
            if let Some(before) = &mut before {
                before.partition.take_if(|_| spec.partition.is_none());
            }
            if before.as_ref().map(|before| fields(before, paused)) != Some(fields(spec, paused)) {
                validate(admin, (state, topics), *at, spec).await?;
                plan.steps.push((*at, Step::PutSchedule(spec.clone())));
            }
            if paused != was_paused {
                plan.steps.push((*at, Step::PauseSchedule(name.clone(), paused)));
            }
            plan.differs(
                "schedule",
                name,
                before.map(|before| fields(&before, was_paused)),
                fields(spec, paused),
            );
            remaining.insert(name, spec);
        }
        for name in state.schedules.keys() {
            if section.items.iter().all(|declared| declared.spec.name != *name)
                && plan.deletes("schedule", name)
            {
                plan.steps.push((section.at, Step::DeleteSchedule(name.clone())));
                remaining.remove(name);
            }
        }
    }
    Ok(remaining.into_iter().map(|(name, spec)| (spec.topic.clone(), format!("schedule {name}"))).collect())
}

async fn validate(
    admin: &Admin,
    (state, topics): (&State, &Topics),
    at: NodeId,
    spec: &ScheduleSpec,
) -> Result<()> {
    let ScheduleSpec { name, topic, .. } = spec;
    let Some(count) = topics.get(topic).and_then(|topic| topic.partitions) else {
        return Err(invalid(
            at,
            format!("schedule {name}: topic {topic} does not exist; declare it under `topics`"),
        ));
    };
    if let Some(partition) = spec.partition.filter(|partition| partition.get() >= count) {
        return Err(invalid(
            at,
            format!("schedule {name}: partition is {partition}, expected 0 to {}", count - 1),
        ));
    }
    // The plan may add the partition, or the topic. The cluster validates the rule before it looks for the topic.
    let mut trial = spec.clone();
    trial.partition = None;
    match admin.replace_schedule(&trial, true).await {
        Err(error) if is_not_found(&error) && !state.topics.contains_key(topic) => Ok(()),
        result => result.map(drop).map_err(refused(at)),
    }
}
