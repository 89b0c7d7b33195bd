//! The web port, which serves the web [`console`] and Confluent's Schema Registry REST API.
//!
//! A REST request passes through [`protocol`] (HTTP/1.1 and timeouts), [`browser`] (host and origin checks), [`authentication`]
//! and [`registry`]. The broker authorizes and audits it, as it does for gRPC.

mod authentication;
mod body;
mod browser;
mod budget;
mod console;
mod error;
mod observation;
mod protocol;
mod registry;
mod service;

pub(crate) use budget::Budget;
pub(crate) use protocol::Http1;
#[cfg(test)]
pub(crate) use registry::ROUTES;
pub(crate) use service::Service;
