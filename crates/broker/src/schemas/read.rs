//! Looks up and lists schemas and subjects.

use super::compatibility::level_of;
use super::{Compatibility, NewSchema, SchemaRegistry, Visibility};
use crate::context::Context;
use crate::core::control::{Error, refused};
use crate::core::{AccessPage, page_size};
use crate::forward::RequestError;
use crate::routes::Routes;
use flotilla_machine::controller::Refusal;
use flotilla_machine::controller::schemas::Schemas;
use flotilla_types::limits::RESPONSE_MAX_BYTES;
use flotilla_types::{
    Failure, Permission, Reason, Resource, SchemaId, SchemaVersion, SubjectName, TimestampMs, TopicName,
};
use serde::{Deserialize, Serialize};

/// The number of topics in the description of a subject.
const TOPICS_MAX: usize = 1000;

/// A registered version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaInfo {
    /// The id of its definition.
    pub id: SchemaId,
    /// Its number in the subject.
    pub version: SchemaVersion,
    /// Its content.
    pub schema: NewSchema,
    /// When it was registered.
    pub created_at: TimestampMs,
    /// Whether it is soft-deleted.
    pub is_deleted: bool,
}

/// A subject, or the global settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubjectInfo {
    /// `None` for the global settings.
    pub name: Option<SubjectName>,
    /// The level that is set explicitly.
    pub compatibility: Option<Compatibility>,
    /// The level that applies.
    pub effective_compatibility: Compatibility,
    /// The responsible team or person.
    pub owner: String,
    /// Free text.
    pub description: String,
    /// The latest version that is not deleted, with the name of its format.
    pub latest: Option<(SchemaVersion, SchemaId, String)>,
    /// The number of versions that are not deleted.
    pub version_count: usize,
    /// The first topics that require the subject, among those that the caller may describe.
    pub topics: Vec<TopicName>,
}

/// Selects one version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SchemaSelector {
    /// Any readable version with this id, preferably one that is not deleted.
    Id(SchemaId),
    /// A version of a subject.
    Version {
        subject: SubjectName,
        /// `None` selects the latest.
        version: Option<SchemaVersion>,
        /// Whether soft-deleted versions count.
        include_deleted: bool,
    },
}

/// Selects a page of versions or subjects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListSchemas {
    /// Whether soft-deleted versions count.
    pub include_deleted: bool,
    /// Leaves the definitions of versions empty.
    pub omit_definitions: bool,
    /// 0 selects the default.
    pub page_size: u32,
    /// The name of the previous page's last subject, or `subject@version` for its last version.
    pub page_token: String,
}

impl SchemaRegistry {
    pub async fn get_schema(
        &self,
        context: &Context,
        selector: &SchemaSelector,
    ) -> Result<SchemaInfo, Error> {
        // Definitions are immutable, so consumers can fetch them while the controller is unavailable.
        if !matches!(selector, SchemaSelector::Version { version: None, .. })
            && let Ok(found) = self.find_schema(context, &self.core.routes(), selector)
        {
            return Ok(found);
        }
        let routes = self.current_registry().await?;
        self.find_schema(context, &routes, selector)
    }

    pub async fn get_descriptor(
        &self,
        context: &Context,
        id: SchemaId,
        file_name: &'static str,
    ) -> Result<Option<String>, Error> {
        self.get_schema(context, &SchemaSelector::Id(id)).await?;
        let routes = self.core.routes();
        self.run_check(move |cache| {
            Ok(cache.get(&routes.schemas, id).map_err(Error::Refused)?.descriptor(file_name))
        })
        .await
    }

    pub async fn list_schemas(
        &self,
        context: &Context,
        subject: Option<SubjectName>,
        list: ListSchemas,
    ) -> Result<AccessPage<SchemaInfo>, Error> {
        let after = list.position(|token| {
            let (subject, version) = token.split_once('@')?;
            Some((SubjectName::new(subject).ok()?, SchemaVersion(version.parse().ok()?)))
        })?;
        let routes = self.current_registry().await?;
        let (schemas, visibility) = (&routes.schemas, Visibility::new(&self.core, context, &routes));
        if let Some(subject) = &subject {
            visibility.permit_read(subject, None)?;
            select(schemas, subject, None, list.include_deleted)?;
        }
        let selected = schemas.versions().filter(|&(name, number, version)| {
            subject.as_ref().is_none_or(|subject| subject == name)
                && after.as_ref().is_none_or(|after| (name, number) > (&after.0, after.1))
                && (list.include_deleted || !version.is_deleted)
                && visibility.may_read(name)
        });
        let items = selected
            .filter_map(|(name, number, _)| SchemaInfo::of(schemas, name, number, !list.omit_definitions));
        Ok(list.page(
            items,
            |info| info.schema.definition.len(),
            |info| format!("{}@{}", info.schema.subject, info.version),
        ))
    }

    pub async fn get_subject(
        &self,
        context: &Context,
        subject: Option<SubjectName>,
    ) -> Result<SubjectInfo, Error> {
        let routes = self.current_registry().await?;
        let visibility = Visibility::new(&self.core, context, &routes);
        if let Some(subject) = &subject {
            if !visibility.may_describe(subject) {
                self.core.permit(context, [(Permission::Describe, Resource::subject(subject.as_str()))])?;
            }
            select(&routes.schemas, subject, None, true)?;
        }
        Ok(SubjectInfo::of(&routes.schemas, subject.as_ref(), &visibility))
    }

    pub async fn list_subjects(
        &self,
        context: &Context,
        list: ListSchemas,
    ) -> Result<AccessPage<SubjectInfo>, Error> {
        let after = list.position(|token| SubjectName::new(token).ok())?;
        let routes = self.current_registry().await?;
        let (schemas, visibility) = (&routes.schemas, Visibility::new(&self.core, context, &routes));
        let selected = schemas.subjects().keys().filter(|name| {
            Some(*name) > after.as_ref()
                && select(schemas, name, None, list.include_deleted).is_ok()
                && visibility.may_describe(name)
        });
        let items = selected.map(|name| SubjectInfo::of(schemas, Some(name), &visibility));
        Ok(list.page(
            items,
            |info| info.description.len(),
            |info| info.name.clone().map(String::from).unwrap_or_default(),
        ))
    }

    pub(super) fn find_schema(
        &self,
        context: &Context,
        routes: &Routes,
        selector: &SchemaSelector,
    ) -> Result<SchemaInfo, Error> {
        let (schemas, visibility) = (&routes.schemas, Visibility::new(&self.core, context, routes));
        let (subject, version) = match selector {
            SchemaSelector::Id(id) => {
                let readable = schemas.versions().filter(|(name, number, version)| {
                    version.id == *id && visibility.may_read_version(name, *number)
                });
                let Some((subject, version, _)) = readable.min_by_key(|(_, _, version)| version.is_deleted)
                else {
                    let hint = if self.core.sees_all(context) {
                        ""
                    } else {
                        ", or the caller may not read its subject"
                    };
                    let failure = Failure::new(Reason::NotFound, format!("schema {id} does not exist{hint}"));
                    return Err(Error::remote(failure.with("resource", "schema")));
                };
                (subject, version)
            }
            SchemaSelector::Version { subject, version, include_deleted } => {
                visibility.permit_read(subject, *version)?;
                (subject, select(schemas, subject, *version, *include_deleted)?)
            }
        };
        SchemaInfo::of(schemas, subject, version, true).ok_or_else(|| Error::unexpected("a schema lookup"))
    }
}

/// Returns `version` if it exists, or by default the latest version.
pub(super) fn select(
    schemas: &Schemas,
    subject: &SubjectName,
    version: Option<SchemaVersion>,
    include_deleted: bool,
) -> Result<SchemaVersion, Error> {
    let mut versions = schemas.subjects().get(subject).into_iter().flat_map(|subject| &subject.versions);
    let found = versions.rfind(|(number, stored)| {
        (include_deleted || !stored.is_deleted) && version.is_none_or(|version| version == **number)
    });
    match (found, version) {
        (Some((number, _)), _) => Ok(*number),
        (None, Some(version)) => Err(refused(Refusal::VersionUnknown { subject: subject.clone(), version })),
        (None, None) => Err(Error::NotFound { what: "subject", name: subject.to_string() }),
    }
}

impl SchemaInfo {
    pub(super) fn of(
        schemas: &Schemas,
        subject: &SubjectName,
        version: SchemaVersion,
        with_definition: bool,
    ) -> Option<Self> {
        let stored = schemas.subjects().get(subject)?.versions.get(&version)?;
        let definition = schemas.definitions().get(&stored.id)?;
        let schema = NewSchema {
            subject: subject.clone(),
            format: definition.format.clone(),
            definition: if with_definition { definition.text.clone() } else { String::new() },
            references: definition.references.clone(),
            labels: stored.labels.clone(),
        };
        Some(Self {
            id: stored.id,
            version,
            schema,
            created_at: stored.created_at,
            is_deleted: stored.is_deleted,
        })
    }
}

impl SubjectInfo {
    pub(super) fn of(schemas: &Schemas, name: Option<&SubjectName>, visibility: &Visibility<'_>) -> Self {
        let global = level_of(schemas.global_settings().compatibility.as_deref());
        let Some(name) = name else {
            return Self {
                compatibility: global,
                effective_compatibility: global.unwrap_or_default(),
                ..Self::default()
            };
        };
        let settings =
            schemas.subjects().get(name).map(|subject| subject.settings().clone()).unwrap_or_default();
        let compatibility = level_of(settings.compatibility.as_deref());
        let latest = schemas.live(name).next_back();
        Self {
            name: Some(name.clone()),
            compatibility,
            effective_compatibility: compatibility.or(global).unwrap_or_default(),
            owner: settings.owner,
            description: settings.description,
            latest: latest.and_then(|(version, id)| {
                Some((version, id, schemas.definitions().get(&id)?.format.clone()))
            }),
            version_count: schemas.live(name).count(),
            topics: visibility.topics(name).into_iter().take(TOPICS_MAX).collect(),
        }
    }
}

impl ListSchemas {
    fn position<T>(&self, parse: impl Fn(&str) -> Option<T>) -> Result<Option<T>, Error> {
        let token = &self.page_token;
        let invalid =
            || Error::invalid("page_token", format!("{token:.80}"), "expected the token of a previous page");
        (!token.is_empty()).then(|| parse(token).ok_or_else(invalid)).transpose()
    }

    /// Stops copying items once their text fills a response. The protocol applies the exact limit.
    fn page<T>(
        &self,
        mut rest: impl Iterator<Item = T>,
        size: fn(&T) -> usize,
        token: fn(&T) -> String,
    ) -> AccessPage<T> {
        let (mut items, mut bytes) = (Vec::new(), 0);
        while items.len() < page_size(self.page_size) as usize
            && bytes < RESPONSE_MAX_BYTES
            && let Some(item) = rest.next()
        {
            bytes += size(&item);
            items.push(item);
        }
        let next_page_token = rest.next().and(items.last()).map(token).unwrap_or_default();
        AccessPage { items, next_page_token }
    }
}
