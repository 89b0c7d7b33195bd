//! The conditions that stop a consumer, worker or benchmark early, and their exit codes.

use crate::exit::Failed;
use crate::session::Session;
use crate::signals::Signals;
use flotilla_client::Error;
use flotilla_types::plural::counted;
use flotilla_types::{Monotonic, PartitionId, TopicName, duration};
use std::time::Duration;

/// Decides when `--idle-timeout` ends a consumer or worker.
#[derive(Debug, Default)]
pub(crate) struct IdleTimer {
    timeout: Option<Duration>,
    /// How long errors are retried before the timeout reports them.
    retry_period: Duration,
    started: Monotonic,
    /// The first error since the timer was started or the reader was last idle without one.
    failing_since: Option<Monotonic>,
}

impl IdleTimer {
    pub(crate) fn start(session: &Session, timeout: Option<Duration>) -> Result<Self, Failed> {
        Ok(Self::new(timeout, session.idle_retry_period()?, session.clock.monotonic()))
    }

    fn new(timeout: Option<Duration>, retry_period: Duration, now: Monotonic) -> Self {
        Self { timeout, retry_period, started: now, failing_since: None }
    }

    pub(crate) fn restart(&mut self, now: Monotonic) {
        *self = Self::new(self.timeout, self.retry_period, now);
    }

    /// `is_idle` means that every partition has been read to its end or has an error.
    fn has_expired(&mut self, now: Monotonic, is_idle: bool, has_errors: bool) -> bool {
        if is_idle && !has_errors {
            self.failing_since = None;
        }
        let is_retrying = has_errors && now.since(*self.failing_since.get_or_insert(now)) < self.retry_period;
        is_idle && !is_retrying && self.timeout.is_some_and(|timeout| now.since(self.started) >= timeout)
    }

    /// Polls a reader and returns its errors if the timeout has expired.
    pub(crate) fn poll(
        &mut self,
        now: Monotonic,
        is_idle: impl FnOnce() -> bool,
        errors: impl Fn() -> Vec<PartitionError>,
    ) -> Option<Vec<PartitionError>> {
        self.poll_with(now, is_idle, errors, |errors| !errors.is_empty())
    }

    /// Like [`IdleTimer::poll`], for a reader that also has other kinds of errors.
    pub(crate) fn poll_with<E>(
        &mut self,
        now: Monotonic,
        is_idle: impl FnOnce() -> bool,
        errors: impl Fn() -> E,
        has_errors: impl Fn(&E) -> bool,
    ) -> Option<E> {
        // A partition with an error counts as idle, and errors are set and cleared concurrently.
        let (mut found, is_idle) = (errors(), is_idle());
        if !has_errors(&found) {
            found = errors();
        }
        self.has_expired(now, is_idle, has_errors(&found)).then_some(found)
    }
}

/// Why a partition cannot be read.
pub(crate) type PartitionError = (TopicName, PartitionId, Error);

/// Waits for a stop signal or for stdout to be closed.
pub(crate) async fn requested(signals: &mut Signals) -> Failed {
    tokio::select! {
        () = signals.any() => Failed::Interrupted,
        closed = crate::stdout::closed() => closed,
    }
}

/// Fails if `--idle-timeout` ended a command before it had received `--num` records.
pub(crate) fn check_count(received: u64, num: Option<u64>, idle: Option<Duration>) -> Result<(), Failed> {
    match num.zip(idle) {
        Some((num, idle)) if received < num => Err(Failed::Timeout(format!(
            "received {received} of {} before --idle-timeout {} expired",
            counted(num, "record"),
            duration::format(idle)
        ))),
        _ => Ok(()),
    }
}

/// Fails if a command is idle because a partition cannot be read, so that an outage is not mistaken for an empty topic.
pub(crate) fn check_readable(errors: &[PartitionError]) -> Result<(), Failed> {
    let Some((topic, partition, error)) = errors.first() else { return Ok(()) };
    Err(Failed::Unavailable(format!(
        "the timeout expired while {topic}/{partition} was unavailable: {error}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_idle_timeout_waits_for_scans_and_retries() {
        // One state per second: scanning, idle, or idle because of an error.
        for (timeout, states, expiry) in [
            (Some(2), "iiii", Some(2)),
            (Some(1), "ssssi", Some(4)),
            (Some(1), "eesi", Some(3)),
            (Some(1), "eeee", Some(3)),
            (Some(1), "esese", Some(4)),
            (Some(5), "eeeeee", Some(5)),
            (Some(5), "eiiiieeee", Some(8)),
            (None, "ieeee", None),
        ] {
            let at = |second| Monotonic::default().plus(Duration::from_secs(second));
            let mut timer = IdleTimer::new(timeout.map(Duration::from_secs), Duration::from_secs(3), at(0));
            let expired = (0..)
                .zip(states.chars())
                .position(|(second, state)| timer.has_expired(at(second), state != 's', state == 'e'));
            assert_eq!(expired, expiry, "{timeout:?} {states}");
        }
    }
}
