//! The section `queues`.

use super::plan::{Fields, Plan, Step};
use super::reader::{Object, Result, Section, invalid, parsed, refused};
use super::state::State;
use super::topics::Topics;
use crate::exit::is_not_found;
use crate::queue::fields::{self, Field};
use crate::queue::settings::canonical_text;
use flotilla_client::Admin;
use flotilla_client::queue::admin::{DeleteOptions, QueueChanges, QueueGroup, QueuePolicy, QueueSettings};
use flotilla_export::yaml::document::{Entry, NodeId};
use flotilla_types::queue_settings::Setting;
use flotilla_types::{Reason, TopicName, dead_letter, name};
use std::collections::{BTreeMap, BTreeSet};

/// The name of `max_attempts` in the API.
const MAX_DELIVERIES: &str = "max_deliveries";

#[derive(Clone)]
pub(super) struct Queue {
    pub at: NodeId,
    pub name: String,
    topics: BTreeSet<String>,
    /// Whether `topics` is omitted, so that the queue also declares the topic of its name.
    pub implies_topic: bool,
    policy: QueuePolicy,
    /// The settings that differ from their defaults.
    settings: BTreeMap<&'static str, String>,
}

impl Queue {
    pub(super) fn parse(entry: &Entry) -> Result<Self> {
        let (at, name) = (entry.id, entry.key.clone());
        name::check_id(&name).map_err(|why| invalid(at, format!("queue {name:?}: {why}")))?;
        let keys =
            Field::all().map(|field| field.name_and_default().0).chain(Setting::all().map(|info| info.name));
        let object = Object::new(
            &entry.value,
            &["topics", MAX_DELIVERIES].into_iter().chain(keys).collect::<Vec<_>>(),
        )?;
        let implies_topic = object.node("topics").is_none();
        let mut topics: BTreeSet<String> = implies_topic.then(|| name.clone()).into_iter().collect();
        for topic in object.list("topics")? {
            topics.insert(parsed("topic", topic, TopicName::new)?.to_string());
        }
        if topics.is_empty() {
            return Err(invalid(
                at,
                format!("queue {name} has no topics; omit the key for a topic of that name"),
            ));
        }
        let (mut policy, mut settings) = (QueuePolicy::default(), BTreeMap::new());
        if object.node(MAX_DELIVERIES).and(object.node("max_attempts")).is_some() {
            return Err(invalid(
                at,
                format!("queue {name}: set only one of max_attempts and {MAX_DELIVERIES}"),
            ));
        }
        object.optional(MAX_DELIVERIES, |text| Field::MaxDeliveries.set(&mut policy, text))?;
        for field in Field::all() {
            object.optional(field.name_and_default().0, |text| field.set(&mut policy, text))?;
        }
        for info in Setting::all() {
            let parse = |text: &str| match text == info.default {
                true => Ok(None),
                false => {
                    canonical_text(&Setting::parse(info.name, Some(text)).map_err(|why| why.to_string())?)
                }
            };
            let text = object.optional(info.name, parse)?.flatten().filter(|text| text != info.default);
            settings.extend(text.map(|text| (info.name, text)));
        }
        fields::check(&policy, |name| settings.get(name).cloned())
            .map_err(|why| invalid(at, format!("queue {name}: {why}")))?;
        Ok(Self { at, name, topics, implies_topic, policy, settings })
    }

    fn of((group, settings): &(QueueGroup, QueueSettings)) -> Self {
        let changed = Setting::all().filter_map(|info| {
            Some((info.name, settings.get(info.name).filter(|text| text != info.default)?))
        });
        Self {
            at: NodeId::default(),
            name: group.group_id.clone(),
            topics: group.topics.iter().cloned().collect(),
            implies_topic: false,
            policy: group.policy.clone(),
            settings: changed.collect(),
        }
    }

    fn fields(&self) -> Fields {
        let is_default = self.topics.iter().eq([&self.name]);
        let mut fields = Fields::default().with("topics", (!is_default).then_some(&self.topics));
        for field in Field::all() {
            let (name, default) = field.name_and_default();
            fields = fields.with_setting(name, field.text(&self.policy).filter(|text| text != default));
        }
        self.settings
            .iter()
            .fold(fields, |fields, (name, text)| fields.with_setting(name, Some(text.clone())))
    }

    /// Its topics and their dead-letter topics, each with the description of this queue.
    pub(super) fn uses(&self) -> impl Iterator<Item = (String, String)> {
        let configured = self.policy.dead_letter_topic.as_deref();
        let both =
            move |topic: &String| [topic.clone(), dead_letter::topic_name(configured, topic, &self.name)];
        self.topics.iter().flat_map(both).map(|topic| (topic, format!("queue {}", self.name)))
    }

    fn check_topics(&self, topics: &Topics) -> Result<()> {
        let letters =
            self.policy.dead_letter_topic.as_ref().filter(|_| !self.settings.contains_key("dead_letters"));
        if let Some(name) =
            letters.filter(|name| topics.get(*name).is_some_and(|topic| topic.settings.is_compacted()))
        {
            let why =
                format!("queue {}: topic {name} is compacted, so it cannot store dead letters", self.name);
            return Err(invalid(self.at, why));
        }
        for name in &self.topics {
            let why = match topics.get(name) {
                None => "does not exist; declare it under `topics`",
                Some(topic)
                    if topic.settings.is_compacted() && !self.settings.contains_key("hold_retention") =>
                {
                    "is compacted, which requires `hold_retention: false`"
                }
                Some(_) => continue,
            };
            return Err(invalid(self.at, format!("queue {}: topic {name} {why}", self.name)));
        }
        Ok(())
    }
}

/// A group whose topics were all deleted cannot be created.
pub(super) fn export(state: &State) -> BTreeMap<&String, Fields> {
    let queues = state.queues.iter().filter(|(_, (group, _))| !group.topics.is_empty());
    queues.map(|(name, found)| (name, Queue::of(found).fields())).collect()
}

/// Returns the queues that exist after the plan.
pub(super) async fn plan(
    admin: &Admin,
    (state, topics): (&State, &Topics),
    section: Option<&Section<Queue>>,
    plan: &mut Plan,
) -> Result<Vec<Queue>> {
    let mut existing: BTreeMap<_, _> =
        state.queues.iter().map(|(name, found)| (name, Queue::of(found))).collect();
    let Some(section) = section else { return Ok(existing.into_values().collect()) };
    let mut remaining = Vec::new();
    for queue in &section.items {
        let Queue { at, name, .. } = queue;
        let before = existing.remove(name);
        let extra: Vec<String> = before.iter().flat_map(|before| &before.topics - &queue.topics).collect();
        let mut after = queue.clone();
        after.topics.extend(extra.iter().cloned());
        if plan.differs("queue", name, before.as_ref().map(Queue::fields), after.fields()) {
            queue.check_topics(topics)?;
            if before.is_none() {
                // A consumer group may have the name.
                if let Some(error) = admin.queue_group(name).await.err().filter(|error| !is_not_found(error))
                {
                    return Err(refused(*at)(error));
                }
            }
            let mut changes = QueueChanges::default();
            for info in Setting::all() {
                let text = queue.settings.get(info.name);
                if text != before.as_ref().and_then(|before| before.settings.get(info.name)) {
                    changes =
                        changes.set(info.name, text.map(String::as_str)).map_err(|why| invalid(*at, why))?;
                }
            }
            let topics = queue.topics.iter().cloned().collect();
            plan.steps.push((*at, Step::PutQueue(name.clone(), topics, queue.policy.clone(), changes)));
        }
        for topic in extra {
            if plan.deletes("queue topic", &format!("{name} {topic}")) {
                after.topics.remove(&topic);
                plan.steps.push((*at, Step::LeaveTopic(name.clone(), topic)));
            }
        }
        remaining.push(after);
    }
    for (name, queue) in existing {
        if !plan.deletes("queue", name) {
            remaining.push(queue);
            continue;
        }
        let mut options = DeleteOptions::default();
        options.dry_run = true;
        match admin.delete_queue(name, options).await {
            Err(error) if error.reason() == Some(Reason::NonEmptyGroup) => {
                return Err(invalid(
                    section.at,
                    format!("--prune cannot delete queue {name}; stop its workers first"),
                ));
            }
            // Unlike that call, the step keeps the topics, which their own section governs.
            _ => plan.steps.push((section.at, Step::DeleteQueue(name.clone()))),
        }
    }
    Ok(remaining)
}
