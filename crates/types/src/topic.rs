//! A topic's configuration and its defaults.

use crate::limits;
use std::time::Duration;

/// A topic's settings. `None` means the cluster's default; see [`TopicConfig::resolved`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicConfig {
    /// Records older than this may be deleted. Zero is invalid. The default is 7 days.
    pub retention: Option<Retention>,
    /// Body bytes retained per partition, beyond which the oldest records may be deleted. The default is no
    /// limit.
    pub retention_bytes: Option<u64>,
    /// Maximum batch size in bytes as sent, 1 KiB to 8 MiB. The default is 1 MiB.
    pub max_batch_bytes: Option<u32>,
    /// How long each partition deduplicates by message id. Deduplication is off by default.
    pub dedup_window: Option<Duration>,
    /// Fraction of records without a trace context that are sampled, 0 to 1.
    pub trace_sample_ratio: Option<f64>,
}

/// How long records are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    /// This long, counted from the append time.
    For(Duration),
    /// Forever.
    Unlimited,
}

/// A topic's configuration with all defaults filled in.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Resolved {
    /// How long records are kept; `None` means forever.
    pub retention: Option<Duration>,
    /// Bytes kept per partition; `None` = no limit.
    pub retention_bytes: Option<u64>,
    /// Maximum batch size in bytes as sent.
    pub max_batch_bytes: usize,
    /// How long message ids are deduplicated; `None` if deduplication is off.
    pub dedup_window: Option<Duration>,
    /// Fraction of batches without a trace context that are sampled, 0 to 1; 0 uses the node's setting.
    pub trace_sample_ratio: f64,
}

/// The default retention, the same as Kafka's.
pub const DEFAULT_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);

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

impl TopicConfig {
    /// With every default filled in.
    pub fn resolved(&self) -> Resolved {
        Resolved {
            retention: match self.retention {
                None => Some(DEFAULT_RETENTION),
                Some(Retention::For(time)) => Some(time),
                Some(Retention::Unlimited) => None,
            },
            retention_bytes: self.retention_bytes,
            max_batch_bytes: self.max_batch_bytes.map_or(limits::BATCH_DEFAULT_MAX_BYTES, |b| b as usize),
            dedup_window: self.dedup_window,
            trace_sample_ratio: self.trace_sample_ratio.unwrap_or(0.0),
        }
    }

    /// Validates the settings.
    pub fn check(&self) -> Result<(), InvalidConfig> {
        let invalid = |field, value: String, expected| Err(InvalidConfig { field, value, expected });
        if let Some(Retention::For(time)) = self.retention
            && time < Duration::from_secs(1)
        {
            return invalid("retention", format!("{time:?}"), "expected at least 1s, or -1s for no limit");
        }
        if let Some(bytes @ ..1024) = self.retention_bytes {
            return invalid(
                "retention_bytes",
                bytes.to_string(),
                "expected at least 1024, or -1 for no limit",
            );
        }
        if let Some(bytes) = self.max_batch_bytes
            && !(1024..=limits::BATCH_MAX_BYTES).contains(&(bytes as usize))
        {
            return invalid("max_batch_bytes", bytes.to_string(), "expected 1024 to 8388608");
        }
        if let Some(window) = self.dedup_window
            && !(Duration::from_secs(1)..=Duration::from_secs(7 * 24 * 3600)).contains(&window)
        {
            return invalid("dedup_window", format!("{window:?}"), "expected 1s to 7 days, or 0 for none");
        }
        if let Some(ratio) = self.trace_sample_ratio
            && !(0.0..=1.0).contains(&ratio)
        {
            return invalid("trace_sample_ratio", ratio.to_string(), "expected 0 to 1");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_cannot_work_are_named() {
        let bad = TopicConfig { max_batch_bytes: Some(12), ..TopicConfig::default() };
        assert_eq!(
            bad.check().unwrap_err().to_string(),
            "config.max_batch_bytes is 12, expected 1024 to 8388608"
        );
        assert!(TopicConfig::default().check().is_ok());
        let nan = TopicConfig { trace_sample_ratio: Some(f64::NAN), ..TopicConfig::default() };
        assert!(nan.check().is_err());
    }
}
