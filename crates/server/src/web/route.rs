//! Matches the method and the path of a request against a table of routes.

use super::error::{Code, Error};
use http::Method;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;

/// A matched route.
pub(crate) struct Route<C> {
    /// The method and the path template.
    pub name: &'static str,
    pub call: C,
    /// The decoded segments, by placeholder.
    parameters: BTreeMap<&'static str, String>,
}

impl<C: Copy> Route<C> {
    /// `hint` returns the end of the error for a path that does not exist, from its segments.
    pub(super) fn find(
        routes: &[(&'static str, C)],
        method: &Method,
        path: &str,
        hint: fn(&[&str]) -> &'static str,
    ) -> Result<Self, Error> {
        let method = if method == Method::HEAD { "GET" } else { method.as_str() };
        let (path_segments, mut allowed) = (segments(path), Vec::new());
        for &(name, call) in routes {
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
        Err(Error::new(Code::NotFound, format!("path {path:.300} does not exist: {}", hint(&path_segments))))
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
