//! Explains why a certificate chain was rejected, and which of its certificates is at fault.
//!
//! Every description is the predicate of a sentence whose subject is the first certificate of the chain.

use crate::algorithm::{self, SUPPORTED_KEYS, SUPPORTED_SIGNATURES, field};
use crate::info::CertificateInfo;
use rustls::{CertificateError, ExtendedKeyPurpose};
use std::fmt::Debug;
use std::net::IpAddr;

/// The longest path that the verifier builds: a certificate and six intermediates.
const PATH_MAX: usize = 7;
/// How many host names a message lists.
const NAMES_MAX: usize = 20;

/// A rejected chain and the trusted CAs. Either is empty if it is not known.
#[derive(Default)]
pub(crate) struct Diagnosis<'c> {
    pub chain: &'c [CertificateInfo],
    pub cas: &'c [CertificateInfo],
}

impl Diagnosis<'_> {
    pub fn explain(&self, error: &rustls::Error) -> String {
        let rustls::Error::InvalidCertificate(error) = error else {
            return format!("cannot be used: {}", variant_words(error));
        };
        match error {
            CertificateError::UnknownIssuer => self.untrusted(),
            CertificateError::BadSignature => self.unsupported_issuer().unwrap_or_else(|| self.untrusted()),
            CertificateError::ExpiredContext { time, not_after } => {
                let end = not_after.as_secs();
                self.attribute(|info| info.not_after == end, &expired(end, time.as_secs()))
            }
            CertificateError::NotValidYetContext { time, not_before } => {
                let start = not_before.as_secs();
                self.attribute(|info| info.not_before == start, &not_yet_valid(start, time.as_secs()))
            }
            CertificateError::Expired => self.attribute(
                |info| info.not_after < info.not_before,
                "expired before the start of its validity period",
            ),
            CertificateError::NotValidForNameContext { expected, .. } => {
                let host = expected.to_str();
                let reason = self.chain.first().map(|leaf| name_mismatch(leaf, &host)).unwrap_or_default();
                format!("is not valid for {host}{reason}")
            }
            CertificateError::InvalidPurposeContext { required, .. } => {
                let usage = if *required == ExtendedKeyPurpose::ServerAuth { "server" } else { "client" };
                self.attribute(|info| info.lacks_usage(usage), &lacks_usage(usage))
            }
            CertificateError::UnsupportedSignatureAlgorithmContext { signature_algorithm_id, .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
                signature_algorithm_id,
                ..
            } => self.unsupported_signature(signature_algorithm_id, error),
            CertificateError::BadEncoding => "or its chain is not valid X.509".to_owned(),
            CertificateError::Other(other) => self.other(&variant_words(&other.0)),
            other => self.other(&variant_words(other)),
        }
    }

    /// Explains the errors whose type rustls does not export.
    fn other(&self, error: &str) -> String {
        match error {
            // `openssl req -x509` creates such certificates.
            "ca used as end entity" => IS_CA.to_owned(),
            "end entity used as ca" => self.attribute_to_issuer(
                |_, info| !info.is_ca,
                "is not a CA certificate: its basic constraints lack CA:TRUE",
            ),
            "path len constraint violated" => self.attribute_to_issuer(
                |below, info| info.path_length.is_some_and(|limit| below > limit as usize),
                "has a path length constraint that forbids the intermediate certificates below it",
            ),
            "name constraint violation" => {
                let constraints = self.issuers().filter_map(|ca| {
                    Some(format!(" of \"{}\" ({})", ca.subject, ca.name_constraints.as_ref()?))
                });
                let constraints = constraints.collect::<Vec<_>>().join(" or");
                let names = self.chain.first().map(names).unwrap_or_default();
                format!("violates the name constraints{constraints}: its names are {names}")
            }
            "unsupported cert version" => {
                "or one in its chain is X.509 version 1, but version 3 is required: \
                issue it with extensions, such as extendedKeyUsage"
                    .to_owned()
            }
            "unsupported critical extension" => {
                "or one in its chain has a critical extension that is not supported".to_owned()
            }
            other => format!("cannot be used: {other}"),
        }
    }

    fn untrusted(&self) -> String {
        const UNTRUSTED: &str = "is not signed by a trusted CA";
        let Some((index, last)) = self.path().pop() else { return UNTRUSTED.to_owned() };
        let issuer = &last.issuer;
        if self.cas.iter().any(|ca| ca.subject == *issuer) {
            format!("{UNTRUSTED}: a trusted CA is named \"{issuer}\", but another key signed the chain")
        } else if !last.is_self_issued() {
            format!(
                "{UNTRUSTED}: the issuer \"{issuer}\" is unknown; trust that CA or, if it is an intermediate, \
                 append it to the certificate file"
            )
        } else if index == 0 {
            format!("{UNTRUSTED}: it is self-signed")
        } else {
            format!("{UNTRUSTED}: its chain ends at \"{issuer}\"")
        }
    }

    fn unsupported_signature(&self, identifier: &[u8], error: &CertificateError) -> String {
        if let Some(why) = self.unsupported_issuer() {
            return why;
        }
        // The CA with the issuer's name has a supported key of another type.
        if matches!(error, CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. }) {
            return self.untrusted();
        }
        let name = algorithm::name(field(identifier, 0).unwrap_or_default());
        let why = if name == "RSA-PSS" {
            "is signed with unsupported RSA-PSS parameters; use SHA-256, SHA-384 or SHA-512 and a salt as long as \
             the digest"
                .to_owned()
        } else {
            unsupported_signature(&name)
        };
        self.attribute(|info| info.signature_algorithm == name, &why)
    }

    fn unsupported_issuer(&self) -> Option<String> {
        self.issuers().find_map(|ca| {
            Some(format!("depends on the CA \"{}\", which {}", ca.subject, unsupported_key(ca)?))
        })
    }

    /// Attributes `why` to the first certificate that matches.
    fn attribute(&self, is_at_fault: impl Fn(&CertificateInfo) -> bool, why: &str) -> String {
        let mut candidates = self.path().into_iter().chain(self.chain.iter().enumerate());
        match candidates.find(|(_, info)| is_at_fault(info)) {
            Some((index, info)) if index > 0 => format!("depends on {}, which {why}", label(index, info)),
            _ => why.to_owned(),
        }
    }

    /// Attributes `why` to an intermediate. `is_at_fault` receives the number of intermediates below it.
    fn attribute_to_issuer(
        &self,
        is_at_fault: impl Fn(usize, &CertificateInfo) -> bool,
        why: &str,
    ) -> String {
        let mut issuers = self.path().into_iter().skip(1).enumerate();
        match issuers.find(|(below, (_, info))| is_at_fault(*below, info)) {
            Some((_, (index, info))) => format!("depends on {}, which {why}", label(index, info)),
            None => format!("depends on a certificate that {why}"),
        }
    }

    /// The first certificate and its issuers in the chain, with their indexes. Issuers are matched by name only, and
    /// the one that expires last is preferred.
    pub fn path(&self) -> Vec<(usize, &CertificateInfo)> {
        std::iter::successors(self.chain.first().map(|leaf| (0, leaf)), |(_, last)| {
            let issuers = self.chain.iter().enumerate().filter(|(_, info)| info.subject == last.issuer);
            issuers.max_by_key(|(_, info)| info.not_after).filter(|_| !last.is_self_issued())
        })
        .take(PATH_MAX)
        .collect()
    }

    fn issuers(&self) -> impl Iterator<Item = &CertificateInfo> {
        let path = self.path();
        let all = self.chain.iter().skip(1).chain(self.cas);
        all.filter(move |ca| path.iter().any(|(_, info)| info.issuer == ca.subject)).take(PATH_MAX)
    }
}

pub(crate) const IS_CA: &str = "is a CA certificate: expected a certificate signed by a CA";

/// Identifies the certificate at `index` of a chain.
pub(crate) fn label(index: usize, info: &CertificateInfo) -> String {
    if index == 0 {
        return format!("the certificate \"{}\"", info.subject);
    }
    let kind = if info.is_self_issued() { "CA" } else { "intermediate" };
    format!("the {kind} certificate \"{}\" (number {} in the chain)", info.subject, index + 1)
}

pub(crate) fn expired(not_after: u64, now: u64) -> String {
    format!("expired {} ago", rough(now.saturating_sub(not_after)))
}

pub(crate) fn not_yet_valid(not_before: u64, now: u64) -> String {
    format!("is not valid for another {}: check the clocks", rough(not_before.saturating_sub(now)))
}

pub(crate) fn lacks_usage(usage: &str) -> String {
    format!("is not valid for this purpose: its extended key usage lacks {usage} authentication")
}

pub(crate) fn unsupported_signature(name: &str) -> String {
    format!("is signed using {name}, which is not supported; use {SUPPORTED_SIGNATURES}")
}

pub(crate) fn unsupported_key(info: &CertificateInfo) -> Option<String> {
    let key = info.key.as_ref().filter(|key| !key.can_verify())?;
    Some(format!("has an unsupported key type, {key}; use {SUPPORTED_KEYS}"))
}

/// The continuation of "is not valid for `host`".
pub(crate) fn name_mismatch(leaf: &CertificateInfo, host: &str) -> String {
    if leaf.names.is_empty() {
        return ": it has no host among its subject alternative names, and the common name (CN) is ignored"
            .to_owned();
    }
    let is_ip = host.parse::<IpAddr>().is_ok();
    let is_near_wildcard = |name: &String| {
        name.split_once('*').is_some_and(|(_, domain)| host.ends_with(domain.trim_start_matches('.')))
    };
    let note = if is_ip && leaf.names.iter().any(|name| name == host) {
        " (the address is listed as a DNS name, but must be an IP address entry)"
    } else if !is_ip && leaf.names.iter().any(is_near_wildcard) {
        " (a wildcard matches exactly one whole label, and at least two labels must follow it)"
    } else {
        ""
    };
    format!(", only for {}{note}", names(leaf))
}

fn names(info: &CertificateInfo) -> String {
    match info.names.split_at_checked(NAMES_MAX) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
        _ => info.names.join(", "),
    }
}

/// Formats an approximate duration, such as `3 days`.
pub(crate) fn rough(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} hours", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// The name of an enum variant as lowercase words, without its fields: `no cipher suites in common`.
pub(crate) fn variant_words(variant: &impl Debug) -> String {
    let mut words = String::new();
    let mut is_in_word = false;
    for letter in format!("{variant:?}").chars().take_while(char::is_ascii_alphanumeric) {
        if letter.is_ascii_uppercase() && is_in_word {
            words.push(' ');
        }
        is_in_word = !letter.is_ascii_uppercase();
        words.push(letter.to_ascii_lowercase());
    }
    words
}
