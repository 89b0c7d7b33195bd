//! TLS errors, with messages that suggest a remedy.

use rustls::{AlertDescription, CertificateError};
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
    pub(crate) fn of_server(error: &io::Error) -> Self {
        match rustls_error(error) {
            Some(rustls::Error::InvalidMessage(_)) => Self::new(Cause::NoTls, "the server does not use TLS"),
            Some(rustls::Error::InvalidCertificate(why)) => {
                let unknown = matches!(why, CertificateError::UnknownIssuer | CertificateError::BadSignature);
                let cause = if unknown { Cause::NotTrusted } else { Cause::BadCertificate };
                Self::new(cause, format!("the server's certificate {}", of_certificate(why)))
            }
            Some(rustls::Error::AlertReceived(alert)) => Self::of_alert(*alert),
            Some(other) => Self::new(Cause::Other, format!("TLS handshake with the server failed: {other}")),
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
                format!("the server rejected the client certificate: {alert:?}"),
            ),
            _ => Self::new(Cause::Other, format!("the server rejected the TLS handshake: {alert:?}")),
        }
    }
}

/// Describes a failed handshake with a client.
pub(crate) fn of_caller(error: &io::Error) -> String {
    match rustls_error(error) {
        Some(rustls::Error::InvalidCertificate(why)) => format!("its certificate {}", of_certificate(why)),
        Some(rustls::Error::AlertReceived(alert)) => {
            format!("it rejected this node's certificate: {alert:?}")
        }
        Some(other) => other.to_string(),
        None => error.to_string(),
    }
}

/// Describes a certificate error, as the predicate of a sentence whose subject is the certificate.
pub(crate) fn of_certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "is not signed by a trusted CA".to_owned()
        }
        CertificateError::ExpiredContext { time, not_after } => {
            format!("expired {} ago", rough(time.as_secs().saturating_sub(not_after.as_secs())))
        }
        CertificateError::NotValidYetContext { time, not_before } => {
            let wait = rough(not_before.as_secs().saturating_sub(time.as_secs()));
            format!("is not valid for another {wait}: check the clocks")
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let names = if presented.is_empty() { "nothing".to_owned() } else { presented.join(", ") };
            format!("is not valid for {}, only for {names}", expected.to_str())
        }
        CertificateError::InvalidPurposeContext { required, .. } => {
            format!("is not valid for this purpose: its extended key usage lacks {required}")
        }
        // `openssl req -x509` creates such certificates.
        other if format!("{other:?}").contains("CaUsedAsEndEntity") => {
            "is a CA certificate: expected a certificate signed by a CA".to_owned()
        }
        other => format!("cannot be used: {other}"),
    }
}

/// Formats an approximate duration, such as `3 days`.
fn rough(seconds: u64) -> String {
    match seconds {
        0..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} hours", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

fn rustls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

fn is_ended(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
}
