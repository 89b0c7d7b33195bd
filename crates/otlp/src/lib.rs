//! Export of spans and metrics to a collector, using OTLP over gRPC or HTTP.
//!
//! [`spans`] batches the spans of nodes and clients from a bounded queue. `metrics`, a feature that only nodes enable,
//! exports a registry periodically. Both use the same exporter for TLS, headers, compression, retries and throttling.
//! [`Config`] holds its settings, and [`Variables`] applies the standard `OTEL_…` variables.
//!
//! This crate does not know what a span or a metric is about, and does not sample.
//!
//! Metrics are converted from the Prometheus text, so each is declared once and both exports agree. The Prometheus library
//! could encode protobuf, but its code generator changes the features of RocksDB's build dependencies, which would then be
//! compiled twice.
//!
//! # Invariants
//!
//! - Queuing a span never blocks, and every span is counted as exported or dropped (`spans::tests`, `exporter::tests`).
//! - Each request ends within [`Config::timeout`], and the final flush within [`LAST_MAX`] (`exporter::tests`).
//! - No message contains the value of a header (`headers::tests`, `exporter::tests`).
//! - What is sent of metrics is what the page shows; a line of it that is not understood is an error that names it
//!   (`metrics::page::tests`, `metrics::convert::tests`).

#![warn(missing_docs)]

mod channel;
mod config;
mod convert;
mod endpoint;
mod exporter;
mod failure;
mod grpc;
mod gzip;
mod headers;
mod http_protobuf;
#[cfg(feature = "metrics")]
pub mod metrics;
pub mod propagation;
pub mod service;
pub mod spans;
mod tasks;
mod variables;

pub use config::{Batching, Compression, Config, INTERVALS, InvalidSetting, Protocol, Signal};
pub use exporter::WarningHandler;
pub use grpc::code_name;
pub use headers::Headers;
pub use service::Service;
pub use spans::{Collector, Counts, Outgoing, Queue};
pub use variables::Variables;

use std::time::Duration;

/// How long a process that ends waits for its last spans, and its last metrics, to leave.
pub const LAST_MAX: Duration = Duration::from_secs(1);
