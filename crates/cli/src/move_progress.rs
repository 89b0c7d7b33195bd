//! The options, progress display and result of the commands that move replicas.

use crate::escape::printable;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use crate::signals::Signals;
use clap::Args;
use flotilla_client::admin::{MoveProgress, Moves};
use flotilla_client::{Class, Error};
use flotilla_types::format::size;
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock, Monotonic};
use serde_json::{Value, json};
use std::io::IsTerminal;
use std::time::Duration;

const CONTINUES: &str = "the moves continue in the background; `flotilla cluster moves` lists them";
/// Returns the cursor to the start of the line and erases the line.
const ERASE_LINE: &str = "\r\x1b[K";
/// Without a terminal, a change of the bytes alone is printed at most this often.
const BYTES_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) const MOVES: Shape = Shape {
    what: "the result of a request that moves replicas",
    columns: &[
        Column::new("state", "PLANNED (dry run), STARTED, FINISHED or CANCELLED"),
        Column::new("shards_total", "number of partitions and coordinators to move"),
        Column::new("shards_done", "number of those that have moved"),
        Column::new("bytes_total", "size of the partitions to move"),
        Column::new("bytes_done", "size of the partitions that have moved"),
        Column::wide("waiting", "why some of the moves cannot continue"),
        Column::wide("warnings", "side effects of the request"),
    ],
};

/// Whether a command starts its moves and waits for them.
#[derive(Clone, Copy, Debug, Args)]
pub struct MoveOptions {
    /// Validate the request and show what would move, without changing anything
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Return when the cluster has accepted the request
    #[arg(long)]
    pub(crate) no_wait: bool,
}

impl MoveOptions {
    /// Follows the moves unless an option disables that, and returns the result row.
    pub(crate) async fn finish(
        self,
        session: &Session,
        activity: &str,
        moves: Moves,
    ) -> Result<Value, Failed> {
        if self.dry_run {
            return Ok(row("PLANNED", moves.progress()));
        }
        if self.no_wait && !moves.progress().is_finished {
            return Ok(row("STARTED", moves.progress()));
        }
        Ok(row("FINISHED", &follow(session, activity, moves).await?))
    }
}

/// Displays the progress on stderr until the moves are finished. A signal ends only the display.
pub(crate) async fn follow(
    session: &Session,
    activity: &str,
    mut moves: Moves,
) -> Result<MoveProgress, Failed> {
    let mut signals = Signals::new()?;
    let mut display = StatusLine::new(session.shows_progress());
    let clock = SystemClock::new();
    loop {
        let progress = moves.progress().clone();
        display.show(activity, &progress, clock.monotonic());
        if progress.is_finished {
            return Ok(progress);
        }
        tokio::select! {
            changed = moves.changed() => {
                changed.map_err(unfinished)?;
            }
            () = signals.any() => {
                drop(display);
                eprintln!("{CONTINUES}");
                return Err(Failed::Interrupted);
            }
        }
    }
}

/// The error for progress that cannot be read after the cluster has accepted the request.
pub(crate) fn unfinished(error: Error) -> Failed {
    let continues = error.class() != Class::Fatal || error.is_about_access();
    let failed = Failed::from(error);
    if continues { failed.hinted(CONTINUES.to_owned()) } else { failed }
}

pub(crate) fn row(state: &str, progress: &MoveProgress) -> Value {
    json!({
        "state": state, "shards_total": progress.shards_total, "shards_done": progress.shards_done,
        "bytes_total": progress.bytes_total, "bytes_done": progress.bytes_done,
        "waiting": progress.waiting, "warnings": progress.warnings,
    })
}

fn describe(activity: &str, progress: &MoveProgress) -> String {
    let status = match &progress.waiting {
        _ if progress.is_finished => ", done".to_owned(),
        Some(reason) => format!(", waiting: {reason}"),
        None => String::new(),
    };
    let (done, total) = (size(progress.bytes_done), size(progress.bytes_total));
    printable(&format!(
        "{activity}: {}/{} shards, {done}/{total}{status}",
        progress.shards_done, progress.shards_total
    ))
}

/// Whether a new line is due without a terminal. Under load, the bytes change with every update.
fn is_line_due(printed: &MoveProgress, progress: &MoveProgress, age: Duration) -> bool {
    progress.is_finished
        || progress.shards_done != printed.shards_done
        || progress.shards_total != printed.shards_total
        || progress.waiting != printed.waiting
        || age >= BYTES_INTERVAL
}

/// One updating line on a terminal, and a line for each significant change elsewhere.
struct StatusLine {
    is_shown: bool,
    is_terminal: bool,
    text: String,
    /// The progress that `text` describes, and when it was printed.
    printed: Option<(MoveProgress, Monotonic)>,
}

impl StatusLine {
    fn new(is_shown: bool) -> Self {
        Self { is_shown, is_terminal: std::io::stderr().is_terminal(), text: String::new(), printed: None }
    }

    fn show(&mut self, activity: &str, progress: &MoveProgress, now: Monotonic) {
        let text = describe(activity, progress);
        let is_due = self.is_terminal
            || self
                .printed
                .as_ref()
                .is_none_or(|(printed, at)| is_line_due(printed, progress, now.since(*at)));
        if !self.is_shown || !is_due || text == self.text {
            return;
        }
        if self.is_terminal {
            let width = terminal_size::terminal_size_of(std::io::stderr())
                .map_or(80, |(width, _)| usize::from(width.0));
            eprint!("{}", redraw(&self.text, &text, width));
        } else {
            eprintln!("{text}");
        }
        self.text = text;
        self.printed = Some((progress.clone(), now));
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        if self.is_terminal && !self.text.is_empty() {
            eprintln!();
        }
    }
}

/// Replaces `old` with `new`. Long text wraps instead of being truncated, because the reason for a wait comes last.
fn redraw(old: &str, new: &str, width: usize) -> String {
    let wrapped_rows = old.chars().count().saturating_sub(1) / width.max(1);
    format!("{ERASE_LINE}{}{new}", "\x1b[A\x1b[K".repeat(wrapped_rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_shows_the_counts_and_why_the_moves_wait() {
        for (waiting, is_finished, end) in [
            (None, false, ""),
            (Some("node 3\nis offline"), false, ", waiting: node 3\u{fffd}is offline"),
            (None, true, ", done"),
        ] {
            let mut progress = MoveProgress::default();
            (progress.shards_done, progress.shards_total) = (2, 5);
            (progress.bytes_done, progress.bytes_total) = (512, 3 << 29);
            (progress.waiting, progress.is_finished) = (waiting.map(str::to_owned), is_finished);
            let expected = format!("draining node 4: 2/5 shards, 512B/1.5GiB{end}");
            assert_eq!(describe("draining node 4", &progress), expected);
        }
    }

    #[test]
    fn a_change_of_the_bytes_alone_is_printed_only_after_the_interval() {
        let printed = MoveProgress::default();
        for (shards, waiting, is_finished, seconds, expected) in [
            ((0, 0), None, false, 9, false),
            ((0, 0), None, false, 10, true),
            ((1, 0), None, false, 0, true),
            ((0, 1), None, false, 0, true),
            ((0, 0), Some("node 3 is offline"), false, 0, true),
            ((0, 0), None, true, 0, true),
        ] {
            let mut progress = printed.clone();
            (progress.shards_done, progress.shards_total) = shards;
            (progress.bytes_done, progress.bytes_total) = (512, 1024);
            (progress.waiting, progress.is_finished) = (waiting.map(str::to_owned), is_finished);
            let is_due = is_line_due(&printed, &progress, Duration::from_secs(seconds));
            assert_eq!(is_due, expected, "{progress:?} after {seconds} s");
        }
    }

    #[test]
    fn a_redraw_erases_every_row_of_a_wrapped_line() {
        for (length, rows_up) in [(0, 0), (10, 0), (11, 1), (25, 2)] {
            let drawn = redraw(&"x".repeat(length), "new", 10);
            assert_eq!(drawn.matches("\x1b[A").count(), rows_up, "{length}");
            assert!(drawn.starts_with(ERASE_LINE) && drawn.ends_with("new"));
        }
    }
}
