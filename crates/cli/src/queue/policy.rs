//! `flotilla queue describe`, `create` and `update`: a queue group's policy, the same in all its topics.

use super::classes::ClassArgs;
use super::rollout::RolloutArgs;
use crate::args::{OutputArgument, duration};
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::record_filter::FilterArgs;
use crate::session::Session;
use crate::warnings;
use clap::{Args, ValueEnum};
use flotilla_client::queue::admin::{QueueChanges, QueueGroup, QueuePolicy, QueueSettings, Share};
use flotilla_types::{Reason, duration as durations, limits};
use serde_json::{Value, json};
use std::num::NonZeroU32;
use std::time::Duration;

/// `flotilla queue describe`.
#[derive(Debug, Args)]
pub struct DescribeArguments {
    /// Queue group id
    #[arg(short = 'g', long, value_name = "GROUP", add = crate::completion::queue_groups())]
    group: String,
    #[command(flatten)]
    output: OutputArgument,
}

/// `flotilla queue create`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  flotilla queue create orders -g billing --max-deliveries 10 --backoff-max 1h --order key
  # Deliver only records whose routing key starts with eu
  flotilla queue create orders -g billing-eu --route 'eu.#'
  # Deliver urgent records first, and share the workers between tenants
  flotilla queue create jobs -g render --priority-by header:priority --fair-by header:tenant")]
pub struct CreateArguments {
    /// Topics that the group receives records from
    #[arg(required = true, add = crate::completion::topics())]
    topics: Vec<String>,
    /// Id of the new queue group
    #[arg(short = 'g', long, value_name = "GROUP")]
    group: String,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    filter: FilterArgs,
    #[command(flatten)]
    rollout: RolloutArgs,
    #[command(flatten)]
    classes: ClassArgs,
    /// Do not fail if the group already exists, and leave it unchanged
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    output: OutputArgument,
}

/// `flotilla queue update`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  flotilla queue update -g billing --lease-duration 2m --unset order
  # Add a topic to the group
  flotilla queue update payments -g billing")]
pub struct UpdateArguments {
    /// Topics to add to the group
    #[arg(add = crate::completion::topics())]
    topics: Vec<String>,
    /// Queue group id. Its workers keep their leased records
    #[arg(short = 'g', long, value_name = "GROUP", add = crate::completion::queue_groups())]
    group: String,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    filter: FilterArgs,
    #[command(flatten)]
    rollout: RolloutArgs,
    #[command(flatten)]
    classes: ClassArgs,
    /// Reset these settings to their defaults (comma-separated)
    #[arg(long, value_enum, ignore_case = true, value_delimiter = ',', value_name = "SETTING")]
    unset: Vec<Setting>,
    #[command(flatten)]
    output: OutputArgument,
}

/// A policy on the command line.
#[derive(Debug, Default, Args)]
struct Settings {
    /// Lease duration for workers that do not request their own, from 100ms to 12h. New groups default to 30s
    #[arg(long, value_parser = lease, value_name = "TIME")]
    lease_duration: Option<Duration>,
    /// Number of failed delivery attempts after which a record is dead-lettered, from 1 to 1000. New groups default to
    /// 5
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=i64::from(limits::QUEUE_DELIVERIES_MAX)))]
    max_deliveries: Option<u32>,
    /// Maximum number of in-flight records per partition, from 1 to 10000. New groups default to 2000
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=i64::from(limits::QUEUE_IN_FLIGHT_MAX)))]
    max_in_flight: Option<u32>,
    /// Delivery order. With key, a record is delivered only after the previous record with the same key is settled. New
    /// groups default to none
    #[arg(long, value_enum, ignore_case = true)]
    order: Option<Order>,
    /// Retry backoff after a record's first failure. New groups default to 1s
    #[arg(long, value_parser = pause, value_name = "TIME")]
    backoff_initial: Option<Duration>,
    /// Maximum retry backoff, up to 7d. New groups default to 5m
    #[arg(long, value_parser = pause, value_name = "TIME")]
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

/// What can be unset, by the names of the flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Setting {
    LeaseDuration,
    MaxDeliveries,
    MaxInFlight,
    Order,
    BackoffInitial,
    BackoffMax,
    BackoffMultiplier,
    BackoffJitter,
    DeadLetterTopic,
    DeadLetterCopyValue,
    Filter,
    MaxRate,
    Canary,
    PriorityBy,
    FairBy,
    MaxInFlightPerTenant,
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
    ],
};

fn time(text: &str, least: Duration, most: Duration) -> Result<Duration, String> {
    let time = duration(text)?;
    if (least..=most).contains(&time) {
        return Ok(time);
    }
    Err(format!("expected {} to {}", durations::format(least), durations::format(most)))
}

fn lease(text: &str) -> Result<Duration, String> {
    time(text, limits::QUEUE_LEASE_MIN, limits::QUEUE_LEASE_MAX)
}

fn pause(text: &str) -> Result<Duration, String> {
    time(text, Duration::ZERO, limits::QUEUE_DELAY_MAX)
}

fn number(text: &str, least: f64, most: f64) -> Result<f64, String> {
    let number = text.parse::<f64>().ok().filter(|number| (least..=most).contains(number));
    number.ok_or_else(|| format!("expected {least} to {most}"))
}

fn multiplier(text: &str) -> Result<f64, String> {
    number(text, 1.0, limits::QUEUE_MULTIPLIER_MAX)
}

fn share(text: &str) -> Result<f64, String> {
    number(text, 0.0, 1.0)
}

impl Settings {
    /// The policy with the settings of the command line in place of its own.
    fn over(&self, policy: QueuePolicy) -> Result<QueuePolicy, Failed> {
        let order_by_key = self.order.map(|order| order == Order::Key);
        let policy = QueuePolicy {
            lease_duration: self.lease_duration.or(policy.lease_duration),
            max_deliveries: self.max_deliveries.or(policy.max_deliveries),
            max_in_flight: self.max_in_flight.or(policy.max_in_flight),
            order_by_key: order_by_key.or(policy.order_by_key),
            backoff_initial: self.backoff_initial.or(policy.backoff_initial),
            backoff_max: self.backoff_max.or(policy.backoff_max),
            backoff_multiplier: self.backoff_multiplier.or(policy.backoff_multiplier),
            backoff_jitter: self.backoff_jitter.or(policy.backoff_jitter),
            dead_letter_topic: self.dead_letter_topic.clone().or(policy.dead_letter_topic),
            dead_letter_copy_value: self.dead_letter_copy_value.or(policy.dead_letter_copy_value),
        };
        match (policy.backoff_initial, policy.backoff_max) {
            (Some(initial), Some(max)) if initial > max => {
                let (initial, max) = (durations::format(initial), durations::format(max));
                let message = format!("--backoff-initial {initial} exceeds --backoff-max {max}: set both");
                Err(Failed::Usage(message))
            }
            _ => Ok(policy),
        }
    }
}

impl Setting {
    fn is_set(self, policy: &QueuePolicy) -> bool {
        let mut without = policy.clone();
        self.unset(&mut without);
        without != *policy
    }

    fn unset(self, policy: &mut QueuePolicy) {
        match self {
            Self::LeaseDuration => policy.lease_duration = None,
            Self::MaxDeliveries => policy.max_deliveries = None,
            Self::MaxInFlight => policy.max_in_flight = None,
            Self::Order => policy.order_by_key = None,
            Self::BackoffInitial => policy.backoff_initial = None,
            Self::BackoffMax => policy.backoff_max = None,
            Self::BackoffMultiplier => policy.backoff_multiplier = None,
            Self::BackoffJitter => policy.backoff_jitter = None,
            Self::DeadLetterTopic => policy.dead_letter_topic = None,
            Self::DeadLetterCopyValue => policy.dead_letter_copy_value = None,
            Self::Filter
            | Self::MaxRate
            | Self::Canary
            | Self::PriorityBy
            | Self::FairBy
            | Self::MaxInFlightPerTenant => {}
        }
    }
}

/// The changes to the settings that are not part of the policy.
fn changes(
    filter: &FilterArgs,
    rollout: &RolloutArgs,
    classes: &ClassArgs,
    unset: &[Setting],
) -> Result<QueueChanges, Failed> {
    let mut changes = rollout.changes(unset.contains(&Setting::MaxRate), unset.contains(&Setting::Canary));
    if classes.priority_by.is_some() || unset.contains(&Setting::PriorityBy) {
        changes = changes.priority_by(classes.priority_by.clone());
    }
    if classes.fair_by.is_some() || unset.contains(&Setting::FairBy) {
        changes = changes.fair_by(classes.fair_by.clone());
    }
    if classes.max_in_flight_per_tenant.is_some() || unset.contains(&Setting::MaxInFlightPerTenant) {
        changes =
            changes.max_in_flight_per_tenant(classes.max_in_flight_per_tenant.and_then(NonZeroU32::new));
    }
    match (filter.filter()?, unset.contains(&Setting::Filter)) {
        (Some(_), true) => {
            Err(Failed::Usage("--unset filter cannot be used with --route or --where".to_owned()))
        }
        (None, false) => Ok(changes),
        (filter, _) => Ok(changes.filter(filter.as_ref())),
    }
}

/// Shows a group's policy.
pub(super) async fn describe(session: &Session, arguments: &DescribeArguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&POLICY)?;
    let admin = session.client().await?.admin();
    let (group, settings) = admin.queue_group_with_settings(&arguments.group).await?;
    warnings::of_queue_group(&admin, &group.group_id).await;
    printer.one(row(&group, &settings))
}

/// Makes a group.
pub(super) async fn create(session: &Session, arguments: &CreateArguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&POLICY)?;
    let policy = arguments.settings.over(QueuePolicy::default())?;
    let changes = changes(&arguments.filter, &arguments.rollout, &arguments.classes, &[])?;
    let admin = session.client().await?.admin();
    let created = admin.create_queue_group_with(&arguments.group, &arguments.topics, &policy, &changes).await;
    let (made, settings) = match created {
        Err(error) if arguments.if_not_exists && error.reason() == Some(Reason::AlreadyExists) => {
            admin.queue_group_with_settings(&arguments.group).await?
        }
        made => made?,
    };
    warnings::of_queue_group(&admin, &made.group_id).await;
    printer.one(row(&made, &settings))
}

/// Changes a group's policy, or gives it more topics.
pub(super) async fn update(session: &Session, arguments: &UpdateArguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&POLICY)?;
    let UpdateArguments { topics, group, settings, unset, .. } = arguments;
    let specified = settings.over(QueuePolicy::default())?;
    let changes = changes(&arguments.filter, &arguments.rollout, &arguments.classes, unset)?;
    if specified == QueuePolicy::default() && changes.is_empty() && unset.is_empty() && topics.is_empty() {
        return Err(Failed::Usage(
            "nothing to update: specify a setting, --unset or a topic to add".to_owned(),
        ));
    }
    let admin = session.client().await?.admin();
    let mut policy = admin.queue_group(group).await?.policy;
    unset.iter().for_each(|setting| setting.unset(&mut policy));
    let (updated, settings) =
        admin.update_queue_group_with(group, topics, &settings.over(policy)?, &changes).await?;
    let is_specified = |setting| match setting {
        Setting::MaxRate => arguments.rollout.max_rate.is_some(),
        Setting::Canary => arguments.rollout.canary.is_some(),
        Setting::PriorityBy => arguments.classes.priority_by.is_some(),
        Setting::FairBy => arguments.classes.fair_by.is_some(),
        Setting::MaxInFlightPerTenant => arguments.classes.max_in_flight_per_tenant.is_some(),
        other => other.is_set(&specified),
    };
    let overridden =
        Setting::value_variants().iter().filter(|&setting| unset.contains(setting) && is_specified(*setting));
    for value in overridden.filter_map(ValueEnum::to_possible_value) {
        warnings::of_ignored_unset(value.get_name());
    }
    warnings::of_queue_group(&admin, group).await;
    printer.one(row(&updated, &settings))
}

fn row(group: &QueueGroup, settings: &QueueSettings) -> Value {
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
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_cannot_be_are_refused_with_what_can() {
        assert_eq!(lease("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(lease("13h").unwrap_err(), "expected 100ms to 12h");
        assert_eq!(pause("8d").unwrap_err(), "expected 0ms to 7d");
        assert_eq!((multiplier("1.5"), share("0")), (Ok(1.5), Ok(0.0)));
        for slip in ["0.5", "NaN", "x", ""] {
            assert_eq!(multiplier(slip).unwrap_err(), "expected 1 to 100", "{slip:?}");
        }
        let minute = Settings { backoff_initial: Some(Duration::from_secs(60)), ..Settings::default() };
        let second = QueuePolicy { backoff_max: Some(Duration::from_secs(1)), ..QueuePolicy::default() };
        let refused = minute.over(second).unwrap_err();
        assert_eq!(
            (refused.code(), refused.to_string().as_str()),
            (2, "--backoff-initial 1m exceeds --backoff-max 1s: set both")
        );
    }

    #[test]
    fn a_change_keeps_what_it_does_not_name() {
        let before = QueuePolicy {
            max_deliveries: Some(9),
            order_by_key: Some(true),
            dead_letter_topic: Some("dead".to_owned()),
            ..QueuePolicy::default()
        };
        let settings = Settings { max_deliveries: Some(3), ..Settings::default() };
        let mut policy = before.clone();
        Setting::Order.unset(&mut policy);
        let expected = QueuePolicy { max_deliveries: Some(3), order_by_key: None, ..before };
        assert_eq!(settings.over(policy).unwrap(), expected);
    }

    #[test]
    fn every_column_is_there() {
        let topics = vec!["orders".to_owned()];
        let row = row(
            &QueueGroup { group_id: "g".to_owned(), topics, policy: QueuePolicy::default() },
            &QueueSettings::default(),
        );
        for column in POLICY.columns {
            let field = column.field.split('.').try_fold(&row, |value, name| value.get(name));
            assert!(field.is_some(), "{} is missing", column.field);
        }
    }
}
