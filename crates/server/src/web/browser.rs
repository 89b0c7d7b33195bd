//! Prevents other web sites from using the port through a browser, by DNS rebinding or cross-origin requests.

use super::error::{Code, Error};
use axum::response::Response;
use http::request::Parts;
use http::{HeaderValue, Method, header};

/// Requires a known host, and the same origin for a change. A request without these headers is not from a browser.
pub(super) fn check(head: &Parts, hosts: &[String]) -> Result<(), Error> {
    check_host(head, hosts)?;
    let is_direct =
        matches!((text(head, "sec-fetch-site"), text(head, "origin")), (Some("none"), _) | (None, None));
    if head.method.is_safe() || is_direct || is_same_origin(head) {
        return Ok(());
    }
    Err(Error::new(Code::Forbidden, "cross-origin requests are not allowed"))
}

pub(super) fn check_host(head: &Parts, hosts: &[String]) -> Result<(), Error> {
    crate::host::check(&head.headers, hosts).map_err(|message| Error::new(Code::UnknownHost, message))
}

/// Whether a browser reports that a page of this origin made the request.
pub(super) fn is_same_origin(head: &Parts) -> bool {
    match (text(head, "sec-fetch-site"), text(head, "origin")) {
        (Some(site), _) => site == "same-origin",
        (None, Some(origin)) => {
            origin.split_once("://").is_some_and(|(_, host)| Some(host) == text(head, "host"))
        }
        (None, None) => false,
    }
}

/// Whether a browser loads the URL as a page. Browsers send `Sec-Fetch-Mode` only over TLS or to loopback. Java's default
/// `Accept` header includes `text/html` too, but continues with `image/gif`.
pub(super) fn is_navigation(head: &Parts) -> bool {
    let prefers_html =
        |accept: &str| accept == "text/html" || accept.starts_with("text/html,application/xhtml+xml");
    head.method == Method::GET
        && (text(head, "sec-fetch-mode") == Some("navigate")
            || text(head, "upgrade-insecure-requests") == Some("1")
            || text(head, "accept").is_some_and(prefers_html))
}

/// Adds the headers that restrict what a browser does with a response.
pub(super) fn protect(mut response: Response) -> Response {
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, "default-src 'self'; frame-ancestors 'none'"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-store"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn text<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    head.headers.get(name).map(|value| value.to_str().unwrap_or_default())
}
