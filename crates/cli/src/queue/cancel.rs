//! `flotilla queue cancel`: prevents future deliveries of jobs.

use super::selection::{ChangeArgs, SelectorArgs};
use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use crate::warnings::warn_all;
use clap::Args;
use flotilla_client::queue::admin::Cancelled;
use flotilla_types::plural::counted_as;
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
        Column::new("replayed", "always 0, because replayed dead letters are cancelled like other records"),
        Column::new("archiving", "number of records not cancelled because they are becoming dead letters"),
        Column::wide("covers_leased", "always true: leased and pending records are not delivered again"),
    ],
};

pub(super) async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let Arguments { change: change @ ChangeArgs { dry_run, .. }, .. } = arguments;
    let printer = arguments.output.printer(&CANCELLED)?;
    let selection = arguments.selector.required_selection()?;
    let admin = session.client().await?.admin();
    let mut progress = session.progress(if *dry_run { "matched" } else { "cancelled" });
    let mut total = Cancelled::default();
    for (topic, selector) in selection.resolve(&admin).await? {
        let selector = selector.expect("the selection is required");
        let on_progress = |part: Cancelled| progress.tick_with(total.cancelled + part.cancelled);
        let part = admin
            .cancel_records_with(selection.group(), &topic, &selector, change.options(), on_progress)
            .await?;
        total.cancelled += part.cancelled;
        total.leased += part.leased;
        total.pending_commit += part.pending_commit;
        total.archiving += part.archiving;
        total.covers_leased = part.covers_leased;
    }
    let Cancelled { cancelled, leased, pending_commit, replayed, archiving, .. } = total;
    printer.one(json!({
        "cancelled": cancelled,
        "leased": leased,
        "pending_commit": pending_commit,
        "replayed": replayed,
        "archiving": archiving,
        "covers_leased": total.covers_leased,
    }))?;
    if cancelled + leased + pending_commit + archiving == 0 {
        return Err(selection.no_match("cancelled"));
    }
    warn_all(warnings(total, *dry_run));
    Ok(())
}

fn warnings(total: Cancelled, dry_run: bool) -> Vec<String> {
    let running = total.leased + total.pending_commit;
    let jobs = |count: u64| counted_as(count, "matching job is", "matching jobs are");
    let will = if dry_run { "would" } else { "will" };
    let all = [
        (
            running,
            format!("{} running and may still finish, but {will} not be delivered again", jobs(running)),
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
            ((1, 0, 0), false, "1 matching job is running and may still finish, but will not be"),
            ((1, 1, 0), true, "2 matching jobs are running and may still finish, but would not be"),
            ((0, 0, 1), false, "1 matching job is already being dead-lettered"),
        ] {
            (total.leased, total.pending_commit, total.archiving) = result;
            let found = warnings(total, dry_run);
            assert!(matches!(&found[..], [only] if only.starts_with(expected)), "{found:?}");
        }
    }
}
