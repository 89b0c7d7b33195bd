//! What a certificate is good for.

use crate::algorithm::{KeyType, SUPPORTED_KEYS};
use crate::diagnosis::Diagnosis;
use crate::files::{Pem, Unusable};
use crate::info::CertificateInfo;
use crate::settings::provider;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, ExtendedKeyPurpose, RootCertStore,
    SignatureScheme,
};
use std::sync::Arc;
use x509_parser::certificate::{X509Certificate, X509CertificateParser};
use x509_parser::nom::Parser as _;
use x509_parser::oid_registry::OID_X509_EXT_EXTENDED_KEY_USAGE;

/// A certificate and its key, which have to belong together.
pub(crate) fn pair(certificate: &Pem<'_>, key: &Pem<'_>) -> Result<CertifiedKey, Unusable> {
    let chain = certificate.certificates()?;
    let private = key.key()?;
    let key_type = KeyType::of_private(&private);
    let signer =
        provider().key_provider.load_private_key(private).map_err(|_| key.unusable(invalid_key(key_type)))?;
    let own = CertifiedKey::new(chain, signer);
    match own.keys_match() {
        Ok(()) | Err(rustls::Error::InconsistentKeys(rustls::InconsistentKeys::Unknown)) => Ok(own),
        Err(rustls::Error::InconsistentKeys(_)) => Err(key.unusable(key_mismatch(&own, certificate))),
        Err(error) => {
            Err(certificate.unusable(format!("the certificate {}", Diagnosis::default().explain(&error))))
        }
    }
}

fn invalid_key(key_type: Option<KeyType>) -> String {
    match key_type {
        Some(key) if !key.can_sign() => format!("the key type {key} is not supported; use {SUPPORTED_KEYS}"),
        Some(key @ KeyType::Rsa { .. }) => {
            format!(
                "the key ({key}) is damaged, or has a public exponent below 65537 or more than two primes"
            )
        }
        Some(key) => format!("the key ({key}) is damaged, or does not include its uncompressed public key"),
        None => format!("the key is damaged or of an unknown type; use {SUPPORTED_KEYS}"),
    }
}

fn key_mismatch(own: &CertifiedKey, certificate: &Pem<'_>) -> String {
    let is_match = |der: &CertificateDer<'static>| {
        CertifiedKey::new(vec![der.clone()], Arc::clone(&own.key)).keys_match().is_ok()
    };
    let remedy = match (own.cert.iter().position(is_match), certificate.skipped().first()) {
        (Some(index), _) => format!("it matches certificate {}, which must come first", index + 1),
        (None, Some(skipped)) => skipped.why.clone(),
        (None, None) => "use the key that the certificate was issued for".to_owned(),
    };
    let first = CertificateInfo::of_all(own.cert.first()).pop().unwrap_or_default().subject;
    format!(
        "the key does not match the first certificate in {} (\"{first}\"); {remedy}",
        certificate.file.display()
    )
}

/// Whether servers with this name may show a certificate.
pub(crate) fn is_for(own: &CertifiedKey, name: &ServerName<'_>) -> bool {
    let Some(Ok(own)) = own.cert.first().map(ParsedCertificate::try_from) else { return false };
    verify_server_name(&own, name).is_ok()
}

/// When a side's own certificate expires, in seconds since 1970.
pub(crate) fn expires(own: &CertifiedKey) -> u64 {
    own.cert.first().map_or(u64::MAX, end_of)
}

/// When a certificate expires, in seconds since 1970. `u64::MAX` if its validity period is malformed, which the
/// handshake reports as a separate error.
pub(crate) fn end_of(certificate: &CertificateDer<'_>) -> u64 {
    parse(certificate)
        .filter(|parsed| parsed.validity().not_before <= parsed.validity().not_after)
        .and_then(|parsed| u64::try_from(parsed.validity().not_after.timestamp()).ok())
        .unwrap_or(u64::MAX)
}

/// Whether a certificate has the extended key usage extension.
pub(crate) fn has_extended_key_usage(certificate: &[u8]) -> bool {
    parse(certificate).is_some_and(|parsed| {
        parsed.extensions().iter().any(|extension| extension.oid == OID_X509_EXT_EXTENDED_KEY_USAGE)
    })
}

/// Parses a certificate without decoding the values of its extensions, most of which rustls ignores too.
pub(crate) fn parse(certificate: &[u8]) -> Option<X509Certificate<'_>> {
    let mut parser = X509CertificateParser::new().with_deep_parse_extensions(false);
    parser.parse(certificate).ok().map(|(_, parsed)| parsed)
}

/// Whether a server may use a certificate, whatever its name.
pub(crate) fn for_servers(
    certificate: &CertificateDer<'_>,
    between: &[CertificateDer<'_>],
    roots: &RootCertStore,
    now: UnixTime,
) -> Result<(), rustls::Error> {
    let certificate = ParsedCertificate::try_from(certificate)?;
    let known = provider().signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(&certificate, roots, between, now, known)
}

/// Takes certificates that servers may use too. Those of clients do not open the port for nodes.
#[derive(Debug)]
pub(crate) struct OfNodes {
    /// Takes those of clients.
    pub(crate) shown: Arc<dyn ClientCertVerifier>,
    pub(crate) roots: Arc<RootCertStore>,
}

impl OfNodes {
    /// Looks at a node's own certificate as other nodes will.
    pub(crate) fn check(&self, own: &CertifiedKey) -> Result<(), rustls::Error> {
        let between = own.cert.get(1..).unwrap_or_default();
        self.verify_client_cert(own.end_entity_cert()?, between, UnixTime::now()).map(drop)
    }
}

impl ClientCertVerifier for OfNodes {
    fn client_auth_mandatory(&self) -> bool {
        self.shown.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.shown.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        for_servers(end_entity, intermediates, &self.roots, now)?;
        // One that names no use may be used for all, and many clients have such a one.
        if !has_extended_key_usage(end_entity) {
            let required = ExtendedKeyPurpose::ServerAuth;
            return Err(CertificateError::InvalidPurposeContext { required, presented: Vec::new() }.into());
        }
        self.shown.verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.shown.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.shown.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.shown.supported_verify_schemes()
    }
}
