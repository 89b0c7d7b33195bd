//! The settings of subjects, and their global defaults.

use super::{Counter, ITEM_BYTES, Schemas, Scope};
use crate::controller::{Outcome, Refusal};
use flotilla_types::schema::{SubjectMode, SubjectSetting};
use flotilla_types::{FeatureLevel, LogIndex, SubjectName, WriteSet};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub compatibility: Option<String>,
    pub mode: Option<SubjectMode>,
    pub owner: String,
    pub description: String,
}

impl Settings {
    /// Returns a copy with the updates applied.
    pub fn with(&self, updates: &[SubjectSetting]) -> Self {
        let mut settings = self.clone();
        for update in updates {
            match update.clone() {
                SubjectSetting::Compatibility(level) => settings.compatibility = level,
                SubjectSetting::Mode(mode) => settings.mode = mode,
                SubjectSetting::Owner(owner) => settings.owner = owner,
                SubjectSetting::Description(description) => settings.description = description,
            }
        }
        settings
    }

    pub(super) fn bytes(&self, subject: &SubjectName) -> usize {
        ITEM_BYTES + subject.as_str().len() + self.owner.len() + self.description.len()
    }
}

impl Schemas {
    pub(crate) fn configure(
        &mut self,
        at: LogIndex,
        subject: Option<&SubjectName>,
        updates: &[SubjectSetting],
        level: FeatureLevel,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        if let Some(name) = subject {
            let scope = self.next_scope(at, name, updates);
            self.check_size(name, &scope.settings, 0, level)?;
            self.put_subject(name, scope, changes);
        } else {
            self.global.settings = self.global.settings.with(updates);
            self.global.revision = at;
            self.put_global(changes);
        }
        Ok(Outcome::SubjectUpdated)
    }

    /// The next revision of a subject, which need not exist.
    pub(super) fn next_scope(&self, at: LogIndex, name: &SubjectName, updates: &[SubjectSetting]) -> Scope {
        let new = Scope { counter: Counter { highest: 0, updated_at: at }, ..Scope::default() };
        let scope = self.subjects.get(name).map_or(&new, |subject| &subject.scope);
        Scope { settings: scope.settings.with(updates), revision: at, counter: scope.counter }
    }
}
