//! `flotilla cluster retire` and `flotilla cluster resume`.

use crate::archive::{STATUS, await_point, await_status, print_status};
use crate::args::{OutputArgument, duration};
use crate::confirm::confirm;
use crate::exit::Failed;
use crate::session::Session;
use clap::Args;
use flotilla_client::admin::ArchiveStatus;
use std::time::Duration;

pub(super) const EXAMPLES: &str = "Examples:
  # Give running jobs half a minute to complete
  flotilla cluster retire --grace 30s";

/// `flotilla cluster retire`.
#[derive(Debug, Args)]
pub struct RetireArguments {
    /// How long running jobs, offset commits and transactions can still complete; producers are refused meanwhile
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = duration)]
    grace: Duration,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    output: OutputArgument,
}

/// `flotilla cluster resume`.
#[derive(Debug, Args)]
pub struct ResumeArguments {
    /// Resume even if another cluster has taken over; stop that one first
    #[arg(long)]
    force: bool,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    output: OutputArgument,
}

pub(super) async fn retire(session: &Session, arguments: &RetireArguments) -> Result<(), Failed> {
    let (printer, admin) = (arguments.output.printer(&STATUS)?, session.client().await?.admin());
    let status = admin.archive_status().await?;
    if status.retirement.is_none() && status.url.is_some() {
        // A caller may be allowed to retire the cluster without seeing its topics.
        for described in admin.describe_topics().await.unwrap_or_default() {
            if described.settings.archive == Some(false) {
                eprintln!(
                    "warning: topic {} is not archived, and will be empty on the other site",
                    described.topic.topic
                );
            }
        }
        confirm("make the cluster read-only for a failover", arguments.yes)?;
        // This leaves little for the last point, while producers wait.
        await_point(session, &admin).await?;
    }
    admin.retire_cluster(arguments.grace).await?;
    let is_done =
        |status: &ArchiveStatus| status.retirement.as_ref().is_none_or(|of| of.last_point.is_some());
    let hint =
        "the cluster is read-only and keeps trying; run this command again, or `flotilla cluster resume`";
    let status = await_status(session, &admin, ("waiting for the last restore point", hint), is_done).await?;
    if status.retirement.is_none() {
        return Err(Failed::Unhealthy("the cluster has resumed in the meantime".to_owned()));
    }
    print_status(session, printer, &status)
}

pub(super) async fn resume(session: &Session, arguments: &ResumeArguments) -> Result<(), Failed> {
    let (printer, admin) = (arguments.output.printer(&STATUS)?, session.client().await?.admin());
    if arguments.force {
        confirm("make the cluster writable, although another one may have taken over", arguments.yes)?;
    }
    admin.resume_cluster(arguments.force).await?;
    print_status(session, printer, &admin.archive_status().await?)
}
