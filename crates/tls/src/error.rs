//! Why two sides do not come together, in words that say what to do.

use rustls::{AlertDescription, CertificateError};
use std::io;

/// Why two sides do not come together. Programs tell the causes apart by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The server speaks plain text only.
    NoTls,
    /// The server takes no plain text.
    TlsWanted,
    /// No authority that is trusted here has signed the server's certificate.
    NotTrusted,
    /// The server's certificate is expired, for another name, or damaged.
    BadCertificate,
    /// The server wants a certificate.
    CertificateWanted,
    /// The server refuses the certificate that it was shown.
    CertificateRefused,
    /// Anything else.
    Other,
}

impl Cause {
    /// What the metadata of an error has under [`Cause::KEY`].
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

    /// Names the cause in the metadata of an error.
    pub const KEY: &'static str = "tls";
}

/// A cause with what is known of it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{said}")]
pub struct Trouble {
    /// To tell apart.
    pub cause: Cause,
    /// To read.
    pub said: String,
}

impl Trouble {
    fn new(cause: Cause, said: impl Into<String>) -> Self {
        Self { cause, said: said.into() }
    }

    /// What a server that takes no plain text says to who speaks it.
    pub fn tls_wanted() -> Self {
        let said = "the server requires TLS: connect with TLS and trust the CA that signed its certificate";
        Self::new(Cause::TlsWanted, said)
    }

    /// What a server says to who comes without the certificate that it asks for.
    pub fn certificate_wanted() -> Self {
        let said = "the server requires a client certificate signed by a CA in its tls.ca";
        Self::new(Cause::CertificateWanted, said)
    }

    /// Why greeting a server failed.
    pub(crate) fn of_server(error: &io::Error) -> Self {
        match tls_error(error) {
            Some(rustls::Error::InvalidMessage(_)) => Self::new(Cause::NoTls, "the server does not use TLS"),
            Some(rustls::Error::InvalidCertificate(why)) => {
                let unknown = matches!(why, CertificateError::UnknownIssuer | CertificateError::BadSignature);
                let cause = if unknown { Cause::NotTrusted } else { Cause::BadCertificate };
                Self::new(cause, format!("the server's certificate {}", of_certificate(why)))
            }
            Some(rustls::Error::AlertReceived(alert)) => Self::of_alert(*alert),
            Some(other) => Self::new(Cause::Other, format!("TLS handshake with the server failed: {other}")),
            // It took the greeting for something else that is damaged.
            None if is_ended(error) => Self::new(
                Cause::NoTls,
                "the server does not seem to use TLS: it closed the connection during the handshake",
            ),
            None => Self::new(Cause::Other, error.to_string()),
        }
    }

    /// Why a server has ended a connection that stood: it looks at a certificate last.
    pub(crate) fn of_end(error: &io::Error) -> Option<Self> {
        match tls_error(error) {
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

/// What is wrong with one who came and whose greeting failed.
pub(crate) fn of_caller(error: &io::Error) -> String {
    match tls_error(error) {
        Some(rustls::Error::InvalidCertificate(why)) => format!("its certificate {}", of_certificate(why)),
        Some(rustls::Error::AlertReceived(alert)) => {
            format!("it rejected this node's certificate: {alert:?}")
        }
        Some(other) => other.to_string(),
        None => error.to_string(),
    }
}

/// The rest of a sentence that begins with a certificate.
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
        // What `openssl req -x509` makes.
        other if format!("{other:?}").contains("CaUsedAsEndEntity") => {
            "is a CA certificate: expected a certificate signed by a CA".to_owned()
        }
        other => format!("cannot be used: {other}"),
    }
}

/// `3 days`.
fn rough(seconds: u64) -> String {
    match seconds {
        0..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} hours", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

fn is_ended(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
}
