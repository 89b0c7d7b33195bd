//! Descriptions of the subjects and versions in a snapshot.

use super::RegistryView;
use crate::core::control::Error;
use crate::schemas::read::select;
use crate::schemas::{DeleteSchema, SchemaInfo, SchemaSelector, SubjectInfo};
use flotilla_types::{Permission, Resource, SchemaVersion, SubjectName};
use std::collections::BTreeSet;

impl RegistryView<'_> {
    /// Whether the caller may describe a subject. This does not count as a denied request.
    pub fn may_describe(&self, subject: &SubjectName) -> bool {
        self.visibility().may_describe(subject)
    }

    /// Whether the caller may read all versions of a subject.
    pub fn may_read(&self, subject: &SubjectName) -> bool {
        self.visibility().may_read(subject)
    }

    /// Describes an existing subject.
    pub fn describe(&self, subject: &SubjectName) -> Result<SubjectInfo, Error> {
        self.permit_describe(subject)?;
        select(&self.routes.schemas, subject, None, true)?;
        Ok(SubjectInfo::of(&self.routes.schemas, Some(subject), &self.visibility()))
    }

    /// Describes each of [`RegistryView::subjects`]. If the caller may read a subject, also lists its live versions.
    pub fn describe_all(&self) -> Vec<(SubjectName, SubjectInfo, Vec<SchemaVersion>)> {
        let (schemas, visibility) = (&self.routes.schemas, self.visibility());
        let describe = |(name, _): (SubjectName, bool)| {
            let (info, mut versions) = (SubjectInfo::of(schemas, Some(&name), &visibility), Vec::new());
            if visibility.may_read(&name) {
                versions.extend(schemas.live(&name).map(|(version, _)| version));
            }
            (name, info, versions)
        };
        self.subjects().into_iter().map(describe).collect()
    }

    /// A version, even a soft-deleted one. The default is the latest, preferably one that is not deleted.
    pub fn version(
        &self,
        subject: &SubjectName,
        version: Option<SchemaVersion>,
    ) -> Result<SchemaInfo, Error> {
        let include_deleted = version.is_some() || self.routes.schemas.live(subject).next().is_none();
        let selector = SchemaSelector::Version { subject: subject.clone(), version, include_deleted };
        self.registry.find_schema(self.context, &self.routes, &selector)
    }

    /// The versions of a subject in ascending order, without their definitions.
    pub fn versions_of(&self, subject: &SubjectName) -> Result<Vec<SchemaInfo>, Error> {
        self.permit_read(subject)?;
        let numbers = self.history(subject)?.into_keys();
        Ok(numbers
            .filter_map(|number| SchemaInfo::of(&self.routes.schemas, subject, number, false))
            .collect())
    }

    /// The versions that a request would delete. Fails if a topic or another schema needs them.
    pub fn plan_deletion(&self, delete: &DeleteSchema) -> Result<BTreeSet<SchemaVersion>, Error> {
        self.registry
            .core
            .permit(self.context, [(Permission::Delete, Resource::subject(delete.subject.as_str()))])?;
        self.registry.deletable(self.context, &self.routes, delete)
    }
}
