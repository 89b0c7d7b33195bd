//! Soft and permanent deletion of versions.

use super::{Schemas, Settings, Version};
use crate::controller::{Outcome, Refusal};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{LogIndex, SchemaId, SchemaVersion, SubjectName, TopicName, WriteSet};
use std::collections::BTreeSet;

/// What prevents a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocker<'a> {
    /// This version references a deleted one. It counts even if it is soft-deleted, because readers still resolve it.
    Version(&'a SubjectName, SchemaVersion),
    /// This topic would be left without a schema.
    Topic(&'a TopicName),
}

impl Blocker<'_> {
    /// Omits the blocker's name, which the caller may not be allowed to see.
    pub fn refusal(self, subject: &SubjectName) -> Refusal {
        let why = match self {
            Self::Version(..) => "is referenced by another schema; permanently delete that schema first",
            Self::Topic(_) => {
                "is required by a topic and must keep a version; unset the topic's schema_subject first"
            }
        };
        Refusal::SubjectState { subject: subject.clone(), why }
    }
}

impl Schemas {
    /// Returns what prevents the deletion of these versions, if anything does.
    pub fn blocker<'a>(
        &'a self,
        subject: &SubjectName,
        versions: &BTreeSet<SchemaVersion>,
        mut topics: impl Iterator<Item = (&'a TopicName, &'a TopicSettings)>,
    ) -> Option<Blocker<'a>> {
        if self.live(subject).all(|(version, _)| versions.contains(&version))
            && let Some((topic, _)) =
                topics.find(|(_, config)| config.schema_subject.as_ref() == Some(subject))
        {
            return Some(Blocker::Topic(topic));
        }
        let is_selected =
            |name: &SubjectName, version: SchemaVersion| name == subject && versions.contains(&version);
        self.versions().find_map(|(name, number, version)| {
            let references = &self.definitions.get(&version.id)?.references;
            let blocks = !is_selected(name, number)
                && references.iter().any(|to| is_selected(&to.subject, to.version));
            blocks.then_some(Blocker::Version(name, number))
        })
    }

    /// Ignores versions that do not exist, so that the command can be retried. The caller checks [`Self::blocker`].
    pub(crate) fn delete(
        &mut self,
        at: LogIndex,
        name: &SubjectName,
        versions: &BTreeSet<SchemaVersion>,
        permanent: bool,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        self.writable_mode(name)?;
        let subject =
            self.subjects.get(name).ok_or_else(|| Refusal::SubjectUnknown { subject: name.clone() })?;
        let selected: Vec<(SchemaVersion, Version)> = versions
            .iter()
            .filter_map(|number| Some((*number, subject.versions.get(number)?.clone())))
            .collect();
        if permanent && selected.iter().any(|(_, version)| !version.is_deleted) {
            let why = "still uses a selected version; soft-delete it before deleting it permanently";
            return Err(Refusal::SubjectState { subject: name.clone(), why });
        }
        let mut scope = self.next_scope(at, name, &[]);
        if permanent && selected.len() == subject.versions.len() {
            scope.settings = Settings::default();
        }
        self.put_subject(name, scope, changes);
        let mut unused: BTreeSet<SchemaId> = selected.iter().map(|(_, version)| version.id).collect();
        for (number, version) in selected {
            if permanent {
                self.remove_version(name, number, changes);
            } else {
                self.put_version(name, number, Version { is_deleted: true, ..version }, changes);
            }
        }
        for (_, _, version) in self.versions() {
            unused.remove(&version.id);
        }
        for id in unused {
            self.remove_definition(id, changes);
        }
        Ok(Outcome::SubjectUpdated)
    }
}
