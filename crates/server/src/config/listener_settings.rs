//! The `[kafka.listeners.NAME]` tables.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// A `[kafka.listeners.NAME]` table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ListenerSettings {
    /// The only ways in which clients may connect. Default: all, subject to `anonymous`.
    pub credentials: Option<BTreeSet<Credential>>,
    /// Default: `refuse` if `auth.mode` is `required`, and otherwise `allow`. If `credentials` lists `anonymous`, `acls`
    /// replaces that `refuse`.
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

/// A way in which a client identifies itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Credential {
    /// None.
    Anonymous,
    /// A client certificate without a login.
    Certificate,
    /// A password or a token through SASL PLAIN.
    Plain,
    /// A password through SASL SCRAM-SHA-256.
    #[serde(rename = "scram-sha-256")]
    ScramSha256,
    /// A password through SASL SCRAM-SHA-512.
    #[serde(rename = "scram-sha-512")]
    ScramSha512,
    /// A token through SASL OAUTHBEARER.
    OAuthBearer,
}

impl Credential {
    /// Its name in the settings. In upper case, it is that of its SASL mechanism.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Anonymous => "anonymous",
            Self::Certificate => "certificate",
            Self::Plain => "plain",
            Self::ScramSha256 => "scram-sha-256",
            Self::ScramSha512 => "scram-sha-512",
            Self::OAuthBearer => "oauthbearer",
        }
    }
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
