//! Compares a schema with the versions of its subject.

use super::cache::SchemaCache;
use super::read::select;
use super::register::invalid;
use super::{NewSchema, SchemaRegistry, Visibility};
use crate::context::Context;
use crate::core::control::Error;
use crate::forward::RequestError;
use flotilla_machine::controller::schemas::Schemas;
use flotilla_schema::limits::CHANGES_MAX;
use flotilla_schema::{BreakingChange, Compatibility, Schema, Strictness};
use flotilla_types::{SchemaReason, SchemaVersion, SubjectName};

/// The number of breaking changes in an error message.
const CHANGES_SHOWN: usize = 5;

/// The options of a check. A registration uses the defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckCompatibility {
    /// Overrides the subject's level.
    pub level: Option<Compatibility>,
    /// Checks instead that a consumer with the schema can read every version.
    pub reader: bool,
    /// Selects [`Strictness::Strict`].
    pub strict: bool,
    /// Checks only against this version.
    pub version: Option<SchemaVersion>,
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompatibilityReport {
    /// The level that was checked.
    pub level: Compatibility,
    /// The latest version that was considered.
    pub latest: Option<SchemaVersion>,
    /// Empty if the schema is compatible.
    pub changes: Vec<(SchemaVersion, BreakingChange)>,
}

impl SchemaRegistry {
    pub async fn check_compatibility(
        &self,
        context: &Context,
        mut schema: NewSchema,
        check: CheckCompatibility,
    ) -> Result<CompatibilityReport, Error> {
        let routes = self.current_registry().await?;
        let visibility = Visibility::new(&self.core, context, &routes);
        visibility.permit_read(&schema.subject, None)?;
        schema.prepare(&routes.schemas, &visibility)?;
        if check.version.is_some() {
            select(&routes.schemas, &schema.subject, check.version, false)?;
        }
        let schemas = routes.schemas.clone();
        self.run_check(move |cache| check.run(cache, &schemas, &schema.subject, &schema.compile(&schemas)?))
            .await
    }
}

impl CheckCompatibility {
    /// Compiles one version at a time, so that a long history needs no more memory than the cache.
    pub(super) fn run(
        &self,
        cache: &SchemaCache,
        schemas: &Schemas,
        subject: &SubjectName,
        new: &Schema,
    ) -> Result<CompatibilityReport, Error> {
        let fingerprint = new.fingerprint().0;
        if let Err(defect) = new.check_new()
            && !self.reader
            && !schemas.live(subject).any(|(_, id)| schemas.definitions()[&id].fingerprint == fingerprint)
        {
            return Err(invalid("schema.definition", &format!("is invalid: {defect}")));
        }
        let configured = self.level.or(level_of(schemas.compatibility(subject))).unwrap_or_default();
        let level = if self.reader { Compatibility::BackwardTransitive } else { configured };
        let strictness = if self.strict { Strictness::Strict } else { Strictness::Lenient };
        let count =
            if level.is_transitive() { usize::MAX } else { usize::from(level != Compatibility::None) };
        let mut versions = schemas
            .live(subject)
            .rev()
            .filter(|(version, _)| self.version.is_none_or(|only| only == *version))
            .peekable();
        let (latest, mut changes) = (versions.peek().map(|(version, _)| *version), Vec::new());
        for (version, id) in versions.take(count) {
            let old = [cache.get(schemas, id).map_err(Error::Refused)?];
            let found = if self.reader {
                new.check_reader(&old, strictness)
            } else {
                new.check(&old, level, strictness)
            };
            changes.extend(found.into_iter().map(|change| (version, change)));
            if changes.len() >= CHANGES_MAX {
                changes.truncate(CHANGES_MAX);
                break;
            }
        }
        Ok(CompatibilityReport { level, latest, changes })
    }
}

impl CompatibilityReport {
    /// The breaking changes as text.
    pub fn problems(&self) -> Vec<String> {
        self.changes.iter().map(|(version, change)| format!("{change} (version {version})")).collect()
    }

    pub(super) fn require_compatible(&self, subject: &SubjectName) -> Result<(), Error> {
        let mut problems = self.problems();
        if problems.is_empty() {
            return Ok(());
        }
        if problems.len() > CHANGES_SHOWN {
            problems.truncate(CHANGES_SHOWN);
            problems.push("`flotilla schema check` lists more".to_owned());
        }
        let (level, problems) = (self.level.name(), problems.join("; "));
        let message = format!("schema is not {level} compatible with subject {subject}: {problems}");
        Err(Error::remote(SchemaReason::Incompatible.failure(message).with("subject", subject)))
    }
}

/// Parses a stored level, which was validated when it was set.
pub(super) fn level_of(name: Option<&str>) -> Option<Compatibility> {
    name?.parse().ok()
}
