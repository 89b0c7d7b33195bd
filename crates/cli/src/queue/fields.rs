//! The fields of a queue's policy as text, for flags, warnings and definition files.

use crate::args::duration;
use clap::ValueEnum;
use flotilla_client::queue::admin::QueuePolicy;
use flotilla_types::{duration as durations, limits};
use std::time::Duration;

/// The fields of the policy, by the names of the flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Field {
    #[value(alias = "lease")]
    LeaseDuration,
    #[value(alias = "max-attempts")]
    MaxDeliveries,
    MaxInFlight,
    Order,
    #[value(alias = "backoff")]
    BackoffInitial,
    BackoffMax,
    BackoffMultiplier,
    BackoffJitter,
    DeadLetterTopic,
    DeadLetterCopyValue,
}

impl Field {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        Self::value_variants().iter().copied()
    }

    /// The name of the flag, without its dashes.
    pub(super) fn flag(self) -> String {
        self.to_possible_value().expect("no variant is skipped").get_name().to_owned()
    }

    /// The name in the API, such as `backoff.max`.
    pub(crate) fn path(self) -> String {
        self.flag().replace("backoff-", "backoff.").replace('-', "_")
    }

    /// The short name, and the value of a group that does not set the field.
    pub(crate) const fn name_and_default(self) -> (&'static str, &'static str) {
        match self {
            Self::LeaseDuration => ("lease", "30s"),
            Self::MaxDeliveries => ("max_attempts", "5"),
            Self::MaxInFlight => ("max_in_flight", "2000"),
            Self::Order => ("order", "none"),
            Self::BackoffInitial => ("backoff", "1s"),
            Self::BackoffMax => ("backoff_max", "5m"),
            Self::BackoffMultiplier => ("backoff_multiplier", "2"),
            Self::BackoffJitter => ("backoff_jitter", "0.2"),
            Self::DeadLetterTopic => ("dead_letter_topic", ""),
            Self::DeadLetterCopyValue => ("dead_letter_copy_value", "true"),
        }
    }

    /// The value in the form that [`Self::set`] parses, or `None` if it is unset.
    pub(crate) fn text(self, policy: &QueuePolicy) -> Option<String> {
        match self {
            Self::LeaseDuration => policy.lease_duration.map(durations::format),
            Self::MaxDeliveries => policy.max_deliveries.map(|count| count.to_string()),
            Self::MaxInFlight => policy.max_in_flight.map(|count| count.to_string()),
            Self::Order => policy.order_by_key.map(|by_key| if by_key { "key" } else { "none" }.to_owned()),
            Self::BackoffInitial => policy.backoff_initial.map(durations::format),
            Self::BackoffMax => policy.backoff_max.map(durations::format),
            Self::BackoffMultiplier => policy.backoff_multiplier.map(|number| number.to_string()),
            Self::BackoffJitter => policy.backoff_jitter.map(|number| number.to_string()),
            Self::DeadLetterTopic => policy.dead_letter_topic.clone(),
            Self::DeadLetterCopyValue => policy.dead_letter_copy_value.map(|flag| flag.to_string()),
        }
    }

    pub(crate) fn set(self, policy: &mut QueuePolicy, text: &str) -> Result<(), String> {
        let either = |yes: &str, no: &str| {
            let is_known = text.eq_ignore_ascii_case(yes) || text.eq_ignore_ascii_case(no);
            is_known.then(|| text.eq_ignore_ascii_case(yes)).ok_or_else(|| format!("expected {yes} or {no}"))
        };
        match self {
            Self::LeaseDuration => policy.lease_duration = Some(lease(text)?),
            Self::MaxDeliveries => policy.max_deliveries = Some(count(text, limits::QUEUE_DELIVERIES_MAX)?),
            Self::MaxInFlight => policy.max_in_flight = Some(count(text, limits::QUEUE_IN_FLIGHT_MAX)?),
            Self::Order => policy.order_by_key = Some(either("key", "none")?),
            Self::BackoffInitial => policy.backoff_initial = Some(backoff(text)?),
            Self::BackoffMax => policy.backoff_max = Some(backoff(text)?),
            Self::BackoffMultiplier => policy.backoff_multiplier = Some(multiplier(text)?),
            Self::BackoffJitter => policy.backoff_jitter = Some(share(text)?),
            Self::DeadLetterTopic => {
                flotilla_types::name::check(text).map_err(|error| error.to_string())?;
                policy.dead_letter_topic = Some(text.to_owned());
            }
            Self::DeadLetterCopyValue => policy.dead_letter_copy_value = Some(either("true", "false")?),
        }
        Ok(())
    }
}

/// Parses a whole number from 1 to `most`.
pub(crate) fn count(text: &str, most: u32) -> Result<u32, String> {
    let count = text.parse().ok().filter(|count| (1..=most).contains(count));
    count.ok_or_else(|| format!("expected 1 to {most}"))
}

fn time(text: &str, least: Duration, most: Duration) -> Result<Duration, String> {
    let time = duration(text)?;
    if (least..=most).contains(&time) {
        return Ok(time);
    }
    Err(format!("expected {} to {}", durations::format(least), durations::format(most)))
}

pub(super) fn lease(text: &str) -> Result<Duration, String> {
    time(text, limits::QUEUE_LEASE_MIN, limits::QUEUE_LEASE_MAX)
}

pub(super) fn backoff(text: &str) -> Result<Duration, String> {
    time(text, Duration::ZERO, limits::QUEUE_DELAY_MAX)
}

fn number(text: &str, least: f64, most: f64) -> Result<f64, String> {
    let number = text.parse::<f64>().ok().filter(|number| (least..=most).contains(number));
    number.ok_or_else(|| format!("expected {least} to {most}"))
}

pub(super) fn multiplier(text: &str) -> Result<f64, String> {
    number(text, 1.0, limits::QUEUE_MULTIPLIER_MAX)
}

pub(super) fn share(text: &str) -> Result<f64, String> {
    number(text, 0.0, 1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_field_prints_what_it_parses_and_accepts_its_short_name() {
        for field in Field::all() {
            let (name, default) = field.name_and_default();
            let (mut policy, text) =
                (QueuePolicy::default(), if default.is_empty() { "dead" } else { default });
            field.set(&mut policy, text).unwrap();
            assert_eq!(field.text(&policy).as_deref(), Some(text));
            assert_eq!(Field::from_str(&name.replace('_', "-"), false), Ok(field));
        }
    }
}
