//! Errors that the protocol can report only by closing the connection.

use std::time::Duration;

/// Why a connection was closed.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    /// The stream failed, or ended within a request.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The client uses another protocol.
    #[error("received {protocol} on the Kafka port; {remedy}")]
    WrongProtocol {
        /// The detected protocol.
        protocol: &'static str,
        /// How to configure the client.
        remedy: &'static str,
    },
    /// The request exceeds a limit.
    #[error("request has {size} {unit}, limit {limit}; send smaller requests")]
    TooLarge {
        /// The size that the request declares.
        size: usize,
        /// The unit of the size and the limit.
        unit: &'static str,
        limit: usize,
    },
    /// The request cannot be decoded.
    #[error("malformed request: {0}")]
    Malformed(String),
    /// The API or its version is not supported.
    #[error("client {client_id:?} sent version {version} of {api}, which is not supported; {remedy}")]
    Unsupported {
        /// The name of the API, or its key if it has none.
        api: String,
        /// The requested version.
        version: i16,
        /// The client id of the request.
        client_id: String,
        /// How to change the client.
        remedy: String,
    },
    /// The client was too slow to send a request or to receive a response.
    #[error("client did not {0} within {1:?}")]
    TimedOut(&'static str, Duration),
    /// A slow client held memory that other connections needed.
    #[error(
        "client was too slow for a frame of {0} bytes while the node's Kafka buffers were full; use smaller requests and fetches"
    )]
    TooSlow(usize),
    /// The client's token or certificate is no longer valid.
    #[error("credentials have expired or were revoked")]
    Unauthenticated,
    /// The client sent a request of this API without the required authentication, or during a SASL exchange.
    #[error("received {0} before authentication; configure SASL with a token, or a client certificate")]
    LoginRequired(&'static str),
    /// The SASL exchange failed.
    #[error("SASL authentication failed: {0}")]
    LoginFailed(String),
    /// The client's certificate maps to no principal.
    #[error("{0}")]
    CertificateRefused(String),
    /// A request without a response failed. Clients refresh their metadata when the connection closes.
    #[error("produce request with acks=0 failed: {0}")]
    Unacknowledged(String),
    /// A transaction request may be a delayed copy of one that the client has repeated on another connection.
    #[error("transaction request was not applied, because it may have been retried on a newer connection")]
    Superseded,
    /// This node lacks the metadata or the keys to respond. Clients try another node when the connection closes.
    #[error("cannot serve the request: {0}")]
    Unavailable(String),
    /// A bug in the encoding or decoding of a message.
    #[error("internal error in the Kafka codec: {0}")]
    Internal(String),
}

impl ConnectionError {
    /// The value of the metric label `reason`.
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Self::Io(_) => "io",
            Self::WrongProtocol { .. } => "wrong_protocol",
            Self::TooLarge { .. } => "too_large",
            Self::Malformed(_) => "malformed",
            Self::Unsupported { .. } => "unsupported",
            Self::TimedOut(..) | Self::TooSlow(_) => "timeout",
            Self::Unauthenticated
            | Self::LoginRequired(_)
            | Self::LoginFailed(_)
            | Self::CertificateRefused(_) => "unauthenticated",
            Self::Unacknowledged(_) => "produce_failed",
            Self::Unavailable(_) => "unavailable",
            Self::Superseded => "superseded",
            Self::Internal(_) => "internal",
        }
    }
}

impl From<flotilla_broker::memory::requests::TooSlow> for ConnectionError {
    fn from(slow: flotilla_broker::memory::requests::TooSlow) -> Self {
        Self::TooSlow(slow.0)
    }
}
