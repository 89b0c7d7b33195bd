//! The conditions that stop a consumer, worker or benchmark early, and their exit codes.

use crate::exit::Failed;
use crate::plural::counted;
use crate::signals::Signals;
use flotilla_client::Error;
use flotilla_types::{PartitionId, TopicName, duration};
use std::time::Duration;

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
pub(crate) fn check_readable(errors: &[(TopicName, PartitionId, Error)]) -> Result<(), Failed> {
    let Some((topic, partition, error)) = errors.first() else { return Ok(()) };
    Err(Failed::Unavailable(format!(
        "the idle timeout expired while {topic}/{partition} was unavailable: {error}"
    )))
}
