//! The effect of a topic's Kafka configs, which are its labels `kafka.NAME`, and of their cluster-wide defaults.

use super::kafka_settings::Native;
use flotilla_types::dead_letter;
use flotilla_types::record::kafka::Codec;
use flotilla_types::topic::{Entry, TopicSettings};
use std::collections::BTreeMap;

/// Followed by a label, it is the name of the controller's setting that has the label's default.
pub(crate) const DEFAULT_PREFIX: &str = "default.";

/// The settings that can have a default. Compaction cannot, because enabling it requires checks of each topic.
const INHERITED: [(&str, Native); 7] = [
    ("kafka.retention.ms", Native::Retention),
    ("kafka.retention.bytes", Native::RetentionBytes),
    ("kafka.max.message.bytes", Native::MaxBatchBytes),
    ("kafka.delete.retention.ms", Native::TombstoneRetention),
    ("kafka.min.compaction.lag.ms", Native::MinCompactionLag),
    ("kafka.local.retention.ms", Native::LocalRetention),
    ("kafka.local.retention.bytes", Native::LocalRetentionBytes),
];

type Labels = BTreeMap<String, String>;

/// The configs that apply to a topic. An invalid label counts as absent.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KafkaConfigs {
    /// Whether the append time replaces the timestamps of records.
    pub has_append_time: bool,
    /// The codec in which Kafka batches are stored; `None` keeps the producer's.
    pub codec: Option<Codec>,
    /// The number of replicas that must have a batch, if that is more than a majority.
    pub min_in_sync: usize,
    /// How far a timestamp may be before the leader's clock, in milliseconds.
    pub max_before_ms: Option<i64>,
    /// How far a timestamp may be after it.
    pub max_after_ms: Option<i64>,
    /// The settings that the topic takes from the defaults, or that its other configs override.
    pub(super) inherited: Vec<Entry>,
    /// The topic's Kafka labels and the defaults; empty if it has no Kafka label of its own.
    pub(crate) labels: Labels,
}

impl KafkaConfigs {
    pub(crate) fn new(config: &TopicSettings, own: &Labels, defaults: &Labels) -> Self {
        // A default must not delete or reject dead letters.
        let none = Labels::new();
        let defaults = if own.contains_key(dead_letter::LABEL) { &none } else { defaults };
        let get = |label: &str| own.get(label).or_else(|| defaults.get(label)).map(|text| text.trim());
        let number = |label: &str| get(label)?.parse::<i64>().ok().filter(|number| *number >= 0);
        let bound = |label| number(label).or_else(|| number("kafka.message.timestamp.difference.max.ms"));
        let is_tiered = get("kafka.remote.storage.enable") == Some("true");
        let applicable = INHERITED.into_iter().filter(|(_, native)| is_tiered || !native.is_tiering());
        let inherited = applicable.filter_map(|(label, native)| {
            let is_unset = config.get(native.setting()).is_none() && !own.contains_key(label);
            Some((native.setting(), native.value(defaults.get(label).filter(|_| is_unset)?)))
        });
        let mut inherited: Vec<Entry> = inherited.collect();
        // Without a cleanup policy, nothing is deleted.
        if own.get("kafka.cleanup.policy").is_some_and(String::is_empty) && !config.is_compacted() {
            inherited.extend(
                [Native::Retention, Native::RetentionBytes].map(|limit| (limit.setting(), limit.value("-1"))),
            );
        }
        let kafka = || own.iter().filter(|(name, _)| name.starts_with("kafka."));
        let merged = defaults.iter().filter(|_| kafka().next().is_some()).chain(kafka());
        Self {
            has_append_time: get("kafka.message.timestamp.type") == Some("LogAppendTime"),
            codec: get("kafka.compression.type").and_then(codec),
            min_in_sync: number("kafka.min.insync.replicas").unwrap_or(0) as usize,
            max_before_ms: bound("kafka.message.timestamp.before.max.ms"),
            max_after_ms: bound("kafka.message.timestamp.after.max.ms"),
            inherited,
            labels: merged.map(|(name, value)| (name.clone(), value.clone())).collect(),
        }
    }

    /// A topic's own settings together with those that it takes from the defaults.
    pub fn effective(&self, own: &TopicSettings) -> TopicSettings {
        let mut settings = own.clone();
        for (setting, value) in &self.inherited {
            settings.set(setting, *value);
        }
        settings
    }
}

fn codec(name: &str) -> Option<Codec> {
    let names = ["uncompressed", "gzip", "snappy", "lz4", "zstd"];
    names.iter().position(|known| *known == name).map(|number| Codec::ALL[number])
}
