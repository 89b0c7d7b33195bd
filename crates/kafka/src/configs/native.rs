//! The Kafka configs that are topic settings.

use flotilla_types::topic::{Retention, SETTINGS, Setting, Value};
use std::time::Duration;

/// A longer retention, such as Java's `Long.MAX_VALUE`, is stored as unlimited, so that all gRPC clients can represent it.
const RETENTION_MAX_MS: u64 = 1000 * 365 * 24 * 3600 * 1000;

#[derive(Clone, Copy)]
pub(super) enum Native {
    Retention,
    RetentionBytes,
    MaxBatchBytes,
}

impl Native {
    pub fn setting(self) -> &'static Setting {
        let name = match self {
            Self::Retention => "retention",
            Self::RetentionBytes => "retention_bytes",
            Self::MaxBatchBytes => "max_batch_bytes",
        };
        SETTINGS.iter().find(|setting| setting.name == name).expect("released settings are never removed")
    }

    /// Converts a validated value. A retention is a lower bound, so it is rounded up to the setting's minimum.
    pub fn value(self, text: &str) -> Option<Value> {
        let limit = text.parse::<u64>().ok();
        let value = match self {
            Self::Retention => {
                let time = limit.filter(|millis| *millis <= RETENTION_MAX_MS).map(Duration::from_millis);
                Value::Retention(time.map_or(Retention::Unlimited, Retention::For))
            }
            Self::RetentionBytes => Value::SizeLimit(limit?),
            Self::MaxBatchBytes => Value::Size(limit? as u32),
        };
        let min = self.setting().min;
        Some(if value < min { min } else { value })
    }
}

/// Formats a setting in Kafka's notation.
pub(super) fn format(value: Value) -> String {
    match value {
        Value::Retention(Retention::Unlimited) => "-1".to_owned(),
        Value::Retention(Retention::For(time)) => time.as_millis().to_string(),
        Value::SizeLimit(bytes) => bytes.to_string(),
        Value::Size(bytes) => bytes.to_string(),
        other => other.to_string(),
    }
}
