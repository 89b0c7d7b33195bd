//! Changes the settings of subjects, and deletes versions.

use super::read::select;
use super::register::invalid;
use super::{Compatibility, SchemaRegistry, ScopeSettings, SubjectInfo, Visibility};
use crate::context::Context;
use crate::core::control::{ControllerLeader, Error, Version};
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use crate::routes::Routes;
use flotilla_machine::controller::Command;
use flotilla_machine::controller::schemas::{Blocker, Schemas};
use flotilla_types::schema::{SubjectMode, SubjectSetting};
use flotilla_types::{SchemaVersion, SubjectName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

const OWNER_MAX_BYTES: usize = 256;
const DESCRIPTION_MAX_BYTES: usize = 4096;

/// A request to change settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateSubject {
    /// `None` selects the global settings.
    pub subject: Option<SubjectName>,
    /// The new values.
    pub settings: Vec<SubjectSetting>,
}

/// What a change of settings requires of its subject, or of the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precondition {
    /// Nothing, so a subject can be configured before its first version.
    None,
    /// The subject has a version, which may be soft-deleted.
    Exists,
    /// Every version is deleted, unless the mode is already [`SubjectMode::Import`].
    ReadyForImport,
}

/// A request to delete versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteSchema {
    pub subject: SubjectName,
    /// `None` selects all versions.
    pub version: Option<SchemaVersion>,
    /// Removes versions that are already soft-deleted.
    pub permanent: bool,
}

declare_request! {
    type UpdateSubject;
    wire: Wire::new("UpdateSubject", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, registry: &SchemaRegistry| -> Version {
        let UpdateSubject { subject, settings } = request;
        registry.core.client_command(Command::ConfigureSubject { subject, settings }).await?;
        Ok(registry.core.done())
    }
}

declare_request! {
    /// Lists the versions, so that a retry cannot delete one that was registered in the meantime.
    struct DeleteVersions { subject: SubjectName, versions: BTreeSet<SchemaVersion>, permanent: bool }
    wire: Wire::new("DeleteVersions", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, registry: &SchemaRegistry| -> Version {
        let DeleteVersions { subject, versions, permanent } = request;
        registry.core.command(Command::DeleteVersions { subject, versions, permanent }).await?;
        Ok(registry.core.done())
    }
}

impl SchemaRegistry {
    pub async fn update_subject(
        &self,
        context: &Context,
        update: UpdateSubject,
        precondition: Precondition,
    ) -> Result<SubjectInfo, Error> {
        check_settings(&update.settings)?;
        let (subject, routes) = (update.subject.clone(), self.current_registry().await?);
        precondition.check(&routes.schemas, subject.as_ref())?;
        let version = self.core.counted(self.call(update).await)?.version;
        if !self.core.await_version(version, self.core.config.forward_timeout).await {
            return Err(Error::outcome_unknown("this node has not applied the change yet"));
        }
        let routes = self.core.routes();
        Ok(SubjectInfo::of(&routes.schemas, subject.as_ref(), &Visibility::new(&self.core, context, &routes)))
    }

    pub async fn delete_schema(
        &self,
        context: &Context,
        delete: DeleteSchema,
    ) -> Result<BTreeSet<SchemaVersion>, Error> {
        let routes = self.current_registry().await?;
        let versions = self.deletable(context, &routes, &delete)?;
        let request = DeleteVersions {
            subject: delete.subject.clone(),
            versions: versions.clone(),
            permanent: delete.permanent,
        };
        let version = self.core.counted(self.call(request).await)?.version;
        tracing::info!(subject = %delete.subject, what = %delete, client = %context.client, "schema deleted");
        self.core.spread(version).await;
        Ok(versions)
    }

    /// The selected versions. Unlike the controller's own check, an error names the blocker if the caller may see it.
    pub(super) fn deletable(
        &self,
        context: &Context,
        routes: &Routes,
        delete: &DeleteSchema,
    ) -> Result<BTreeSet<SchemaVersion>, Error> {
        let (schemas, subject) = (&routes.schemas, &delete.subject);
        select(schemas, subject, delete.version, true)?;
        let all = schemas.subjects()[subject].versions.keys().copied();
        let versions = all.filter(|version| delete.version.is_none_or(|only| only == *version)).collect();
        let topics = routes.topics.iter().map(|(name, topic)| (name, &topic.config));
        let Some(blocker) = schemas.blocker(subject, &versions, topics) else { return Ok(versions) };
        let visibility = Visibility::new(&self.core, context, routes);
        let name = match blocker {
            Blocker::Version(name, version) => {
                visibility.may_describe(name).then(|| format!(" ({name}@{version})"))
            }
            Blocker::Topic(_) => visibility.topics(subject).first().map(|topic| format!(" (topic {topic})")),
        };
        Err(Error::Refused(format!("{}{}", blocker.refusal(subject), name.unwrap_or_default())))
    }
}

impl Precondition {
    fn check(self, schemas: &Schemas, subject: Option<&SubjectName>) -> Result<(), Error> {
        let mode = |scope| ScopeSettings::of(schemas, scope).mode;
        match (self, subject) {
            (Self::Exists, Some(subject)) => select(schemas, subject, None, true).map(drop),
            (Self::ReadyForImport, _) if mode(subject).or(mode(None)) != Some(SubjectMode::Import) => {
                let mut live = schemas.versions().filter(|(_, _, version)| !version.is_deleted);
                if live.any(|(name, ..)| subject.is_none_or(|subject| subject == name)) {
                    let why =
                        "existing versions may conflict with imported ones; use force=true to import anyway";
                    return Err(Error::Refused(why.to_owned()));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn check_settings(settings: &[SubjectSetting]) -> Result<(), Error> {
    for setting in settings {
        let (field, bytes, limit) = match setting {
            SubjectSetting::Owner(text) => ("owner", text.len(), OWNER_MAX_BYTES),
            SubjectSetting::Description(text) => ("description", text.len(), DESCRIPTION_MAX_BYTES),
            SubjectSetting::Compatibility(Some(name)) => {
                name.parse::<Compatibility>().map_err(Error::Refused)?;
                continue;
            }
            SubjectSetting::Compatibility(None) | SubjectSetting::Mode(_) => continue,
        };
        if bytes > limit {
            return Err(invalid(field, &format!("has {bytes} bytes, limit {limit}")));
        }
    }
    Ok(())
}

/// The changes, for the audit log.
impl fmt::Display for UpdateSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let changes = self.settings.iter().map(|setting| match setting {
            SubjectSetting::Compatibility(level) => {
                format!("compatibility={}", level.as_deref().unwrap_or("default"))
            }
            SubjectSetting::Mode(mode) => {
                mode.map_or_else(|| "mode=default".to_owned(), |mode| format!("mode={mode:?}").to_lowercase())
            }
            SubjectSetting::Owner(owner) => format!("owner={owner:.80}"),
            SubjectSetting::Description(_) => "description".to_owned(),
        });
        f.write_str(&changes.collect::<Vec<_>>().join(" "))
    }
}

impl fmt::Display for DeleteSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = if self.permanent { ", permanently" } else { "" };
        match self.version {
            Some(version) => write!(f, "version {version}{suffix}"),
            None => write!(f, "all versions{suffix}"),
        }
    }
}
