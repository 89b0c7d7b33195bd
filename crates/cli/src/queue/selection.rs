//! The arguments that select jobs to list, cancel or reschedule.

use crate::args::non_blank;
use crate::exit::Failed;
use crate::record_filter::FilterArgs;
use clap::{ArgGroup, Args};
use flotilla_client::queue::admin::{ChangeOptions, JobSelector};
use flotilla_input::position::partition_offset;
use flotilla_types::{Offset, PartitionId};

#[derive(Debug, Args)]
pub(super) struct QueueArgs {
    /// Topic of the records
    #[arg(add = crate::completion::topics())]
    pub topic: String,
    /// Queue group id
    #[arg(short = 'g', long, value_name = "GROUP", add = crate::completion::queue_groups())]
    pub group: String,
}

impl QueueArgs {
    /// The error of a change that has matched nothing.
    pub(super) fn no_match(&self, participle: &str) -> Failed {
        let Self { topic, group } = self;
        Failed::NotFound(format!(
            "no unsettled record of group {group} in topic {topic} matches; nothing was {participle}"
        ))
    }
}

#[derive(Debug, Args)]
pub(super) struct SelectorArgs {
    /// Select the records with this key
    #[arg(short = 'k', long, allow_hyphen_values = true, conflicts_with_all = ["message_id", "offsets", "routes", "expression"])]
    key: Option<String>,
    /// Select the records with this message id
    #[arg(long, value_name = "ID", value_parser = non_blank, allow_hyphen_values = true, conflicts_with_all = ["offsets", "routes", "expression"])]
    message_id: Option<String>,
    /// Select the record at this position, such as 3:1042. Can be repeated
    #[arg(long = "offset", value_name = "PARTITION:OFFSET", value_parser = partition_offset, value_delimiter = ',', conflicts_with_all = ["routes", "expression"])]
    offsets: Vec<(PartitionId, Offset)>,
    #[command(flatten)]
    filter: FilterArgs,
}

impl SelectorArgs {
    /// Makes a command require a selector.
    pub(super) fn required() -> ArgGroup {
        ArgGroup::new("selection").required(true).multiple(true).args([
            "key",
            "message_id",
            "offsets",
            "routes",
            "expression",
        ])
    }

    pub(super) fn selector(&self) -> Result<Option<JobSelector>, Failed> {
        let specified = [
            self.key.clone().map(|key| JobSelector::Key(key.into())),
            self.message_id.clone().map(JobSelector::MessageId),
            (!self.offsets.is_empty()).then(|| JobSelector::Offsets(self.offsets.clone())),
            self.filter.filter()?.map(JobSelector::Filter),
        ];
        Ok(specified.into_iter().flatten().next())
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
