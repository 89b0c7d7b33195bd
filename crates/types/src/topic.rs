//! A topic's configuration. Each setting is declared once, in [`crate::topic_settings!`].

mod base;
mod cleanup;
mod inline_name;
mod key_hash;
mod setting;
mod subject_patterns;
pub mod warnings;

pub use base::{Resolved, TopicConfig};
pub use cleanup::Cleanup;
pub use inline_name::InlineName;
pub use key_hash::KeyHash;
pub use setting::{Entry, Kind, Retention, Setting, Value, required_level};
pub use subject_patterns::{SubjectPattern, SubjectPatterns};

use crate::{FeatureLevel, MessageName, SchemaCheck, SchemaFraming, SubjectName, limits};
use std::time::Duration;

/// The table of topic settings. Passes its entries to the macro `$generate`.
///
/// `TopicSettings`, `ResolvedSettings`, `SETTINGS` and the protobuf conversion are generated from the table.
/// Validation, update masks, the JSON between nodes, the stored bytes and the CLI iterate over `SETTINGS`.
/// [`crate::topic::Setting`] describes the properties of an entry.
///
/// # Adding a setting
///
/// 1. Append an entry with a feature level that is not released yet. The order is the stored order.
/// 2. Add a field with the same name to `TopicConfig` in `admin.proto`.
/// 3. Replace the table in `docs/using/topics.md` with the one that `tests/tidy` prints, and add a case to
///    `tests/e2e/topic_settings.rs`.
///
/// Do not add it to [`crate::topic::TopicConfig`], whose fields are frozen.
#[macro_export]
macro_rules! topic_settings {
    ($generate:ident) => {
        $generate! {
            /// Records older than this may be deleted. Zero is invalid. The default is 7 days.
            retention {
                value: Retention(Retention),
                /// How long records are kept; `None` means forever.
                resolved: Option<Duration> = |retention| retention.and_then(Retention::limit),
                default: Some(Value::Retention(Retention::For(DEFAULT_RETENTION))),
                min: Value::Retention(Retention::For(Duration::from_secs(1))),
                max: None,
                parse_checks_bounds: true,
                must_fit_message: false,
                expected: "expected at least 1s, or -1s for no limit",
                level: FeatureLevel::OLDEST,
                help: "Retention time, such as 7d or 12h",
                summary: "retention time",
            }
            /// Body bytes retained per partition, beyond which the oldest records may be deleted. The default is no
            /// limit.
            retention_bytes {
                value: SizeLimit(u64),
                /// Bytes kept per partition; `None` = no limit.
                resolved: Option<u64> = |bytes| bytes,
                default: None,
                min: Value::SizeLimit(1024),
                max: None,
                parse_checks_bounds: true,
                must_fit_message: false,
                expected: "expected at least 1024, or -1 for no limit",
                level: FeatureLevel::OLDEST,
                help: "Retention size per partition, such as 10GiB",
                summary: "retention size per partition; empty if unlimited",
            }
            /// Maximum batch size in bytes as sent, 1 KiB to 64 MiB. The default is 1 MiB. A higher value also allows larger
            /// records.
            max_batch_bytes {
                value: Size(u32),
                /// Maximum batch size in bytes as sent.
                resolved: usize = |bytes| bytes.unwrap_or_default() as usize,
                default: Some(Value::Size(limits::BATCH_DEFAULT_MAX_BYTES as u32)),
                min: Value::Size(1024),
                max: Some(Value::Size(limits::LARGE_RECORD_MAX_BYTES as u32)),
                parse_checks_bounds: false,
                must_fit_message: true,
                expected: "expected 1024 to 67108864",
                level: FeatureLevel::OLDEST,
                help: "Maximum batch size after compression",
                summary: "maximum batch size",
            }
            /// How long each partition deduplicates by message id. The default is 5 minutes, and zero disables it.
            dedup_window {
                value: Duration(Duration),
                /// How long message ids are deduplicated; `None` if deduplication is off.
                resolved: Option<Duration> = |window| window.filter(|window| !window.is_zero()),
                default: Some(Value::Duration(DEFAULT_DEDUP_WINDOW)),
                min: Value::Duration(Duration::from_secs(1)),
                max: Some(Value::Duration(Duration::from_secs(7 * 24 * 3600))),
                parse_checks_bounds: false,
                must_fit_message: false,
                expected: "expected 1s to 7 days, or 0 for none",
                level: FeatureLevel::OLDEST,
                help: "Time window in which records are deduplicated by message id, such as 10m",
                summary: "deduplication window for message ids; 0ms if disabled",
            }
            /// Fraction of records without a trace context that are sampled, 0 to 1.
            trace_sample_ratio {
                value: Ratio(f64),
                /// Fraction of batches without a trace context that are sampled, 0 to 1; 0 uses the node's setting.
                resolved: f64 = Option::unwrap_or_default,
                default: None,
                min: Value::Ratio(0.0),
                max: Some(Value::Ratio(1.0)),
                parse_checks_bounds: true,
                must_fit_message: false,
                expected: "expected 0 to 1",
                level: FeatureLevel::OLDEST,
                help: "Fraction of batches without a trace context that are traced; 0 uses the node's ratio",
                summary: "fraction of batches without a trace context that are traced; empty if the node's ratio applies",
            }
            /// Producers of a partition are throttled while a group has this many unconsumed records in it. The default is
            /// no limit.
            max_backlog {
                value: CountLimit(u64),
                /// The backlog per partition, in records, at which producers are throttled; `None` means no limit.
                resolved: Option<u64> = |records| records,
                default: None,
                min: Value::CountLimit(1),
                max: None,
                parse_checks_bounds: true,
                must_fit_message: false,
                expected: "expected at least 1, or -1 for no limit",
                level: FeatureLevel::OLDEST,
                help: "Throttle producers while a group has this many unconsumed records in a partition",
                summary: "backlog per partition at which producers are throttled; empty if unlimited",
            }
            /// Record values must use a schema of this subject. By default, values are not checked.
            schema_subject {
                value: Subject(SubjectName),
                /// Whether the topic has a subject.
                resolved: bool = |subject| subject.is_some(),
                default: None,
                min: Value::Subject(InlineName::SUBJECT_MIN),
                max: None,
                parse_checks_bounds: false,
                must_fit_message: false,
                expected: "expected the name of a subject",
                level: FeatureLevel::OLDEST,
                help: "Require record values to use a schema of this subject",
                summary: "subject whose schemas record values must use; empty if values are not checked",
            }
            /// What is checked if the topic has a subject. The default is the body.
            schema_check {
                value: SchemaCheck(SchemaCheck),
                /// What is checked if the topic has a subject.
                resolved: SchemaCheck = Option::unwrap_or_default,
                default: None,
                min: Value::SchemaCheck(SchemaCheck::Id),
                max: None,
                parse_checks_bounds: false,
                must_fit_message: false,
                expected: "expected id or body",
                level: FeatureLevel::OLDEST,
                help: "Check only the schema id of each value, or by default also its body",
                summary: "what is checked against the subject, id or body; empty if there is no subject",
            }
            /// Whether old records are deleted, compacted by key, or both. The default is to delete them.
            cleanup {
                value: Cleanup(Cleanup),
                /// The cleanup policy. With [`Cleanup::Compact`], both retention limits are `None`.
                resolved: Cleanup = Option::unwrap_or_default,
                default: Some(Value::Cleanup(Cleanup::Delete)),
                min: Value::Cleanup(Cleanup::Delete),
                max: None,
                parse_checks_bounds: false,
                must_fit_message: false,
                expected: "expected delete, compact or compact+delete",
                level: FeatureLevel::OLDEST,
                help: "Whether old records are deleted by retention or compacted by key",
                summary: "cleanup policy: delete, compact or compact+delete",
            }
            /// How long a tombstone is retained after it was first compacted. The default is 24 hours.
            tombstone_retention {
                value: Duration(Duration),
                /// How long a tombstone is retained after it was first compacted.
                resolved: Duration = Option::unwrap_or_default,
                default: Some(Value::Duration(Duration::from_secs(24 * 3600))),
                min: Value::Duration(Duration::from_millis(1)),
                max: Some(Value::Duration(TIME_MAX)),
                parse_checks_bounds: true,
                must_fit_message: false,
                expected: "expected 1ms to 36500 days, or 0 for the default",
                level: FeatureLevel::OLDEST,
                help: "How long a compacted topic retains a tombstone",
                summary: "how long tombstones are retained if the topic is compacted",
            }
            /// Records younger than this are not compacted. Disabled by default.
            min_compaction_lag {
                value: Duration(Duration),
                /// Records younger than this are not compacted.
                resolved: Duration = Option::unwrap_or_default,
                default: None,
                min: Value::Duration(Duration::from_millis(1)),
                max: Some(Value::Duration(TIME_MAX)),
                parse_checks_bounds: true,
                must_fit_message: false,
                expected: "expected 1ms to 36500 days, or 0 for none",
                level: FeatureLevel::OLDEST,
                help: "Minimum age of a record before it is compacted",
                summary: "minimum age of a record before it is compacted; empty if there is none",
            }
            /// How long queue groups may keep unsettled records beyond the retention time. The default is no limit.
            max_retention_delay {
                value: Duration(Duration),
                /// How long queue groups may keep unsettled records beyond the retention time; `None` means no limit.
                resolved: Option<Duration> = |delay| delay,
                default: None,
                min: Value::Duration(Duration::from_secs(1)),
                max: Some(Value::Duration(TIME_MAX)),
                parse_checks_bounds: true,
                must_fit_message: false,
                expected: "expected 1s to 36500 days, or 0 for no limit",
                level: FeatureLevel::OLDEST,
                help: "Delete records this long after their retention time, even if a queue group has not settled them",
                summary: "how long queue groups may delay retention; empty if unlimited",
            }
            /// Where records must have their schema id if the topic has a subject. By default, every place is accepted.
            schema_framing {
                value: SchemaFraming(SchemaFraming),
                /// Where records must have their schema id; `None` if every place is accepted.
                resolved: Option<SchemaFraming> = |framing| framing,
                default: None,
                min: Value::SchemaFraming(SchemaFraming::Prefix),
                max: None,
                parse_checks_bounds: false,
                must_fit_message: false,
                expected: "expected prefix or batch",
                level: FeatureLevel::OLDEST,
                help: "Require the schema id in Confluent's prefix of each value, or in its batch",
                summary: "where records must have their schema id, prefix or batch; empty if both are accepted",
            }
            /// The Protobuf message that record values must use. By default, each record selects its own.
            schema_message {
                value: Message(MessageName),
                /// Whether the topic requires a message.
                resolved: bool = |message| message.is_some(),
                default: None,
                min: Value::Message(InlineName::MESSAGE_MIN),
                max: None,
                parse_checks_bounds: false,
                must_fit_message: false,
                expected: "expected the name of a message",
                level: FeatureLevel::OLDEST,
                help: "Require record values to use this Protobuf message of the subject",
                summary: "Protobuf message that record values must use; empty if each record selects its own",
            }
            /// Further subjects whose schema ids records may have. They need not exist. By default, there are none.
            schema_extra_subjects {
                value: Subjects(SubjectPatterns),
                /// Whether the topic accepts further subjects.
                resolved: bool = |subjects| subjects.is_some(),
                default: None,
                min: Value::Subjects(InlineName::SUBJECTS_MIN),
                max: None,
                parse_checks_bounds: false,
                must_fit_message: false,
                expected: "expected names of subjects, separated by commas",
                level: FeatureLevel::OLDEST,
                help: "Also accept the schema ids of these subjects",
                summary: "further subjects whose schema ids are accepted; empty if there are none",
            }
            /// Records older than this may leave the nodes' disks once they are in the archive. By default, they stay.
            local_retention {
                value: Duration(Duration),
                /// How long archived records stay on the nodes' disks; `None` means no limit.
                resolved: Option<Duration> = |time| time,
                default: None,
                min: Value::Duration(Duration::from_secs(1)),
                max: Some(Value::Duration(TIME_MAX)),
                parse_checks_bounds: true,
                must_fit_message: false,
                expected: "expected 1s to 36500 days, or 0 for no limit",
                level: FeatureLevel::OLDEST,
                help: "Keep records older than this only in the archive, such as 6h",
                summary: "how long archived records stay on the nodes; empty if unlimited",
            }
            /// Body bytes per partition, beyond which the oldest records may leave the nodes' disks once they are in the
            /// archive. The default is no limit.
            local_retention_bytes {
                value: SizeLimit(u64),
                /// Bytes per partition that stay on the nodes' disks; `None` means no limit.
                resolved: Option<u64> = |bytes| bytes,
                default: None,
                min: Value::SizeLimit(1024),
                max: None,
                parse_checks_bounds: true,
                must_fit_message: false,
                expected: "expected at least 1024, or -1 for no limit",
                level: FeatureLevel::OLDEST,
                help: "Keep records beyond this size per partition only in the archive, such as 1GiB",
                summary: "size per partition that stays on the nodes; empty if unlimited",
            }
            /// Whether the cluster's archive stores the topic's records. By default, it does.
            archive {
                value: Bool(bool),
                /// Whether the cluster's archive stores the topic's records.
                resolved: bool = Option::unwrap_or_default,
                default: Some(Value::Bool(true)),
                min: Value::Bool(false),
                max: None,
                parse_checks_bounds: false,
                must_fit_message: false,
                expected: "expected true or false",
                level: FeatureLevel::OLDEST,
                help: "Whether the archive stores the topic's records; an excluded topic is restored empty",
                summary: "whether the cluster's archive, if it has one, stores the topic's records",
            }
            /// The hash that maps keys to partitions. The default is murmur2.
            partitioner {
                value: KeyHash(KeyHash),
                /// The hash that maps keys to partitions.
                resolved: KeyHash = Option::unwrap_or_default,
                default: Some(Value::KeyHash(KeyHash::Murmur2)),
                min: Value::KeyHash(KeyHash::Murmur2),
                max: None,
                parse_checks_bounds: false,
                must_fit_message: false,
                expected: "expected murmur2, crc32 or any",
                level: FeatureLevel::V0_5,
                help: "Hash that producers must use for keys while a queue has per-key order or unique jobs",
                summary: "hash that maps keys to partitions: murmur2, crc32 or any",
            }
        }
    };
}

/// Generates the structs and `SETTINGS`. `value` is the `Kind` and the type of the field in `TopicSettings`. `resolved`
/// is the type of the field in `ResolvedSettings`, and the function that computes it from the value or the default.
macro_rules! declare {
    ($(
        $(#[$doc:meta])*
        $name:ident {
            value: $kind:ident($type:ty),
            $(#[$resolved_doc:meta])*
            resolved: $resolved:ty = $resolve:expr,
            $($property:ident: $content:expr,)*
        }
    )*) => {
        /// A topic's settings. `None` means the cluster's default; see [`TopicSettings::resolved`].
        ///
        /// Later releases add fields, so end a struct expression with `..TopicSettings::default()`.
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct TopicSettings {
            $($(#[$doc])* pub $name: Option<$type>,)*
            /// Not part of the API. Unlike `#[non_exhaustive]`, it permits struct update syntax.
            #[doc(hidden)]
            pub non_exhaustive: (),
        }

        /// A topic's configuration with all defaults filled in.
        #[derive(Clone, Copy, Debug, PartialEq)]
        #[non_exhaustive]
        pub struct ResolvedSettings {
            $($(#[$resolved_doc])* pub $name: $resolved,)*
        }

        /// All topic settings, in stored order.
        pub const SETTINGS: &[Setting; [$(stringify!($name)),*].len()] = &[$(
            Setting {
                name: stringify!($name),
                path: concat!("config.", stringify!($name)),
                kind: Kind::$kind,
                $($property: $content,)*
            }
        ),*];

        impl TopicSettings {
            /// Returns the value of a setting, or `None` if it is not set.
            pub fn get(&self, setting: &Setting) -> Option<Value> {
                match setting.name {
                    $(stringify!($name) => Option::clone(&self.$name).map(|value| Value::$kind(value.into())),)*
                    _ => None,
                }
            }

            /// Sets a setting. `None`, or a value of another kind, resets it to its default.
            pub fn set(&mut self, setting: &Setting, value: Option<Value>) {
                match (setting.name, value) {
                    $(
                        (stringify!($name), Some(Value::$kind(value))) => self.$name = Some(value.into()),
                        (stringify!($name), _) => self.$name = None,
                    )*
                    _ => {}
                }
            }

            /// With every default filled in.
            pub fn resolved(&self) -> ResolvedSettings {
                let config = self.with_defaults();
                $(let $name: fn(Option<$type>) -> $resolved = $resolve;)*
                ResolvedSettings { $($name: $name(config.$name),)* }
            }
        }
    };
}

topic_settings!(declare);

/// The default retention, the same as Kafka's.
pub const DEFAULT_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);

/// The default time for which message IDs are compared, the same as in SQS.
pub const DEFAULT_DEDUP_WINDOW: Duration = Duration::from_secs(300);

/// The upper bound of durations that have no other.
const TIME_MAX: Duration = Duration::from_secs(36_500 * 24 * 3600);

/// A setting that is out of range.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("config.{field} is {value}, {expected}")]
pub struct InvalidConfig {
    /// The field's name in the gRPC API.
    pub field: &'static str,
    /// The invalid value.
    pub value: String,
    /// A description of the valid values.
    pub expected: &'static str,
}

impl TopicSettings {
    /// Returns every setting with its value, in the order of [`SETTINGS`].
    pub fn entries(&self) -> Vec<Entry> {
        SETTINGS.iter().map(|setting| (setting, self.get(setting))).collect()
    }

    /// Returns a copy in which each unset setting has its default, if it has one. Retention limits that do not apply
    /// because of [`Cleanup::Compact`] are unlimited.
    pub fn with_defaults(&self) -> Self {
        let schema_check = self.schema_check.or(self.schema_subject.as_ref().map(|_| SchemaCheck::default()));
        let mut config: Self =
            SETTINGS.iter().map(|setting| (setting, self.get(setting).or(setting.default))).collect();
        if self.cleanup == Some(Cleanup::Compact) {
            (config.retention, config.retention_bytes) = (Some(Retention::Unlimited), None);
        }
        Self { schema_check, ..config }
    }

    /// Returns whether the cleanup policy includes compaction.
    pub fn is_compacted(&self) -> bool {
        self.cleanup.is_some_and(Cleanup::is_compacted)
    }

    /// Returns the retention limits that are set, but do not apply because of [`Cleanup::Compact`].
    pub fn inactive_limits(&self) -> Vec<(&'static Setting, Value)> {
        let effective = self.with_defaults();
        let limits =
            SETTINGS.iter().filter(|setting| matches!(setting.kind, Kind::Retention | Kind::SizeLimit));
        let set = limits.filter_map(|setting| Some((setting, self.get(setting)?)));
        set.filter(|(setting, value)| effective.get(setting) != Some(*value)).collect()
    }

    /// Validates the settings.
    pub fn check(&self) -> Result<(), InvalidConfig> {
        for setting in SETTINGS {
            let value = match self.get(setting).filter(|value| !setting.accepts(*value)) {
                None => continue,
                // The API has no size units.
                Some(Value::SizeLimit(bytes)) => bytes.to_string(),
                Some(Value::Size(bytes)) => bytes.to_string(),
                Some(value) => value.to_string(),
            };
            return Err(InvalidConfig { field: setting.name, value, expected: setting.expected });
        }
        Ok(())
    }
}

impl FromIterator<Entry> for TopicSettings {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Self {
        let mut config = Self::default();
        for (setting, value) in entries {
            config.set(setting, value);
        }
        config
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_cannot_work_are_named() {
        let bad = TopicSettings { max_batch_bytes: Some(12), ..TopicSettings::default() };
        assert_eq!(
            bad.check().unwrap_err().to_string(),
            "config.max_batch_bytes is 12, expected 1024 to 67108864"
        );
        assert!(TopicSettings::default().check().is_ok());
        let nan = TopicSettings { trace_sample_ratio: Some(f64::NAN), ..TopicSettings::default() };
        assert!(nan.check().is_err());
    }

    #[test]
    fn a_duration_is_not_rounded_into_its_range() {
        let window = Duration::new(7 * 24 * 3600, 500_000);
        let config = TopicSettings { dedup_window: Some(window), ..TopicSettings::default() };
        assert_eq!(config.check().unwrap_err().value, "604800.0005s");
    }

    #[test]
    fn the_table_is_consistent() {
        assert!(SETTINGS.is_sorted_by_key(|setting| setting.level), "append new settings to the table");
        for setting in SETTINGS {
            assert!(setting.level <= FeatureLevel::LATEST, "{}", setting.name);
            assert!(!setting.must_fit_message || setting.kind == Kind::Size, "{}", setting.name);
            for value in [Some(setting.min), setting.max, setting.default].into_iter().flatten() {
                let config: TopicSettings = [(setting, Some(value))].into_iter().collect();
                assert_eq!(config.get(setting), Some(value), "{}: wrong kind", setting.name);
                assert_eq!(config.check(), Ok(()));
            }
        }
    }
}
