//! Runs a replay or purge within the request's deadline, and reports its counts.

use super::plan::Plan;
use super::selection::Selection;
use crate::action::Outcome;
use crate::error::Error;
use crate::group_page::DEAD_LETTERS;
use crate::request::Request;
use crate::ui;
use flotilla_broker::queue::{LetterRun, Progress};
use flotilla_types::Reason;
use flotilla_types::plural::{counted, counted_as};
use http::StatusCode;
use std::time::Duration;

const RUN_TIME_MAX: Duration = Duration::from_secs(60);

/// Why a run did not finish.
enum Interruption {
    /// It stopped between two steps, so the counts are exact.
    Stopped,
    /// A step was cancelled, and may have taken effect.
    TimedOut,
    Failed(Error),
}

/// `verb` is capitalized and in the past tense.
pub(super) async fn finish(
    request: &Request,
    selection: &Selection,
    plan: &Plan,
    mut run: LetterRun,
    verb: &str,
) -> Result<Outcome, Error> {
    let (progress, interruption) = advance(request, &mut run).await;
    let (planned, Progress { matched, done, failed, .. }) = (plan.offsets.len() as u64, progress);
    let mut warnings: Vec<String> = run
        .failures()
        .map(|(cause, count)| format!("{} failed because {cause}", ui::number(count)))
        .collect();
    let bound = if matches!(interruption, None | Some(Interruption::Stopped)) { "" } else { "at least " };
    match interruption {
        Some(Interruption::Failed(error)) if done == 0 => return Err(error),
        Some(Interruption::Failed(error)) => {
            warnings.push(format!("Stopped by an error: {}", error.failure.message));
        }
        Some(_) => warnings.push(
            "Stopped at the time limit (limits.deadline). Repeat the action, or use the command.".to_owned(),
        ),
        None if failed == planned => {
            return Err(
                Error::new(Reason::InvalidArgument, warnings.join("; ")).with_status(StatusCode::CONFLICT)
            );
        }
        None if matched < planned => warnings
            .push(format!("{} already replayed or purged.", counted_as(planned - matched, "was", "were"))),
        None => {}
    }
    let letters = counted(ui::number(planned), "dead letter");
    let message = if done == planned {
        format!("{verb} {letters}")
    } else {
        format!("{verb} {bound}{} of {letters}", ui::number(done))
    };
    Ok(Outcome { message, warnings, next: selection.queue_url(DEAD_LETTERS) })
}

/// Starts no step in the last third of the time, and cancels a step shortly before the deadline.
async fn advance(request: &Request, run: &mut LetterRun) -> (Progress, Option<Interruption>) {
    let started = request.clock.monotonic();
    let available = request.context.remaining(started, RUN_TIME_MAX);
    let mut progress = Progress::default();
    let steps = async {
        while let Some(step) = run.next().await {
            match step {
                Ok(current) => progress = current,
                Err(error) => return Some(Interruption::Failed(error.into())),
            }
            if !progress.is_finished && request.clock.monotonic().since(started) > available * 2 / 3 {
                return Some(Interruption::Stopped);
            }
        }
        None
    };
    let interruption =
        tokio::time::timeout(available * 9 / 10, steps).await.unwrap_or(Some(Interruption::TimedOut));
    (progress, interruption)
}
