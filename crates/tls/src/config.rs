//! The `[tls]` table of a node.
//!
//! The mode applies to both directions and to every port, unless a Kafka listener overrides it. Separate settings for the
//! peer port would allow combinations in which nodes cannot connect. Adjacent modes interoperate, so a rolling restart can
//! move a cluster to the next one. In mode `none`, a node tries TLS first, so it needs no list of migrated peers, and an
//! invalid certificate is logged before it causes an outage.

use crate::files::{Part, Unusable};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// The files of a node, and what it asks of others. Without a certificate there is no TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// PEM file with the node's certificate, and after it those between it and the authority. Default empty: the node
    /// speaks plain text.
    pub certificate: PathBuf,
    /// PEM file with the certificate's private key.
    pub key: PathBuf,
    /// PEM file with the authorities whose certificates are trusted.
    pub ca: PathBuf,
    /// What is asked of those who connect. Default `tls`.
    pub require: Require,
}

/// What is asked of those who connect. Other nodes that come with TLS always need a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Require {
    /// Nothing: plain text is taken too, and used to reach nodes that have no TLS yet.
    None,
    /// TLS.
    #[default]
    Tls,
    /// TLS, and of clients a certificate.
    Certificate,
}

impl Config {
    /// Whether the node speaks TLS.
    pub fn is_on(&self) -> bool {
        !self.certificate.as_os_str().is_empty()
    }

    /// Whether there are CAs that verify client certificates.
    pub fn has_ca(&self) -> bool {
        !self.ca.as_os_str().is_empty()
    }

    /// The file of a part.
    pub fn file(&self, part: Part) -> &Path {
        match part {
            Part::Certificate => &self.certificate,
            Part::Key => &self.key,
            Part::Authorities => &self.ca,
        }
    }

    /// Refuses a table that names some of the files only, or asks for TLS without any.
    pub(crate) fn check_whole(&self) -> Result<(), Unusable> {
        let missing = |part| self.file(part).as_os_str().is_empty();
        let parts = [Part::Certificate, Part::Key, Part::Authorities];
        if parts.into_iter().all(missing) && self.require == Require::Tls {
            return Ok(());
        }
        match parts.into_iter().find(|part| missing(*part)) {
            Some(part) => Err(Unusable::new(
                part,
                Path::new(""),
                "not set, but TLS requires tls.certificate, tls.key and tls.ca (`flotilla cert` creates \
                 all three)",
            )),
            None => Ok(()),
        }
    }
}
