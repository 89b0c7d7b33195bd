//! The Kafka protocol: converts the requests on a byte stream into calls of the broker.
//!
//! Start with [`Service`]. `connection` reads frames and keeps responses in order, `guard` checks a request before it is
//! decoded, `api` has the table of APIs and their handlers, and `errors` maps failures to Kafka's error codes.
//!
//! This crate does not know sockets or TLS, and spawns no tasks.
//!
//! # Invariants
//!
//! - No length in a request causes an allocation before it is checked against the frame (`tests::versions`).
//! - Only ApiVersions and the SASL APIs are served before the [`Authenticator`] has accepted a client (`tests::access`).
//! - Responses are sent in request order, and batches are proposed in request order (`tests::connection`).
//! - A write with an unknown outcome never gets a code that means "not written" (`errors::tests`).

// The future of a handler nests those of the broker and of Raft.
#![recursion_limit = "256"]

mod acls;
mod admin;
mod api;
mod authentication;
mod authenticator;
mod authorized;
mod call;
mod configs;
mod connection;
mod connection_error;
mod errors;
mod fetch_sessions;
mod frame;
mod groups;
mod guard;
mod ids;
mod metrics;
mod output;
mod request;
mod sasl;
mod scram;
mod service;
mod share;
#[cfg(test)]
mod tests;
mod transactions;

pub use authenticator::Authenticator;
pub use connection_error::ConnectionError;
pub use guard::{Field, Kind};
pub use metrics::Metrics;
pub use request::{RequestLayout, request_layouts, validate_request};
pub use service::{Options, Service};

pub(crate) use flotilla_macros::boxed;
