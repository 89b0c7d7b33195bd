//! Which fields of a topic an update changes.

use super::{Error, UpdateTopic, compaction, dead_letters};
use flotilla_types::topic::{SETTINGS, Setting, TopicSettings};
use std::collections::BTreeMap;

const WHOLE: [&str; 4] = ["config", "labels", "partition_count", "replication_factor"];
/// Precedes the key of one label, which is set or removed.
const LABEL_PREFIX: &str = "labels.";
/// The settings that are removed together with the subject.
const NEED_SUBJECT: [&str; 4] = ["schema_check", "schema_framing", "schema_message", "schema_extra_subjects"];

/// Refuses names of fields that do not exist or cannot be changed.
pub(crate) fn check(fields: &[String]) -> Result<(), Error> {
    let config: Vec<&str> = SETTINGS.iter().map(|setting| setting.path).collect();
    match fields.iter().find(|field| !config.contains(&field.as_str()) && !WHOLE.contains(&field.as_str())) {
        None => Ok(()),
        Some(unknown) => {
            let unknown: String = unknown.chars().take(80).collect();
            let expected =
                format!("expected {}, {LABEL_PREFIX}KEY or {}", WHOLE.join(", "), config.join(", "));
            Err(Error::invalid("update_mask", unknown, expected))
        }
    }
}

/// What the topic's settings, labels and partition count come to. `None` = the count stays.
pub(crate) fn merge(
    update: &UpdateTopic,
    config: &TopicSettings,
    labels: &BTreeMap<String, String>,
) -> (TopicSettings, BTreeMap<String, String>, Option<u32>) {
    let all = update.fields.is_empty();
    let named = |field: &str| all || update.lists(field);
    let mut merged = if named("config") { update.config.clone() } else { config.clone() };
    let mut kept = labels.clone();
    for setting in SETTINGS.iter().filter(|setting| named(setting.path)) {
        merged.set(setting, update.config.get(setting));
        if let Some(label) = compaction::kafka_label(setting) {
            kept.remove(label);
        }
    }
    if config.schema_subject.is_some() && merged.schema_subject.is_none() {
        for setting in SETTINGS.iter().filter(|setting| NEED_SUBJECT.contains(&setting.name)) {
            if !named(setting.path) {
                merged.set(setting, None);
            }
        }
    }
    let mut labels = if named("labels") { update.labels.clone() } else { kept };
    compaction::adopt_kafka_labels(&mut merged, &mut labels);
    (merged, labels, update.new_partition_count())
}

impl UpdateTopic {
    /// Whether the mask contains exactly this path.
    pub(crate) fn lists(&self, path: &str) -> bool {
        self.fields.iter().any(|field| field == path)
    }

    pub(super) fn changes_labels(&self) -> bool {
        self.fields.is_empty()
            || self.lists("labels")
            || self.fields.iter().any(|field| field.starts_with(LABEL_PREFIX))
    }

    /// The equivalent update that replaces all labels of a topic with the `current` ones.
    pub(super) fn with_all_labels(&self, current: &BTreeMap<String, String>) -> Self {
        let mut update = self.clone();
        let keys: Vec<&str> =
            self.fields.iter().filter_map(|field| field.strip_prefix(LABEL_PREFIX)).collect();
        update.fields.retain(|field| !field.starts_with(LABEL_PREFIX));
        if keys.is_empty() || self.lists("labels") {
            dead_letters::keep_sources(&mut update, current);
            return update;
        }
        update.labels = current.clone();
        let reset =
            SETTINGS.iter().filter(|setting| self.lists(setting.path)).filter_map(compaction::kafka_label);
        for key in keys.iter().copied().chain(reset.collect::<Vec<&str>>()) {
            update.labels.remove(key);
        }
        update
            .labels
            .extend(keys.into_iter().filter_map(|key| Some((key.to_owned(), self.labels.get(key)?.clone()))));
        update.fields.push("labels".to_owned());
        update
    }

    /// The settings and labels that a topic has after the update.
    pub(crate) fn result(
        &self,
        config: &TopicSettings,
        labels: &BTreeMap<String, String>,
    ) -> (TopicSettings, BTreeMap<String, String>) {
        let update = if self.changes_labels() { self.with_all_labels(labels) } else { self.clone() };
        let (config, labels, _) = merge(&update, config, labels);
        (config, labels)
    }

    /// Whether the mask and the resulting settings are valid.
    pub(crate) fn is_valid(&self, config: &TopicSettings) -> bool {
        check(&self.with_all_labels(&BTreeMap::new()).fields).is_ok() && config.check().is_ok()
    }

    /// Whether the update names a setting, instead of resetting it by replacing all of them.
    pub(crate) fn names_setting(&self, name: &str) -> bool {
        let replaces_all = self.fields.is_empty() || self.lists("config");
        let is_given = |setting: &Setting| self.lists(setting.path) || self.config.get(setting).is_some();
        !replaces_all || SETTINGS.iter().any(|setting| setting.name == name && is_given(setting))
    }

    /// The settings that the update sets.
    pub(crate) fn selected_settings(&self) -> TopicSettings {
        merge(self, &TopicSettings::default(), &BTreeMap::new()).0
    }

    /// The replication factor that the update sets; `None` if it leaves the factor unchanged.
    pub(crate) fn new_replication_factor(&self) -> Option<u32> {
        self.lists("replication_factor").then_some(self.replication_factor)
    }

    /// The partition count that the update sets; `None` if it leaves the count unchanged.
    pub(crate) fn new_partition_count(&self) -> Option<u32> {
        let is_named = self.lists("partition_count");
        (is_named || (self.fields.is_empty() && self.partition_count > 0)).then_some(self.partition_count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::TopicName;
    use flotilla_types::topic::Retention;

    fn update(fields: &[&str], partition_count: u32) -> UpdateTopic {
        UpdateTopic {
            name: TopicName::new("t").unwrap(),
            id: None,
            fields: fields.iter().map(|field| (*field).to_owned()).collect(),
            config: TopicSettings { max_batch_bytes: Some(2048), ..TopicSettings::default() },
            labels: BTreeMap::from([("a".to_owned(), "b".to_owned())]),
            partition_count,
            replication_factor: 0,
            validate_only: false,
        }
    }

    #[test]
    fn only_named_fields_change() {
        let before = TopicSettings { retention: Some(Retention::Unlimited), ..TopicSettings::default() };
        let none = BTreeMap::new();
        let (config, labels, count) = merge(&update(&["config.max_batch_bytes"], 9), &before, &none);
        assert_eq!(config, TopicSettings { max_batch_bytes: Some(2048), ..before.clone() });
        assert_eq!((labels.len(), count), (0, None));
        let (config, ..) = merge(&update(&["config.retention"], 0), &before, &none);
        assert_eq!(config.retention, None, "a named field that is absent goes back to its default");
        let (config, labels, count) = merge(&update(&[], 9), &before, &none);
        assert_eq!((config.retention, labels.len(), count), (None, 1, Some(9)));
        let (config, labels, count) = merge(&update(&["partition_count"], 0), &before, &none);
        assert_eq!((config, labels.len(), count), (before, 0, Some(0)));
    }

    #[test]
    fn unknown_fields_are_refused() {
        assert!(check(&update(&["config", "labels"], 0).fields).is_ok());
        assert!(check(&update(&["config.flush"], 0).fields).is_err());
        assert!(check(&update(&["topic_id"], 0).fields).is_err());
    }
}
