//! A snapshot of the registry for one caller, for requests that combine several reads.

mod compile;
mod describe;

use super::compatibility::level_of;
use super::read::select;
use super::{Compatibility, NewSchema, SchemaInfo, SchemaRegistry, Visibility};
use crate::context::Context;
use crate::core::control::Error;
use crate::forward::RequestError;
use crate::routes::Routes;
use flotilla_machine::controller::schemas::{Schemas, Version};
use flotilla_types::schema::SubjectMode;
use flotilla_types::{Permission, Resource, SchemaId, SchemaVersion, SubjectName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The registry at one point in time. Each method authorizes the caller, and lists include soft-deleted items.
pub struct RegistryView<'a> {
    registry: &'a SchemaRegistry,
    context: &'a Context,
    routes: Arc<Routes>,
}

/// A version that the caller may read. Its definition is copied only on demand.
pub struct VersionEntry {
    subject: SubjectName,
    version: SchemaVersion,
    /// The id of its definition.
    pub id: SchemaId,
    /// Whether it is soft-deleted.
    pub is_deleted: bool,
    routes: Arc<Routes>,
}

/// The settings that a subject or the registry has explicitly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScopeSettings {
    /// The compatibility level.
    pub compatibility: Option<Compatibility>,
    pub mode: Option<SubjectMode>,
}

impl SchemaRegistry {
    pub fn local_registry<'a>(&'a self, context: &'a Context) -> Result<RegistryView<'a>, Error> {
        self.core.serving().map_err(Error::quarantined)?;
        Ok(RegistryView { registry: self, context, routes: self.core.routes() })
    }

    pub async fn view_registry<'a>(&'a self, context: &'a Context) -> Result<RegistryView<'a>, Error> {
        Ok(RegistryView { registry: self, context, routes: self.current_registry().await? })
    }
}

impl RegistryView<'_> {
    /// The subjects that the caller may describe, and whether all versions of each are soft-deleted.
    pub fn subjects(&self) -> Vec<(SubjectName, bool)> {
        let (schemas, visibility) = (&self.routes.schemas, self.visibility());
        schemas
            .subjects()
            .iter()
            .filter(|(name, subject)| !subject.versions.is_empty() && visibility.may_describe(name))
            .map(|(name, _)| (name.clone(), schemas.live(name).next().is_none()))
            .collect()
    }

    /// All readable versions, ordered by subject and number.
    pub fn versions(&self) -> Vec<VersionEntry> {
        self.readable(|_| true)
    }

    /// The readable versions with this id.
    pub fn versions_with_id(&self, id: SchemaId) -> Vec<VersionEntry> {
        self.readable(|version| version.id == id)
    }

    /// The version numbers of a subject that the caller may describe, and whether each is soft-deleted.
    pub fn history(&self, subject: &SubjectName) -> Result<BTreeMap<SchemaVersion, bool>, Error> {
        self.permit_describe(subject)?;
        let versions =
            self.routes.schemas.subjects().get(subject).into_iter().flat_map(|known| &known.versions);
        Ok(versions.map(|(number, version)| (*number, version.is_deleted)).collect())
    }

    /// Requires read access to a subject.
    pub fn permit_read(&self, subject: &SubjectName) -> Result<(), Error> {
        Ok(self.visibility().permit_read(subject, None)?)
    }

    /// The ids of the readable schemas that reference a version directly.
    pub fn referenced_by(&self, subject: &SubjectName, version: SchemaVersion) -> BTreeSet<SchemaId> {
        self.referrers(subject, version).iter().map(|user| user.id).collect()
    }

    /// The readable versions that reference a version directly.
    pub fn referrers(&self, subject: &SubjectName, version: SchemaVersion) -> Vec<VersionEntry> {
        let definitions = self.routes.schemas.definitions();
        self.readable(|user| {
            definitions[&user.id].references.iter().any(|to| to.subject == *subject && to.version == version)
        })
    }

    /// The settings of a subject, which need not exist, or the global settings.
    pub fn settings(&self, subject: Option<&SubjectName>) -> Result<ScopeSettings, Error> {
        if let Some(subject) = subject {
            self.permit_describe(subject)?;
        }
        Ok(ScopeSettings::of(&self.routes.schemas, subject))
    }

    /// Finds the latest version with an equivalent definition. Serializers also look up references, so read access to
    /// that version is sufficient.
    #[crate::boxed]
    pub async fn lookup(
        &self,
        mut schema: NewSchema,
        include_deleted: bool,
    ) -> Result<Option<SchemaInfo>, Error> {
        let (schemas, visibility, subject) =
            (&self.routes.schemas, self.visibility(), schema.subject.clone());
        let versions = schemas.subjects().get(&subject).map(|known| &known.versions);
        let mut candidates: Vec<_> = versions.into_iter().flatten().collect();
        candidates.retain(|(number, version)| {
            (include_deleted || !version.is_deleted) && visibility.may_read_version(&subject, **number)
        });
        if candidates.is_empty() {
            visibility.permit_read(&subject, None)?;
            select(schemas, &subject, None, include_deleted)?;
        }
        schema.prepare(schemas, &visibility)?;
        let routes = Arc::clone(&self.routes);
        let wanted = self
            .registry
            .run_check(move |_| Ok(schema.to_definition(&schema.compile(&routes.schemas)?)))
            .await?;
        let found = candidates
            .into_iter()
            .rfind(|(_, version)| schemas.definitions()[&version.id].is_equivalent(&wanted));
        Ok(found.and_then(|(number, _)| SchemaInfo::of(schemas, &subject, *number, true)))
    }

    fn readable(&self, is_selected: impl Fn(&Version) -> bool) -> Vec<VersionEntry> {
        let visibility = self.visibility();
        self.routes
            .schemas
            .versions()
            .filter(|(name, number, version)| {
                is_selected(version) && visibility.may_read_version(name, *number)
            })
            .map(|(name, version, stored)| VersionEntry {
                subject: name.clone(),
                version,
                id: stored.id,
                is_deleted: stored.is_deleted,
                routes: Arc::clone(&self.routes),
            })
            .collect()
    }

    fn permit_describe(&self, subject: &SubjectName) -> Result<(), Error> {
        if !self.visibility().may_describe(subject) {
            self.registry
                .core
                .permit(self.context, [(Permission::Describe, Resource::subject(subject.as_str()))])?;
        }
        Ok(())
    }

    fn visibility(&self) -> Visibility<'_> {
        Visibility::new(&self.registry.core, self.context, &self.routes)
    }
}

impl VersionEntry {
    /// Its subject.
    pub fn subject(&self) -> &SubjectName {
        &self.subject
    }

    /// Its number in the subject.
    pub fn version(&self) -> SchemaVersion {
        self.version
    }

    /// The version with its definition.
    pub fn info(&self) -> SchemaInfo {
        SchemaInfo::of(&self.routes.schemas, &self.subject, self.version, true)
            .expect("the entry is from this snapshot")
    }
}

impl ScopeSettings {
    pub(super) fn of(schemas: &Schemas, subject: Option<&SubjectName>) -> Self {
        let stored = match subject {
            Some(name) => schemas.subjects().get(name).map(|subject| subject.settings()),
            None => Some(schemas.global_settings()),
        };
        stored.map_or_else(Self::default, |stored| Self {
            compatibility: level_of(stored.compatibility.as_deref()),
            mode: stored.mode,
        })
    }
}
