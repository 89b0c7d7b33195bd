//! Preserves the rules that a dead-letter topic has inherited when it or its source changes.

use super::{Error, UpdateTopic};
use crate::context::Context;
use crate::core::Core;
use flotilla_machine::controller::{Command, Controller, Topic};
use flotilla_types::dead_letter::{self, GROUP_LABEL, LABEL};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{Permission, Resource, TopicName};
use std::collections::BTreeMap;

type Labels = BTreeMap<String, String>;

/// A source label admits copies of that source, so only a reader of the source may add it. It also restricts the topic's
/// readers, so only one of them may change or remove it.
pub(crate) fn permit_labels(
    core: &Core,
    context: &Context,
    topic: &TopicName,
    before: &Labels,
    after: &Labels,
) -> Result<(), Error> {
    let removes =
        before.iter().any(|(name, value)| name.starts_with(LABEL) && after.get(name) != Some(value));
    let added =
        dead_letter::sources(after).filter(|new| !dead_letter::sources(before).any(|old| old == *new));
    let topics = added.chain(removes.then_some(topic.as_str()));
    Ok(core.permit(context, topics.map(|name| (Permission::Read, Resource::topic(name))))?)
}

/// An update that only sets other labels or settings is not meant to remove the sources.
pub(super) fn keep_sources(update: &mut UpdateTopic, before: &Labels) {
    let removes_all = update.lists("labels") && update.labels.is_empty();
    if !removes_all && dead_letter::sources(&update.labels).next().is_none() {
        let kept = before.iter().filter(|(name, _)| name.starts_with(LABEL) || name.as_str() == GROUP_LABEL);
        update.labels.extend(kept.map(|(name, value)| (name.clone(), value.clone())));
    }
}

/// The source for which a topic was created, if that is excluded from the archive.
pub(super) fn excluded_source<'a>(state: &Controller, labels: &'a Labels) -> Option<&'a str> {
    let source = dead_letter::primary_source(labels)?;
    (state.topics().get(source)?.config.archive == Some(false)).then_some(source)
}

/// An archived topic whose primary source is excluded.
pub(crate) fn next_to_exclude(state: &Controller) -> Option<(TopicName, Topic)> {
    let mut archived = state.topics().iter().filter(|(_, topic)| topic.config.archive != Some(false));
    let (name, topic) = archived.find(|(_, topic)| excluded_source(state, &topic.labels).is_some())?;
    Some((name.clone(), topic.clone()))
}

/// Excludes all such topics. The exclusion is stored, so that it outlasts the source. The caller leads the controller, and holds
/// `placement_decision`.
pub(crate) async fn inherit_exclusions(core: &Core) -> Result<(), Error> {
    while let Some((name, Topic { id, config, labels, .. })) = core.read_controller(next_to_exclude)? {
        let config = TopicSettings { archive: Some(false), ..config };
        core.command(Command::UpdateTopic { topic: id, config, labels }).await?;
        tracing::warn!(topic = %name, "a dead-letter topic was excluded from the archive, like its source");
    }
    Ok(())
}
