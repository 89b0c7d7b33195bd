//! Decides whether a topic may store copies of a source's records.
//!
//! It must have the source's read restriction and its exclusion from the archive. The cluster adds them unless that takes a
//! reader or the backup from a topic with other records. Otherwise, the dead letters only refer to their records.
//!
//! Access is checked where a letter is stored, because topics and ACLs change after a policy is set. Choosing a destination
//! requires only `write`, so the cluster must not restrict a topic that others use. It then stores a reference, because
//! refusing the letter would block the queue. The inherited rules are an ordinary label and setting, so they outlast the
//! source, a restore and a rollback.

use crate::access::dead_letters::{additional_readers, all_sources, bypasses_label};
use crate::routes::Routes;
use flotilla_machine::controller::{LABEL_VALUE_MAX, LABELS_MAX};
use flotilla_types::dead_letter::{self, GROUP_LABEL, LABEL, SEPARATOR};
use flotilla_types::topic::ResolvedSettings;
use flotilla_types::{GroupId, TopicName};
use std::collections::{BTreeMap, BTreeSet};

/// In a topic with this many labels, sources share a label, which leaves capacity for the owner's labels.
const SEPARATE_LABELS_MAX: usize = 16;

type Labels = BTreeMap<String, String>;

/// The properties of a stored topic, or of the result of a dry run.
#[derive(Clone)]
pub(crate) struct Facts {
    pub name: TopicName,
    pub resolved: ResolvedSettings,
    pub labels: Labels,
    pub partitions: usize,
    pub replicas: usize,
}

impl Facts {
    pub fn of(routes: &Routes, name: &TopicName) -> Option<Self> {
        let topic = routes.topics.get(name)?;
        let (partitions, replicas) = (topic.partitions.len(), topic.partitions.first()?.replicas.len());
        // A cluster-wide size limit waits for queue groups.
        let mut resolved = topic.resolved;
        resolved.retention_bytes = resolved.retention_bytes.and(topic.config.retention_bytes);
        Some(Self { name: name.clone(), resolved, labels: topic.labels.clone(), partitions, replicas })
    }
}

/// What a dead-letter topic must have before it stores a copy.
pub(crate) struct Rules {
    pub labels: Labels,
    pub is_archived: bool,
}

/// Why a topic stores no copies. The message names no principal, because only administrators may see ACLs.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Withheld {
    #[error(
        "topic {topic} has readers that may not read topic {of}; grant them read, use another dead-letter topic, or add \
         the label {label}={of} to {topic}"
    )]
    Readers { topic: TopicName, of: String, label: String },
    #[error(
        "topic {of} is excluded from the archive, but topic {topic} is not; exclude it too, or use another dead-letter topic"
    )]
    Archive { topic: TopicName, of: TopicName },
    #[error("topic {topic} has its limit of {limit} labels; remove one, or use another dead-letter topic")]
    Labels { topic: TopicName, limit: usize },
}

/// Which labels an existing topic gets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Labeling {
    /// Those of all its sources, or else it stores no copies.
    Required,
    /// Those that remove no reader. This precedes `Required` in a cluster that has stored copies without labels.
    IfHarmless,
}

/// The rules with which the topic `name` can store a group's dead letters. `existing` is that topic.
pub(crate) fn inherit(
    routes: &Routes,
    (source, group): (&Facts, &GroupId),
    name: &TopicName,
    existing: Option<&Facts>,
    labeling: Labeling,
) -> Result<Rules, Withheld> {
    let is_enforced = labeling == Labeling::Required;
    let (from, to) = (source.name.as_str(), name.as_str());
    let is_default = dead_letter::topic_name(None, from, group.as_str()) == to;
    let mut labels = existing.map(|topic| topic.labels.clone()).unwrap_or_default();
    let readers =
        |of: &str, label: String| Withheld::Readers { topic: name.clone(), of: of.to_owned(), label };
    if existing.is_none() {
        // Unlike the default name, a configured one did not show the author of an ACL what the topic would contain.
        let bypasses = |principal: &str| bypasses_label(routes, principal, to, from);
        if is_enforced && !is_default && additional_readers(routes, to, from).into_iter().any(bypasses) {
            return Err(readers(from, LABEL.to_owned()));
        }
        labels.insert(LABEL.to_owned(), from.to_owned());
        if is_default && flotilla_types::name::check(group.as_str()).is_err() {
            labels.insert(GROUP_LABEL.to_owned(), group.to_string());
        }
    }
    let is_primary = dead_letter::primary_source(&labels) == Some(from);
    let is_archived =
        existing.is_none_or(|topic| topic.resolved.archive) && (source.resolved.archive || !is_primary);
    if is_enforced && is_archived && !source.resolved.archive {
        return Err(Withheld::Archive { topic: name.clone(), of: source.name.clone() });
    }
    let mut missing: BTreeSet<&str> = all_sources(routes, from);
    missing.insert(from);
    let has_other_sources = dead_letter::sources(&labels).any(|known| !missing.contains(known));
    let is_dedicated = (is_primary || is_default) && !has_other_sources;
    for known in dead_letter::sources(&labels).chain([to]) {
        missing.remove(known);
    }
    for added in missing {
        // Where copies were stored anyway, a label takes nothing from a reader whose ACL bypasses it.
        let is_unaffected = |principal: &str| !is_enforced && bypasses_label(routes, principal, to, added);
        let is_harmless =
            is_dedicated || additional_readers(routes, to, added).into_iter().all(is_unaffected);
        if is_enforced && !is_harmless {
            return Err(readers(added, unused_label(&labels)));
        }
        if is_harmless || is_default {
            add_source(&mut labels, added);
        }
    }
    if labels.len() > LABELS_MAX {
        if let Some(topic) = existing.filter(|_| !is_enforced) {
            return Ok(Rules { labels: topic.labels.clone(), is_archived });
        }
        return Err(Withheld::Labels { topic: name.clone(), limit: LABELS_MAX });
    }
    Ok(Rules { labels, is_archived })
}

/// Why a topic would store no copies of the next dead letters.
pub(crate) fn withheld(
    routes: &Routes,
    of: (&Facts, &GroupId),
    name: &TopicName,
    mut existing: Option<Facts>,
) -> Option<Withheld> {
    if routes.has_unlabeled_letters {
        let topic = existing.as_mut()?;
        topic.labels = inherit(routes, of, name, Some(topic), Labeling::IfHarmless).ok()?.labels;
    }
    inherit(routes, of, name, existing.as_ref(), Labeling::Required).err()
}

fn add_source(labels: &mut Labels, source: &str) {
    let is_shared = labels.len() >= SEPARATE_LABELS_MAX;
    let mut numbered =
        labels.iter_mut().filter(|(name, _)| name.starts_with(LABEL) && name.as_str() != LABEL);
    if is_shared
        && let Some((_, value)) = numbered.find(|(_, value)| value.len() + source.len() < LABEL_VALUE_MAX)
    {
        value.push(SEPARATOR);
        value.push_str(source);
    } else {
        labels.insert(unused_label(labels), source.to_owned());
    }
}

/// `LABEL` itself would also mark the topic as created by the cluster, which trims it.
fn unused_label(labels: &Labels) -> String {
    let mut names = (1..=labels.len() + 1).map(|number| format!("{LABEL}.{number}"));
    names.find(|name| !labels.contains_key(name)).expect("there are more names than labels")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_has_more_sources_than_labels() {
        let added: BTreeSet<String> = (0..1_000).map(|number| format!("team.orders.{number}")).collect();
        let mut labels = Labels::new();
        for source in &added {
            add_source(&mut labels, source);
        }
        crate::core::control::check_labels(&labels).unwrap();
        assert_eq!(dead_letter::sources(&labels).map(str::to_owned).collect::<BTreeSet<String>>(), added);
    }
}
