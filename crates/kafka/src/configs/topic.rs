//! Reads and changes a topic's Kafka configs.
//!
//! A config is stored in its topic setting. If there is none, or the setting cannot represent the exact value, it is stored
//! in the label `kafka.NAME`. gRPC clients can change both, so a label counts only if it is valid and matches the setting.
//!
//! Tools set configs such as `segment.bytes` and compare them later, so labels keep them from seeing drift. A retention below
//! the minimum is rounded up, because `retention.ms=0` is a common way to empty a topic. An update replaces all labels, so
//! the controller's leader applies it only if they are unchanged, and the node retries otherwise.

use super::entry::{Entry, Source};
use super::rule::{Type, items};
use super::table::{CONFIGS, Config, REMOTE_STORAGE};
use flotilla_broker::TopicEdit;
use flotilla_broker::compaction::SEGMENTS_LABEL;
use flotilla_broker::routes::kafka_settings::{self as native, Native};
use flotilla_types::dead_letter;
use flotilla_types::topic::TopicSettings;
use std::collections::{BTreeMap, HashSet};

type Labels = BTreeMap<String, String>;

/// A change of one config.
#[derive(Clone, Copy)]
pub(crate) enum Change<'a> {
    Set(&'a str),
    Delete,
    Append(&'a str),
    Subtract(&'a str),
}

/// Lists all configs, including those that have their default. Those that Kafka has removed are listed only if they are set.
pub(crate) fn describe(settings: &TopicSettings, labels: &Labels, defaults: &Labels) -> Vec<Entry> {
    let entries = CONFIGS.iter().filter_map(|config| {
        let own = explicit_value(config, settings, labels).map(|value| (config.name, value, Source::Topic));
        let dynamic = defaults.get(&config.label()).filter(|_| !labels.contains_key(dead_letter::LABEL));
        let dynamic =
            config.broker.zip(dynamic).map(|(name, value)| (name, value.clone(), Source::DynamicDefault));
        let fixed = config.broker.map(|name| (name, config.default.to_owned(), Source::Default));
        let synonyms: Vec<_> = own.into_iter().chain(dynamic).chain(fixed).collect();
        let (value, source) =
            synonyms.first().map_or((config.default, Source::Default), |(_, value, source)| (value, *source));
        let value = value.to_owned();
        (!config.is_removed || source != Source::Default).then(|| Entry {
            name: config.name,
            source,
            value,
            value_type: config.rule.value_type(),
            synonyms,
            documentation: config.documentation(),
        })
    });
    entries.collect()
}

/// The changes that reset all Kafka configs. They do not affect other settings and labels.
pub(crate) fn reset_all<'a>() -> Vec<(&'a str, Change<'a>)> {
    CONFIGS.iter().map(|config| (config.name, Change::Delete)).collect()
}

/// Validates the changes, and applies them in order to a topic with these settings and labels.
pub(crate) fn edit(
    settings: &TopicSettings,
    labels: &Labels,
    changes: &[(&str, Change<'_>)],
    defaults: &Labels,
) -> Result<TopicEdit, String> {
    let (was_compacted, mut settings) = (settings.is_compacted(), settings.clone());
    let mut edit = TopicEdit { labels: labels.clone(), ..TopicEdit::default() };
    // The configs of tiered storage depend on each other, so they are edited as labels and applied together.
    let changes_tiering =
        tiering_configs().any(|config| changes.iter().any(|(name, _)| *name == config.name));
    for config in tiering_configs().filter(|_| changes_tiering) {
        edit.labels.remove(&config.label());
        edit.labels.extend(explicit_value(config, &settings, labels).map(|text| (config.label(), text)));
    }
    for &(name, change) in changes {
        let config = match Config::find(name) {
            // MirrorMaker deletes every config that has its default at the source, which may be another Kafka version.
            Err(_) if matches!(change, Change::Delete) => continue,
            found => found?,
        };
        let current = explicit_value(config, &settings, &edit.labels);
        let mut text = changed_value(config, current.as_deref(), change)?;
        if let Some(native) = config.native.filter(|native| !native.is_tiering()) {
            let setting = native.setting();
            let value = text.as_deref().filter(|_| !native.is_deferred()).and_then(|text| native.value(text));
            edit.settings.push((setting, value));
            settings.set(setting, value);
            if value.map(native::format) == text {
                text = None;
            }
        }
        match text {
            Some(text) => edit.labels.insert(config.label(), text),
            None => edit.labels.remove(&config.label()),
        };
    }
    if changes_tiering {
        apply_tiering(&settings, &mut edit);
    }
    check_compaction_lag(&settings, &edit.labels, defaults)?;
    if !settings.is_compacted() {
        edit.labels.remove(SEGMENTS_LABEL);
    } else if !was_compacted || labels.keys().any(|name| name.starts_with("kafka.")) {
        edit.labels.insert(SEGMENTS_LABEL.to_owned(), "true".to_owned());
    }
    Ok(edit)
}

fn tiering_configs() -> impl Iterator<Item = &'static Config> {
    CONFIGS
        .iter()
        .filter(|config| config.name == REMOTE_STORAGE || config.native.is_some_and(Native::is_tiering))
}

fn has_remote_storage(labels: &Labels) -> bool {
    labels.get(&format!("kafka.{REMOTE_STORAGE}")).is_some_and(|text| text == "true")
}

/// Moves the local retention from the labels to the settings if remote storage is enabled, and otherwise resets the settings.
fn apply_tiering(settings: &TopicSettings, edit: &mut TopicEdit) {
    for config in tiering_configs() {
        let Some(native) = config.native else { continue };
        let text = label_value(config, &edit.labels).filter(|_| has_remote_storage(&edit.labels));
        let value = text.as_deref().and_then(|text| native.value(text));
        if value.or(settings.get(native.setting())).is_some() {
            edit.settings.push((native.setting(), value));
        }
        if value.is_some() && value.map(native::format) == text {
            edit.labels.remove(&config.label());
        }
    }
}

fn label_value(config: &Config, labels: &Labels) -> Option<String> {
    config.parse(labels.get(&config.label())?).ok()
}

fn explicit_value(config: &Config, settings: &TopicSettings, labels: &Labels) -> Option<String> {
    let label = label_value(config, labels);
    let is_tiered = settings.local_retention.is_some() || settings.local_retention_bytes.is_some();
    if config.name == REMOTE_STORAGE && is_tiered {
        return Some("true".to_owned());
    }
    let Some(native) = config.native else { return label };
    let value = settings.get(native.setting());
    if value.is_none() && (native.is_deferred() || (native.is_tiering() && !has_remote_storage(labels))) {
        return label;
    }
    label.filter(|text| native.value(text) == value).or_else(|| value.map(native::format))
}

pub(super) fn changed_value(
    config: &Config,
    current: Option<&str>,
    change: Change<'_>,
) -> Result<Option<String>, String> {
    let current = items(current.unwrap_or(config.default));
    let list: Vec<&str> = match change {
        Change::Delete => return Ok(None),
        Change::Set(text) => return config.parse(text).map(Some),
        _ if config.rule.value_type() != Type::List => {
            return Err(format!(
                "cannot append to or subtract from {}, which is not a list; use SET",
                config.name
            ));
        }
        Change::Append(added) => {
            let mut seen = HashSet::new();
            current.chain(items(added)).filter(|item| seen.insert(*item)).collect()
        }
        Change::Subtract(removed) => {
            let removed: HashSet<&str> = items(removed).collect();
            current.filter(|item| !removed.contains(item)).collect()
        }
    };
    config.parse(&list.join(",")).map(Some)
}

fn check_compaction_lag(settings: &TopicSettings, labels: &Labels, defaults: &Labels) -> Result<(), String> {
    let lag = |name: &str| {
        let config = Config::find(name).ok()?;
        explicit_value(config, settings, labels)
            .or_else(|| label_value(config, defaults))?
            .parse::<i64>()
            .ok()
    };
    match (lag("min.compaction.lag.ms"), lag("max.compaction.lag.ms")) {
        (Some(min), Some(max)) if min > max => {
            Err(format!("min.compaction.lag.ms is {min}, expected at most max.compaction.lag.ms, {max}"))
        }
        _ => Ok(()),
    }
}
