//! The Kafka configs that are topic settings.

use flotilla_types::limits::LARGE_RECORD_MAX_BYTES;
use flotilla_types::topic::{Retention, SETTINGS, Setting, Value};
use std::time::Duration;

/// A longer retention, such as Java's `Long.MAX_VALUE`, is stored as unlimited, so that all gRPC clients can represent it.
const RETENTION_MAX_MS: u64 = 1000 * 365 * 24 * 3600 * 1000;

/// A Kafka config that is a topic setting.
#[derive(Clone, Copy, Debug)]
pub enum Native {
    /// `retention.ms`.
    Retention,
    /// `retention.bytes`.
    RetentionBytes,
    /// `max.message.bytes`.
    MaxBatchBytes,
    /// `cleanup.policy`.
    Cleanup,
    /// `delete.retention.ms`.
    TombstoneRetention,
    /// `min.compaction.lag.ms`.
    MinCompactionLag,
    /// `local.retention.ms`.
    LocalRetention,
    /// `local.retention.bytes`.
    LocalRetentionBytes,
}

impl Native {
    /// The setting.
    pub fn setting(self) -> &'static Setting {
        let name = match self {
            Self::Retention => "retention",
            Self::RetentionBytes => "retention_bytes",
            Self::MaxBatchBytes => "max_batch_bytes",
            Self::Cleanup => "cleanup",
            Self::TombstoneRetention => "tombstone_retention",
            Self::MinCompactionLag => "min_compaction_lag",
            Self::LocalRetention => "local_retention",
            Self::LocalRetentionBytes => "local_retention_bytes",
        };
        SETTINGS.iter().find(|setting| setting.name == name).expect("released settings are never removed")
    }

    /// Whether the value is written as a label, which the broker moves to the setting once the topic is compacted.
    pub fn is_deferred(self) -> bool {
        matches!(self, Self::TombstoneRetention | Self::MinCompactionLag)
    }

    /// Whether the value applies only with `remote.storage.enable=true`.
    pub fn is_tiering(self) -> bool {
        matches!(self, Self::LocalRetention | Self::LocalRetentionBytes)
    }

    /// Converts a validated value. It is adjusted to the setting's range.
    pub fn value(self, text: &str) -> Option<Value> {
        let limit = text.parse::<u64>().ok();
        let value = match self {
            Self::Retention => {
                let time = limit.filter(|millis| *millis <= RETENTION_MAX_MS).map(Duration::from_millis);
                Value::Retention(time.map_or(Retention::Unlimited, Retention::For))
            }
            Self::RetentionBytes | Self::LocalRetentionBytes => Value::SizeLimit(limit?),
            // Both -2, the total retention, and -1, no limit, keep every record local.
            Self::LocalRetention => {
                let time = limit.map(|millis| Value::Duration(Duration::from_millis(millis)));
                time.filter(|time| Some(*time) <= self.setting().max)?
            }
            Self::MaxBatchBytes => Value::Size(limit?.min(LARGE_RECORD_MAX_BYTES as u64) as u32),
            Self::Cleanup => self.setting().parse(text).ok()??,
            Self::TombstoneRetention | Self::MinCompactionLag => {
                self.setting().nearest_duration(Duration::from_millis(limit?))?
            }
        };
        let min = self.setting().min;
        Some(if value < min { min } else { value })
    }
}

/// Formats a setting in Kafka's notation.
pub fn format(value: Value) -> String {
    match value {
        Value::Retention(Retention::Unlimited) => "-1".to_owned(),
        Value::Retention(Retention::For(time)) | Value::Duration(time) => time.as_millis().to_string(),
        Value::SizeLimit(bytes) => bytes.to_string(),
        Value::Size(bytes) => bytes.to_string(),
        Value::Cleanup(cleanup) => cleanup.name().replace('+', ","),
        other => other.to_string(),
    }
}
