//! `flotilla cluster reset-time`.

use crate::args::OutputArgument;
use crate::confirm::{confirm, outdated};
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use clap::Args;
use flotilla_types::duration;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

/// `flotilla cluster reset-time`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// List the logs that are ahead of the cluster time without resetting them
    #[arg(long)]
    dry_run: bool,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const LOG: Shape = Shape {
    what: "a log whose time was ahead",
    columns: &[
        Column::new("log", "partition or coordinator that owns the log"),
        Column::new("ahead", "how far its time was ahead of the cluster time"),
    ],
};

/// Runs the command.
pub async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&LOG)?;
    let admin = session.client().await?.admin();
    let mut reset = admin.reset_log_time(true).await?;
    for node in &reset.missing_nodes {
        crate::warnings::warn(&format!("node {node} is offline, so the logs that it leads were not checked"));
    }
    if reset.logs.is_empty() {
        eprintln!("no log is ahead of the cluster time");
    } else if !arguments.dry_run {
        let time = jiff::Timestamp::from_second(reset.cluster_time / 1000).unwrap_or_default();
        let action = format!(
            "set the time of {} logs back to {time}, which must be the correct time",
            reset.logs.len()
        );
        confirm(&action, arguments.yes)?;
        if !arguments.yes {
            let current = admin.reset_log_time(true).await?;
            let counted: BTreeSet<&String> = reset.logs.iter().map(|(log, _)| log).collect();
            if let Some((log, _)) = current.logs.iter().find(|(log, _)| !counted.contains(log)) {
                return Err(outdated(&format!("the time of {log} moved ahead of the cluster time")));
            }
        }
        reset = admin.reset_log_time(false).await?;
    }
    let rows = reset.logs.iter().map(
        |(log, ahead)| json!({ "log": log, "ahead": duration::format(Duration::from_secs(ahead.as_secs())) }),
    );
    printer.list(rows.collect())
}
