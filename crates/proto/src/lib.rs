//! The gRPC API in Rust: generated code and its conversions to and from `types`.
//!
//! `proto/` at the root of the repository is the source. `generated/` is generated from it by
//! `cargo run -p flotilla-proto --example regenerate` and checked in; a test verifies that it
//! is up to date. Building therefore needs no protobuf compiler.
//!
//! Start with [`v1`] (the public API), then [`convert`]. [`peer`] is the node-to-node protocol.
//!
//! This crate contains no request handling.
//!
//! # Invariants
//!
//! - `RecordBatch.records` is read as bytes here, while other languages see plain records: on the wire the
//!   two look the same, and a batch must stay the bytes that its checksum covers (`tests/generated.rs`).
//! - Conversions to `types` and back are lossless (`convert` tests).

#![warn(missing_docs)]

/// The public API, package `flotilla.v1`.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod v1 {
    include!("generated/flotilla.v1.rs");
}

/// Omits the secret.
impl std::fmt::Debug for v1::CreateTokenResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreateTokenResponse").field("token", &self.token).finish_non_exhaustive()
    }
}

/// The node-to-node protocol.
pub mod peer {
    /// Package `flotilla.peer.v1`.
    #[allow(missing_docs, clippy::all, clippy::pedantic)]
    pub mod v1 {
        include!("generated/flotilla.peer.v1.rs");
    }
}

pub mod cluster_id;
pub mod codec;
pub mod convert;
pub mod forwarding;

/// The public API's descriptors, for server reflection. They declare `RecordBatch.records` as a message.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("generated/descriptors.bin");
