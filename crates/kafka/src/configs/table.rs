//! The topic configs of Kafka 4, and those that it has removed.

use super::rule::Rule::{self, Boolean, GzipLevel, Int, ListOf, Long, OneOf, Ratio, Replicas, Version};
use flotilla_broker::routes::kafka_settings::Native;

pub(super) const REMOTE_STORAGE: &str = "remote.storage.enable";
const LONG_MAX: &str = "9223372036854775807";
/// The configs that the broker reads from their labels.
const COMPACTION_TIMING: [&str; 3] = ["max.compaction.lag.ms", "segment.bytes", "segment.ms"];
const CODECS: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];

pub(super) static CONFIGS: &[Config] = &[
    config("cleanup.policy", ListOf(&["compact", "delete"]), "delete")
        .broker("log.cleanup.policy")
        .native(Native::Cleanup),
    config("compression.gzip.level", GzipLevel, "-1").broker("compression.gzip.level"),
    config("compression.lz4.level", Int(1, 17), "9").broker("compression.lz4.level"),
    config("compression.type", OneOf(CODECS), "producer").broker("compression.type"),
    config("compression.zstd.level", Int(-131_072, 22), "3").broker("compression.zstd.level"),
    config("delete.retention.ms", Long(0), "86400000")
        .broker("log.cleaner.delete.retention.ms")
        .native(Native::TombstoneRetention),
    config("file.delete.delay.ms", Long(0), "60000").broker("log.segment.delete.delay.ms"),
    config("flush.messages", Long(1), LONG_MAX).broker("log.flush.interval.messages"),
    config("flush.ms", Long(0), LONG_MAX).broker("log.flush.interval.ms"),
    config("follower.replication.throttled.replicas", Replicas, ""),
    config("index.interval.bytes", Int(0, i32::MAX), "4096").broker("log.index.interval.bytes"),
    config("leader.replication.throttled.replicas", Replicas, ""),
    config("local.retention.bytes", Long(-2), "-2")
        .broker("log.local.retention.bytes")
        .native(Native::LocalRetentionBytes),
    config("local.retention.ms", Long(-2), "-2")
        .broker("log.local.retention.ms")
        .native(Native::LocalRetention),
    config("max.compaction.lag.ms", Long(1), LONG_MAX).broker("log.cleaner.max.compaction.lag.ms"),
    config("max.message.bytes", Int(0, i32::MAX), "1048576")
        .broker("message.max.bytes")
        .native(Native::MaxBatchBytes),
    config("message.downconversion.enable", Boolean, "true").removed(),
    config("message.format.version", Version, "3.0-IV1").removed(),
    config("message.timestamp.after.max.ms", Long(0), LONG_MAX).broker("log.message.timestamp.after.max.ms"),
    config("message.timestamp.before.max.ms", Long(0), LONG_MAX)
        .broker("log.message.timestamp.before.max.ms"),
    config("message.timestamp.difference.max.ms", Long(0), LONG_MAX)
        .broker("log.message.timestamp.difference.max.ms")
        .removed(),
    config("message.timestamp.type", OneOf(&["CreateTime", "LogAppendTime"]), "CreateTime")
        .broker("log.message.timestamp.type"),
    config("min.cleanable.dirty.ratio", Ratio, "0.5").broker("log.cleaner.min.cleanable.ratio"),
    config("min.compaction.lag.ms", Long(0), "0")
        .broker("log.cleaner.min.compaction.lag.ms")
        .native(Native::MinCompactionLag),
    config("min.insync.replicas", Int(1, i32::MAX), "1").broker("min.insync.replicas"),
    config("preallocate", Boolean, "false").broker("log.preallocate"),
    config("remote.log.copy.disable", Boolean, "false"),
    config("remote.log.delete.on.disable", Boolean, "false"),
    config(REMOTE_STORAGE, Boolean, "false"),
    config("retention.bytes", Long(i64::MIN), "-1")
        .broker("log.retention.bytes")
        .native(Native::RetentionBytes),
    config("retention.ms", Long(-1), "604800000").broker("log.retention.ms").native(Native::Retention),
    config("segment.bytes", Int(14, i32::MAX), "1073741824").broker("log.segment.bytes"),
    config("segment.index.bytes", Int(4, i32::MAX), "10485760").broker("log.index.size.max.bytes"),
    config("segment.jitter.ms", Long(0), "0").broker("log.roll.jitter.ms"),
    config("segment.ms", Long(1), "604800000").broker("log.roll.ms"),
    config("unclean.leader.election.enable", Boolean, "false").broker("unclean.leader.election.enable"),
];

/// A topic config.
#[derive(Clone, Copy)]
pub(super) struct Config {
    pub name: &'static str,
    pub rule: Rule,
    pub default: &'static str,
    /// The broker config that provides the default in Kafka.
    pub broker: Option<&'static str>,
    /// `None` if the value is only stored as a label.
    pub native: Option<Native>,
    /// Whether only Kafka 3 has it.
    pub is_removed: bool,
}

const fn config(name: &'static str, rule: Rule, default: &'static str) -> Config {
    Config { name, rule, default, broker: None, native: None, is_removed: false }
}

impl Config {
    const fn broker(self, name: &'static str) -> Self {
        Self { broker: Some(name), ..self }
    }

    const fn native(self, native: Native) -> Self {
        Self { native: Some(native), ..self }
    }

    const fn removed(self) -> Self {
        Self { is_removed: true, ..self }
    }

    pub fn find(name: &str) -> Result<&'static Self, String> {
        let found = CONFIGS.iter().find(|config| config.name == name);
        found.ok_or_else(|| format!("unknown topic config name: {}", quote(name)))
    }

    /// Validates a value, and returns its canonical form.
    pub fn parse(&self, text: &str) -> Result<String, String> {
        let Self { name, rule, .. } = self;
        rule.parse(text).ok_or_else(|| format!("{name} is {}, expected {}", quote(text), rule.expected()))
    }

    pub fn label(&self) -> String {
        format!("kafka.{}", self.name)
    }

    pub fn documentation(&self) -> &'static str {
        match self.native {
            Some(native) => native.setting().help.split(',').next().unwrap_or_default(),
            None if self.name == REMOTE_STORAGE => {
                "Whether the local retention applies; backups do not depend on it"
            }
            None if COMPACTION_TIMING.contains(&self.name) => {
                "Determines which recent records are not compacted"
            }
            None if self.name == "compression.type" => "The codec in which Kafka batches are stored",
            None if self.name == "min.insync.replicas" => {
                "The replicas that must have a batch, if more than a majority"
            }
            None if self.name == "message.timestamp.type" => "Whether the append time replaces timestamps",
            None if self.name.starts_with("message.timestamp.") => {
                "Limits the distance of a timestamp from the leader's clock"
            }
            None => "Stored for compatibility; has no effect",
        }
    }
}

fn quote(text: &str) -> String {
    format!("{:?}", text.chars().take(80).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_match_the_topic_settings() {
        for config in CONFIGS {
            assert_eq!(config.parse(config.default).unwrap(), config.default);
            if let Some(native) = config.native {
                let default = native.setting().default;
                assert_eq!(native.value(config.default).or(default), default, "{}", config.name);
            }
        }
    }
}
