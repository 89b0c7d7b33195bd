//! TLS errors, with messages that suggest a remedy.

use crate::diagnosis::{Diagnosis, variant_words};
use rustls::{AlertDescription, CertificateError, PeerIncompatible};
use std::io;

/// The category of a TLS error. Its name is a stable identifier for programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The server supports only plaintext.
    NoTls,
    /// The server requires TLS.
    TlsWanted,
    /// The server's certificate is not signed by a trusted CA.
    NotTrusted,
    /// The server's certificate is expired, for another name, or damaged.
    BadCertificate,
    /// The server requires a client certificate.
    CertificateWanted,
    /// The server rejected the client certificate.
    CertificateRefused,
    /// Any other failure.
    Other,
}

impl Cause {
    /// The value of [`Cause::KEY`] in an error's metadata.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoTls => "no_tls",
            Self::TlsWanted => "tls_wanted",
            Self::NotTrusted => "not_trusted",
            Self::BadCertificate => "bad_certificate",
            Self::CertificateWanted => "certificate_wanted",
            Self::CertificateRefused => "certificate_refused",
            Self::Other => "other",
        }
    }

    /// The key of the cause in an error's metadata.
    pub const KEY: &'static str = "tls";
}

/// Why a TLS connection failed or was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct TlsError {
    /// The category, for programs.
    pub cause: Cause,
    /// The description, for users.
    pub message: String,
}

impl TlsError {
    fn new(cause: Cause, message: impl Into<String>) -> Self {
        Self { cause, message: message.into() }
    }

    /// The error for a plaintext client of a server that requires TLS.
    pub fn tls_wanted() -> Self {
        let message =
            "the server requires TLS: connect with TLS and trust the CA that signed its certificate";
        Self::new(Cause::TlsWanted, message)
    }

    /// The error for a client without the required certificate.
    pub fn certificate_wanted() -> Self {
        let message = "the server requires a client certificate signed by a CA in its tls.ca";
        Self::new(Cause::CertificateWanted, message)
    }

    /// Classifies a failed handshake with a server.
    pub(crate) fn of_server(error: &io::Error, diagnosis: Option<String>) -> Self {
        match rustls_error(error) {
            Some(rustls::Error::InvalidMessage(_)) => Self::new(Cause::NoTls, "the server does not use TLS"),
            Some(error @ rustls::Error::InvalidCertificate(why)) => {
                let unknown = matches!(why, CertificateError::UnknownIssuer | CertificateError::BadSignature);
                let cause = if unknown { Cause::NotTrusted } else { Cause::BadCertificate };
                Self::new(cause, format!("the server's certificate {}", of_certificate(error, diagnosis)))
            }
            Some(rustls::Error::AlertReceived(alert)) => Self::of_alert(*alert),
            Some(other) => Self::new(
                Cause::Other,
                format!("TLS handshake with the server failed: {}", of_protocol(other)),
            ),
            // The server treated the ClientHello as a malformed plaintext request.
            None if is_ended(error) => Self::new(
                Cause::NoTls,
                "the server does not seem to use TLS: it closed the connection during the handshake",
            ),
            None => Self::new(Cause::Other, error.to_string()),
        }
    }

    /// Classifies an error on an established connection. In TLS 1.3, the server verifies the client certificate after
    /// the client has completed its handshake.
    pub(crate) fn of_end(error: &io::Error) -> Option<Self> {
        match rustls_error(error) {
            Some(rustls::Error::AlertReceived(alert)) => Some(Self::of_alert(*alert)),
            _ => None,
        }
    }

    fn of_alert(alert: AlertDescription) -> Self {
        match alert {
            AlertDescription::CertificateRequired => Self::certificate_wanted(),
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::DecryptError
            | AlertDescription::AccessDenied => Self::new(
                Cause::CertificateRefused,
                format!("the server rejected the client certificate: {}", alert_reason(alert)),
            ),
            _ => Self::new(
                Cause::Other,
                format!("the server rejected the TLS handshake: {}", alert_reason(alert)),
            ),
        }
    }
}

/// Describes a failed handshake with a client.
pub(crate) fn of_caller(error: &io::Error, diagnosis: Option<String>) -> String {
    match rustls_error(error) {
        Some(error @ rustls::Error::InvalidCertificate(_)) => {
            format!("its certificate {}", of_certificate(error, diagnosis))
        }
        Some(rustls::Error::AlertReceived(alert)) => {
            format!("it rejected this node's certificate: {}", alert_reason(*alert))
        }
        Some(other) => of_protocol(other),
        None => error.to_string(),
    }
}

fn of_certificate(error: &rustls::Error, diagnosis: Option<String>) -> String {
    diagnosis.unwrap_or_else(|| Diagnosis::default().explain(error))
}

const NO_COMMON_VERSION: &str = "no TLS version in common; TLS 1.2 or 1.3 is required";
const NO_COMMON_PROTOCOL: &str = "no application protocol (ALPN) in common; check the port";

fn of_protocol(error: &rustls::Error) -> String {
    match error {
        rustls::Error::PeerIncompatible(
            PeerIncompatible::ServerDoesNotSupportTls12Or13
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled,
        ) => NO_COMMON_VERSION.to_owned(),
        rustls::Error::PeerIncompatible(why) => format!("incompatible TLS settings: {}", variant_words(why)),
        rustls::Error::PeerMisbehaved(why) => format!("TLS protocol violation: {}", variant_words(why)),
        rustls::Error::NoApplicationProtocol => NO_COMMON_PROTOCOL.to_owned(),
        other => variant_words(other),
    }
}

fn alert_reason(alert: AlertDescription) -> String {
    let reason = match alert {
        AlertDescription::UnknownCA => {
            "it is not signed by a trusted CA, or an intermediate certificate is missing"
        }
        AlertDescription::CertificateExpired => {
            "it or an intermediate certificate has expired or is not yet valid"
        }
        AlertDescription::UnsupportedCertificate => "its extended key usage does not allow this purpose",
        AlertDescription::DecryptError => {
            "it is not signed by a trusted CA, or its signature algorithm is not supported"
        }
        AlertDescription::BadCertificate => "it is malformed or not valid for the host",
        AlertDescription::CertificateUnknown => {
            "it is not acceptable, for example because it violates a constraint of its CA"
        }
        AlertDescription::HandshakeFailure => {
            "no cipher suite or key type in common, or a client certificate is required"
        }
        AlertDescription::ProtocolVersion => NO_COMMON_VERSION,
        AlertDescription::NoApplicationProtocol => NO_COMMON_PROTOCOL,
        other => return variant_words(&other),
    };
    reason.to_owned()
}

fn rustls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Whether the peer closed the connection without a TLS alert.
pub(crate) fn is_ended(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
}
