//! Describes the errors of sockets and HTTP libraries by their cause.

use std::borrow::Cow;
use std::error::Error;
use std::io;

/// Why a connection or a request has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    /// The connection has ended, in whichever way.
    #[error("the connection was closed")]
    Closed,
    /// The response is not HTTP/2.
    #[error("the server does not speak gRPC")]
    NotGrpc,
    /// Any other cause, described.
    #[error("{0}")]
    Other(Cow<'static, str>),
}

const fn other(text: &'static str) -> Cause {
    Cause::Other(Cow::Borrowed(text))
}

/// The libraries expose most causes only as text. The first match applies.
const CAUSES: [(&[&str], Cause); 5] = [
    (&["failed to lookup address"], other("cannot resolve the host name")),
    (&["frame with invalid size"], Cause::NotGrpc),
    (&["invalid http"], other("the server does not speak HTTP/1")),
    (&["timed out", "timeout expired", "deadline has elapsed"], other("timed out")),
    (
        &[
            "broken pipe",
            "channel closed",
            "closed connection",
            "connection closed",
            "connection error",
            "connection reset",
            "end of file",
            "operation was canceled",
            "stream error",
            "transport error",
        ],
        Cause::Closed,
    ),
];

impl Cause {
    /// The innermost cause of `error`, without error numbers and the layers above it.
    pub fn of(mut error: &dyn Error) -> Self {
        while let Some(source) = error.source() {
            if let Some(cause) =
                source.downcast_ref::<io::Error>().and_then(|io| io.get_ref()?.downcast_ref::<Self>())
            {
                return cause.clone();
            }
            error = source;
        }
        let text = error.to_string();
        let lowercase = text.to_lowercase();
        match CAUSES.into_iter().find(|(signs, _)| signs.iter().any(|sign| lowercase.contains(sign))) {
            Some((_, cause)) => cause,
            None => Self::Other(
                lowercase.split_once(" (os error ").map_or(text, |(cause, _)| cause.to_owned()).into(),
            ),
        }
    }
}

/// The description of [`Cause::of`].
pub fn describe(error: &dyn Error) -> String {
    Cause::of(error).to_string()
}
