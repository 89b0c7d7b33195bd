//! Settings of a queue group and of its topics that contradict each other. They are allowed, because each can be
//! changed on its own, and reported with the group.

pub(crate) use crate::queue::dead_letters::inherit::Facts;

use super::stats::PartitionStats;
use crate::core::Core;
use crate::queue::dead_letters::inherit::withheld;
use crate::queue::types::names::topic_of;
use flotilla_machine::queue::{Policy, Settings};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::{GroupId, TopicName, duration};

/// A contradiction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Warning {
    /// The topic whose settings are involved.
    pub topic: TopicName,
    /// The consequence and the remedy.
    pub message: String,
}

/// The contradictions of a group that reads these topics. `changed` replaces the stored topic of its name.
pub(crate) fn warnings<'a>(
    core: &Core,
    changed: Option<&Facts>,
    group: &GroupId,
    policy: &Policy,
    settings: &Settings,
    topics: impl IntoIterator<Item = &'a TopicName>,
) -> Vec<Warning> {
    let routes = &*core.routes();
    let facts = |name: &TopicName| {
        changed.filter(|topic| topic.name == *name).cloned().or_else(|| Facts::of(routes, name))
    };
    let mut warnings = Vec::new();
    for source in topics.into_iter().filter_map(facts) {
        let about = |topic: &TopicName, message| Warning { topic: topic.clone(), message };
        warnings.extend(
            of_source(group, policy, settings, &source).into_iter().map(|text| about(&source.name, text)),
        );
        let name = topic_of(policy, &source.name, group);
        let letters = facts(&name);
        if let Some(why) = withheld(routes, (&source, group), &name, letters.clone()) {
            warnings.push(about(
                &source.name,
                format!("dead letters of group {group} have no copy and no reason, because {why}"),
            ));
        }
        if let Some(letters) = letters {
            let found = of_letters(&source, &letters, core.owns_dead_letters(&name));
            warnings.extend(found.into_iter().map(|text| about(&letters.name, text)));
        }
    }
    warnings.sort();
    warnings.dedup();
    warnings
}

/// Reports a partition whose settings differ from those of the group's first partition. An interrupted update causes
/// this, and so do workers that create the group at the same time with different filters.
pub(super) fn of_divergence(group: &GroupId, partitions: &[PartitionStats]) -> Option<Warning> {
    let mut digests = partitions.iter().filter_map(|stats| {
        let summary = stats.summary.as_ref().ok().filter(|summary| summary.is_there)?;
        Some((stats, summary.settings_digest))
    });
    let (_, first) = digests.next()?;
    let (PartitionStats { topic, partition, .. }, _) = digests.find(|(_, digest)| *digest != first)?;
    let message = format!(
        "group {group} has a different filter, rate limit, canary share, priority or tenant setting in partition {topic}/{partition}; \
         set it again with `{}`",
        flotilla_types::shell::command("group update", &[group.as_str()], &[])
    );
    Some(Warning { topic: topic.clone(), message })
}

fn of_source(group: &GroupId, policy: &Policy, settings: &Settings, source: &Facts) -> Vec<String> {
    let (name, config) = (&source.name, &source.resolved);
    let mut found = Vec::new();
    if let Some(limit) = settings.max_in_flight_per_tenant.filter(|_| source.partitions > 1)
        && settings.fair_by != Some(flotilla_types::Selector::Key)
    {
        found.push(format!(
            "max_in_flight_per_tenant of group {group} applies to each of the {} partitions of topic {name}, so a tenant can \
             have {} jobs in flight instead of {limit}; use the tenant as the records' key, or a topic with one partition",
            source.partitions, source.partitions * limit as usize));
    }
    if let Some(bytes) = config.retention_bytes.filter(|_| settings.holds_retention()) {
        found.push(format!(
            "topic {name} has retention_bytes {}: beyond that, records are dropped even if group {group} has not settled \
             them; to keep them, set it to unlimited",
            ByteSize(bytes)
        ));
    }
    if !policy.copy_value && (config.retention.is_some() || config.retention_bytes.is_some()) {
        found.push(format!(
            "dead letters of group {group} have no copy, so they cannot be replayed once retention has removed their \
             records from topic {name}; set dead_letter_copy_value, or make the retention unlimited"
        ));
    }
    if policy.dead_letter_topic.as_ref() == Some(name) {
        found.push(format!(
            "group {group} reads its dead-letter topic {name}, so dead letters of that topic go to {}",
            topic_of(policy, name, group)
        ));
    }
    found
}

/// How an existing dead-letter topic differs from one that the cluster creates.
fn of_letters(source: &Facts, letters: &Facts, is_owned: bool) -> Vec<String> {
    let name = &letters.name;
    let mut found = Vec::new();
    if let Some(retention) = letters.resolved.retention.filter(|_| !is_owned) {
        found.push(format!(
            "dead-letter topic {name} has retention {}, but dead letters stay until they are replayed or purged, and \
             health reports older ones; set the retention to unlimited",
            duration::format(retention)
        ));
    }
    if let Some(bytes) = letters.resolved.retention_bytes {
        found.push(format!(
            "dead-letter topic {name} has retention_bytes {}: beyond that, dead letters are dropped; to keep them, set \
             it to unlimited",
            ByteSize(bytes)
        ));
    }
    if source.resolved.archive && !letters.resolved.archive {
        found.push(format!(
            "dead-letter topic {name} is excluded from the archive, so the dead letters of topic {} have no backup",
            source.name
        ));
    }
    if letters.partitions > 1 {
        let count = letters.partitions;
        found.push(format!("dead-letter topic {name} has {count} partitions, but only partition 0 is used"));
    }
    if letters.replicas < source.replicas {
        found.push(format!(
            "dead-letter topic {name} has replication factor {}, less than the {} of topic {}; choose another topic",
            letters.replicas,
            source.replicas,
            source.name
        ));
    }
    found
}
