//! The section `queues`.

use super::plan::{Fields, Plan};
use super::reader::{Object, Principals, Result, Section, invalid, parsed, refused, text};
use super::state::{State, is_denied};
use super::topics::{Topic, Topics};
use crate::queue::fields::{Field, count};
use crate::queue::settings::canonical_text;
use flotilla_client::admin::{Change, Count};
use flotilla_client::queue::admin::{QueueChanges, QueueGroup, QueuePolicy, QueueSettings};
use flotilla_client::{Admin, Filter, NewTopic};
use flotilla_export::yaml::document::{Content, Entry, Line, Node};
use flotilla_types::api::QueueStart;
use flotilla_types::queue_settings::Setting;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{TimestampMs, TopicName, dead_letter, limits, name};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// The name of `max_attempts` in the API.
const MAX_DELIVERIES: &str = "max_deliveries";
const DEAD_LETTER_TOPIC: &str = "dead_letter_topic";
const FILTER: &str = "filter";
/// The keys besides the policy fields and the settings.
const OTHER_KEYS: [&str; 7] =
    ["topics", "partitions", "route", "start", "workers", "senders", MAX_DELIVERIES];
/// Operators set these during a rollout or an incident, so even `--prune` keeps them unless the file names them.
const OPERATIONAL_KEYS: [&str; 2] = ["canary", "max_rate"];

#[derive(Clone, Default)]
pub(super) struct Queue {
    pub at: Line,
    pub name: String,
    /// Empty if the key is omitted. The default is the topic of the queue's name.
    pub topics: BTreeSet<String>,
    /// Of the topic of the queue's name.
    partitions: Option<u32>,
    /// With its text. `None` for the default. The cluster does not store it, because it applies only to new topics.
    start: Option<(QueueStart, String)>,
    pub workers: Option<Principals>,
    pub senders: Option<Principals>,
    /// The canonical text of each policy field and setting that is given.
    values: BTreeMap<&'static str, String>,
}

/// The policy fields and the settings, each with its default.
fn keys() -> impl Iterator<Item = (&'static str, &'static str)> {
    Field::all().map(Field::name_and_default).chain(Setting::all().map(|info| (info.name, info.default)))
}

fn field(key: &str) -> Option<Field> {
    Field::all().find(|field| field.name_and_default().0 == key)
}

impl Queue {
    pub(super) fn parse(entry: &Entry, now: TimestampMs) -> Result<Self> {
        let mut queue = Self { at: entry.at, name: entry.key.clone(), ..Self::default() };
        let failed = |why: &str| invalid(entry.at, format!("queue {:?}: {why}", entry.key));
        name::check_id(&queue.name).map_err(|why| failed(&why.to_string()))?;
        let known: Vec<_> = OTHER_KEYS.into_iter().chain(keys().map(|(key, _)| key)).collect();
        let object = Object::new(&entry.value, &known)?;
        for topic in object.list("topics")? {
            queue.topics.insert(parsed("topic", topic, TopicName::new)?.to_string());
        }
        if queue.topics.is_empty() && object.node("topics").is_some() {
            return Err(failed("the list of topics is empty; omit the key for a topic of that name"));
        }
        queue.partitions = object.optional("partitions", |text| count(text, limits::TOPIC_MAX_PARTITIONS))?;
        if queue.partitions.is_some() && !queue.topics.is_empty() {
            return Err(failed("`partitions` cannot be used with `topics`; set it in the section `topics`"));
        }
        let start = |text: &str| QueueStart::parse(text, now).map(|start| (start, text.to_owned()));
        queue.start = object.optional("start", start)?.filter(|(start, _)| *start != QueueStart::Oldest);
        (queue.workers, queue.senders) = (object.principals("workers")?, object.principals("senders")?);
        let has_alias = object.node(MAX_DELIVERIES).is_some();
        if has_alias && object.node("max_attempts").is_some() {
            return Err(failed("set only one of max_attempts and max_deliveries"));
        }
        for (key, default) in keys() {
            let mut policy = QueuePolicy::default();
            let parse = |text: &str| match field(key) {
                _ if text == default => Ok(Some(text.to_owned())),
                Some(field) => field.set(&mut policy, text).map(|()| field.text(&policy)),
                None => canonical_text(&Setting::parse(key, Some(text)).map_err(|why| why.to_string())?),
            };
            let written = if has_alias && key == "max_attempts" { MAX_DELIVERIES } else { key };
            queue.values.extend(object.optional(written, parse)?.flatten().map(|text| (key, text)));
        }
        if let Some(node) = object.node("route") {
            let filter = routed(node, queue.get(FILTER))?;
            queue.values.insert(FILTER, filter.as_str().to_owned());
        }
        Ok(queue)
    }

    fn of((group, settings): &(QueueGroup, QueueSettings)) -> Self {
        let text = |key| field(key).map_or_else(|| settings.get(key), |field| field.text(&group.policy));
        Self {
            name: group.group_id.clone(),
            topics: group.topics.iter().cloned().collect(),
            values: keys().filter_map(|(key, _)| Some((key, text(key)?))).collect(),
            ..Self::default()
        }
    }

    /// `None` for the default.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str).filter(|text| !keys().any(|known| known == (key, text)))
    }

    fn fields(&self) -> Fields {
        let topics =
            Fields::default().with_value("topics", json!(self.topics), self.topics.iter().eq([&self.name]));
        let start = self.start.as_ref().map(|(_, text)| text);
        keys().fold(topics.with("start", start), |fields, (key, default)| {
            let text = self.get(key).or((!default.is_empty()).then_some(default));
            fields.with_setting(key, text, self.get(key).is_none())
        })
    }

    pub(super) fn dead_letter_topic(&self) -> Option<&str> {
        self.get(DEAD_LETTER_TOPIC)
    }

    /// The topics that the file gives the queue. If it lists none, a queue that reads only other topics keeps them.
    pub(super) fn declared_topics(&self, state: &State, prunes: bool) -> BTreeSet<String> {
        match state.queues.get(&self.name) {
            _ if !self.topics.is_empty() => self.topics.clone(),
            Some((group, _)) if !prunes && !group.topics.contains(&self.name) => {
                group.topics.iter().cloned().collect()
            }
            _ => [self.name.clone()].into(),
        }
    }

    /// For a queue without `topics`, adds what it specifies for the topic of its name to the `declared` topics.
    pub(super) fn declare_topic(&self, state: &State, prunes: bool, declared: &mut Vec<Topic>) -> Result<()> {
        let (at, name, partitions) = (self.at, &self.name, self.partitions);
        let failed = |why: &str| Err(invalid(at, format!("queue {name}: {why}")));
        if partitions.is_some() && !self.declared_topics(state, prunes).contains(name) {
            return failed("it has no topic of its name; set `partitions` in the section `topics`");
        }
        if let Some(topic) = declared.iter_mut().find(|topic| topic.name == *name) {
            if topic.partitions.zip(partitions).is_some_and(|(one, other)| one != other) {
                return failed(
                    "its `partitions` differ from those in the section `topics`; remove one of them",
                );
            }
            topic.partitions = topic.partitions.or(partitions);
            return Ok(());
        }
        let mut topic = match state.topics.get(name) {
            Some(found) if partitions.is_some() => Topic::of(found),
            // --prune returns an existing queue to the topic of its name. The node creates the topic of a new queue.
            None if prunes && state.queues.contains_key(name) => Topic::with_defaults(at, name)?,
            _ => return Ok(()),
        };
        (topic.at, topic.partitions) = (at, partitions);
        declared.push(topic);
        Ok(())
    }

    /// Its topics and their dead-letter topics, each with the description of this queue.
    pub(super) fn uses(&self) -> impl Iterator<Item = (String, String)> {
        let letters = |topic| dead_letter::topic_name(self.dead_letter_topic(), topic, &self.name);
        let both = self.topics.iter().flat_map(move |topic| [topic.clone(), letters(topic)]);
        both.map(|topic| (topic, format!("queue {}", self.name)))
    }

    /// The request that sets the `changed` keys and adds `topics`.
    fn change(&self, is_new: bool, changed: &[&str], topics: Vec<String>) -> Result<Change> {
        let (mut policy, mut settings, mut reset) =
            (QueuePolicy::default(), QueueChanges::default(), Vec::new());
        for key in changed.iter().filter(|key| !OTHER_KEYS.contains(key)) {
            match (field(key), self.get(key)) {
                (Some(field), None) => reset.push(field.path()),
                (Some(field), Some(text)) => {
                    field.set(&mut policy, text).map_err(|why| invalid(self.at, why))?;
                }
                (None, text) => settings = settings.set(key, text).map_err(|why| invalid(self.at, why))?,
            }
        }
        let (name, start) =
            (self.name.clone(), self.start.as_ref().map(|(start, _)| *start).unwrap_or_default());
        let topic =
            self.partitions.map(|count| (NewTopic::new(&self.name, count, 0), TopicSettings::default()));
        Ok(match is_new {
            true => Change::CreateQueue { name, topics, policy, settings, topic, start },
            false => Change::UpdateQueue { name, topics, policy, reset, settings, start },
        })
    }

    /// The node's dry run does not see the topics that the plan creates or compacts.
    fn check_topics(&self, topics: &Topics) -> Result<()> {
        let is_compacted = |name: &str| topics.get(name).is_some_and(|topic| topic.settings.is_compacted());
        let failed =
            |name: &str, why| Err(invalid(self.at, format!("queue {}: topic {name} {why}", self.name)));
        if let Some(name) = self.dead_letter_topic().filter(|name| is_compacted(name)) {
            return failed(name, "is compacted, so it cannot store dead letters");
        }
        self.topics.iter().try_for_each(|name| match topics.get(name) {
            None => failed(name, "does not exist; declare it under `topics`"),
            Some(_) if is_compacted(name) && self.get("hold_retention").is_none() => {
                failed(name, "is compacted, which requires `hold_retention: false`")
            }
            Some(_) => Ok(()),
        })
    }
}

/// The filter that requires `filter`, and one of the routing patterns in `node`.
fn routed(node: &Node, filter: Option<&str>) -> Result<Filter> {
    let nodes = match &node.content {
        Content::List(nodes) if nodes.is_empty() => {
            return Err(invalid(
                node.at,
                "the list of routes is empty; write `filter: none` for all records",
            ));
        }
        Content::List(nodes) => nodes.as_slice(),
        _ => std::slice::from_ref(node),
    };
    let routes = Filter::routes(nodes.iter().map(text).collect::<Result<Vec<_>>>()?);
    let both = match filter {
        Some(filter) => routes.and_then(|routes| routes.and(&Filter::parse(filter)?)),
        None => routes,
    };
    both.map_err(|why| invalid(node.at, format!("route: {why}")))
}

pub(super) fn export(state: &State) -> BTreeMap<&String, Fields> {
    state.queues.iter().map(|(name, found)| (name, Queue::of(found).fields())).collect()
}

/// Returns the queues that exist after the plan, and adds the topics that are created with them.
pub(super) async fn plan(
    admin: &Admin,
    (state, topics): (&State, &mut Topics),
    section: Option<&Section<Queue>>,
    plan: &mut Plan,
) -> Result<Vec<Queue>> {
    let mut existing: BTreeMap<_, _> =
        state.queues.iter().map(|(name, found)| (name, Queue::of(found))).collect();
    let Some(section) = section else { return Ok(existing.into_values().collect()) };
    // Another queue may read the topic that is created with one.
    let (implying, others): (Vec<_>, Vec<_>) =
        section.items.iter().partition(|queue| queue.topics.is_empty());
    let mut remaining = Vec::new();
    for queue @ Queue { at, name, .. } in implying.into_iter().chain(others) {
        let before = existing.remove(name);
        let old_topics = before.as_ref().map(|before| before.topics.clone()).unwrap_or_default();
        let mut declared = queue.topics.clone();
        if declared.is_empty() {
            declared =
                if before.is_none() || plan.prunes { [name.clone()].into() } else { old_topics.clone() };
        }
        let creates_topic = before.is_none() && queue.topics.is_empty();
        if creates_topic && !topics.contains_key(name) {
            let mut topic = Topic::with_defaults(*at, name)?;
            topic.partitions = queue.partitions;
            plan.compare("topic", name, None, topic.fields());
            topics.insert(name.clone(), topic);
        }
        // The start applies to new topics, and once to a group that a worker has created.
        let mut start = queue.start.clone();
        if start.is_some()
            && declared.is_subset(&old_topics)
            && !admin.is_implicit_queue(name).await.map_err(refused(*at))?
        {
            start = None;
        }
        let merge = |base: Option<&Queue>| {
            let mut values = before.as_ref().map(|before| before.values.clone()).unwrap_or_default();
            values.retain(|key, _| base.is_some() || OPERATIONAL_KEYS.contains(key));
            values.extend(queue.values.clone());
            Queue { topics: &declared | &old_topics, values, start: start.clone(), ..queue.clone() }
        };
        let (mut after, changed) = plan.declare_with(("queue", name), before.as_ref(), merge, Queue::fields);
        if let Some(changed) = changed {
            after.check_topics(topics)?;
            let added: Vec<String> =
                (&declared - &old_topics).into_iter().filter(|_| !creates_topic).collect();
            let is_ready = |topic: &&String| {
                let found = state.topics.get(*topic).map(|found| found.settings.is_compacted());
                found == Some(topics[*topic].settings.is_compacted())
            };
            let ready: Vec<String> = added.iter().filter(is_ready).cloned().collect();
            // Until one of its topics exists, the node validates a new queue with the topic of its name instead.
            let has_substitute = before.is_none() && ready.is_empty() && !creates_topic;
            let is_usable = TopicName::new(name).is_ok() && !state.topics.contains_key(name);
            let effects = match plan.dry_run(admin, &after.change(before.is_none(), &changed, ready)?).await {
                Err(error) if has_substitute && (!is_usable || is_denied(&error)) => Vec::new(),
                result => result.map_err(refused(*at))?,
            };
            // The node has counted the records of the substitute.
            if has_substitute && let Some(difference) = plan.differences.last_mut() {
                let are_new = added.iter().all(|topic| !state.topics.contains_key(topic));
                difference.existing_records = Some(if are_new { Count::Exact(0) } else { Count::Unknown });
            }
            plan.push(*at, after.change(before.is_none(), &changed, added)?, &effects);
        }
        for topic in &old_topics - &declared {
            if plan.deletes("queue topic", &format!("{name} {topic}")) {
                after.topics.remove(&topic);
                let change = Change::DeleteOffsets { group: name.clone(), topic, partitions: Vec::new() };
                plan.request(admin, *at, change).await?;
            }
        }
        remaining.push(after);
    }
    for (name, queue) in existing {
        if plan.deletes("queue", name) {
            // Unlike the deletion of a queue, this keeps the topics, which their own section governs.
            plan.request(admin, section.at, Change::DeleteGroup { group: name.clone(), force: false })
                .await?;
        } else {
            remaining.push(queue);
        }
    }
    Ok(remaining)
}
