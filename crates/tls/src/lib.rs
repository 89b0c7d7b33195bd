//! TLS for nodes and for clients: certificates from files, read again when they change, and failures in words.
//!
//! [`NodeTls`] holds what a node shows and trusts on all its ports, [`ClientTls`] the same for the client library. Both
//! create a [`Connector`] for outgoing connections; an [`Acceptor`] handles incoming ones. `issue` creates a CA and
//! certificates.
//!
//! [`probe`] diagnoses failed connections. Nothing else here depends on the application protocol.
//!
//! The gRPC library's TLS support is not used: it can neither reload a certificate on an open port nor distinguish TLS from
//! plaintext, and reports most misconfigurations as a generic transport error. rustls uses ring, which needs no build tools
//! beyond those of RocksDB.
//!
//! # Invariants
//!
//! - A file that cannot be used never replaces one that could (`node::tests`).
//! - A client's certificate does not open the port for nodes (`node::tests`).
//! - No certificate in a file is skipped without an error or a warning (`files::tests`).
//! - No error has a byte of a key (`files::tests`).

#![warn(missing_docs)]

mod acceptor;
mod algorithm;
mod certificate;
mod client;
mod config;
mod connect;
mod diagnosis;
mod error;
mod files;
mod info;
mod inspection;
#[cfg(any(test, feature = "issue"))]
pub mod issue;
mod node;
mod pem;
pub mod probe;
mod public_key;
mod settings;
mod stream;
mod subject;
mod trust;
mod verifier;

pub use acceptor::{Accepted, Acceptor, Port};
pub use client::{ClientFiles, ClientTls};
pub use config::{Config, Require};
pub use connect::{ConnectError, Connector};
pub use error::{Cause, TlsError};
pub use files::{Part, Unusable, reload_file};
pub use info::CertificateInfo;
pub use node::NodeTls;
pub use public_key::PublicKey;
pub use stream::{Ended, Stream};
