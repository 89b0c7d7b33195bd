//! The `[kafka.listeners.NAME]` tables.

use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// A `[kafka.listeners.NAME]` table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ListenerSettings {
    /// Default: `refuse` if `auth.mode` is `required`, and otherwise `allow`.
    pub anonymous: Option<Anonymous>,
    /// Default: the equivalent of `tls.require`, or `off` without a certificate.
    pub tls: Option<ListenerTls>,
    /// The certificate chain, from any CA. Default empty: `tls.certificate`.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// The CAs of client certificates. Default empty: `tls.ca`.
    pub ca: PathBuf,
}

/// How a listener treats a client without credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Anonymous {
    /// Its connection is closed.
    Refuse,
    /// The ACLs of `User:ANONYMOUS` and `User:*` apply.
    Acls,
    /// It may do everything except manage access.
    Allow,
}

/// The connections that a listener accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ListenerTls {
    /// Plaintext.
    Off,
    /// TLS or plaintext.
    Optional,
    /// TLS.
    Required,
    /// TLS with a client certificate.
    Mutual,
}
