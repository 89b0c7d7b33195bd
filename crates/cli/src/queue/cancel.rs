//! `flotilla queue cancel`: settles records without a delivery.

use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::record_filter::FilterArgs;
use crate::session::Session;
use crate::warnings::warn;
use clap::{ArgGroup, Args};
use flotilla_client::queue::admin::{CancelTarget, Cancelled};
use flotilla_input::position::partition_offset;
use flotilla_types::plural::counted;
use flotilla_types::{Offset, PartitionId};
use serde_json::json;

/// `flotilla queue cancel`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("selection").required(true).multiple(true).args(["key", "offsets", "routes", "expression"])))]
#[command(after_help = "Examples:
  flotilla queue cancel reminders -g mail --key order-7
  flotilla queue cancel reminders -g mail --where 'headers.tenant == \"acme\"' --dry-run
  flotilla queue cancel reminders -g mail --offset 3:1042")]
pub struct Arguments {
    /// Topic of the records
    #[arg(add = crate::completion::topics())]
    topic: String,
    /// Queue group id
    #[arg(short = 'g', long, value_name = "GROUP", add = crate::completion::queue_groups())]
    group: String,
    /// Select the records with this key
    #[arg(short = 'k', long, allow_hyphen_values = true, conflicts_with_all = ["offsets", "routes", "expression"])]
    key: Option<String>,
    /// Select the record at this position, such as 3:1042. Can be repeated
    #[arg(long = "offset", value_name = "PARTITION:OFFSET", value_parser = partition_offset, value_delimiter = ',', conflicts_with_all = ["routes", "expression"])]
    offsets: Vec<(PartitionId, Offset)>,
    #[command(flatten)]
    filter: FilterArgs,
    /// Count the matching records without cancelling them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const CANCELLED: Shape = Shape {
    what: "the unsettled records that matched",
    columns: &[
        Column::new("cancelled", "number of records cancelled, or that a dry run would cancel"),
        Column::new("leased", "number of records not cancelled because a worker holds them"),
        Column::new(
            "pending_commit",
            "number of records not cancelled because an open transaction settles them",
        ),
        Column::new("replayed", "number of records not cancelled because they are replayed dead letters"),
        Column::new("archiving", "number of records not cancelled because they are becoming dead letters"),
    ],
};

pub(super) async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let Arguments { topic, group, dry_run, .. } = arguments;
    let printer = arguments.output.printer(&CANCELLED)?;
    let target = match (&arguments.key, arguments.filter.filter()?) {
        (Some(key), _) => CancelTarget::Key(key.clone().into()),
        (None, Some(filter)) => CancelTarget::Filter(filter),
        (None, None) => CancelTarget::Offsets(arguments.offsets.clone()),
    };
    let admin = session.client().await?.admin();
    let mut progress = session.progress(if *dry_run { "matched" } else { "cancelled" });
    let total = admin
        .cancel_records(group, topic, &target, *dry_run, |total| progress.tick_with(total.cancelled))
        .await?;
    let Cancelled { cancelled, leased, pending_commit, replayed, archiving, .. } = total;
    printer.one(json!({
        "cancelled": cancelled,
        "leased": leased,
        "pending_commit": pending_commit,
        "replayed": replayed,
        "archiving": archiving,
    }))?;
    let remaining = leased + pending_commit + replayed + archiving;
    if cancelled + remaining == 0 {
        return Err(Failed::NotFound(format!(
            "no unsettled record of group {group} in topic {topic} matches; nothing was cancelled"
        )));
    }
    if remaining > 0 {
        warn(&format!(
            "{} cannot be cancelled now; repeat the command if a worker fails to process them",
            counted(remaining, "matching record")
        ));
    }
    Ok(())
}
