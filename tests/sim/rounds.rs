//! Entries with several batches. The few producers of a simulation rarely saturate a node, so some seeds always gather batches.

use crate::trace::Trace;
use flotilla_store::Write;
use flotilla_types::IndexRow;
use std::time::Duration;

const SHARED: &str = "rounds: batches shared an entry";
const SKIPPED: &str = "rounds: a shared entry had a duplicate or refused batch";
const TRANSACTIONAL: &str = "rounds: a shared entry had a transactional batch";
const REPAIRED: &str = "rounds: a shared entry was repaired";

/// The events that the seeds of the test must reach together.
pub const PROBES: &[&str] = &[SHARED, SKIPPED, TRANSACTIONAL, REPAIRED];

/// How long a node gathers small batches.
pub fn gathering_min(seed: u64) -> Duration {
    if seed % 4 == 1 { Duration::from_millis(100) } else { Duration::ZERO }
}

/// Counts the events that a write shows.
pub fn observe(trace: &Trace, write: &Write) {
    match write {
        Write::Apply { changes, .. } => {
            let entries = changes.index.chunk_by(|row, next| row.log_index == next.log_index);
            entries
                .filter(|rows| rows.iter().any(|row| row.position > 0))
                .for_each(|rows| count(trace, rows));
        }
        Write::Repair { row, .. } => {
            let command = flotilla_machine::Command::decode(&row.header);
            trace
                .sometimes(REPAIRED, matches!(command, Ok(flotilla_machine::Command::AppendRound(_))).into());
        }
        _ => {}
    }
}

fn count(trace: &Trace, rows: &[IndexRow]) {
    trace.sometimes(SHARED, 1);
    trace.sometimes(SKIPPED, rows.iter().zip(0..).any(|(row, position)| row.position != position).into());
    trace.sometimes(TRANSACTIONAL, rows.iter().any(|row| row.transactional).into());
}
