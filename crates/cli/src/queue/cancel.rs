//! `flotilla queue cancel`: prevents future deliveries of jobs.

use super::selection::{ChangeArgs, SelectorArgs, no_match};
use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use crate::warnings::warn_all;
use clap::Args;
use flotilla_client::queue::admin::Cancelled;
use flotilla_types::plural::{counted, counted_as};
use serde_json::json;

/// `flotilla queue cancel`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  flotilla queue cancel reminders --key order-7
  flotilla queue cancel reminders --message-id reminder-7
  flotilla queue cancel reminders -g mail --where 'headers.tenant == \"acme\"' --dry-run
  flotilla queue cancel reminders/3@1042")]
pub struct Arguments {
    #[command(flatten)]
    selector: SelectorArgs,
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const CANCELLED: Shape = Shape {
    what: "the unsettled records that matched",
    columns: &[
        Column::new("cancelled", "number of records cancelled, or that a dry run would cancel"),
        Column::new("leased", "number of records that a worker holds and may still acknowledge"),
        Column::new("pending_commit", "number of records that an open transaction may still acknowledge"),
        Column::new("replayed", "number of replayed dead letters not cancelled; 0 from feature level 16"),
        Column::new("archiving", "number of records not cancelled because they are becoming dead letters"),
        Column::wide(
            "covers_leased",
            "whether leased and pending records are not delivered again; true from feature level 16",
        ),
    ],
};

pub(super) async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let Arguments { change: change @ ChangeArgs { dry_run, .. }, .. } = arguments;
    let printer = arguments.output.printer(&CANCELLED)?;
    let (target, selector) = arguments.selector.required_selection()?;
    let admin = session.client().await?.admin();
    let queue = target.resolve(&admin).await?;
    let mut progress = session.progress(if *dry_run { "matched" } else { "cancelled" });
    let total = admin
        .cancel_records_with(&queue.group, &queue.topic, &selector, change.options(), |total| {
            progress.tick_with(total.cancelled);
        })
        .await?;
    let Cancelled { cancelled, leased, pending_commit, replayed, archiving, .. } = total;
    printer.one(json!({
        "cancelled": cancelled,
        "leased": leased,
        "pending_commit": pending_commit,
        "replayed": replayed,
        "archiving": archiving,
        "covers_leased": total.covers_leased,
    }))?;
    if cancelled + leased + pending_commit + replayed + archiving == 0 {
        return Err(no_match(&queue, "cancelled"));
    }
    warn_all(warnings(total, *dry_run));
    Ok(())
}

fn warnings(total: Cancelled, dry_run: bool) -> Vec<String> {
    let running = total.leased + total.pending_commit;
    let covered = if total.covers_leased { running } else { 0 };
    let remaining = running - covered + total.replayed;
    let jobs = |count: u64| counted_as(count, "matching job is", "matching jobs are");
    let will = if dry_run { "would" } else { "will" };
    let all = [
        (
            covered,
            format!("{} running and may still finish, but {will} not be delivered again", jobs(covered)),
        ),
        (
            remaining,
            format!(
                "{} cannot be cancelled now; repeat the command if a worker fails to process them",
                counted(remaining, "matching record")
            ),
        ),
        (total.archiving, format!("{} already being dead-lettered", jobs(total.archiving))),
    ];
    all.into_iter().filter(|(count, _)| *count > 0).map(|(_, text)| text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_states_whether_a_running_job_is_delivered_again() {
        let mut total = Cancelled::default();
        for (result, dry_run, expected) in [
            ((1, 0, 0, true), false, "1 matching job is running and may still finish, but will not be"),
            ((1, 1, 0, true), true, "2 matching jobs are running and may still finish, but would not be"),
            ((1, 1, 0, false), false, "2 matching records cannot be cancelled now"),
            ((0, 0, 1, true), false, "1 matching job is already being dead-lettered"),
        ] {
            (total.leased, total.pending_commit, total.archiving, total.covers_leased) = result;
            let found = warnings(total, dry_run);
            assert!(matches!(&found[..], [only] if only.starts_with(expected)), "{found:?}");
        }
    }
}
