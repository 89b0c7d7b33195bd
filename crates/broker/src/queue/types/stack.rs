//! The stack of a failure, which is replicated as the end of its reason.
//!
//! The two share one size limit, so a stack needs no memory of its own. The APIs report them in separate fields.

use flotilla_machine::queue::{CONSUMER_RELEASED, TRANSACTION_ABORTED, is_crash};

/// The reason of a failed attempt that was a release.
pub(in crate::queue) const TOO_MANY_RELEASES: &str = "released too often without a result";
/// A noncharacter, which Unicode reserves for internal use.
const SEPARATOR: char = '\u{FDD0}';

/// The value of [`Settlement::reason`](super::request::Settlement::reason) for a failure that a worker reports.
///
/// The reasons that the node gives, such as a crash, have effects. They never contain the separator, so it distinguishes a
/// worker's text that equals one of them.
pub fn with_stack(reason: String, stack: &str) -> String {
    let is_reserved =
        is_crash(&reason) || [CONSUMER_RELEASED, TRANSACTION_ABORTED, TOO_MANY_RELEASES].contains(&&*reason);
    if stack.is_empty() && !is_reserved { reason } else { format!("{reason}{SEPARATOR}{stack}") }
}

/// Returns the reason and the stack.
pub(in crate::queue) fn split(text: &str) -> (&str, &str) {
    text.split_once(SEPARATOR).unwrap_or((text, ""))
}
