//! Adds a version to a subject.

use super::{Definition, Schemas, Version, version_bytes};
use crate::controller::{Outcome, Refusal};
use flotilla_types::schema::{SchemaReference, SubjectMode, SubjectSetting};
use flotilla_types::{FeatureLevel, LogIndex, SchemaId, SchemaVersion, SubjectName, TimestampMs, WriteSet};
use std::collections::BTreeMap;

/// Skipped after a forced recovery.
const SKIPPED_IDS: u64 = 1_000_000;
const SKIPPED_VERSIONS: u64 = 1_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    pub subject: SubjectName,
    /// [`Schemas::revision`] when compatibility was checked.
    pub revision: LogIndex,
    pub definition: Definition,
    pub labels: BTreeMap<String, String>,
    /// Applied even if the version exists.
    pub settings: Vec<SubjectSetting>,
    /// The id and optionally the version to use. Requires [`SubjectMode::Import`].
    pub import: Option<(SchemaId, Option<SchemaVersion>)>,
    pub now: TimestampMs,
}

impl Schemas {
    /// The version that already has this definition, unless it is deleted.
    pub fn registered(&self, new: &Registration) -> Option<(SchemaVersion, SchemaId)> {
        self.live(&new.subject).rfind(|(version, id)| {
            new.import.is_none_or(|given| given.0 == *id && given.1.is_none_or(|given| given == *version))
                && self.definitions.get(id).is_some_and(|known| known.is_equivalent(&new.definition))
        })
    }

    /// Returns the refusal that a registration would get now, at the latest feature level.
    pub fn check_registration(&self, new: &Registration) -> Result<(), Refusal> {
        self.clone().register(new.revision, new, FeatureLevel::LATEST, &mut WriteSet::default()).map(drop)
    }

    /// Refuses references to versions that are missing or deleted.
    pub fn check_references(&self, references: &[SchemaReference]) -> Result<(), Refusal> {
        match references.iter().find(|to| !self.live(&to.subject).any(|(version, _)| version == to.version)) {
            Some(to) => Err(Refusal::VersionUnknown { subject: to.subject.clone(), version: to.version }),
            None => Ok(()),
        }
    }

    pub(crate) fn register(
        &mut self,
        at: LogIndex,
        new: &Registration,
        level: FeatureLevel,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let Registration { subject, definition, import, .. } = new;
        if let Some((version, id)) = self.registered(new) {
            if !new.settings.is_empty() {
                self.configure(at, Some(subject), &new.settings, level, changes)?;
            }
            return Ok(Outcome::SchemaRegistered { id, version });
        }
        if new.revision != self.revision(subject) {
            return Err(Refusal::SubjectChanged { subject: subject.clone() });
        }
        self.check_mode(new)?;
        self.check_references(&definition.references)?;

        let (mut ids, mut scope) = (self.global.counter, self.next_scope(at, subject, &new.settings));
        let shared =
            || self.definitions.iter().find(|(_, known)| known.is_equivalent(definition)).map(|(id, _)| *id);
        let id = import.map(|(id, _)| id).or_else(shared);
        let id = SchemaId(ids.allocate(at, SKIPPED_IDS, id.map(SchemaId::get))?);
        let version = import.and_then(|(_, version)| version).map(SchemaVersion::get);
        let version = SchemaVersion(scope.counter.allocate(at, SKIPPED_VERSIONS, version)?);
        let is_new = !self.definitions.contains_key(&id);
        let added = version_bytes(subject, &new.labels) + if is_new { definition.bytes() } else { 0 };
        self.check_size(subject, &scope.settings, added, level)?;

        if is_new {
            self.global.counter = ids;
            self.put_global(changes);
            self.put_definition(id, definition, changes);
        }
        self.put_subject(subject, scope, changes);
        let stored = Version { id, labels: new.labels.clone(), created_at: new.now, is_deleted: false };
        self.put_version(subject, version, stored, changes);
        Ok(Outcome::SchemaRegistered { id, version })
    }

    fn check_mode(&self, new: &Registration) -> Result<(), Refusal> {
        let is_taken = |id: SchemaId| {
            self.definitions.get(&id).is_some_and(|known| !known.is_equivalent(&new.definition))
        };
        let why = match (self.writable_mode(&new.subject)? == SubjectMode::Import, new.import) {
            (true, None) => "is in import mode, which requires a schema id",
            (false, Some(_)) => "must be in import mode to accept a schema id",
            (_, Some((id, _))) if is_taken(id) => "cannot import an id that belongs to another schema",
            (_, Some((_, Some(version)))) if self.definition_of(&new.subject, version).is_some() => {
                "already has the imported version"
            }
            _ => return Ok(()),
        };
        Err(Refusal::SubjectState { subject: new.subject.clone(), why })
    }
}
