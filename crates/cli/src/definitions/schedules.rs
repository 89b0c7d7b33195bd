//! The section `schedules`.

use super::plan::{Fields, Plan, Step};
use super::reader::{Keys, Object, Result, Section, invalid, refused, text};
use super::state::State;
use super::topics::Topics;
use crate::args::positive_duration;
use crate::exit::is_not_found;
use crate::json::inline;
use bytes::Bytes;
use flotilla_client::admin::Change;
use flotilla_client::partitioner::Partitioner;
use flotilla_client::queue::admin::{Recurrence, ScheduleSpec};
use flotilla_client::{Admin, Header};
use flotilla_export::yaml::document::{Content, Entry, Line, Node};
use flotilla_types::topic::KeyHash;
use flotilla_types::{PartitionId, TopicName, duration};
use serde_json::json;
use std::collections::BTreeMap;

const KEYS: &[&str] =
    &["topic", "cron", "zone", "every", "key", "value", "headers", "partition", "expire_after", "paused"];

const INCOMPLETE: &str = "a schedule has a `topic`, and either `cron` with an optional `zone`, or `every`";

pub(super) struct Schedule {
    at: Line,
    /// An omitted topic or cron expression is empty.
    spec: ScheduleSpec,
    /// If it is omitted, an operator's pause remains.
    paused: Option<bool>,
    given: Keys,
}

impl Schedule {
    pub(super) fn parse(entry: &Entry) -> Result<Self> {
        let (at, object) = (entry.at, Object::new(&entry.value, KEYS)?);
        let mut given = object.given();
        let recurrence = match object.optional("every", positive_duration)? {
            None => Recurrence::Cron {
                expression: object.text("cron")?,
                zone: object.optional("zone", str::parse)?.unwrap_or("UTC".to_owned()),
            },
            Some(_) if given.contains("cron") || given.contains("zone") => {
                return Err(invalid(at, INCOMPLETE));
            }
            Some(interval) => Recurrence::Every(interval),
        };
        // These are always compared: `complete` fills them in, and an interval has no zone.
        let zone = given.contains("every").then_some("zone");
        given.extend(["topic", "cron", "every", "paused"].into_iter().chain(zone).map(str::to_owned));
        let topic = object.optional("topic", TopicName::new)?.map(|topic| topic.to_string());
        let mut spec = ScheduleSpec::new(&entry.key, topic.unwrap_or_default(), recurrence);
        spec.key = object.node("key").map(bytes).transpose()?;
        spec.value = object.node("value").map(bytes).transpose()?;
        spec.partition = object.optional("partition", str::parse)?.map(PartitionId);
        spec.expire_after = object.optional("expire_after", positive_duration)?;
        for node in object.list("headers")? {
            let header = Object::new(node, &["key", "value"])?;
            let value = header.node("value").map(bytes).transpose()?.unwrap_or_default();
            spec.headers.push(Header { key: header.required("key", str::parse)?, value });
        }
        Ok(Self { at, spec, paused: object.optional("paused", str::parse)?, given })
    }

    /// Takes the omitted keys that have no default from the existing schedule.
    fn complete(&self, current: Option<&ScheduleSpec>) -> Option<ScheduleSpec> {
        let mut spec = self.spec.clone();
        if spec.topic.is_empty() {
            spec.topic.clone_from(&current?.topic);
        }
        match (&mut spec.recurrence, current.map(|current| &current.recurrence)) {
            (Recurrence::Cron { expression, .. }, old) if expression.is_empty() => match old? {
                Recurrence::Cron { expression: old, .. } => expression.clone_from(old),
                _ if self.given.contains("zone") => return None,
                every @ Recurrence::Every(_) => spec.recurrence = every.clone(),
            },
            _ => {}
        }
        Some(spec)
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
    let (cron, zone, every) = match &spec.recurrence {
        Recurrence::Cron { expression, zone } => {
            (Some(expression), if zone.is_empty() { "UTC" } else { zone }, None)
        }
        Recurrence::Every(interval) => (None, "UTC", Some(duration::format(*interval))),
    };
    let header = |header: &Header| json!({ "key": header.key, "value": inline(Some(&header.value)) });
    Fields::default()
        .with("topic", &spec.topic)
        .with("cron", cron)
        .with_value("zone", zone.into(), zone == "UTC")
        .with("every", every)
        .with("key", inline(spec.key.as_deref()))
        .with("value", inline(spec.value.as_deref()))
        .with("headers", spec.headers.iter().map(header).collect::<Vec<_>>())
        .with("partition", spec.partition)
        .with("expire_after", spec.expire_after.map(duration::format))
        .with_value("paused", paused.into(), !paused)
}

/// Omits a partition that the key or the name selects, so that the schedule can still follow its key.
pub(super) fn export(state: &State) -> BTreeMap<&String, Fields> {
    let mut exported = BTreeMap::new();
    for (name, schedule) in &state.schedules {
        let mut spec = schedule.spec.clone();
        // A schedule whose topic was deleted cannot be created.
        let Some(found) = state.topics.get(&spec.topic) else { continue };
        let is_crc32 = found.settings.partitioner == Some(KeyHash::Crc32);
        let hash = if is_crc32 { Partitioner::Crc32 } else { Partitioner::Murmur2 };
        let default =
            hash.partition_for(spec.key.as_deref().unwrap_or(name.as_bytes()), found.topic.partition_count);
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
    let mut remaining = BTreeMap::new();
    for declared @ Schedule { at, spec: ScheduleSpec { name, .. }, given, .. } in
        section.iter().flat_map(|section| &section.items)
    {
        let current = state.schedules.get(name);
        let spec =
            declared.complete(current.map(|found| &found.spec)).ok_or_else(|| invalid(*at, INCOMPLETE))?;
        let paused = declared.paused.unwrap_or(current.is_some_and(|found| found.paused));
        let before = current.cloned().map(|mut found| {
            found.spec.partition.take_if(|_| spec.partition.is_none());
            fields(&found.spec, found.paused)
        });
        let changed =
            plan.declare(("schedule", name), before, (fields(&spec, paused), given)).unwrap_or_default();
        remaining.insert(name, spec.topic.clone());
        if changed.iter().any(|key| *key != "paused") {
            put(admin, (state, topics), (*at, spec), &changed, plan).await?;
        }
        if changed.contains(&"paused") {
            plan.steps.push((*at, Step::PauseSchedule(name.clone(), paused)));
        }
    }
    for (name, found) in &state.schedules {
        match section {
            _ if remaining.contains_key(name) => {}
            Some(section) if plan.deletes("schedule", name) => {
                plan.request(admin, section.at, Change::DeleteSchedule { name: name.clone() }).await?;
            }
            _ => remaining.extend([(name, found.spec.topic.clone())]),
        }
    }
    Ok(remaining.into_iter().map(|(name, topic)| (topic, format!("schedule {name}"))).collect())
}

async fn put(
    admin: &Admin,
    (state, topics): (&State, &Topics),
    (at, spec): (Line, ScheduleSpec),
    changed: &[&str],
    plan: &mut Plan,
) -> Result<()> {
    let failed = |why: String| invalid(at, format!("schedule {}: {why}", spec.name));
    let missing = || failed(format!("topic {} does not exist; declare it under `topics`", spec.topic));
    let count = topics.get(&spec.topic).ok_or_else(missing)?.partitions;
    if let Some((partition, count)) =
        spec.partition.zip(count).filter(|(partition, count)| partition.get() >= *count)
    {
        return Err(failed(format!("partition is {partition}, expected 0 to {}", count - 1)));
    }
    let is_kept = |field: &&str| match *field {
        "recurrence" => !changed.contains(&"cron") && !changed.contains(&"every"),
        "partition" => spec.partition.is_none(),
        key => !changed.contains(&key),
    };
    let all = ["topic", "partition", "recurrence", "zone", "key", "value", "headers", "expire_after"];
    let kept: Vec<String> = all.into_iter().filter(is_kept).map(str::to_owned).collect();
    // The plan may add the partition, or the topic. The node validates the rule before it looks for the topic.
    let mut trial = spec.clone();
    trial.partition = None;
    let effects = match plan.dry_run(admin, &Change::PutSchedule { spec: trial, kept: kept.clone() }).await {
        Err(error) if is_not_found(&error) && !state.topics.contains_key(&spec.topic) => Vec::new(),
        result => result.map_err(refused(at))?,
    };
    plan.push(at, Change::PutSchedule { spec, kept }, &effects);
    Ok(())
}
