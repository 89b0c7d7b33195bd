//! The arguments that select jobs to list, cancel or reschedule.

use super::name::{Queue, QueueArgs, Target};
use crate::args::non_blank;
use crate::exit::Failed;
use crate::record_filter::FilterArgs;
use clap::Args;
use flotilla_client::Admin;
use flotilla_client::queue::admin::{ChangeOptions, JobSelector};
use flotilla_input::position::{Address, address};

#[derive(Debug, Args)]
pub(super) struct SelectorArgs {
    #[command(flatten)]
    queue: QueueArgs,
    /// Select the jobs at these addresses, such as emails/0@3
    #[arg(value_name = "ADDRESS", value_parser = address)]
    addresses: Vec<Address>,
    /// Select the jobs with this key
    #[arg(short = 'k', long, allow_hyphen_values = true, conflicts_with_all = ["message_id", "offsets", "routes", "expression"])]
    key: Option<String>,
    /// Select the jobs with this message id
    #[arg(long, value_name = "ID", value_parser = non_blank, allow_hyphen_values = true, conflicts_with_all = ["offsets", "routes", "expression"])]
    message_id: Option<String>,
    /// Select the job at this address, or at PARTITION:OFFSET such as 3:1042. Can be repeated
    #[arg(long = "offset", value_name = "ADDRESS", value_parser = address, value_delimiter = ',', conflicts_with_all = ["routes", "expression"])]
    offsets: Vec<Address>,
    #[command(flatten)]
    filter: FilterArgs,
}

/// The jobs that a command concerns.
pub(super) struct Selection {
    target: Target,
    /// `None` if the jobs have addresses, or if all are selected.
    selector: Option<JobSelector>,
}

impl SelectorArgs {
    pub(super) fn selection(&self) -> Result<Selection, Failed> {
        let target = self.queue.target(&[&self.addresses[..], &self.offsets[..]].concat())?;
        // The options conflict with each other.
        let key = self.key.clone().map(|key| JobSelector::Key(key.into()));
        let selector = key
            .or(self.message_id.clone().map(JobSelector::MessageId))
            .or(self.filter.filter()?.map(JobSelector::Filter));
        if selector.is_some() && !target.addresses.is_empty() {
            return Err(Failed::Usage(format!("an address cannot be used with {OPTIONS}")));
        }
        Ok(Selection { target, selector })
    }

    /// For a command that changes jobs, and therefore does not default to all of them.
    pub(super) fn required_selection(&self) -> Result<Selection, Failed> {
        let selection = self.selection()?;
        if selection.selector.is_none() && selection.target.addresses.is_empty() {
            return Err(Failed::Usage(format!("no jobs are selected; specify an address, {OPTIONS}")));
        }
        Ok(selection)
    }
}

const OPTIONS: &str = "--key, --message-id, --route or --where";

impl Selection {
    pub(super) fn group(&self) -> &str {
        &self.target.group
    }

    /// Each topic with the selector of its jobs, which is `None` for all jobs.
    pub(super) async fn resolve(&self, admin: &Admin) -> Result<Vec<(String, Option<JobSelector>)>, Failed> {
        let select = |Queue { topic, positions, .. }| {
            let addressed = (!positions.is_empty()).then_some(JobSelector::Offsets(positions));
            (topic, addressed.or_else(|| self.selector.clone()))
        };
        Ok(self.target.resolve(admin).await?.into_iter().map(select).collect())
    }

    /// The error of a change that has matched nothing.
    pub(super) fn no_match(&self, participle: &str) -> Failed {
        Failed::NotFound(format!(
            "no unsettled job of queue {} matches; nothing was {participle}",
            self.group()
        ))
    }
}

/// The options of the commands that change jobs.
#[derive(Debug, Args)]
pub(super) struct ChangeArgs {
    /// Count the matching jobs without changing them
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Also change running jobs at once, such as those of a dead worker. They lose their leases, without using an attempt
    #[arg(long)]
    revoke_leases: bool,
}

impl ChangeArgs {
    pub(super) fn options(&self) -> ChangeOptions {
        let mut options = ChangeOptions::default();
        (options.dry_run, options.revoke_leases) = (self.dry_run, self.revoke_leases);
        options
    }
}
