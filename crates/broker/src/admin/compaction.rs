//! The rules for the compaction settings of a topic.

use super::{Error, UpdateTopic};
use flotilla_types::topic::{SETTINGS, Setting, TopicSettings, Value};
use std::collections::BTreeMap;
use std::time::Duration;

/// Rejects a requested retention limit that would have no effect.
pub(crate) fn check_retention(
    config: &TopicSettings,
    is_requested: impl Fn(&Setting) -> bool,
) -> Result<(), Error> {
    match config.inactive_limits().into_iter().find(|(setting, _)| is_requested(setting)) {
        Some((setting, value)) => {
            let expected =
                "expected no limit while config.cleanup is compact; use compact+delete to apply it";
            Err(Error::invalid(setting.path, value.to_string(), expected))
        }
        None => Ok(()),
    }
}

/// Validates an update through the native API.
pub(super) fn check_update(
    update: &UpdateTopic,
    before: &TopicSettings,
    after: &TopicSettings,
) -> Result<(), Error> {
    // An older client always sends `delete`. If it replaced all settings, retention would delete the latest values.
    if before.is_compacted() && !after.is_compacted() && !update.lists("config.cleanup") {
        let expected = "expected config.cleanup in update_mask to disable compaction";
        return Err(Error::invalid("config.cleanup", "delete", expected));
    }
    check_retention(after, |setting| update.lists(setting.path) || before.get(setting) != after.get(setting))
}

/// The label in which the Kafka listener stores a setting, in milliseconds.
pub(super) fn kafka_label(setting: &Setting) -> Option<&'static str> {
    match setting.name {
        "tombstone_retention" => Some("kafka.delete.retention.ms"),
        "min_compaction_lag" => Some("kafka.min.compaction.lag.ms"),
        _ => None,
    }
}

/// Fills the unset settings of a compacted topic from their labels. A label remains if its value had to be adjusted.
pub(super) fn adopt_kafka_labels(config: &mut TopicSettings, labels: &mut BTreeMap<String, String>) {
    for setting in SETTINGS {
        if config.is_compacted()
            && config.get(setting).is_none()
            && let Some(label) = kafka_label(setting)
            && let Some(millis) = labels.get(label).and_then(|text| text.trim().parse::<u64>().ok())
        {
            let time = Duration::from_millis(millis);
            let value = setting.nearest_duration(time);
            config.set(setting, value);
            if value == Some(Value::Duration(time)) {
                labels.remove(label);
            }
        }
    }
}

#[cfg(test)]
mod tests;
