//! The schema registry: subjects, their versions, and the definitions that versions share.
//!
//! Definitions, formats and compatibility levels are opaque here. The leader checks a schema and proposes it with the
//! revision that it checked against, so replicas agree even if their schema libraries differ.
//!
//! Every node has a replica, so validation needs no remote call. A reused id would make consumers decode records with the
//! wrong schema. After a forced recovery, ids therefore skip 1,000,000 numbers and versions 1,000, and import mode requires
//! `alter` on the cluster even for one subject.

mod delete;
mod register;
mod rows;
mod settings;

pub use delete::Blocker;
pub use register::Registration;
pub use settings::Settings;

use super::outcome::Refusal;
use super::recovery::SKIPPED_INDEXES;
use flotilla_types::schema::{SchemaReference, SubjectMode};
use flotilla_types::topic::{SubjectPatterns, TopicSettings};
use flotilla_types::{
    FeatureLevel, LogIndex, MessageName, SchemaCheck, SchemaFraming, SchemaId, SchemaVersion, SubjectName,
    TimestampMs,
};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// The limit of [`Schemas::bytes`]. Every snapshot of the controller contains the registry.
pub const REGISTRY_MAX_BYTES: usize = 32 << 20;
/// Counted for each subject, version, definition, reference and label, in addition to its text.
const ITEM_BYTES: usize = 64;

/// Clones share their subjects and definitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schemas {
    global: Scope,
    /// A subject stays after its last version is removed, so that version numbers are not reused.
    subjects: BTreeMap<SubjectName, Arc<Subject>>,
    /// Each belongs to at least one version.
    definitions: BTreeMap<SchemaId, Arc<Definition>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    scope: Scope,
    pub versions: BTreeMap<SchemaVersion, Version>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    pub id: SchemaId,
    pub labels: BTreeMap<String, String>,
    pub created_at: TimestampMs,
    /// Soft-deleted: readers can still find it by id.
    pub is_deleted: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    pub format: String,
    pub text: String,
    /// Direct references, with distinct names.
    pub references: Vec<SchemaReference>,
    /// Covers the normalized text and the content of its references.
    pub fingerprint: [u8; 32],
}

/// The settings and the counter of the registry, which counts ids, or of a subject, which counts versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Scope {
    settings: Settings,
    /// The log index of the last change that can invalidate a compatibility check.
    revision: LogIndex,
    counter: Counter,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counter {
    highest: u32,
    updated_at: LogIndex,
}

impl Schemas {
    /// Includes subjects without versions.
    pub fn subjects(&self) -> &BTreeMap<SubjectName, Arc<Subject>> {
        &self.subjects
    }

    pub fn definitions(&self) -> &BTreeMap<SchemaId, Arc<Definition>> {
        &self.definitions
    }

    pub fn global_settings(&self) -> &Settings {
        &self.global.settings
    }

    /// The definition of a version, which may be soft-deleted.
    pub fn definition_of(&self, subject: &SubjectName, version: SchemaVersion) -> Option<&Arc<Definition>> {
        self.definitions.get(&self.subjects.get(subject)?.versions.get(&version)?.id)
    }

    /// The versions of a subject that are not deleted, oldest first.
    pub fn live<'a>(
        &'a self,
        subject: &SubjectName,
    ) -> impl DoubleEndedIterator<Item = (SchemaVersion, SchemaId)> + use<'a> {
        let versions = self.subjects.get(subject).into_iter().flat_map(|subject| &subject.versions);
        versions.filter(|(_, version)| !version.is_deleted).map(|(number, version)| (*number, version.id))
    }

    /// The subjects that each item of the list matches.
    pub fn matching<'a>(&'a self, list: &'a SubjectPatterns) -> impl Iterator<Item = &'a SubjectName> {
        list.items().flat_map(move |item| {
            // The stem of `*` is empty, and therefore not a name.
            let first = SubjectName::new(item.stem).map_or(Bound::Unbounded, Bound::Included);
            let names = self.subjects.range((first, Bound::Unbounded)).map(|(name, _)| name);
            names.take_while(move |name| item.matches(name.as_str()))
        })
    }

    /// All versions of all subjects, including soft-deleted ones.
    pub fn versions(&self) -> impl Iterator<Item = (&SubjectName, SchemaVersion, &Version)> {
        self.subjects.iter().flat_map(|(name, subject)| {
            subject.versions.iter().map(move |(number, version)| (name, *number, version))
        })
    }

    /// Changes whenever a compatibility check for the subject may have another result.
    pub fn revision(&self, subject: &SubjectName) -> LogIndex {
        self.scopes(subject).map(|scope| scope.revision).max().unwrap_or_default()
    }

    /// The subject's compatibility level, or else the global one.
    pub fn compatibility(&self, subject: &SubjectName) -> Option<&str> {
        self.scopes(subject).find_map(|scope| scope.settings.compatibility.as_deref())
    }

    /// The size that counts towards [`REGISTRY_MAX_BYTES`].
    pub fn bytes(&self) -> usize {
        let subjects = self.subjects.iter().map(|(name, subject)| subject.settings().bytes(name));
        let versions = self.versions().map(|(name, _, version)| version_bytes(name, &version.labels));
        subjects.chain(versions).chain(self.definitions.values().map(|definition| definition.bytes())).sum()
    }

    /// The size of each subject. A definition that several versions share counts for each.
    pub fn subject_sizes(&self) -> impl Iterator<Item = (&SubjectName, usize)> {
        self.subjects.iter().map(move |(name, subject)| {
            let versions = subject.versions.values().map(|version| {
                version_bytes(name, &version.labels)
                    + self.definitions.get(&version.id).map_or(0, |definition| definition.bytes())
            });
            (name, subject.settings().bytes(name) + versions.sum::<usize>())
        })
    }

    /// Refuses topic settings that require a subject without versions, or that apply only with a subject.
    pub fn check_topic(&self, config: &TopicSettings) -> Result<(), Refusal> {
        let extra_subjects = config.schema_extra_subjects.as_ref().map(SubjectPatterns::as_str);
        let dependent = [
            ("config.schema_check", config.schema_check.map(SchemaCheck::name)),
            ("config.schema_framing", config.schema_framing.map(SchemaFraming::name)),
            ("config.schema_message", config.schema_message.as_ref().map(MessageName::as_str)),
            ("config.schema_extra_subjects", extra_subjects),
        ];
        let dependent = dependent.into_iter().find_map(|(field, value)| Some((field, value?)));
        match (&config.schema_subject, dependent) {
            (Some(subject), _) if self.live(subject).next().is_none() => {
                Err(Refusal::SubjectUnknown { subject: subject.clone() })
            }
            (None, Some((field, value))) => Err(Refusal::Invalid {
                field,
                value: value.to_owned(),
                expected: "expected config.schema_subject to be set as well",
            }),
            _ => Ok(()),
        }
    }

    fn scopes<'a>(&'a self, subject: &SubjectName) -> impl Iterator<Item = &'a Scope> + use<'a> {
        self.subjects.get(subject).map(|subject| &subject.scope).into_iter().chain([&self.global])
    }

    /// Returns the subject's mode, unless it is read-only.
    fn writable_mode(&self, subject: &SubjectName) -> Result<SubjectMode, Refusal> {
        match self.scopes(subject).find_map(|scope| scope.settings.mode).unwrap_or_default() {
            SubjectMode::ReadOnly => {
                Err(Refusal::SubjectState { subject: subject.clone(), why: "is read-only" })
            }
            mode => Ok(mode),
        }
    }

    /// Checks the size limit for new settings of a subject, and `added` further bytes.
    fn check_size(
        &self,
        name: &SubjectName,
        settings: &Settings,
        added: usize,
        level: FeatureLevel,
    ) -> Result<(), Refusal> {
        let replaced = self.subjects.get(name).map_or(0, |subject| subject.settings().bytes(name));
        let bytes = self.bytes() - replaced + settings.bytes(name) + added;
        let limit = crate::level::shared_limit(REGISTRY_MAX_BYTES, level);
        if bytes > limit { Err(Refusal::RegistryFull { bytes, limit }) } else { Ok(()) }
    }

    fn subject_mut(&mut self, name: &SubjectName) -> &mut Subject {
        Arc::make_mut(self.subjects.entry(name.clone()).or_default())
    }
}

impl Subject {
    pub fn settings(&self) -> &Settings {
        &self.scope.settings
    }
}

impl Definition {
    /// Also compares the text, because another build may compute another fingerprint for it.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        (self.fingerprint == other.fingerprint || (self.format == other.format && self.text == other.text))
            && self.references.len() == other.references.len()
            && self.references.iter().all(|reference| other.references.contains(reference))
    }

    fn bytes(&self) -> usize {
        let references =
            self.references.iter().map(|to| ITEM_BYTES + to.name.len() + to.subject.as_str().len());
        ITEM_BYTES + self.text.len() + references.sum::<usize>()
    }
}

impl Counter {
    /// Returns `given` or the next number, and records it.
    ///
    /// Skips `gap` numbers for each forced recovery since the last call, because lost commands may have used them. A
    /// recovery is detected by the jump of the log index, which works even if the counter's own row was lost.
    fn allocate(&mut self, at: LogIndex, gap: u64, given: Option<u32>) -> Result<u32, Refusal> {
        let recoveries = at.get().saturating_sub(self.updated_at.get()) / SKIPPED_INDEXES;
        let used = u64::from(self.highest) + recoveries * gap;
        let number = given.map_or(used + 1, u64::from);
        if number == 0 || i32::try_from(number.max(used)).is_err() {
            let expected = "expected 1 to 2147483647";
            return Err(Refusal::Invalid {
                field: "schema id or version",
                value: number.to_string(),
                expected,
            });
        }
        *self = Self { highest: number.max(used) as u32, updated_at: at };
        Ok(number as u32)
    }
}

fn version_bytes(subject: &SubjectName, labels: &BTreeMap<String, String>) -> usize {
    let labels = labels.iter().map(|(key, value)| ITEM_BYTES + key.len() + value.len());
    ITEM_BYTES + subject.as_str().len() + labels.sum::<usize>()
}

#[cfg(test)]
mod tests;
