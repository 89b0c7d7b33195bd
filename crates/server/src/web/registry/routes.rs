//! The routes of the REST API.

use crate::web::error::Error;
use http::Method;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Call {
    Root,
    Contexts,
    Schemas,
    Types,
    Schema,
    SchemaText,
    SubjectsOfId,
    VersionsOfId,
    Subjects,
    Lookup,
    DeleteSubject,
    Versions,
    Register,
    Version,
    DeleteVersion,
    VersionText,
    ReferencedBy,
    Check,
    GetConfig,
    PutConfig,
    DeleteConfig,
    GetMode,
    PutMode,
    DeleteMode,
}

pub(crate) const ROUTES: &[(&str, Call)] = &[
    ("GET /", Call::Root),
    ("GET /contexts", Call::Contexts),
    ("GET /schemas", Call::Schemas),
    ("GET /schemas/types", Call::Types),
    ("GET /schemas/ids/{id}", Call::Schema),
    ("GET /schemas/ids/{id}/schema", Call::SchemaText),
    ("GET /schemas/ids/{id}/subjects", Call::SubjectsOfId),
    ("GET /schemas/ids/{id}/versions", Call::VersionsOfId),
    ("GET /subjects", Call::Subjects),
    ("POST /subjects/{subject}", Call::Lookup),
    ("DELETE /subjects/{subject}", Call::DeleteSubject),
    ("GET /subjects/{subject}/versions", Call::Versions),
    ("POST /subjects/{subject}/versions", Call::Register),
    ("GET /subjects/{subject}/versions/{version}", Call::Version),
    ("DELETE /subjects/{subject}/versions/{version}", Call::DeleteVersion),
    ("GET /subjects/{subject}/versions/{version}/schema", Call::VersionText),
    ("GET /subjects/{subject}/versions/{version}/referencedby", Call::ReferencedBy),
    ("POST /compatibility/subjects/{subject}/versions", Call::Check),
    ("POST /compatibility/subjects/{subject}/versions/{version}", Call::Check),
    ("GET /config", Call::GetConfig),
    ("PUT /config", Call::PutConfig),
    ("DELETE /config", Call::DeleteConfig),
    ("GET /config/{subject}", Call::GetConfig),
    ("PUT /config/{subject}", Call::PutConfig),
    ("DELETE /config/{subject}", Call::DeleteConfig),
    ("GET /mode", Call::GetMode),
    ("PUT /mode", Call::PutMode),
    ("DELETE /mode", Call::DeleteMode),
    ("GET /mode/{subject}", Call::GetMode),
    ("PUT /mode/{subject}", Call::PutMode),
    ("DELETE /mode/{subject}", Call::DeleteMode),
];

pub(crate) type Route = crate::web::route::Route<Call>;

pub(in crate::web) fn find(method: &Method, path: &str) -> Result<Route, Error> {
    Route::find(ROUTES, method, path, hint)
}

/// Serializers request associations, and use the topic's name if the status is 404.
fn hint(segments: &[&str]) -> &'static str {
    match segments {
        ["associations", ..] => "associations are not supported",
        ["contexts", ..] => "contexts are not supported",
        ["exporters", ..] => "exporters are not supported",
        ["dek-registry", ..] => "field encryption is not supported",
        ["schemas", "guids", ..] => "GUIDs are not supported; use schema ids",
        ["subjects", .., "metadata" | "tags"] => "metadata and tags are not supported",
        ["subjects" | "config" | "mode" | "compatibility", ..] => "encode a slash in a subject as %2F",
        ["healthz" | "readyz" | "metrics"] => "use the port in listen.http",
        _ => "this port serves /subjects, /schemas, /compatibility, /config, /mode and /v1",
    }
}
