//! The section `topics`.

use super::plan::{Fields, Plan, Step};
use super::reader::{Keys, Object, Principals, Result, Section, invalid, refused};
use super::state::State;
use crate::queue::fields::count;
use flotilla_client::admin::{Change, EffectKind, TopicDescription};
use flotilla_client::{Admin, NewTopic, TopicUpdate};
use flotilla_export::yaml::document::{Entry, Line};
use flotilla_types::topic::{SETTINGS, TopicSettings};
use flotilla_types::{TopicName, dead_letter, limits, name};
use std::collections::{BTreeMap, BTreeSet};

type Labels = BTreeMap<String, String>;

#[derive(Clone, Default)]
pub(super) struct Topic {
    pub at: Line,
    pub name: String,
    /// If it is omitted, a new topic has the cluster's default, and an existing one is unchanged. So is the next field.
    pub partitions: Option<u32>,
    replication_factor: Option<u32>,
    pub settings: TopicSettings,
    pub senders: Option<Principals>,
    given: Keys,
    labels: Labels,
}

impl Topic {
    pub(super) fn with_defaults(at: Line, name: &str) -> Result<Self> {
        TopicName::new(name).map_err(|why| invalid(at, format!("topic {name:?}: {why}")))?;
        Ok(Self { at, name: name.to_owned(), ..Self::default() })
    }

    pub(super) fn parse(entry: &Entry) -> Result<Self> {
        let keys = ["partitions", "replication_factor", "labels", "senders"].into_iter();
        let object =
            Object::new(&entry.value, &keys.chain(SETTINGS.iter().map(|s| s.name)).collect::<Vec<_>>())?;
        let mut topic = Self {
            partitions: object.optional("partitions", |text| count(text, limits::TOPIC_MAX_PARTITIONS))?,
            replication_factor: object
                .optional("replication_factor", |text| count(text, limits::REPLICATION_MAX))?,
            labels: object.labels()?,
            senders: object.principals("senders")?,
            given: object.given(),
            ..Self::with_defaults(entry.at, &entry.key)?
        };
        for setting in SETTINGS {
            topic.settings.set(setting, object.optional(setting.name, |text| setting.parse(text))?.flatten());
        }
        if let Some(label) = object.entries("labels")?.find(|label| is_reserved(&label.key)) {
            return Err(invalid(label.at, format!("the cluster sets the label {}; remove it", label.key)));
        }
        Ok(topic)
    }

    pub(super) fn of(described: &TopicDescription) -> Self {
        let topic = &described.topic;
        Self {
            name: topic.topic.clone(),
            partitions: Some(topic.partition_count),
            replication_factor: Some(topic.replication_factor),
            settings: described.settings.clone(),
            labels: topic.labels.clone().into_iter().filter(|(key, _)| !is_reserved(key)).collect(),
            ..Self::default()
        }
    }

    fn merge(&self, base: Option<&Self>) -> Self {
        let Some(base) = base else { return self.clone() };
        let source = |name: &str| if self.given.contains(name) { self } else { base };
        Self {
            settings: SETTINGS
                .iter()
                .map(|setting| (setting, source(setting.name).settings.get(setting)))
                .collect(),
            labels: base.labels.clone().into_iter().chain(self.labels.clone()).collect(),
            ..self.clone()
        }
    }

    /// Omits the settings without an effect, some of which a new topic would refuse.
    pub(super) fn fields(&self) -> Fields {
        let (cleanup, schema_subject) = (self.settings.cleanup, self.settings.schema_subject.clone());
        let implied = TopicSettings { cleanup, schema_subject, ..TopicSettings::default() }.with_defaults();
        let mut fields = Fields::default()
            .with("partitions", self.partitions)
            .with("replication_factor", self.replication_factor);
        for (setting, value) in self.settings.with_defaults().entries() {
            let is_independent = ["cleanup", "schema_subject"].contains(&setting.name);
            let default = if is_independent { setting.default } else { implied.get(setting) };
            let text = value.map(|value| value.to_string());
            fields = fields.with_setting(setting.name, text.as_deref(), value.is_none() || value == default);
        }
        fields.with("labels", &self.labels)
    }

    /// The settings that the cluster can validate before the plan has registered its schemas.
    fn verifiable_settings(&self, plan: &Plan) -> TopicSettings {
        let subject = self.settings.schema_subject.as_ref().map(|subject| subject.as_str());
        let is_pending =
            |step: &Step| matches!(step, Step::Register((name, _), _) if Some(name.as_str()) == subject);
        if subject.is_none() || !plan.steps.iter().any(|(_, step)| is_pending(step)) {
            return self.settings.clone();
        }
        self.settings
            .entries()
            .into_iter()
            .filter(|(setting, _)| !setting.name.starts_with("schema_"))
            .collect()
    }
}

/// These labels protect dead letters, and an update keeps them.
fn is_reserved(label: &str) -> bool {
    label.starts_with(dead_letter::LABEL) || label == dead_letter::GROUP_LABEL
}

/// The topics that the cluster has not created for itself.
fn user_topics(state: &State) -> impl Iterator<Item = (&String, &TopicDescription)> {
    state.topics.iter().filter(|(topic, found)| {
        dead_letter::primary_source(&found.topic.labels).is_none()
            && !name::KAFKA_INTERNAL_TOPICS.contains(&topic.as_str())
    })
}

/// Includes a dead-letter topic that a queue reads or a schedule writes, because a new cluster needs it first.
pub(super) fn export(state: &State) -> BTreeMap<&String, Fields> {
    let read = state.queues.values().flat_map(|(group, _)| &group.topics);
    let used = read.chain(state.schedules.values().map(|schedule| &schedule.spec.topic));
    let topics = user_topics(state).chain(used.filter_map(|name| state.topics.get_key_value(name)));
    let fields = |found: &TopicDescription| {
        let mut topic = Topic::of(found);
        // In a file, the factor would be a choice, and undo the topic's growth.
        topic.replication_factor.take_if(|_| found.awaits_replicas);
        topic.fields()
    };
    topics.map(|(name, found)| (name, fields(found))).collect()
}

/// The topics that exist after a plan, by name.
pub(super) type Topics = BTreeMap<String, Topic>;

/// Plans the creations and updates. The result includes the topics that the file does not declare.
pub(super) async fn plan(
    admin: &Admin,
    state: &State,
    declared: &[Topic],
    plan: &mut Plan,
) -> Result<Topics> {
    let mut topics: Topics =
        state.topics.iter().map(|(name, found)| (name.clone(), Topic::of(found))).collect();
    for topic in declared {
        let (before, mut topic) = (topics.get(&topic.name), topic.clone());
        let (partitions, factor) =
            before.map_or((None, None), |old| (old.partitions, old.replication_factor));
        // The client would retry the node's error until its timeout.
        if let Some(new) = topic.replication_factor.filter(|new| *new > factor.unwrap_or(1))
            && let Ok(nodes) = admin.list_nodes().await
            && nodes.len() < new as usize
        {
            let why = format!("replication_factor {new} exceeds the number of nodes, {}", nodes.len());
            if !state.is_development {
                return Err(invalid(topic.at, format!("topic {}: {why}", topic.name)));
            }
            plan.warnings.push(format!(
                "topic {}: {why}; it is lowered, because the node runs with --dev",
                topic.name
            ));
            topic.replication_factor = Some(nodes.len() as u32);
        }
        (topic.partitions, topic.replication_factor) =
            (topic.partitions.or(partitions), topic.replication_factor.or(factor));
        let (mut after, changed) =
            plan.declare_with(("topic", &topic.name), before, |base| topic.merge(base), Topic::fields);
        match before {
            None => after.partitions = Some(plan_creation(admin, &topic, plan).await?),
            Some(before) => {
                // A retention limit of a compacted topic is no difference, but the node refuses it.
                let is_ignored = after
                    .settings
                    .inactive_limits()
                    .iter()
                    .any(|(setting, value)| before.settings.get(setting) != Some(*value));
                if changed.is_some() || is_ignored {
                    plan_update(admin, before, &after, plan).await?;
                }
            }
        }
        topics.insert(topic.name, after);
    }
    Ok(topics)
}

/// Returns the number of partitions.
async fn plan_creation(admin: &Admin, topic: &Topic, plan: &mut Plan) -> Result<u32> {
    let (partitions, factor) = (topic.partitions.unwrap_or(0), topic.replication_factor.unwrap_or(0));
    let new = NewTopic { labels: topic.labels.clone(), ..NewTopic::new(&topic.name, partitions, factor) };
    let validated = admin
        .create_topic_with(&new, &topic.verifiable_settings(plan), true)
        .await
        .map_err(refused(topic.at))?;
    plan.warnings.extend(validated.warnings.into_iter().flatten());
    plan.steps.push((topic.at, Step::CreateTopic(new, topic.settings.clone())));
    Ok(validated.topic.partition_count)
}

async fn plan_update(admin: &Admin, before: &Topic, after: &Topic, plan: &mut Plan) -> Result<()> {
    let replication_factor =
        after.replication_factor.filter(|_| after.replication_factor != before.replication_factor);
    let keys: BTreeSet<_> = before.labels.keys().chain(after.labels.keys()).collect();
    let labels = keys.into_iter().filter(|key| before.labels.get(*key) != after.labels.get(*key));
    let count = (after.partitions != before.partitions).then(|| "partition_count".to_owned());
    let others: Vec<String> = labels.map(|key| format!("labels.{key}")).chain(count).collect();
    let change = |settings: TopicSettings| {
        let changed = SETTINGS.iter().filter(|setting| settings.get(setting) != before.settings.get(setting));
        let mask: Vec<_> = changed.map(|setting| setting.path.to_owned()).chain(others.clone()).collect();
        // An empty mask would select everything.
        (!mask.is_empty() || replication_factor.is_some()).then(|| {
            let (partition_count, labels) = (after.partitions.unwrap_or_default(), after.labels.clone());
            let update = TopicUpdate { mask, partition_count, labels, ..TopicUpdate::default() };
            Change::UpdateTopic { topic: after.name.clone(), update, settings, replication_factor }
        })
    };
    let effects = match change(after.verifiable_settings(plan)) {
        Some(trial) => plan.dry_run(admin, &trial).await.map_err(refused(after.at))?,
        None => Vec::new(),
    };
    change(after.settings.clone()).into_iter().for_each(|change| plan.push(after.at, change, &effects));
    Ok(())
}

/// `users` has each topic that remains in use, with the object that uses it. `implied` are the topics that a queue declares.
pub(super) async fn prune(
    admin: &Admin,
    state: &State,
    section: &Section<Topic>,
    (implied, users): (&[&str], BTreeMap<String, String>),
    plan: &mut Plan,
) -> Result<()> {
    for (name, _) in user_topics(state) {
        let is_declared =
            implied.contains(&name.as_str()) || section.items.iter().any(|topic| topic.name == *name);
        if !is_declared && plan.deletes("topic", name) {
            let change = Change::DeleteTopic { topic: name.clone() };
            let effects = plan.dry_run(admin, &change).await.map_err(refused(section.at))?;
            // A file does not declare consumer groups.
            let reader = effects.iter().find(|effect| effect.kind == EffectKind::Offsets);
            let reader = reader.map(|effect| format!("consumer group {}", effect.name));
            if let Some(user) = users.get(name).or(reader.as_ref()) {
                let why = format!(
                    "--prune would delete topic {name}, which {user} uses; declare the topic, or delete that first"
                );
                return Err(invalid(section.at, why));
            }
            plan.push(section.at, change, &effects);
        }
    }
    Ok(())
}
