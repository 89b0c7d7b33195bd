//! The settings of a queue group, declared once. Storage, the requests between nodes, the API, the CLI and the console
//! derive their forms from the table.
//!
//! `UpdateGroup` replaces a group's whole policy, so its fields are frozen. Each setting is changed by itself, and a client
//! that does not know it cannot clear it.

use crate::sqs::SqsAttributes;
use crate::{FeatureLevel, Rate, Selector, Share, TimestampMs};
use serde::{Deserialize, Serialize};

/// Passes the table to a macro. A row has the stored tag, the variant, the name, the type, the feature level, the default
/// and the accepted values. Tags, variants and names never change.
#[macro_export]
macro_rules! with_queue_settings {
    ($apply:ident) => {
        $apply! {
            /// Only the records that match this filter are delivered.
            1, Filter, filter: String, OLDEST, "none", "a filter";
            /// The limit on the deliveries of the whole group.
            2, MaxRate, max_rate: Rate, OLDEST, "unlimited", "a rate such as 50/s";
            /// The share of the records that canary workers receive.
            3, Canary, canary: Share, OLDEST, "none", "0% to 100%";
            /// The header that holds a record's priority.
            4, PriorityBy, priority_by: Selector, OLDEST, "none", "header:NAME";
            /// The key or the header that identifies a record's tenant.
            5, FairBy, fair_by: Selector, OLDEST, "none", "key or header:NAME";
            /// The limit on the leased records of one tenant in one partition.
            6, MaxInFlightPerTenant, max_in_flight_per_tenant: u32, OLDEST, "unlimited", "1 to 10000";
            /// The time until which a share group that release 0.2.0 created skips records. Users cannot set it.
            7, StartAfter, start_after: TimestampMs, OLDEST, "none", "a time";
            /// Whether retention by time waits for the group. If so, the group cannot read compacted topics.
            8, HoldRetention, hold_retention: bool, OLDEST, "true", "true or false";
            /// Whether failed records are stored as dead letters. They always are if the policy names a topic for them.
            9, DeadLetters, dead_letters: bool, OLDEST, "true", "true or false";
            /// Whether a share consumer that closes uses an attempt of each record that it has not acknowledged.
            10, CloseUsesAttempt, close_uses_attempt: bool, OLDEST, "false", "true or false";
            /// Whether a job is skipped if an earlier one with its key is waiting, delayed or retrying.
            11, Unique, unique: bool, OLDEST, "false", "true or false";
            /// Whether failed jobs are retried regardless of `max_deliveries`.
            12, UnlimitedAttempts, unlimited_attempts: bool, OLDEST, "false", "true or false";
            /// The number of a job's releases that no backoff follows.
            13, ImmediateReleases, immediate_releases: u32, OLDEST, "3", "a number from 0";
            /// The number of a job's releases that use no attempt.
            14, MaxReleases, max_releases: u32, OLDEST, "20", "a number from 0";
            /// The number of crashes or expired leases after which a job is delivered alone. With 0, none ever is.
            15, IsolateAfter, isolate_after: u32, OLDEST, "3", "a number from 0";
            /// Whether a dead letter in the group's topics is handled once the group has settled it. A topic has one such group.
            16, OwnsDeadLetters, owns_dead_letters: bool, OLDEST, "false", "true or false";
            /// The queue attributes that apply only to SQS requests.
            17, Sqs, sqs: SqsAttributes, OLDEST, "none", "SQS attributes such as DelaySeconds=5";
            /// Whether a worker has created the group, and no change has declared it since. Users cannot set it.
            18, Implicit, implicit: bool, V0_5, "false", "true or false";
            /// Whether only one job at a time is delivered while the attempts keep failing. Queues that SQS creates have it off.
            19, CircuitBreaker, circuit_breaker: bool, V0_5, "true", "true or false";
        }
    };
}

const INTERNAL: [&str; 2] = ["start_after", "implicit"];

/// The description of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SettingInfo {
    /// Its name in the API.
    pub name: &'static str,
    /// Its effect.
    pub description: &'static str,
    /// What applies while it is unset.
    pub default: &'static str,
    /// The accepted values.
    pub expected: &'static str,
}

/// An unknown name, or a value that its setting does not accept.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} is {value:?}, expected {expected}")]
pub struct InvalidSetting {
    field: &'static str,
    value: String,
    expected: String,
}

impl InvalidSetting {
    fn new(field: &'static str, value: &str, expected: String) -> Self {
        Self { field, value: value.chars().take(80).collect(), expected }
    }
}

macro_rules! declare {
    ($(#[doc = $doc:literal] $tag:literal, $variant:ident, $name:ident: $type:ty, $level:ident, $default:literal, $expected:literal;)+) => {
        /// The settings of a group.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Settings {
            $(#[doc = $doc] pub $name: Option<$type>,)+
        }

        /// The new value of one setting. `None` restores the default.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[non_exhaustive]
        pub enum Setting {
            $(#[doc = $doc] $variant(Option<$type>),)+
        }

        const ALL: &[SettingInfo] = &[$(SettingInfo {
            name: stringify!($name),
            description: $doc.trim_ascii(),
            default: $default,
            expected: $expected,
        },)+];

        impl Setting {
            /// Parses a change. A filter is not validated.
            pub fn parse(name: &str, text: Option<&str>) -> Result<Self, InvalidSetting> {
                match name {
                    $(stringify!($name) if !INTERNAL.contains(&name) => {
                        let invalid = |text: &str| InvalidSetting::new(stringify!($name), text, $expected.to_owned());
                        text.map(|text| text.trim().parse().map_err(|_| invalid(text))).transpose().map(Self::$variant)
                    })+
                    _ => {
                        let names: Vec<&str> = Self::all().map(|info| info.name).collect();
                        Err(InvalidSetting::new("setting", name, format!("one of {}", names.join(", "))))
                    }
                }
            }

            /// Its name in the API.
            pub const fn name(&self) -> &'static str {
                match self {
                    $(Self::$variant(_) => stringify!($name),)+
                }
            }

            /// Its value, in the form that `parse` accepts.
            pub fn text(&self) -> Option<String> {
                match self {
                    $(Self::$variant(value) => value.as_ref().map(ToString::to_string),)+
                }
            }

            /// The feature level that the setting requires.
            pub const fn level(&self) -> FeatureLevel {
                match self {
                    $(Self::$variant(_) => FeatureLevel::$level,)+
                }
            }
        }

        impl Settings {
            /// Returns the settings with these changes applied.
            #[must_use]
            pub fn with(mut self, changes: &[Setting]) -> Self {
                for change in changes {
                    match change {
                        $(Setting::$variant(value) => self.$name.clone_from(value),)+
                    }
                }
                self
            }

            /// The settings that are set, in the order of their tags.
            pub fn entries(&self) -> Vec<Setting> {
                let Self { $($name),+ } = self.clone();
                [$($name.map(Some).map(Setting::$variant)),+].into_iter().flatten().collect()
            }
        }
    };
}
with_queue_settings!(declare);

impl Setting {
    /// The settings that users can change.
    pub fn all() -> impl Iterator<Item = SettingInfo> {
        ALL.iter().copied().filter(|info| !INTERNAL.contains(&info.name))
    }
}

impl Settings {
    /// Whether nothing is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The name and the value of each setting that a user has set.
    pub fn texts(&self) -> impl Iterator<Item = (String, String)> + use<> {
        let visible = self.entries().into_iter().filter(|entry| !INTERNAL.contains(&entry.name()));
        visible.filter_map(|entry| Some((entry.name().to_owned(), entry.text()?)))
    }

    /// Whether records are delivered by priority or by tenant instead of in log order.
    pub const fn has_classes(&self) -> bool {
        self.priority_by.is_some() || self.fair_by.is_some()
    }

    /// Whether a job is skipped while another with its key waits.
    pub fn is_unique(&self) -> bool {
        self.unique == Some(true)
    }

    /// The number of failed attempts after which a job is dead-lettered, given the policy's `max_deliveries`.
    pub fn max_attempts(&self, max_deliveries: u32) -> u32 {
        if self.unlimited_attempts == Some(true) { u32::MAX } else { max_deliveries }
    }

    /// Whether retention by time waits for the group.
    pub fn holds_retention(&self) -> bool {
        self.hold_retention != Some(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_has_a_text_form() {
        let released = ["key == \"a\"", "50/s", "5%", "header:p", "key", "3", "false", "false", "true"];
        let samples =
            [&released[..], &["true", "true", "0", "5", "1", "true", "DelaySeconds=5", "false"]].concat();
        assert_eq!(Setting::all().count(), samples.len());
        for (SettingInfo { name, expected, .. }, text) in Setting::all().zip(samples) {
            let settings = Settings::default().with(&[Setting::parse(name, Some(text)).unwrap()]);
            assert_eq!(settings.texts().collect::<Vec<_>>(), [(name.to_owned(), text.to_owned())]);
            assert!(settings.with(&[Setting::parse(name, None).unwrap()]).is_empty());
            if name != "filter" {
                let message = Setting::parse(name, Some("x y")).unwrap_err().to_string();
                assert_eq!(message, format!("{name} is \"x y\", expected {expected}"));
            }
        }
        for name in INTERNAL {
            assert!(Setting::parse(name, None).unwrap_err().to_string().contains("one of filter, max_rate"));
        }
    }
}
