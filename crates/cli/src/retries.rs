//! Why something is tried again, on stderr: a command that waits says within two seconds what for.
//!
//! The client library tells `tracing` of each new try. A try that succeeds soon, such as after a change of leader, is not
//! worth a line.

use crate::warnings::warn;
use flotilla_client::{ADDRESS_WARNINGS, PARTIAL_RESULTS, RETRIES};
use flotilla_types::{Clock, Monotonic};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, Once, PoisonError};
use std::time::Duration;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

/// A reason that has lasted this long is shown.
const SHOWN_AFTER: Duration = Duration::from_secs(1);
/// The same reason is shown again after this.
const SHOWN_AGAIN_AFTER: Duration = Duration::from_secs(10);
/// A reason that was not heard of for this long has ended. Longer than one attempt and the pause after it.
const ENDED_AFTER: Duration = Duration::from_secs(8);

/// Prints the client library's warnings about partial results and, with `shows_progress`, about retries and addresses.
pub(crate) fn show(clock: Arc<dyn Clock>, shows_progress: bool) {
    let ours = tracing_subscriber::filter::filter_fn(move |about| {
        about.target() == PARTIAL_RESULTS
            || shows_progress && [RETRIES, ADDRESS_WARNINGS].contains(&about.target())
    });
    let retries = Retries {
        clock,
        reasons: Mutex::default(),
        address_warning: Once::new(),
        partial_warning: Once::new(),
    };
    // A program that embeds this crate may have a subscriber of its own.
    let _ = tracing::subscriber::set_global_default(
        tracing_subscriber::registry().with(retries.with_filter(ours)),
    );
}

struct Retries {
    clock: Arc<dyn Clock>,
    /// By the name of the reason: its message may differ from try to try.
    reasons: Mutex<BTreeMap<String, FailureStreak>>,
    /// A command may create several clients.
    address_warning: Once,
    partial_warning: Once,
}

/// Tries in a row that failed for one reason.
#[derive(Clone, Copy, Debug)]
struct FailureStreak {
    first: Monotonic,
    last: Monotonic,
    shown: Option<Monotonic>,
}

impl FailureStreak {
    /// One more failure, with a pause after it; says whether to show it.
    fn fail(&mut self, now: Monotonic, pause: Duration) -> bool {
        if now.since(self.last) > ENDED_AFTER {
            *self = Self { first: now, last: now, shown: None };
        }
        // A node that has just started requests one backoff of a second, which is not yet a problem.
        let threshold = if self.last == self.first { 2 * SHOWN_AFTER } else { SHOWN_AFTER };
        self.last = now.plus(pause);
        let lasts = self.last.since(self.first) >= threshold;
        let is_due = self.shown.is_none_or(|shown| now.since(shown) >= SHOWN_AGAIN_AFTER);
        if lasts && is_due {
            self.shown = Some(now);
        }
        lasts && is_due
    }
}

impl<S: Subscriber> Layer<S> for Retries {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut retry = RetryEvent::default();
        event.record(&mut retry);
        match event.metadata().target() {
            ADDRESS_WARNINGS => return self.address_warning.call_once(|| warn(&retry.message)),
            PARTIAL_RESULTS => return self.partial_warning.call_once(|| warn(&retry.message)),
            _ => {}
        }
        let now = self.clock.monotonic();
        let reason = retry.error.split(':').next().unwrap_or_default().to_owned();
        let mut reasons = self.reasons.lock().unwrap_or_else(PoisonError::into_inner);
        let row = reasons.entry(reason).or_insert(FailureStreak { first: now, last: now, shown: None });
        if row.fail(now, Duration::from_millis(retry.pause_ms)) {
            eprintln!("retrying: {}", retry.error);
        }
    }
}

/// What an event says.
#[derive(Debug, Default)]
struct RetryEvent {
    message: String,
    error: String,
    pause_ms: u64,
}

impl Visit for RetryEvent {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        match field.name() {
            "error" => self.error = format!("{value:?}"),
            "message" => self.message = format!("{value:?}"),
            _ => {}
        }
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() == "pause_ms" {
            self.pause_ms = value;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_lasts_is_shown_and_what_is_over_soon_is_not() {
        let begun = Monotonic::default();
        let at = |ms| begun.plus(Duration::from_millis(ms));
        let mut row = FailureStreak { first: begun, last: begun, shown: None };
        let tries = [(0, 50), (60, 100), (200, 300), (600, 700), (1_400, 2_000), (11_000, 2_000)];
        let shown = tries.map(|(ms, pause)| row.fail(at(ms), Duration::from_millis(pause)));
        assert_eq!(shown, [false, false, false, true, false, true]);
        // A new leader is found after a moment; a minute later there is another one.
        assert!(!row.fail(at(80_000), Duration::from_millis(50)), "another streak");
        assert!(row.fail(at(80_100), Duration::from_secs(1)), "the node says how long to wait");
        assert!(!row.fail(at(200_000), Duration::from_secs(1)), "a single backoff of a second");
        assert!(row.fail(at(201_000), Duration::from_secs(1)), "the second one");
        assert!(row.fail(at(300_000), Duration::from_secs(5)), "a long backoff");
    }
}
