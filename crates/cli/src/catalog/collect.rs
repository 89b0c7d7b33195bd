//! Loads the topics, groups and subjects of the catalog.

use crate::exit::{Failed, is_not_found};
use crate::schema::registry;
use flotilla_client::admin::{SchemaFormat, TopicDescription};
use flotilla_client::groups::admin::GroupType;
use flotilla_client::{Admin, Result};
use flotilla_export::catalog::asyncapi::{Payloads, latest_versions, schema_location};
use flotilla_export::catalog::{Catalog, Entry, Reader, Subject};
use flotilla_types::{Reason, dead_letter};
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};

const REQUESTS_IN_FLIGHT: usize = 16;

/// The entries of the `selected` topics, or of all if there are none, in order of name.
pub(super) async fn entries(admin: &Admin, selected: &[String]) -> std::result::Result<Vec<Entry>, Failed> {
    let mut described = admin.describe_topics().await?;
    for name in selected {
        if !described.iter().any(|found| found.topic.topic == *name) {
            // The error distinguishes a missing topic from a hidden one.
            described.push(admin.describe_topic(name).await?);
        }
    }
    let topics: Vec<_> = described
        .iter()
        .map(|TopicDescription { topic, settings, .. }| (topic.topic.as_str(), &topic.labels, settings))
        .collect();
    let mut catalog = Catalog::new(&topics, selected);
    add_groups(admin, &mut catalog).await?;
    // A cluster without a registry has no such topic.
    let subjects = if catalog.has_subjects() { subjects(admin).await? } else { BTreeMap::new() };
    Ok(catalog.finish(&subjects))
}

pub(super) async fn payloads(admin: &Admin, entries: &[Entry]) -> std::result::Result<Payloads, Failed> {
    let fetch = |(subject, version): (String, i32)| async move {
        let schema = admin.schema(&subject, Some(version)).await?;
        let bundle = registry::bundle(admin, &schema, &schema_location(&subject)).await?;
        Ok::<_, Failed>((subject, bundle))
    };
    stream::iter(latest_versions(entries)).map(fetch).buffered(REQUESTS_IN_FLIGHT).try_collect().await
}

/// Whether lists may be incomplete. They do not report what they omit, so this tries a request for administrators.
pub(super) async fn is_restricted(admin: &Admin) -> bool {
    // Without authentication the request is denied too, but no principal is named and nothing is hidden.
    admin.quotas().await.is_err_and(|error| {
        error.reason() == Some(Reason::PermissionDenied) && error.metadata().contains_key("principal")
    })
}

async fn add_groups(admin: &Admin, catalog: &mut Catalog) -> Result<()> {
    let ids: BTreeSet<String> = admin.groups("").await?.into_iter().map(|group| group.group_id).collect();
    let mut groups = stream::iter(ids).map(|id| readers(admin, id)).buffered(REQUESTS_IN_FLIGHT);
    while let Some(group) = groups.next().await {
        // A group may be deleted after it was listed.
        if !group.as_ref().is_err_and(is_not_found) {
            group?.into_iter().for_each(|(topic, reader)| catalog.add_reader(&topic, reader));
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

async fn subjects(admin: &Admin) -> Result<BTreeMap<String, Subject>> {
    let (subjects, schemas) = tokio::try_join!(admin.subjects(false), admin.schema_versions("", false))?;
    let mut versions = BTreeMap::<String, Vec<i32>>::new();
    for schema in schemas {
        versions.entry(schema.subject).or_default().push(schema.version);
    }
    let subjects = subjects.into_iter().map(|found| {
        let subject = Subject {
            owner: found.owner,
            description: found.description,
            format: found.format.map(SchemaFormat::name),
            compatibility: found.compatibility.name(),
            versions: versions.remove(&found.subject).unwrap_or_default(),
        };
        (found.subject, subject)
    });
    Ok(subjects.collect())
}
