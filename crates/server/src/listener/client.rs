//! The remote end of a connection: its address and its certificate.

use super::unauthenticated::Unauthenticated;
use flotilla_types::TimestampMs;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

/// The remote end of a connection. All requests on the connection share it.
#[derive(Debug)]
pub struct Client {
    /// The remote address.
    pub address: SocketAddr,
    /// `None` if the client presented no certificate, or one that names no principal.
    pub certificate: Option<Certificate>,
    pub(super) unauthenticated: Unauthenticated,
}

/// A client certificate that the TLS handshake has verified.
#[derive(Debug)]
pub struct Certificate {
    /// The subject, formatted as a principal.
    pub principal: Arc<str>,
    /// Caches the result of `auth.principal_mapping_rules`. Written by the authenticator.
    pub mapped: OnceLock<Result<Arc<str>, String>>,
    /// When the certificate expires.
    pub expires_at: TimestampMs,
}

impl Client {
    /// Stops counting the connection against the limit on unauthenticated connections from its address.
    pub fn mark_authenticated(&self) {
        self.unauthenticated.release();
    }

    /// Whether any request on the connection has authenticated.
    pub fn is_authenticated(&self) -> bool {
        self.unauthenticated.is_released()
    }
}
