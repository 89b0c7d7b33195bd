//! `flotilla queue reschedule`: changes the due time of jobs.

use super::selection::{ChangeArgs, SelectorArgs};
use crate::args::{OutputArgument, duration};
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use crate::warnings::warn;
use clap::{ArgGroup, Args};
use flotilla_client::queue::admin::{Due, Rescheduled};
use flotilla_types::plural::counted_as;
use flotilla_types::position;
use serde_json::json;
use std::time::Duration;

/// `flotilla queue reschedule`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("due").required(true).args(["delay", "at"])))]
#[command(after_help = "Examples:
  flotilla queue reschedule reminders --message-id reminder-7 --delay 2h
  flotilla queue reschedule reminders/3@1042 -g mail --at 2026-11-01T10:00Z")]
pub struct Arguments {
    #[command(flatten)]
    selector: SelectorArgs,
    /// Make the jobs due this long from now, from 0 to 366d
    #[arg(long, value_name = "TIME", value_parser = duration)]
    delay: Option<Duration>,
    /// Make the jobs due at this time, such as 2026-11-01T10:00Z. A time in the past makes them due now
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    at: Option<String>,
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const RESCHEDULED: Shape = Shape {
    what: "the unsettled jobs that matched",
    columns: &[
        Column::new("rescheduled", "number of jobs rescheduled, or that a dry run would reschedule"),
        Column::new("leased", "number of jobs not changed because a worker holds them"),
    ],
};

pub(super) async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let Arguments { change: change @ ChangeArgs { dry_run, .. }, .. } = arguments;
    let printer = arguments.output.printer(&RESCHEDULED)?;
    let selection = arguments.selector.required_selection()?;
    let due = match &arguments.at {
        Some(text) => Due::At(
            position::time(text, session.clock.wall())
                .map_err(|why| Failed::Usage(format!("--at: {why}")))?,
        ),
        None => Due::After(arguments.delay.expect("clap requires --at or --delay")),
    };
    let admin = session.client().await?.admin();
    let mut progress = session.progress(if *dry_run { "matched" } else { "rescheduled" });
    let (mut rescheduled, mut leased) = (0_u64, 0_u64);
    for (topic, selector) in selection.resolve(&admin).await? {
        let selector = selector.expect("the selection is required");
        let on_progress = |part: Rescheduled| progress.tick_with(rescheduled + part.rescheduled);
        let part = admin
            .reschedule_jobs_with(selection.group(), &topic, &selector, due, change.options(), on_progress)
            .await?;
        rescheduled += part.rescheduled;
        leased += part.leased;
    }
    printer.one(json!({ "rescheduled": rescheduled, "leased": leased }))?;
    if rescheduled + leased == 0 {
        return Err(selection.no_match("rescheduled"));
    }
    if leased > 0 {
        warn(&format!(
            "{} running and cannot be rescheduled without --revoke-leases",
            counted_as(leased, "matching job is", "matching jobs are")
        ));
    }
    Ok(())
}
