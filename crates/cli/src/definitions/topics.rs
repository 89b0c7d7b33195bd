//! The section `topics`.

use super::plan::{Fields, Plan, Step};
use super::reader::{Object, Result, Section, invalid, refused};
use super::state::State;
use crate::queue::fields::count;
use flotilla_client::admin::TopicDescription;
use flotilla_client::{Admin, NewTopic, TopicUpdate};
use flotilla_export::yaml::document::{Entry, NodeId};
use flotilla_types::topic::{SETTINGS, TopicSettings};
use flotilla_types::{TopicName, dead_letter, limits, name};
use std::collections::BTreeMap;

type Labels = BTreeMap<String, String>;

#[derive(Clone)]
pub(super) struct Topic {
    pub at: NodeId,
    pub name: String,
    /// If it is omitted, a new topic has the cluster's default, and an existing one is unchanged. So is the next field.
    pub partitions: Option<u32>,
    replication_factor: Option<u32>,
    pub settings: TopicSettings,
    labels: Labels,
}

impl Topic {
    pub(super) fn with_defaults(at: NodeId, name: &str) -> Result<Self> {
        TopicName::new(name).map_err(|why| invalid(at, format!("topic {name:?}: {why}")))?;
        let (name, settings, labels) = (name.to_owned(), TopicSettings::default(), Labels::new());
        Ok(Self { at, name, partitions: None, replication_factor: None, settings, labels })
    }

    pub(super) fn parse(entry: &Entry) -> Result<Self> {
        let keys = ["partitions", "replication_factor", "labels"].into_iter();
        let object =
            Object::new(&entry.value, &keys.chain(SETTINGS.iter().map(|s| s.name)).collect::<Vec<_>>())?;
        let mut topic = Self {
            partitions: object.optional("partitions", |text| count(text, limits::TOPIC_MAX_PARTITIONS))?,
            replication_factor: object
                .optional("replication_factor", |text| count(text, limits::REPLICATION_MAX))?,
            labels: object.labels()?,
            ..Self::with_defaults(entry.id, &entry.key)?
        };
        for setting in SETTINGS {
            topic.settings.set(setting, object.optional(setting.name, |text| setting.parse(text))?.flatten());
        }
        if let Some(label) = object.entries("labels")?.iter().find(|label| is_reserved(&label.key)) {
            return Err(invalid(label.id, format!("the cluster sets the label {}; remove it", label.key)));
        }
        Ok(topic)
    }

    fn of(described: &TopicDescription) -> Self {
        let topic = &described.topic;
        Self {
            at: NodeId::default(),
            name: topic.topic.clone(),
            partitions: Some(topic.partition_count),
            replication_factor: Some(topic.replication_factor),
            settings: described.settings.clone(),
            labels: topic.labels.clone().into_iter().filter(|(key, _)| !is_reserved(key)).collect(),
        }
    }

    /// Omits the settings without an effect, some of which a new topic would refuse.
    fn fields(&self) -> Fields {
        let (cleanup, schema_subject) = (self.settings.cleanup, self.settings.schema_subject.clone());
        let implied = TopicSettings { cleanup, schema_subject, ..TopicSettings::default() }.with_defaults();
        let mut fields = Fields::default()
            .with("partitions", self.partitions)
            .with("replication_factor", self.replication_factor);
        for (setting, value) in self.settings.with_defaults().entries() {
            let is_independent = ["cleanup", "schema_subject"].contains(&setting.name);
            let default = if is_independent { setting.default } else { implied.get(setting) };
            let text = value.filter(|_| value != default).map(|value| value.to_string());
            fields = fields.with_setting(setting.name, text);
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
    topics.map(|(name, found)| (name, Topic::of(found).fields())).collect()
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
    let mut nodes = None;
    for topic in declared {
        let before = topics.get(&topic.name);
        let mut after = topic.clone();
        after.partitions = topic.partitions.or(before.and_then(|before| before.partitions));
        after.replication_factor =
            topic.replication_factor.or(before.and_then(|before| before.replication_factor));
        if plan.differs("topic", &topic.name, before.map(Topic::fields), after.fields()) {
            let factor = after.replication_factor.filter(|factor| *factor > 1);
            // The client would retry this error until its timeout.
            if let Some(factor) =
                factor.filter(|_| factor != before.and_then(|before| before.replication_factor))
            {
                if nodes.is_none() {
                    nodes = admin.list_nodes().await.ok().map(|nodes| nodes.len());
                }
                if let Some(nodes) = nodes.filter(|nodes| *nodes < factor as usize) {
                    let why = format!("replication_factor {factor} exceeds the number of nodes, {nodes}");
                    return Err(invalid(topic.at, format!("topic {}: {why}", topic.name)));
                }
            }
            match state.topics.get(&topic.name) {
                None => after.partitions = Some(plan_creation(admin, topic, plan).await?),
                Some(current) => plan_update(admin, current, &after, plan).await?,
            }
        }
        topics.insert(topic.name.clone(), after);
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

async fn plan_update(
    admin: &Admin,
    current: &TopicDescription,
    topic: &Topic,
    plan: &mut Plan,
) -> Result<()> {
    let Topic { at, name, .. } = topic;
    let (count, before) = (topic.partitions.unwrap_or_default(), current.topic.partition_count);
    if count < before {
        let why = format!("topic {name} has {before} partitions, which cannot decrease to {count}");
        return Err(invalid(*at, format!("{why}; declare {before}, or delete the topic first")));
    }
    // New partitions get the new factor.
    if let Some(factor) =
        topic.replication_factor.filter(|factor| *factor != current.topic.replication_factor)
    {
        admin.set_replication_factor(name, factor, true).await.map_err(refused(*at))?;
        plan.steps.push((*at, Step::SetReplicationFactor(name.clone(), factor)));
    }
    let mut labels = topic.labels.clone();
    labels.extend(current.topic.labels.clone().into_iter().filter(|(key, _)| is_reserved(key)));
    let update = |settings: &TopicSettings| {
        let changed =
            SETTINGS.iter().filter(|setting| settings.get(setting) != current.settings.get(setting));
        let others = [(count > before, "partition_count"), (labels != current.topic.labels, "labels")];
        let others = others.into_iter().filter_map(|(differs, path)| differs.then_some(path));
        let mask = changed.map(|setting| setting.path).chain(others).map(str::to_owned).collect();
        TopicUpdate { mask, partition_count: count, labels: labels.clone(), ..TopicUpdate::default() }
    };
    let verifiable = topic.verifiable_settings(plan);
    let (trial, update) = (update(&verifiable), update(&topic.settings));
    if !trial.mask.is_empty() {
        let validated =
            admin.update_topic_with(name, &trial, &verifiable, true).await.map_err(refused(*at))?;
        plan.warnings.extend(validated.warnings.into_iter().flatten());
    }
    if !update.mask.is_empty() {
        plan.steps.push((*at, Step::UpdateTopic(name.clone(), update, topic.settings.clone())));
    }
    Ok(())
}

/// `users` has each topic that remains in use, with the object that uses it. `implied` are the topics that a queue declares.
pub(super) async fn prune(
    admin: &Admin,
    state: &State,
    section: &Section<Topic>,
    (implied, mut users): (&[&str], BTreeMap<String, String>),
    plan: &mut Plan,
) -> Result<()> {
    if plan.prunes {
        // A file does not declare consumer groups.
        let consumers = crate::catalog::collect::consumers(admin).await.map_err(refused(section.at))?;
        users.extend(
            consumers
                .into_iter()
                .map(|(topic, reader)| (topic, format!("consumer group {}", reader.group_id))),
        );
    }
    for (name, _) in user_topics(state) {
        let is_declared =
            implied.contains(&name.as_str()) || section.items.iter().any(|topic| topic.name == *name);
        if !is_declared && plan.deletes("topic", name) {
            if let Some(user) = users.get(name) {
                let why = format!(
                    "--prune would delete topic {name}, which {user} uses; declare the topic, or delete that first"
                );
                return Err(invalid(section.at, why));
            }
            plan.steps.push((section.at, Step::DeleteTopic(name.clone())));
        }
    }
    Ok(())
}
