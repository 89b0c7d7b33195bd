//! The schema registry. Reads are authorized by their handlers, because access to a topic implies access to its schemas.

use crate::admin::{AccessPage, Error};
use crate::broker::Broker;
use crate::broker::audit::{Fields, values};
use crate::broker::needs::{Need, manage_cluster, subject, topic};
use crate::context::Context;
use crate::schemas::{
    CheckCompatibility, CompatibilityReport, DeleteSchema, ListSchemas, NewSchema, Precondition,
    RegisterSchema, RegistryView, SchemaInfo, SchemaSelector, SubjectInfo, UpdateSubject, Visibility,
};
use flotilla_types::schema::{SubjectMode, SubjectSetting};
use flotilla_types::topic::{SubjectPatterns, TopicSettings};
use flotilla_types::{Permission, SchemaId, SchemaVersion, SubjectName, TopicName};
use std::cell::LazyCell;
use std::collections::BTreeSet;

#[crate::operations]
impl Broker {
    /// Registers a version, or returns the one with the same definition. Also requires read access to its references.
    #[gate(needs = [subject(Permission::Write, &request.schema.subject)],
        audit, about = if request.validate_only { "" } else { "register" }, dry_run = request.validate_only,
        new = values::subject(&request.settings))]
    pub async fn register_schema(
        &self,
        context: &Context,
        request: RegisterSchema,
    ) -> Result<SchemaInfo, Error> {
        let settings = values::subject(&request.settings);
        let info = self.schemas.register_schema(context, request).await?;
        audit.set_new(settings.with("id", info.id).with("version", info.version));
        Ok(info)
    }

    /// Deletes versions and returns their numbers.
    #[gate(needs = [subject(Permission::Delete, &delete.subject)], audit, about = delete)]
    pub async fn delete_schema(
        &self,
        context: &Context,
        delete: DeleteSchema,
    ) -> Result<BTreeSet<SchemaVersion>, Error> {
        let versions = self.schemas.delete_schema(context, delete).await?;
        audit.set_old(Fields::new().with("versions", values::list(&versions)));
        Ok(versions)
    }

    /// Looks up one version.
    #[gate(needs = [], each = "access to each subject, or to one of its topics")]
    pub async fn get_schema(
        &self,
        context: &Context,
        selector: &SchemaSelector,
    ) -> Result<SchemaInfo, Error> {
        self.schemas.get_schema(context, selector).await
    }

    /// Returns a Protobuf schema as a base64 `FileDescriptorProto`, or `None` for another format.
    #[gate(needs = [], each = "access to each subject, or to one of its topics")]
    pub async fn get_descriptor(
        &self,
        context: &Context,
        id: SchemaId,
        file_name: &'static str,
    ) -> Result<Option<String>, Error> {
        self.schemas.get_descriptor(context, id, file_name).await
    }

    /// Lists the versions of one subject, or of all that the caller may read.
    #[gate(needs = [], each = "access to each subject, or to one of its topics")]
    pub async fn list_schemas(
        &self,
        context: &Context,
        name: Option<SubjectName>,
        list: ListSchemas,
    ) -> Result<AccessPage<SchemaInfo>, Error> {
        self.schemas.list_schemas(context, name, list).await
    }

    /// Describes a subject, or the global settings.
    #[gate(needs = [], each = "access to each subject, or to one of its topics")]
    pub async fn get_subject(
        &self,
        context: &Context,
        name: Option<SubjectName>,
    ) -> Result<SubjectInfo, Error> {
        self.schemas.get_subject(context, name).await
    }

    /// Lists the subjects that the caller may describe.
    #[gate(needs = [], each = "access to each subject, or to one of its topics")]
    pub async fn list_subjects(
        &self,
        context: &Context,
        list: ListSchemas,
    ) -> Result<AccessPage<SubjectInfo>, Error> {
        self.schemas.list_subjects(context, list).await
    }

    /// Compares a schema with the versions of its subject.
    #[gate(needs = [], each = "access to each subject, or to one of its topics")]
    pub async fn check_compatibility(
        &self,
        context: &Context,
        schema: NewSchema,
        check: CheckCompatibility,
    ) -> Result<CompatibilityReport, Error> {
        self.schemas.check_compatibility(context, schema, check).await
    }

    /// Changes the settings of an existing subject, or the global settings.
    #[exempt("it calls `update_subject_if`")]
    pub async fn update_subject(
        &self,
        context: &Context,
        update: UpdateSubject,
    ) -> Result<SubjectInfo, Error> {
        self.update_subject_if(context, update, Precondition::Exists).await
    }

    /// Changes settings if the precondition holds.
    #[gate(needs = needs_of_update(&update),
        audit = "update_subject", about = update,
        old = audit.requested(values::current_subject(&self.routes(), update.subject.as_ref())),
        new = values::subject(&update.settings))]
    pub async fn update_subject_if(
        &self,
        context: &Context,
        update: UpdateSubject,
        precondition: Precondition,
    ) -> Result<SubjectInfo, Error> {
        self.schemas.update_subject(context, update, precondition).await
    }

    /// Returns a snapshot of the registry that includes every acknowledged change.
    #[gate(needs = [], each = "access to each subject, or to one of its topics")]
    pub async fn view_registry<'a>(&'a self, context: &'a Context) -> Result<RegistryView<'a>, Error> {
        self.schemas.view_registry(context).await
    }

    /// Returns this node's copy of the registry, which needs no quorum and may be slightly stale.
    #[gate(list)]
    pub fn local_registry<'a>(&'a self, context: &'a Context) -> Result<RegistryView<'a>, Error> {
        self.schemas.local_registry(context)
    }

    /// The permissions for configuring a topic. A new subject becomes readable for the topic's clients, so the caller
    /// needs read access to it. A prefix also matches future subjects, so only an ACL that covers it is sufficient.
    pub(super) fn needs_of_topic<'a>(
        &self,
        context: &Context,
        permission: Permission,
        name: &'a TopicName,
        config: &'a TopicSettings,
    ) -> Vec<Need<'a>> {
        let routes = self.core.routes();
        let current = routes.topics.get(name).map(|topic| &topic.config);
        let visibility = LazyCell::new(|| Visibility::new(&self.core, context, &routes));
        let mut needs = vec![topic(permission, name)];
        if let Some(new) = &config.schema_subject
            && current.and_then(|current| current.schema_subject.as_ref()) != Some(new)
            && !visibility.may_read(new)
        {
            needs.push(subject(Permission::Read, new));
        }
        let accepted = current.and_then(|current| current.schema_extra_subjects.as_ref());
        for item in config.schema_extra_subjects.iter().flat_map(SubjectPatterns::items) {
            let is_readable = if item.is_prefix {
                self.core.may(context, Permission::Write, &item.resource())
            } else {
                SubjectName::new(item.stem).is_ok_and(|subject| visibility.may_read(&subject))
            };
            if !is_readable && accepted.is_none_or(|accepted| !accepted.covers(item)) {
                needs.push((Permission::Read, item.resource()));
            }
        }
        needs
    }
}

/// All subjects share the ids, and an import can exhaust or reuse them, so it also requires access to the cluster.
fn needs_of_update(update: &UpdateSubject) -> Vec<Need<'_>> {
    let mut needs: Vec<_> = update.subject.iter().map(|name| subject(Permission::Alter, name)).collect();
    if needs.is_empty() || update.settings.contains(&SubjectSetting::Mode(Some(SubjectMode::Import))) {
        needs.extend(manage_cluster());
    }
    needs
}
