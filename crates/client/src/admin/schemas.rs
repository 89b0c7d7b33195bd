//! The schema registry. The library neither parses schemas nor encodes values.

mod model;

pub use model::{
    BreakingChange, Compatibility, CompatibilityCheck, CompatibilityReport, Deletion, NewSchema,
    RegisteredSchema, SchemaFormat, SchemaReference, Subject, SubjectUpdate,
};

use super::{Admin, PAGE_SIZE};
use crate::call::{Repeat, anywhere};
use crate::connection::DECODE_MAX_BYTES;
use crate::error::Result;
use crate::traces::TracedChannel;
use flotilla_proto::v1;
use flotilla_proto::v1::get_schema_request::By;
use flotilla_proto::v1::schemas_client::SchemasClient;
use model::level_to_wire;

impl Admin {
    /// Registers the next version of a subject, or returns the version that already has this schema. A breaking change
    /// fails with the [reason name](crate::Error::reason_name) `INCOMPATIBLE_SCHEMA`. With `validate_only`, nothing is
    /// changed, and a new schema has the version 0.
    pub async fn register_schema(&self, new: &NewSchema, validate_only: bool) -> Result<RegisteredSchema> {
        let request = v1::RegisterSchemaRequest {
            schema: Some(new.to_wire()),
            validate_only,
            owner: new.owner.clone(),
            description: new.description.clone(),
        };
        let repeat = if validate_only { Repeat::Freely } else { Repeat::IdempotentChange };
        let call = self.call_registry(repeat, request, |mut registry, request| async move {
            registry.register_schema(request).await
        });
        call.await.map(RegisteredSchema::from_wire)
    }

    /// Returns a version of a subject, even a soft-deleted one, or by default the latest version that is not deleted.
    pub async fn schema(&self, subject: &str, version: Option<i32>) -> Result<RegisteredSchema> {
        self.get_schema(By::Subject(subject.to_owned()), version).await
    }

    /// Returns one of the versions with this ID. The definition of an ID never changes, so it can be cached.
    pub async fn schema_by_id(&self, schema_id: i32) -> Result<RegisteredSchema> {
        self.get_schema(By::SchemaId(schema_id), None).await
    }

    async fn get_schema(&self, by: By, version: Option<i32>) -> Result<RegisteredSchema> {
        let request = v1::GetSchemaRequest { by: Some(by), version, include_deleted: version.is_some() };
        let call = self.call_registry(Repeat::Freely, request, |mut registry, request| async move {
            registry.get_schema(request).await
        });
        call.await.map(RegisteredSchema::from_wire)
    }

    /// Lists the versions of a subject, or of all subjects if `subject` is empty, in order and without their definitions.
    pub async fn schema_versions(
        &self,
        subject: &str,
        include_deleted: bool,
    ) -> Result<Vec<RegisteredSchema>> {
        let (mut versions, mut page_token) = (Vec::new(), String::new());
        loop {
            let request = v1::ListSchemasRequest {
                subject: subject.to_owned(),
                page_size: PAGE_SIZE,
                page_token,
                include_deleted,
                omit_definitions: true,
            };
            let call = self.call_registry(Repeat::Freely, request, |mut registry, request| async move {
                registry.list_schemas(request).await
            });
            let page = call.await?;
            versions.extend(page.schemas.into_iter().map(RegisteredSchema::from_wire));
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(versions);
            }
        }
    }

    /// Compares a schema with the versions of its subject, without registering it.
    pub async fn check_schema(
        &self,
        new: &NewSchema,
        check: CompatibilityCheck,
    ) -> Result<CompatibilityReport> {
        let (compatibility, transitive) = level_to_wire(check.compatibility);
        let request = v1::CheckCompatibilityRequest {
            schema: Some(new.to_wire()),
            compatibility,
            transitive,
            reader: check.reader,
            strict: check.strict,
            version: check.version,
        };
        let call = self.call_registry(Repeat::Freely, request, |mut registry, request| async move {
            registry.check_compatibility(request).await
        });
        CompatibilityReport::from_wire(call.await?)
    }

    /// Returns a subject.
    pub async fn subject(&self, subject: &str) -> Result<Subject> {
        self.get_subject(v1::GetSubjectRequest { subject: subject.to_owned(), global_level: false }).await
    }

    /// Returns the level of the subjects that do not set one.
    pub async fn global_compatibility(&self) -> Result<Compatibility> {
        let request = v1::GetSubjectRequest { subject: String::new(), global_level: true };
        Ok(self.get_subject(request).await?.compatibility)
    }

    async fn get_subject(&self, request: v1::GetSubjectRequest) -> Result<Subject> {
        let call = self.call_registry(Repeat::Freely, request, |mut registry, request| async move {
            registry.get_subject(request).await
        });
        Subject::from_wire(call.await?)
    }

    /// Lists the subjects, sorted by name. `include_deleted` adds those that have only soft-deleted versions.
    pub async fn subjects(&self, include_deleted: bool) -> Result<Vec<Subject>> {
        let (mut subjects, mut page_token) = (Vec::new(), String::new());
        loop {
            let request = v1::ListSubjectsRequest { page_size: PAGE_SIZE, page_token, include_deleted };
            let call = self.call_registry(Repeat::Freely, request, |mut registry, request| async move {
                registry.list_subjects(request).await
            });
            let page = call.await?;
            subjects.extend(page.subjects);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return subjects.into_iter().map(Subject::from_wire).collect();
            }
        }
    }

    /// Changes the settings of an existing subject.
    pub async fn update_subject(&self, subject: &str, update: &SubjectUpdate) -> Result<Subject> {
        self.send_subject_update(update.to_wire(Some(subject))).await
    }

    /// Sets the global level, or resets it to `Backward`. Returns the new level.
    pub async fn set_global_compatibility(&self, level: Option<Compatibility>) -> Result<Compatibility> {
        let request = SubjectUpdate::default().compatibility(level).to_wire(None);
        Ok(self.send_subject_update(request).await?.compatibility)
    }

    async fn send_subject_update(&self, request: v1::UpdateSubjectRequest) -> Result<Subject> {
        let call =
            self.call_registry(Repeat::IdempotentChange, request, |mut registry, request| async move {
                registry.update_subject(request).await
            });
        Subject::from_wire(call.await?)
    }

    /// Deletes one version. Fails if another schema references it, or if a topic would be left without a schema.
    pub async fn delete_schema(&self, subject: &str, version: i32, deletion: Deletion) -> Result<()> {
        self.delete_versions(subject, Some(version), deletion).await.map(drop)
    }

    /// Like [`Self::delete_schema`] for all versions. Returns the deleted versions.
    pub async fn delete_subject(&self, subject: &str, deletion: Deletion) -> Result<Vec<i32>> {
        self.delete_versions(subject, None, deletion).await
    }

    async fn delete_versions(
        &self,
        subject: &str,
        version: Option<i32>,
        deletion: Deletion,
    ) -> Result<Vec<i32>> {
        let request = v1::DeleteSchemaRequest {
            subject: subject.to_owned(),
            version: version.unwrap_or(0),
            all_versions: version.is_none(),
            permanent: deletion == Deletion::Permanent,
        };
        let call =
            self.call_registry(Repeat::WhileNothingHappened, request, |mut registry, request| async move {
                registry.delete_schema(request).await
            });
        Ok(call.await?.versions)
    }

    async fn call_registry<R: Clone + Send + Sync, T: Send + 'static, F>(
        &self,
        repeat: Repeat,
        request: R,
        call: impl Fn(SchemasClient<TracedChannel>, R) -> F + Send + Sync,
    ) -> Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
    {
        anywhere(&self.client, repeat, |channel| {
            call(SchemasClient::new(channel).max_decoding_message_size(DECODE_MAX_BYTES), request.clone())
        })
        .await
    }
}
