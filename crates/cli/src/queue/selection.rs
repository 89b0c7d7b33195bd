//! The arguments that select jobs to list, cancel or reschedule.

use super::name::{Queue, QueueArgs, Target};
use crate::args::non_blank;
use crate::exit::Failed;
use crate::record_filter::FilterArgs;
use clap::Args;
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

impl SelectorArgs {
    pub(super) fn selection(&self) -> Result<(Target, Option<JobSelector>), Failed> {
        let target = self.queue.target(&[&self.addresses[..], &self.offsets[..]].concat())?;
        let specified = [
            self.key.clone().map(|key| JobSelector::Key(key.into())),
            self.message_id.clone().map(JobSelector::MessageId),
            (!target.positions.is_empty()).then(|| JobSelector::Offsets(target.positions.clone())),
            self.filter.filter()?.map(JobSelector::Filter),
        ];
        let mut specified = specified.into_iter().flatten();
        match (specified.next(), specified.next()) {
            (selector, None) => Ok((target, selector)),
            _ => Err(Failed::Usage(format!("an address cannot be used with {OPTIONS}"))),
        }
    }

    /// For a command that changes jobs, and therefore does not default to all of them.
    pub(super) fn required_selection(&self) -> Result<(Target, JobSelector), Failed> {
        let (target, selector) = self.selection()?;
        let missing = || Failed::Usage(format!("no jobs are selected; specify an address, {OPTIONS}"));
        Ok((target, selector.ok_or_else(missing)?))
    }
}

const OPTIONS: &str = "--key, --message-id, --route or --where";

/// The error of a change that has matched nothing.
pub(super) fn no_match(Queue { group, topic }: &Queue, participle: &str) -> Failed {
    Failed::NotFound(format!(
        "no unsettled record of group {group} in topic {topic} matches; nothing was {participle}"
    ))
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
