//! How work on a record ends, and what a handler's error says about it.

use flotilla_proto::v1::settle_request::Outcome;
use flotilla_types::{duration, limits};
use std::fmt;
use std::time::Duration;

/// Longest reason or stack that is kept with a dead letter, in bytes.
const REASON_MAX: usize = 1_000;

/// What becomes of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ending {
    pub(crate) outcome: Outcome,
    /// When it comes again; `None` = as the group's policy says. Of an extension: the new lease.
    pub(crate) delay: Option<Duration>,
    pub(crate) reason: String,
    pub(crate) stack: String,
    /// Of a release: the record was only prefetched or displayed.
    pub(crate) unprocessed: bool,
    /// Whether a retry dead-letters the record. Set when the record is settled.
    pub(crate) is_last_attempt: bool,
}

impl Ending {
    pub(crate) fn new(outcome: Outcome) -> Self {
        Self {
            outcome,
            delay: None,
            reason: String::new(),
            stack: String::new(),
            unprocessed: false,
            is_last_attempt: false,
        }
    }

    pub(crate) fn of(result: Result<(), HandlerError>) -> Self {
        result.map_or_else(|error| error.0, |()| Self::new(Outcome::Ack))
    }

    /// A release that does not count towards the record's limit of releases.
    pub(crate) fn unprocessed() -> Self {
        Self { unprocessed: true, ..Self::new(Outcome::Release) }
    }

    /// A release with a delay. Leaders treat less than a millisecond as a plain release, which can use an attempt.
    pub(crate) fn snooze(delay: Duration) -> Self {
        Self::new(Outcome::Release).after(Some(delay.max(Duration::from_millis(1))))
    }

    pub(crate) fn after(mut self, delay: Option<Duration>) -> Self {
        self.delay = delay;
        self
    }

    pub(crate) fn because(mut self, reason: impl Into<String>) -> Self {
        self.reason = truncated(reason.into());
        self
    }

    /// Whether it is the application's result for a record, as opposed to an extension or the release of a prefetched one.
    pub(crate) fn is_counted(&self) -> bool {
        !self.unprocessed && self.outcome != Outcome::Extend
    }

    /// For spans and messages.
    pub(crate) const fn name(&self) -> &'static str {
        match self.outcome {
            Outcome::Ack => "ack",
            Outcome::Release => "release",
            Outcome::Retry => "retry",
            Outcome::Reject => "reject",
            Outcome::Extend => "extend",
            Outcome::Unspecified => "unspecified",
        }
    }
}

fn truncated(mut text: String) -> String {
    text.truncate((0..=REASON_MAX).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0));
    text
}

/// A handler's error, which determines how the record is settled. The `?` operator converts any error to a
/// retry.
///
/// ```
/// use flotilla_client::queue::HandlerError;
/// use std::time::Duration;
///
/// fn charge(amount: &str) -> Result<u32, HandlerError> {
///     let amount: u32 = amount.parse().map_err(HandlerError::reject)?; // a retry cannot succeed
///     if amount > 1_000 {
///         return Err(HandlerError::retry_after(Duration::from_secs(60), "the limit is raised at noon"));
///     }
///     Ok(amount)
/// }
/// assert_eq!(charge("12").unwrap(), 12);
/// assert_eq!(charge("x").unwrap_err().to_string(), "reject: invalid digit found in string");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandlerError(pub(crate) Ending);

impl HandlerError {
    /// Fails the attempt. The record is redelivered after the group's backoff or, if this was the last
    /// attempt, dead-lettered with this reason.
    pub fn retry(reason: impl fmt::Display) -> Self {
        Self(Ending::new(Outcome::Retry).because(reason.to_string()))
    }

    /// Like [`Self::retry`], with an explicit delay instead of the backoff. The delay is capped at 7 days.
    pub fn retry_after(delay: Duration, reason: impl fmt::Display) -> Self {
        // No handler hears that a longer one is refused, and its record would come again when the lease ends.
        Self(Self::retry(reason).0.after(Some(delay.min(limits::QUEUE_DELAY_MAX))))
    }

    /// Like [`Self::retry`], with the reason that the handler exceeded a time limit.
    pub fn timed_out(limit: Duration) -> Self {
        Self::retry(format!("timed out after {}", duration::format(limit)))
    }

    /// Dead-letters the record immediately. Use it for records that can never be processed.
    pub fn reject(reason: impl fmt::Display) -> Self {
        Self(Ending::new(Outcome::Reject).because(reason.to_string()))
    }

    /// Releases the record for immediate redelivery without counting a failed attempt. Use it if the record
    /// was not processed for an unrelated reason. From a record's 4th release, the group's backoff applies.
    /// From the 21st, each release counts as a failed attempt.
    pub fn release() -> Self {
        Self(Ending::new(Outcome::Release))
    }

    /// Like [`LeasedRecord::snooze`](super::LeasedRecord::snooze), but a longer delay is capped at 7 days.
    pub fn snooze(delay: Duration) -> Self {
        Self(Ending::snooze(delay.min(limits::QUEUE_DELAY_MAX)))
    }

    /// Like [`LeasedRecord::release_unprocessed`](super::LeasedRecord::release_unprocessed).
    pub fn release_unprocessed() -> Self {
        Self(Ending::unprocessed())
    }

    /// Attaches where the failure occurred, such as a backtrace or the error's causes. The cluster keeps its start, so
    /// put the innermost frame first. The reason is unchanged.
    #[must_use]
    pub fn with_stack(mut self, stack: impl fmt::Display) -> Self {
        self.0.stack = truncated(stack.to_string());
        self
    }
}

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(ending) = self;
        if ending.reason.is_empty() {
            f.write_str(ending.name())
        } else {
            write!(f, "{}: {}", ending.name(), ending.reason)
        }
    }
}

impl<E: std::error::Error> From<E> for HandlerError {
    fn from(error: E) -> Self {
        Self::retry(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_error_means_again_and_says_why() {
        let failed =
            || -> Result<(), HandlerError> { Err(std::io::Error::other("the bank does not answer"))? };
        assert_eq!(failed(), Err(HandlerError::retry("the bank does not answer")));
    }

    #[test]
    fn a_delay_that_leaders_refuse_is_cut() {
        let HandlerError(ending) = HandlerError::retry_after(Duration::MAX, "next year");
        assert_eq!(ending.delay, Some(limits::QUEUE_DELAY_MAX));
    }

    #[test]
    fn a_snooze_is_a_release_with_a_valid_delay() {
        let ms = Duration::from_millis;
        for (delay, sent) in [(ms(0), ms(1)), (ms(500), ms(500)), (Duration::MAX, limits::QUEUE_DELAY_MAX)] {
            assert_eq!(HandlerError::snooze(delay).0, Ending::new(Outcome::Release).after(Some(sent)));
        }
    }

    #[test]
    fn a_stack_is_bounded_and_leaves_the_reason_unchanged() {
        let error = HandlerError::retry("no user").with_stack("é".repeat(REASON_MAX));
        assert_eq!((error.to_string().as_str(), error.0.stack.len()), ("retry: no user", REASON_MAX));
    }

    #[test]
    fn a_long_reason_is_cut_between_characters() {
        let cut = Ending::new(Outcome::Reject).because("é".repeat(REASON_MAX)).reason;
        assert_eq!((cut.len(), cut.chars().all(|c| c == 'é')), (REASON_MAX, true));
        let odd = Ending::new(Outcome::Reject).because("a".to_owned() + &"é".repeat(REASON_MAX)).reason;
        assert_eq!(odd.len(), REASON_MAX - 1);
    }
}
