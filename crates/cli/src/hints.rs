//! Hints on stderr that explain why a consumer or worker receives no records.

use crate::progress;
use crate::session::Session;
use flotilla_client::Error;
use flotilla_types::{Monotonic, PartitionId, TopicName};
use std::time::Duration;

/// Time from the start until the first hint.
const INITIAL_DELAY: Duration = Duration::from_secs(1);

/// Limits the rate of hints and suppresses repeats.
pub(crate) struct Hints {
    next: Monotonic,
    printed: Vec<String>,
}

impl Hints {
    pub(crate) fn new(session: &Session) -> Self {
        Self { next: session.clock.monotonic().plus(INITIAL_DELAY), printed: Vec::new() }
    }

    /// Returns true at most once per progress interval, and never with `--no-progress`.
    pub(crate) fn is_due(&mut self, session: &Session) -> bool {
        let now = session.clock.monotonic();
        let is_due = session.shows_progress() && now >= self.next;
        if is_due {
            self.next = now.plus(progress::EVERY);
        }
        is_due
    }

    pub(crate) fn print_if_changed(&mut self, hints: Vec<String>) {
        if hints != self.printed {
            hints.iter().for_each(|hint| eprintln!("{hint}"));
            self.printed = hints;
        }
    }
}

/// Hints for the first three partitions with an error.
pub(crate) fn partition_hints(errors: Vec<(TopicName, PartitionId, Error)>) -> Vec<String> {
    let first = errors.into_iter().take(3);
    first.map(|(topic, partition, error)| format!("waiting for {topic}/{partition}: {error}")).collect()
}
