//! The web port, which serves the web [`console`], the HTTP [`api`], Amazon's [`sqs`] protocol and Confluent's Schema Registry REST API.
//!
//! A REST request passes through [`protocol`] (HTTP/1.1 and timeouts), [`browser`] (host and origin checks), [`authentication`]
//! and [`api`], [`sqs`] or [`registry`]. The broker authorizes and audits it, as it does for gRPC.

pub(crate) mod api;
mod authentication;
mod body;
mod browser;
mod budget;
mod console;
mod error;
mod long_polls;
mod observation;
mod protocol;
mod records;
mod registry;
mod route;
mod service;
pub(crate) mod sqs;

pub(crate) use budget::Budget;
pub(crate) use long_polls::LongPolls;
pub(crate) use protocol::Http1;
pub(crate) use registry::ROUTES;
pub(crate) use service::Service;

/// The method and the path template of every route, which the seeds of the fuzz targets must cover.
pub fn web_routes() -> Vec<String> {
    let rest = api::ROUTES.iter().map(|route| route.0).chain(ROUTES.iter().map(|route| route.0));
    let pages = flotilla_console::routes().map(|route| format!("{} {}", route.method(), route.path));
    // All actions of SQS have one route.
    rest.chain(["POST /"]).map(str::to_owned).chain(pages).collect()
}
