//! `flotilla group update`: pauses or resumes a group, and changes its settings.

use super::{GROUP, group_row, print_group};
use crate::args::positive_duration;
use crate::confirm::{ChangeArgs, effect_row, visible};
use crate::exit::{Failed, is_not_found};
use crate::queue::rollout::RolloutArgs;
use crate::record_filter::FilterArgs;
use crate::session::Session;
use clap::{ArgGroup, Args};
use flotilla_client::admin::Change;
use flotilla_client::groups::admin::GroupType;
use flotilla_client::queue::admin::{QueuePolicy, QueueStart};
use flotilla_client::{Admin, Filter};
use flotilla_types::TimestampMs;
use std::time::Duration;

/// `flotilla group update`.
#[derive(Debug, Args)]
#[command(group(
    ArgGroup::new("change").required(true).multiple(true).args(["pause", "resume", "routes", "expression", "no_filter"])
        .args(["max_rate", "no_max_rate", "canary", "no_canary"])
))]
#[command(group(ArgGroup::new("new_filter").multiple(true).args(["routes", "expression"])))]
pub struct Arguments {
    /// Group id
    #[arg(add = crate::completion::groups())]
    group: String,
    /// Pause delivery to the group's members or workers for this duration, such as 10m
    #[arg(long, value_parser = positive_duration, value_name = "TIME")]
    pause: Option<Duration>,
    /// Resume a paused group
    #[arg(long, conflicts_with = "pause")]
    resume: bool,
    #[command(flatten)]
    filter: FilterArgs,
    /// Remove the group's filter
    #[arg(long, conflicts_with_all = ["routes", "expression", "create"])]
    no_filter: bool,
    /// Create a consumer group with this filter if the group does not exist
    #[arg(long, requires = "new_filter", conflicts_with = "dry_run")]
    create: bool,
    #[command(flatten)]
    rollout: RolloutArgs,
    /// Remove a queue group's rate limit
    #[arg(long, conflicts_with = "max_rate")]
    no_max_rate: bool,
    /// Remove a queue group's canary share, and reset the counts of `flotilla queue canary`
    #[arg(long, conflicts_with = "canary")]
    no_canary: bool,
    #[command(flatten)]
    options: ChangeArgs,
}

pub async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let (options, group) = (arguments.options, &arguments.group);
    let printer = options.output.printer(&GROUP)?;
    let filter = arguments.filter.filter()?;
    let admin = session.client().await?.admin();
    let (sets_filter, mut effects) = (filter.is_some() || arguments.no_filter, Vec::new());
    let mut settings = arguments.rollout.changes(arguments.no_max_rate, arguments.no_canary);
    let is_queue = async || {
        Ok::<_, Failed>(
            visible(admin.group(group).await)?.is_some_and(|found| found.group_type == GroupType::Queue),
        )
    };
    // The filter precedes the pause, so that a group never resumes with its previous filter.
    if !settings.is_empty() || (sets_filter && is_queue().await?) {
        if sets_filter {
            settings = settings.filter(filter.as_ref());
        }
        let (name, policy, start) = (group.clone(), QueuePolicy::default(), QueueStart::default());
        let change =
            Change::UpdateQueue { name, topics: Vec::new(), policy, reset: Vec::new(), settings, start };
        effects = options.apply(&admin, &change).await?.effects;
    } else if sets_filter && !options.dry_run {
        set_filter(&admin, group, filter.as_ref(), arguments.create).await?;
    }
    if (arguments.pause.is_some() || arguments.resume) && !options.dry_run {
        let until = arguments.pause.map(|pause| session.clock.wall() + pause.as_millis() as TimestampMs);
        admin.pause_group(group, until).await?;
    }
    let described = admin.describe_group(group).await?;
    let mut row = group_row(&described.group);
    row["effects"] = effects.iter().map(effect_row).collect();
    print_group(printer, row, &described)
}

async fn set_filter(admin: &Admin, group: &str, filter: Option<&Filter>, create: bool) -> Result<(), Failed> {
    match (admin.set_group_filter(group, filter).await, filter) {
        (Err(error), Some(filter)) if is_not_found(&error) && create => {
            Ok(admin.upsert_group_filter(group, filter).await.map(drop)?)
        }
        (Err(error), Some(_)) if is_not_found(&error) => Err(Failed::from(error).hinted(
            "add --create to create a consumer group with this filter, or create a queue group with \
             `flotilla queue create`"
                .to_owned(),
        )),
        (result, _) => Ok(result.map(drop)?),
    }
}
