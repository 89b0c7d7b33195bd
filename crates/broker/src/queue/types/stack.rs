//! The stack of a failure, which is replicated as the end of its reason.
//!
//! The two share one size limit, so a stack needs no memory of its own. The APIs report them in separate fields.

/// A noncharacter, which Unicode reserves for internal use.
const SEPARATOR: char = '\u{FDD0}';

/// The value of [`Settlement::reason`](super::request::Settlement::reason) for a failure with a stack.
pub fn with_stack(reason: String, stack: &str) -> String {
    if stack.is_empty() { reason } else { format!("{reason}{SEPARATOR}{stack}") }
}

/// Returns the reason and the stack.
pub(in crate::queue) fn split(text: &str) -> (&str, &str) {
    text.split_once(SEPARATOR).unwrap_or((text, ""))
}
