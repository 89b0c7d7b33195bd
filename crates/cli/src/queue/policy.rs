//! `flotilla queue describe`, `create` and `update`: a queue group's policy, the same in all its topics.

use super::fields::{Field, backoff, lease, multiplier, share};
use super::name::{GroupArgs, take_group};
use super::notes;
use super::settings::{self, SettingArgs, flag_name};
use super::start::{self, StartArgs};
use crate::args::{OutputArgument, partition_count, replication_factor};
use crate::confirm::{ChangeArgs, visible};
use crate::exit::Failed;
use crate::output::{Column, Output, Printer, Shape};
use crate::session::Session;
use crate::warnings;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use flotilla_client::NewTopic;
use flotilla_client::admin::{Change, Changed, Count};
use flotilla_client::queue::admin::{QueueGroup, QueuePolicy, QueueSettings, Share};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{Reason, duration as durations, limits};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

/// `flotilla queue describe`.
#[derive(Debug, Args)]
pub struct DescribeArguments {
    #[command(flatten)]
    queue: GroupArgs,
    #[command(flatten)]
    output: OutputArgument,
}

/// `flotilla queue create`.
#[derive(Debug, Args)]
#[command(after_help = format!("{}

Examples:
  # Create the topic emails and a group of the same name
  flotilla queue create emails --partitions 1 --max-attempts 3
  # Add a group to an existing topic
  flotilla queue create orders -g billing --max-attempts 10 --backoff-max 1h --order key
  # Deliver only the records that arrive from now on
  flotilla queue create orders -g mail --start end
  # Deliver only records whose routing key starts with eu
  flotilla queue create orders -g billing-eu --route 'eu.#'
  # Deliver urgent records first, and share the workers between tenants
  flotilla queue create jobs -g render --priority-by header:priority --fair-by header:tenant", settings::help()))]
pub struct CreateArguments {
    /// Queue name, or with --group the existing topics that the group receives jobs from
    #[arg(value_name = "NAME", required_unless_present = "group", add = crate::completion::topics())]
    topics: Vec<String>,
    /// Id of the new queue group [default: NAME]
    #[arg(short = 'g', long, value_name = "GROUP")]
    group: Option<String>,
    /// Number of partitions of the queue's new topic [default: the cluster's default]
    #[arg(short = 'p', long, value_parser = partition_count(), value_name = "COUNT")]
    partitions: Option<u32>,
    /// Number of replicas per partition of the queue's new topic [default: the cluster's default]
    #[arg(short = 'r', long, value_parser = replication_factor(), value_name = "COUNT")]
    replication_factor: Option<u32>,
    #[command(flatten)]
    start: StartArgs,
    #[command(flatten)]
    policy: PolicyArgs,
    #[command(flatten)]
    settings: SettingArgs,
    /// Do not fail if the group already exists. It is unchanged, and each setting that differs causes a warning
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    options: ChangeArgs,
}

/// `flotilla queue update`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  flotilla queue update emails --lease 2m --unset order
  # Keep the unprocessed and failed jobs of a group that a Kafka client created
  flotilla queue update -g billing --set hold_retention=true --set dead_letters=true
  # Add a topic to the group
  flotilla queue update payments -g billing")]
pub struct UpdateArguments {
    /// Queue name, or with --group the topics to add to the group
    #[arg(value_name = "NAME", required_unless_present = "group", add = crate::completion::queues_and_topics())]
    topics: Vec<String>,
    /// Queue group id. Its workers keep their leased records [default: NAME]
    #[arg(short = 'g', long, value_name = "GROUP", add = crate::completion::queue_groups())]
    group: Option<String>,
    #[command(flatten)]
    start: StartArgs,
    #[command(flatten)]
    policy: PolicyArgs,
    #[command(flatten)]
    settings: SettingArgs,
    /// Reset these settings to their defaults (comma-separated)
    #[arg(long, value_parser = unset_name(), ignore_case = true, value_delimiter = ',', value_name = "SETTING")]
    unset: Vec<String>,
    #[command(flatten)]
    options: ChangeArgs,
}

/// A policy on the command line.
#[derive(Debug, Args)]
struct PolicyArgs {
    /// Lease duration for workers that do not request their own, from 100ms to 12h. New groups default to 30s
    #[arg(long, visible_alias = "lease", value_parser = lease, value_name = "TIME")]
    lease_duration: Option<Duration>,
    /// Number of failed delivery attempts after which a record is dead-lettered, from 1 to 1000. New groups default to
    /// 5
    #[arg(long, visible_alias = "max-attempts", value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=i64::from(limits::QUEUE_DELIVERIES_MAX)))]
    max_deliveries: Option<u32>,
    /// Maximum number of in-flight records per partition, from 1 to 10000. New groups default to 2000
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=i64::from(limits::QUEUE_IN_FLIGHT_MAX)))]
    max_in_flight: Option<u32>,
    /// Delivery order. With key, a record is delivered only after the previous record with the same key is settled. New
    /// groups default to none
    #[arg(long, value_enum, ignore_case = true)]
    order: Option<Order>,
    /// Retry backoff after a record's first failure. New groups default to 1s
    #[arg(long, visible_alias = "backoff", value_parser = backoff, value_name = "TIME")]
    backoff_initial: Option<Duration>,
    /// Maximum retry backoff, up to 7d. New groups default to 5m
    #[arg(long, value_parser = backoff, value_name = "TIME")]
    backoff_max: Option<Duration>,
    /// Factor by which the backoff grows after each failure, from 1 to 100. New groups default to 2
    #[arg(long, value_parser = multiplier, value_name = "NUMBER")]
    backoff_multiplier: Option<f64>,
    /// Fraction of the backoff that is randomized, from 0 to 1. New groups default to 0.2
    #[arg(long, value_parser = share, value_name = "RATIO")]
    backoff_jitter: Option<f64>,
    /// Topic that stores the dead letters. New groups default to TOPIC.GROUP.dlq
    #[arg(long, value_name = "TOPIC")]
    dead_letter_topic: Option<String>,
    /// Store a copy of the record in each dead letter, instead of only its position. New groups default to true
    #[arg(long, value_name = "BOOL")]
    dead_letter_copy_value: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Order {
    None,
    Key,
}

pub(crate) const POLICY: Shape = Shape {
    what: "a queue group with its policy",
    columns: &[
        Column::new("group_id", "queue group id"),
        Column::new("topics", "topics that the group was created for or has received from"),
        Column::new("lease_duration", "lease duration for workers that do not request their own"),
        Column::new(
            "max_deliveries",
            "number of failed delivery attempts after which a record is dead-lettered",
        ),
        Column::wide("max_in_flight", "maximum number of in-flight records per partition"),
        Column::new("order", "NONE or KEY"),
        Column::wide("backoff.initial", "retry backoff after a record's first failure"),
        Column::wide("backoff.max", "maximum retry backoff"),
        Column::wide("backoff.multiplier", "factor by which the backoff grows after each failure"),
        Column::wide("backoff.jitter", "fraction of the backoff that is randomized"),
        Column::new(
            "dead_letter_topic",
            "topic that stores the dead letters; empty for the default, TOPIC.GROUP.dlq",
        ),
        Column::wide("dead_letter_copy_value", "whether dead letters contain a copy of the record"),
        Column::new("filter", "filter that selects the records to deliver; empty if the group has none"),
        Column::new("max_rate", "limit on the deliveries of the whole group; empty if there is none"),
        Column::new("canary_percent", "share of the records for canary workers; empty if there is none"),
        Column::new("priority_by", "header that holds a record's priority; empty if there is none"),
        Column::new("fair_by", "key or header that identifies a record's tenant; empty if there is none"),
        Column::wide(
            "max_in_flight_per_tenant",
            "maximum number of in-flight records per tenant and partition; empty if there is none",
        ),
        Column::wide(
            "retry_window",
            "approximate total backoff between the first and the last attempt of a failing job",
        ),
        Column::wide("settings", "value or default of every setting that --set accepts, as text"),
        Column::wide(
            "existing_records",
            "number of stored records that the queue receives from the topics that the command has added, or an upper bound",
        ),
    ],
};

impl PolicyArgs {
    fn specified(&self) -> QueuePolicy {
        QueuePolicy {
            lease_duration: self.lease_duration,
            max_deliveries: self.max_deliveries,
            max_in_flight: self.max_in_flight,
            order_by_key: self.order.map(|order| order == Order::Key),
            backoff_initial: self.backoff_initial,
            backoff_max: self.backoff_max,
            backoff_multiplier: self.backoff_multiplier,
            backoff_jitter: self.backoff_jitter,
            dead_letter_topic: self.dead_letter_topic.clone(),
            dead_letter_copy_value: self.dead_letter_copy_value,
        }
    }
}

/// Parses a field of the policy or a setting.
fn unset_name() -> impl TypedValueParser<Value = String> {
    let fields = Field::value_variants().iter().filter_map(ValueEnum::to_possible_value);
    PossibleValuesParser::new(fields.chain(settings::names()))
        .map(|name: String| Field::from_str(&name, true).map_or_else(|_| flag_name(&name), Field::flag))
}

/// Below a table, notes on stderr describe what happens to a failing job.
fn print_notes(session: &Session, printer: Printer, notes: impl IntoIterator<Item = Option<String>>) {
    if session.shows_progress() && matches!(printer.format, Output::Table | Output::Wide) {
        notes.into_iter().flatten().for_each(|note| eprintln!("{note}"));
    }
}

/// Shows a group's policy.
pub(super) async fn describe(session: &Session, arguments: &DescribeArguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&POLICY)?;
    let admin = session.client().await?.admin();
    let (group, settings) = admin.queue_group_with_settings(arguments.queue.group()).await?;
    warnings::of_queue_group(&admin, &group.group_id).await;
    printer.one(row(&group, &settings, None))?;
    let protection = notes::missing_protection(&group, &settings, &[]);
    print_notes(session, printer, [notes::attempts(&group.policy, &settings), protection]);
    Ok(())
}

/// Creates a group, and for a single name also its topic.
pub(super) async fn create(session: &Session, arguments: &CreateArguments) -> Result<(), Failed> {
    let CreateArguments { partitions, replication_factor, options, .. } = *arguments;
    let printer = options.output.printer(&POLICY)?;
    let mut topics = arguments.topics.clone();
    let group = &take_group(&mut topics, arguments.group.as_deref())?;
    let (policy, settings) = (arguments.policy.specified(), arguments.settings.changes(&[])?);
    let has_counts = partitions.or(replication_factor).is_some();
    if has_counts && !topics.is_empty() {
        return Err(Failed::Usage(
            "--partitions and --replication-factor require a single name; a group with -g uses existing topics"
                .to_owned(),
        ));
    }
    let topic = NewTopic::new(group, partitions.unwrap_or(0), replication_factor.unwrap_or(0));
    let topic = Some((topic, TopicSettings::default()));
    let change = Change::CreateQueue {
        name: group.clone(),
        topics: topics.clone(),
        policy: policy.clone(),
        settings,
        topic,
        start: arguments.start.parse(session.clock.wall())?,
    };
    let admin = session.client().await?.admin();
    let Changed { queue, effects, existing_records, .. } = match options.apply(&admin, &change).await {
        Err(Failed::Cluster(error)) if error.reason() == Some(Reason::AlreadyExists) => {
            let (existing, settings) = admin.queue_group_with_settings(group).await?;
            match notes::missing_protection(&existing, &settings, arguments.settings.assignments()) {
                hint if arguments.if_not_exists => warnings::warn_all(hint),
                Some(hint) => return Err(Failed::from(error).hinted(hint)),
                None => return Err(error.into()),
            }
            topics.extend(topics.is_empty().then(|| group.clone()));
            let requested = arguments.settings.requested()?;
            warnings::warn_all(notes::ignored(&existing, &settings, (&topics, &policy, &requested)));
            let mut unchanged = Changed::default();
            unchanged.queue = Some((existing, settings));
            unchanged
        }
        result => result?,
    };
    let (created, settings) = queue.ok_or_else(Failed::no_result)?;
    if has_counts && let Some(topic) = visible(admin.topic(group).await)? {
        warnings::of_topic_counts(&topic, partitions, replication_factor);
    }
    if !options.dry_run {
        warnings::of_queue_group(&admin, group).await;
    }
    printer.changed(row(&created, &settings, existing_records), &effects)?;
    print_notes(
        session,
        printer,
        [existing_records.map(start::note), notes::attempts(&created.policy, &settings)],
    );
    Ok(())
}

/// Changes a group's policy, or gives it more topics.
pub(super) async fn update(session: &Session, arguments: &UpdateArguments) -> Result<(), Failed> {
    let printer = arguments.options.output.printer(&POLICY)?;
    let (mut topics, unset) = (arguments.topics.clone(), &arguments.unset);
    let group = &take_group(&mut topics, arguments.group.as_deref())?;
    let (policy, settings) = (arguments.policy.specified(), arguments.settings.changes(unset)?);
    let sets_policy = policy != QueuePolicy::default();
    if arguments.start.start.is_some() && topics.is_empty() {
        return Err(Failed::Usage(
            "--start requires a topic to add; `flotilla group seek` moves a queue within its topics"
                .to_owned(),
        ));
    }
    let start = arguments.start.parse(session.clock.wall())?;
    if !sets_policy && settings.is_empty() && unset.is_empty() && topics.is_empty() {
        return Err(Failed::Usage(
            "nothing to update: specify a setting, --unset or a topic to add".to_owned(),
        ));
    }
    let specified = Field::all().filter(|field| field.text(&policy).is_some()).map(Field::flag);
    let specified: BTreeSet<String> =
        arguments.settings.flags().map(|setting| flag_name(setting.name())).chain(specified).collect();
    let reset = Field::all().filter(|field| unset.contains(&field.flag())).map(Field::path).collect();
    let admin = session.client().await?.admin();
    let change = Change::UpdateQueue { name: group.clone(), topics, policy, reset, settings, start };
    let changed = arguments.options.apply(&admin, &change).await?;
    let (updated, settings) = changed.queue.ok_or_else(Failed::no_result)?;
    for name in specified.iter().filter(|name| unset.contains(name)) {
        warnings::of_ignored_unset(name);
    }
    if !arguments.options.dry_run {
        warnings::of_queue_group(&admin, group).await;
    }
    printer.changed(row(&updated, &settings, changed.existing_records), &changed.effects)?;
    let attempts = notes::attempts(&updated.policy, &settings).filter(|_| sets_policy);
    print_notes(session, printer, [changed.existing_records.map(start::note), attempts]);
    Ok(())
}

fn row(group: &QueueGroup, settings: &QueueSettings, existing_records: Option<Count>) -> Value {
    let policy = &group.policy;
    json!({
        "group_id": group.group_id,
        "topics": group.topics,
        "lease_duration": policy.lease_duration.map(durations::format),
        "max_deliveries": policy.max_deliveries,
        "max_in_flight": policy.max_in_flight,
        "order": policy.order_by_key.map(|by_key| if by_key { "KEY" } else { "NONE" }),
        "backoff": {
            "initial": policy.backoff_initial.map(durations::format),
            "max": policy.backoff_max.map(durations::format),
            "multiplier": policy.backoff_multiplier,
            "jitter": policy.backoff_jitter,
        },
        "dead_letter_topic": policy.dead_letter_topic,
        "dead_letter_copy_value": policy.dead_letter_copy_value,
        "filter": settings.filter,
        "max_rate": settings.max_rate,
        "canary_percent": settings.canary.map(Share::percent),
        "priority_by": settings.priority_by,
        "fair_by": settings.fair_by,
        "max_in_flight_per_tenant": settings.max_in_flight_per_tenant,
        "retry_window": notes::retry_window(policy),
        "settings": settings::effective(settings),
        "existing_records": existing_records.and_then(Count::number),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_cannot_be_are_refused_with_what_can() {
        assert_eq!(lease("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(lease("13h").unwrap_err(), "expected 100ms to 12h");
        assert_eq!(backoff("8d").unwrap_err(), "expected 0ms to 7d");
        assert_eq!((multiplier("1.5"), share("0")), (Ok(1.5), Ok(0.0)));
        for slip in ["0.5", "NaN", "x", ""] {
            assert_eq!(multiplier(slip).unwrap_err(), "expected 1 to 100", "{slip:?}");
        }
    }

    #[test]
    fn every_column_is_there() {
        let topics = vec!["orders".to_owned()];
        let row = row(
            &QueueGroup { group_id: "g".to_owned(), topics, policy: QueuePolicy::default() },
            &QueueSettings::default(),
            None,
        );
        for column in POLICY.columns {
            let field = column.field.split('.').try_fold(&row, |value, name| value.get(name));
            assert!(field.is_some(), "{} is missing", column.field);
        }
    }
}
