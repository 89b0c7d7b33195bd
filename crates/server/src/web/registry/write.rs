//! Registers and deletes versions.

use super::read::{subject_not_found, submission_error};
use super::request::Request;
use super::wire::{Fields, Reply};
use crate::web::error::{Code, Error};
use flotilla_broker::admin;
use flotilla_broker::schemas::{DeleteSchema, RegisterSchema};
use flotilla_types::{SchemaId, SchemaVersion};
use serde_json::json;

pub(super) async fn register(request: &Request<'_>) -> Result<Reply, Error> {
    let mut fields = Fields::parse(&request.body)?;
    let import = match (assigned(&mut fields, "id")?, assigned(&mut fields, "version")?) {
        (None, Some(_)) => {
            return Err(Error::new(
                Code::NotPermitted,
                "field version requires field id and the mode IMPORT",
            ));
        }
        (id, version) => id.map(|id| (SchemaId(id), version.map(SchemaVersion))),
    };
    let schema = fields.into_schema(request.subject()?)?;
    let register = RegisterSchema { schema, settings: Vec::new(), import, validate_only: false };
    let info = request.broker.register_schema(request.context, register).await.map_err(submission_error)?;
    // The definition is omitted, because clients would cache its text in place of their descriptor.
    Ok(json!({"id": info.id.get(), "version": info.version.get()}).into())
}

pub(super) async fn delete_subject(request: &Request<'_>) -> Result<Reply, Error> {
    Ok(json!(delete(request, None).await?).into())
}

pub(super) async fn delete_version(request: &Request<'_>) -> Result<Reply, Error> {
    let version = match request.version()? {
        Some(version) => version,
        None => {
            let subject = request.subject()?;
            let history = request.view().await?.history(&subject)?;
            let latest = history.into_iter().rfind(|(_, is_deleted)| request.query.permanent || !is_deleted);
            latest.ok_or_else(|| subject_not_found(&subject))?.0
        }
    };
    delete(request, Some(version)).await?;
    Ok(json!(version.get()).into())
}

/// Returns the versions that changed. The broker decides and audits; the earlier state only selects the error code.
async fn delete(request: &Request<'_>, version: Option<SchemaVersion>) -> Result<Vec<u32>, Error> {
    let (subject, permanent) = (request.subject()?, request.query.permanent);
    let before = request.view().await?.history(&subject).unwrap_or_default();
    let was_live =
        before.iter().any(|(number, is_deleted)| !is_deleted && version.is_none_or(|only| only == *number));
    let (what, soft_deleted, not_soft_deleted) = match version {
        Some(version) => (
            format!("version {version} of subject {subject}"),
            Code::VersionSoftDeleted,
            Code::VersionNotSoftDeleted,
        ),
        None => (format!("subject {subject}"), Code::SubjectSoftDeleted, Code::SubjectNotSoftDeleted),
    };
    let result =
        request.broker.delete_schema(request.context, DeleteSchema { subject, version, permanent }).await;
    let mut deleted = result.map_err(|error| match error {
        admin::Error::Refused(blocker) => Error::new(Code::Referenced, blocker),
        error if before.is_empty() => Error::from(error).recode(Code::VersionNotFound, Code::SubjectNotFound),
        error if permanent && was_live => Error::from(error).recode(Code::NotPermitted, not_soft_deleted),
        error => error.into(),
    })?;
    deleted.retain(|number| permanent || before.get(number) != Some(&true));
    if deleted.is_empty() {
        return Err(Error::new(
            soft_deleted,
            format!("{what} is already soft-deleted; use permanent=true to remove it"),
        ));
    }
    Ok(deleted.into_iter().map(SchemaVersion::get).collect())
}

/// An id or version that the client has chosen. Clients send 0 or -1 to leave the choice to the registry.
fn assigned(fields: &mut Fields, name: &str) -> Result<Option<u32>, Error> {
    match fields.take::<i32>(name)? {
        None | Some(-1 | 0) => Ok(None),
        Some(number @ 1..) => Ok(Some(number as u32)),
        Some(number) => Err(Error::new(
            Code::Unprocessable,
            format!("field {name} is {number}, expected 1 to {}", i32::MAX),
        )),
    }
}
