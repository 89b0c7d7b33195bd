//! The fields of a certificate, for diagnostics and `flotilla cert show`. Verification never depends on them.

use crate::algorithm::{self, KeyType, field};
use crate::certificate::parse;
use crate::files::{Part, Pem, Unusable};
use crate::subject;
use rustls::pki_types::CertificateDer;
use std::net::IpAddr;
use std::path::Path;
use x509_parser::asn1_rs::FromDer as _;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, GeneralSubtree, ParsedExtension};

/// The fields of a certificate. All text is printable ASCII.
#[derive(Clone, Debug, Default)]
pub struct CertificateInfo {
    /// The principal of a client that authenticates with the certificate.
    pub principal: Option<String>,
    /// The subject, in the notation of principals.
    pub subject: String,
    /// The issuer, in the notation of principals.
    pub issuer: String,
    /// The host names and IP addresses among the subject alternative names.
    pub names: Vec<String>,
    /// The start of the validity period, in seconds since 1970.
    pub not_before: u64,
    /// The end of the validity period, in seconds since 1970.
    pub not_after: u64,
    /// Whether it is a CA certificate.
    pub is_ca: bool,
    /// Which of `server` and `client` the extended key usage allows. `None` without that extension.
    pub usages: Option<Vec<&'static str>>,
    /// The algorithm with which the issuer signed it.
    pub signature_algorithm: String,
    pub(crate) key: Option<KeyType>,
    /// Whether the key usage extension forbids signing a handshake or, for a CA, a certificate.
    pub(crate) forbids_signing: bool,
    pub(crate) path_length: Option<u32>,
    pub(crate) name_constraints: Option<String>,
}

impl CertificateInfo {
    /// Reads all certificates of a PEM file. Also returns a warning for each block that is skipped.
    pub fn read(file: &Path) -> Result<(Vec<Self>, Vec<Unusable>), Unusable> {
        let pem = Pem::read(Part::Certificate, file)?;
        let read = |(position, der): (usize, CertificateDer<'_>)| {
            Self::of(&der).ok_or_else(|| pem.malformed(position))
        };
        Ok(((1..).zip(pem.certificates()?).map(read).collect::<Result<_, _>>()?, pem.skipped()))
    }

    /// The algorithm of the public key, with its curve or size.
    pub fn key_type(&self) -> Option<String> {
        self.key.as_ref().map(KeyType::to_string)
    }

    /// One entry per certificate, which is empty and never expires if the certificate is malformed.
    pub(crate) fn of_all<'c>(certificates: impl IntoIterator<Item = &'c CertificateDer<'c>>) -> Vec<Self> {
        let unknown = || Self { not_after: u64::MAX, ..Self::default() };
        certificates.into_iter().map(|der| Self::of(der).unwrap_or_else(unknown)).collect()
    }

    fn of(der: &[u8]) -> Option<Self> {
        let parsed = X509Certificate::from_der(der).ok().map(|(_, parsed)| parsed).or_else(|| parse(der))?;
        let name = |raw: &[u8]| field(raw, 0).map(subject::display).unwrap_or_default();
        let mut info = Self {
            principal: subject::of(der),
            subject: name(parsed.subject().as_raw()),
            issuer: name(parsed.issuer().as_raw()),
            not_before: u64::try_from(parsed.validity().not_before.timestamp()).unwrap_or(0),
            not_after: u64::try_from(parsed.validity().not_after.timestamp()).unwrap_or(0),
            is_ca: parsed.is_ca(),
            signature_algorithm: algorithm::name(parsed.signature_algorithm.algorithm.as_bytes()),
            key: field(parsed.public_key().raw, 0).and_then(KeyType::of_public),
            ..Self::default()
        };
        parsed.extensions().iter().for_each(|extension| info.add(extension.parsed_extension()));
        Some(info)
    }

    fn add(&mut self, extension: &ParsedExtension<'_>) {
        match extension {
            ParsedExtension::SubjectAlternativeName(names) => {
                self.names = names.general_names.iter().filter_map(host).collect();
            }
            ParsedExtension::ExtendedKeyUsage(usage) => {
                let usages = [usage.server_auth.then_some("server"), usage.client_auth.then_some("client")];
                self.usages = Some(usages.into_iter().flatten().collect());
            }
            ParsedExtension::KeyUsage(usage) if self.is_ca => self.forbids_signing = !usage.key_cert_sign(),
            ParsedExtension::KeyUsage(usage) => self.forbids_signing = !usage.digital_signature(),
            ParsedExtension::BasicConstraints(basic) => self.path_length = basic.path_len_constraint,
            ParsedExtension::NameConstraints(constraints) => {
                let lists = [
                    subtrees("permitted", constraints.permitted_subtrees.as_deref()),
                    subtrees("excluded", constraints.excluded_subtrees.as_deref()),
                ];
                self.name_constraints = Some(lists.into_iter().flatten().collect::<Vec<_>>().join("; "));
            }
            _ => {}
        }
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether the extended key usage excludes `server` or `client`.
    pub(crate) fn lacks_usage(&self, usage: &str) -> bool {
        self.usages.as_ref().is_some_and(|usages| !usages.contains(&usage))
    }
}

fn subtrees(kind: &str, list: Option<&[GeneralSubtree<'_>]>) -> Option<String> {
    let name =
        |tree: &GeneralSubtree<'_>| host(&tree.base).unwrap_or_else(|| "another type of name".to_owned());
    Some(format!("{kind}: {}", list?.iter().map(name).collect::<Vec<_>>().join(", ")))
}

/// A host name, an IP address or, in a name constraint, a network.
fn host(name: &GeneralName<'_>) -> Option<String> {
    let ip = |bytes: &[u8]| {
        <[u8; 4]>::try_from(bytes)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
            .ok()
    };
    match name {
        GeneralName::DNSName(name) => Some(name.escape_default().to_string()),
        GeneralName::IPAddress(bytes) if matches!(bytes.len(), 8 | 32) => {
            let (address, mask) = bytes.split_at(bytes.len() / 2);
            Some(format!("{}/{}", ip(address)?, mask.iter().map(|byte| byte.count_ones()).sum::<u32>()))
        }
        GeneralName::IPAddress(bytes) => Some(ip(bytes)?.to_string()),
        _ => None,
    }
}
