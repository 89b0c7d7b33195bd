//! Reads, looks up and checks single schemas.

use super::request::Request;
use super::wire::{self, Fields, Reply};
use crate::web::error::{Code, Error};
use flotilla_broker::admin;
use flotilla_broker::schemas::{CheckCompatibility, Format, SchemaInfo, SchemaSelector};
use flotilla_types::SubjectName;
use serde_json::json;

/// The file name that Confluent gives to descriptors.
const DESCRIPTOR_NAME: &str = "default";

pub(super) async fn schema(request: &Request<'_>) -> Result<Reply, Error> {
    Ok(wire::schema(&by_id(request).await?.schema).into())
}

pub(super) async fn schema_text(request: &Request<'_>) -> Result<Reply, Error> {
    Ok(Reply(by_id(request).await?.schema.definition.into()))
}

pub(super) async fn version(request: &Request<'_>) -> Result<Reply, Error> {
    Ok(wire::version(&by_version(request, request.query.deleted).await?).into())
}

pub(super) async fn version_text(request: &Request<'_>) -> Result<Reply, Error> {
    Ok(Reply(by_version(request, request.query.deleted).await?.schema.definition.into()))
}

pub(super) async fn lookup(request: &Request<'_>) -> Result<Reply, Error> {
    let subject = request.subject()?;
    let schema = Fields::parse(&request.body)?.into_schema(subject.clone())?;
    match request.view().await?.lookup(schema, request.query.deleted).await {
        Ok(Some(info)) => Ok(wire::version(&formatted(request, info).await?).into()),
        Ok(None) => Err(Error::new(
            Code::SchemaNotFound,
            format!("subject {subject} has no version with this schema"),
        )),
        Err(admin::Error::NotFound { name, .. }) if name == subject.as_str() => {
            Err(subject_not_found(&subject))
        }
        Err(error) => Err(submission_error(error)),
    }
}

pub(super) async fn check(request: &Request<'_>) -> Result<Reply, Error> {
    let schema = Fields::parse(&request.body)?.into_schema(request.subject()?)?;
    let mut check = CheckCompatibility::default();
    if request.route.parameter("version").is_some() {
        check.version = match by_version(request, false).await {
            Ok(info) => Some(info.version),
            // The first schema of a subject is compatible with `latest`.
            Err(error) if error.code == Code::SubjectNotFound && request.version()?.is_none() => None,
            Err(error) => return Err(error.recode(Code::SubjectNotFound, Code::VersionNotFound)),
        };
    }
    let report =
        request.broker.check_compatibility(request.context, schema, check).await.map_err(submission_error)?;
    let mut result = json!({"is_compatible": report.changes.is_empty()});
    if request.query.verbose {
        result["messages"] = report.problems().into();
    }
    Ok(result.into())
}

/// The version in the path.
pub(super) async fn by_version(request: &Request<'_>, include_deleted: bool) -> Result<SchemaInfo, Error> {
    let (subject, version) = (request.subject()?, request.version()?);
    let selector = SchemaSelector::Version { subject: subject.clone(), version, include_deleted };
    let error = match request.broker.get_schema(request.context, &selector).await {
        Ok(info) => return formatted(request, info).await,
        Err(error) => Error::from(error),
    };
    if error.code == Code::VersionNotFound {
        let history = request.view().await?.history(&subject)?;
        if history.values().all(|is_deleted| *is_deleted && !include_deleted) {
            return Err(subject_not_found(&subject));
        }
    }
    Err(error)
}

/// The schema with the id in the path.
pub(super) async fn by_id(request: &Request<'_>) -> Result<SchemaInfo, Error> {
    let found = request.broker.get_schema(request.context, &SchemaSelector::Id(request.id()?)).await;
    let info =
        found.map_err(|error| Error::from(error).recode(Code::VersionNotFound, Code::SchemaNotFound))?;
    formatted(request, info).await
}

pub(super) fn subject_not_found(subject: &SubjectName) -> Error {
    Error::new(Code::SubjectNotFound, format!("subject {subject} does not exist"))
}

/// Converts an error about a submitted schema, for which a missing subject or version is an invalid reference.
pub(super) fn submission_error(error: admin::Error) -> Error {
    let error = Error::from(error);
    match error.code {
        Code::SubjectNotFound | Code::VersionNotFound => {
            Error::new(Code::InvalidSchema, format!("invalid reference: {}", error.failure.message))
        }
        _ => error,
    }
}

/// Applies the parameter `format`.
async fn formatted(request: &Request<'_>, mut info: SchemaInfo) -> Result<SchemaInfo, Error> {
    if request.query.serialized
        && info.schema.format == Format::Protobuf.name()
        && let Some(descriptor) =
            request.broker.get_descriptor(request.context, info.id, DESCRIPTOR_NAME).await?
    {
        info.schema.definition = descriptor;
    }
    if request.query.resolved
        && info.schema.format == Format::Avro.name()
        && !info.schema.references.is_empty()
    {
        info.schema.definition = request.view().await?.resolve_avro(info.schema.clone()).await?;
    }
    Ok(info)
}
