//! Builds the catalog from the cluster's topics, groups and subjects.

use super::entry::{Entry, Hidden, Reader};
use crate::exit::{Failed, is_not_found};
use flotilla_client::admin::{SchemaFormat, TopicDescription};
use flotilla_client::groups::admin::GroupType;
use flotilla_client::{Admin, Result};
use flotilla_types::{Reason, dead_letter};
use futures::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const REQUESTS_IN_FLIGHT: usize = 16;

type Entries = BTreeMap<String, Entry>;

/// The entries of the `selected` topics, or of all if there are none, in order of name.
pub(super) async fn entries(admin: &Admin, selected: &[String]) -> std::result::Result<Vec<Entry>, Failed> {
    let topics = admin.describe_topics().await?;
    let mut entries: Entries = topics.iter().map(|found| (found.topic.topic.clone(), entry(found))).collect();
    for name in selected {
        if !entries.contains_key(name) {
            // The error distinguishes a missing topic from a hidden one.
            entries.insert(name.clone(), entry(&admin.describe_topic(name).await?));
        }
    }
    entries.retain(|name, _| selected.is_empty() || selected.contains(name));
    for TopicDescription { topic, .. } in &topics {
        if let Some(source) = topic.labels.get(dead_letter::LABEL) {
            link_dead_letters(&mut entries, source, &topic.topic);
        }
    }
    add_groups(admin, &mut entries).await?;
    // A cluster without a registry has no such topic.
    if entries.values().any(|entry| entry.subject.is_some()) {
        add_subjects(admin, &mut entries).await?;
    }
    Ok(entries.into_values().collect())
}

/// Whether lists may be incomplete. They do not report what they omit, so this tries a request for administrators.
pub(super) async fn is_restricted(admin: &Admin) -> bool {
    // Without authentication the request is denied too, but no principal is named and nothing is hidden.
    admin.quotas().await.is_err_and(|error| {
        error.reason() == Some(Reason::PermissionDenied) && error.metadata().contains_key("principal")
    })
}

fn entry(TopicDescription { topic, settings, .. }: &TopicDescription) -> Entry {
    let label = |name: &str| topic.labels.get(name).filter(|text| !text.is_empty()).cloned();
    let subject = settings.schema_subject.as_ref();
    Entry {
        topic: topic.topic.clone(),
        owner: label("owner"),
        description: label("description"),
        subject: subject.map(|subject| subject.as_str().to_owned()),
        schema_check: subject.map(|_| settings.schema_check.unwrap_or_default().name()),
        ..Entry::default()
    }
}

fn link_dead_letters(entries: &mut Entries, source: &str, target: &str) {
    if let Some(entry) = entries.get_mut(source) {
        entry.dead_letter_topics.insert(target.to_owned());
    }
    if let Some(entry) = entries.get_mut(target) {
        entry.dead_letters_of.insert(source.to_owned());
    }
}

async fn add_groups(admin: &Admin, entries: &mut Entries) -> Result<()> {
    let ids: BTreeSet<String> = admin.groups("").await?.into_iter().map(|group| group.group_id).collect();
    let mut groups = stream::iter(ids).map(|id| readers(admin, id)).buffered(REQUESTS_IN_FLIGHT);
    while let Some(group) = groups.next().await {
        // A group may be deleted after it was listed.
        if group.as_ref().is_err_and(is_not_found) {
            continue;
        }
        for (topic, reader) in group? {
            if let Some(target) = &reader.dead_letter_topic {
                link_dead_letters(entries, &topic, target);
            }
            if let Some(entry) = entries.get_mut(&topic) {
                entry.groups.push(reader);
            }
        }
    }
    Ok(())
}

/// The topics that a group subscribes to or has offsets in.
async fn readers(admin: &Admin, id: String) -> Result<BTreeMap<String, Reader>> {
    let described = admin.describe_group(&id).await?;
    let group = &described.group;
    let policy =
        if group.group_type == GroupType::Queue { Some(admin.queue_group(&id).await?.policy) } else { None };
    let reader = |topic: &str| Reader {
        group_id: id.clone(),
        group_type: group.group_type.name().to_owned(),
        filter: described.filter.clone(),
        dead_letter_topic: policy
            .as_ref()
            .map(|policy| dead_letter::topic_name(policy.dead_letter_topic.as_deref(), topic, &id)),
    };
    let topics = group.topics.iter().chain(group.positions.iter().map(|position| &position.topic));
    Ok(topics.map(|topic| (topic.clone(), reader(topic))).collect())
}

async fn add_subjects(admin: &Admin, entries: &mut Entries) -> Result<()> {
    let (subjects, schemas) = tokio::try_join!(admin.subjects(false), admin.schema_versions("", false))?;
    let subjects: BTreeMap<_, _> = subjects.iter().map(|subject| (&subject.subject, subject)).collect();
    let mut versions = BTreeMap::<String, Vec<i32>>::new();
    for schema in schemas {
        versions.entry(schema.subject).or_default().push(schema.version);
    }
    let nonempty = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    for entry in entries.values_mut() {
        let Some(name) = &entry.subject else { continue };
        // A topic's subject always has a version, so only ACLs can remove it from the lists.
        let Some(subject) = subjects.get(name) else {
            entry.hidden = Some(Hidden::Subject);
            continue;
        };
        entry.owner = entry.owner.take().or_else(|| nonempty(&subject.owner));
        entry.description = entry.description.take().or_else(|| nonempty(&subject.description));
        entry.format = subject.format.map(SchemaFormat::name);
        entry.compatibility = Some(subject.compatibility.name());
        entry.versions = versions.get(name).cloned().unwrap_or_default();
        entry.hidden = entry.versions.is_empty().then_some(Hidden::Versions);
    }
    Ok(())
}
