//! The schema registry. Reads are authorized by their handlers, because access to a topic implies access to its schemas.

use crate::admin::{AccessPage, Error};
use crate::broker::Broker;
use crate::broker::needs::{Need, cluster, subject, topic};
use crate::context::Context;
use crate::schemas::{
    CheckCompatibility, CompatibilityReport, DeleteSchema, ListSchemas, NewSchema, Precondition,
    RegisterSchema, RegistryView, SchemaInfo, SchemaSelector, SubjectInfo, UpdateSubject, Visibility,
};
use flotilla_types::schema::{SubjectMode, SubjectSetting};
use flotilla_types::topic::{SubjectPatterns, TopicSettings};
use flotilla_types::{Operation, SchemaId, SchemaVersion, SubjectName, TopicName};
use std::cell::LazyCell;
use std::collections::BTreeSet;

impl Broker {
    administered_by! { schemas:
        /// Registers a version, or returns the one with the same definition. Also requires read access to its references.
        register_schema(request: RegisterSchema) -> Result<SchemaInfo, Error>,
            needs [subject(Operation::Write, &request.schema.subject)],
            about if request.validate_only { "" } else { "register" }, dry_run request.validate_only;
        /// Deletes versions and returns their numbers.
        delete_schema(delete: DeleteSchema) -> Result<BTreeSet<SchemaVersion>, Error>,
            needs [subject(Operation::Delete, &delete.subject)], about &delete;
    }

    handled_by! { schemas:
        /// Looks up one version.
        get_schema(selector: &SchemaSelector) -> Result<SchemaInfo, Error>, needs [];
        /// Returns a Protobuf schema as a base64 `FileDescriptorProto`, or `None` for another format.
        get_descriptor(id: SchemaId, file_name: &'static str) -> Result<Option<String>, Error>, needs [];
        /// Lists the versions of one subject, or of all that the caller may read.
        list_schemas(name: Option<SubjectName>, list: ListSchemas) -> Result<AccessPage<SchemaInfo>, Error>, needs [];
        /// Describes a subject, or the global settings.
        get_subject(name: Option<SubjectName>) -> Result<SubjectInfo, Error>, needs [];
        /// Lists the subjects that the caller may describe.
        list_subjects(list: ListSchemas) -> Result<AccessPage<SubjectInfo>, Error>, needs [];
        /// Compares a schema with the versions of its subject.
        check_compatibility(schema: NewSchema, check: CheckCompatibility) -> Result<CompatibilityReport, Error>, needs [];
    }

    /// Changes the settings of an existing subject, or the global settings.
    #[crate::boxed]
    pub async fn update_subject(
        &self,
        context: &Context,
        update: UpdateSubject,
    ) -> Result<SubjectInfo, Error> {
        self.update_subject_if(context, update, Precondition::Exists).await
    }

    /// Changes settings if the precondition holds.
    #[crate::boxed]
    pub async fn update_subject_if(
        &self,
        context: &Context,
        update: UpdateSubject,
        precondition: Precondition,
    ) -> Result<SubjectInfo, Error> {
        audited!(self, schemas, update_subject(context, update, precondition),
            needs needs_of_update(&update), about &update)
    }

    /// Returns a snapshot of the registry that includes every acknowledged change.
    #[crate::boxed]
    pub async fn view_registry<'a>(&'a self, context: &'a Context) -> Result<RegistryView<'a>, Error> {
        self.schemas.view_registry(context).await
    }

    /// Returns this node's copy of the registry, which needs no quorum and may be slightly stale.
    pub fn local_registry<'a>(&'a self, context: &'a Context) -> Result<RegistryView<'a>, Error> {
        self.core.permit_list(context)?;
        self.schemas.local_registry(context)
    }

    /// The permissions for configuring a topic. A new subject becomes readable for the topic's clients, so the caller
    /// needs read access to it. A prefix also matches future subjects, so only an ACL that covers it is sufficient.
    pub(super) fn needs_of_topic<'a>(
        &self,
        context: &Context,
        operation: Operation,
        name: &'a TopicName,
        config: &'a TopicSettings,
    ) -> Vec<Need<'a>> {
        let routes = self.core.routes();
        let current = routes.topics.get(name).map(|topic| &topic.config);
        let visibility = LazyCell::new(|| Visibility::new(&self.core, context, &routes));
        let mut needs = vec![topic(operation, name)];
        if let Some(new) = &config.schema_subject
            && current.and_then(|current| current.schema_subject.as_ref()) != Some(new)
            && !visibility.may_read(new)
        {
            needs.push(subject(Operation::Read, new));
        }
        let accepted = current.and_then(|current| current.schema_extra_subjects.as_ref());
        for item in config.schema_extra_subjects.iter().flat_map(SubjectPatterns::items) {
            let is_readable = if item.is_prefix {
                self.core.may(context, Operation::Write, &item.resource())
            } else {
                SubjectName::new(item.stem).is_ok_and(|subject| visibility.may_read(&subject))
            };
            if !is_readable && accepted.is_none_or(|accepted| !accepted.covers(item)) {
                needs.push((Operation::Read, item.resource()));
            }
        }
        needs
    }
}

/// All subjects share the ids, and an import can exhaust or reuse them, so it also requires access to the cluster.
fn needs_of_update(update: &UpdateSubject) -> Vec<Need<'_>> {
    let mut needs: Vec<_> = update.subject.iter().map(|name| subject(Operation::Alter, name)).collect();
    if needs.is_empty() || update.settings.contains(&SubjectSetting::Mode(Some(SubjectMode::Import))) {
        needs.push(cluster(Operation::Alter));
    }
    needs
}
