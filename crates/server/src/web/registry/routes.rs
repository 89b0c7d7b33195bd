//! Matches the method and path of a request.

use crate::web::error::{Code, Error};
use http::Method;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;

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

/// A matched route.
pub(crate) struct Route {
    /// The method and the path template.
    pub name: &'static str,
    pub call: Call,
    /// The decoded segments, by placeholder.
    parameters: BTreeMap<&'static str, String>,
}

impl Route {
    pub(in crate::web) fn find(method: &Method, path: &str) -> Result<Self, Error> {
        let method = if method == Method::HEAD { "GET" } else { method.as_str() };
        let (path_segments, mut allowed) = (segments(path), Vec::new());
        for &(name, call) in ROUTES {
            let (expected, template) = name.split_once(' ').expect("a route has a method and a path");
            if let Some(parameters) = capture(template, &path_segments) {
                if expected == method {
                    return Ok(Self { name, call, parameters });
                }
                allowed.push(expected);
            }
        }
        if !allowed.is_empty() {
            let message = format!("method {method:.20} is not allowed, expected {}", allowed.join(" or "));
            return Err(Error::new(Code::MethodNotAllowed, message));
        }
        // Serializers request associations, and use the topic's name if the status is 404.
        let hint = match path_segments.as_slice() {
            ["associations", ..] => "associations are not supported",
            ["contexts", ..] => "contexts are not supported",
            ["exporters", ..] => "exporters are not supported",
            ["dek-registry", ..] => "field encryption is not supported",
            ["schemas", "guids", ..] => "GUIDs are not supported; use schema ids",
            ["subjects", .., "metadata" | "tags"] => "metadata and tags are not supported",
            ["subjects" | "config" | "mode" | "compatibility", ..] => "encode a slash in a subject as %2F",
            ["healthz" | "readyz" | "metrics"] => "use the port in listen.http",
            _ => "this port serves /subjects, /schemas, /compatibility, /config and /mode",
        };
        Err(Error::new(Code::NotFound, format!("path {path:.300} does not exist: {hint}")))
    }

    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }
}

fn segments(path: &str) -> Vec<&str> {
    path.trim_matches('/').split('/').collect()
}

fn capture(template: &'static str, path: &[&str]) -> Option<BTreeMap<&'static str, String>> {
    let (template, mut parameters) = (segments(template), BTreeMap::new());
    if template.len() != path.len() {
        return None;
    }
    for (expected, segment) in template.into_iter().zip(path) {
        if expected.starts_with('{') {
            let value = percent_decode_str(segment).decode_utf8_lossy().into_owned();
            parameters.insert(expected.trim_matches(['{', '}']), value);
        } else if expected != *segment {
            return None;
        }
    }
    Some(parameters)
}
