//! Prepares text from a token or a provider for logs and error messages.

use crate::telemetry::escape;
use std::fmt::Display;

/// Maximum number of characters of one value.
const CHARS_MAX: usize = 200;

/// Escapes and truncates `text`.
pub(super) fn sanitize(text: impl Display) -> String {
    escape(&text.to_string(), CHARS_MAX)
}
