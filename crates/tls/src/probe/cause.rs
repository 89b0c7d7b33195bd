//! Describes the errors of sockets and HTTP libraries by their cause.

use std::error::Error;

/// The description of a connection that has ended, in whichever way.
pub const CLOSED: &str = "the connection was closed";
/// The description of a response that is not HTTP/2.
pub const NOT_GRPC: &str = "the server does not speak gRPC";

/// The libraries expose most causes only as text. The first match applies.
const CAUSES: [(&[&str], &str); 5] = [
    (&["failed to lookup address"], "cannot resolve the host name"),
    (&["frame with invalid size"], NOT_GRPC),
    (&["invalid http"], "the server does not speak HTTP/1"),
    (&["timed out", "timeout expired", "deadline has elapsed"], "timed out"),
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
        CLOSED,
    ),
];

/// The innermost cause of a failed connection or request, without error numbers and the layers above it.
pub fn describe(mut error: &dyn Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    let text = error.to_string();
    let lowercase = text.to_lowercase();
    match CAUSES.iter().find(|(signs, _)| signs.iter().any(|sign| lowercase.contains(sign))) {
        Some((_, cause)) => (*cause).to_owned(),
        None => lowercase.split_once(" (os error ").map_or(text, |(cause, _)| cause.to_owned()),
    }
}
