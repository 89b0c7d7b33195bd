//! The first five topic settings. The client library exports these structs, and callers may list all their
//! fields, so later settings exist only in [`TopicSettings`].

use super::{Entry, InvalidConfig, ResolvedSettings, Retention, Setting, TopicSettings, Value};
use std::time::Duration;

/// A topic's basic settings. `None` means the cluster's default. [`TopicSettings`] has all settings.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicConfig {
    /// See [`TopicSettings::retention`].
    pub retention: Option<Retention>,
    /// See [`TopicSettings::retention_bytes`].
    pub retention_bytes: Option<u64>,
    /// See [`TopicSettings::max_batch_bytes`].
    pub max_batch_bytes: Option<u32>,
    /// See [`TopicSettings::dedup_window`].
    pub dedup_window: Option<Duration>,
    /// See [`TopicSettings::trace_sample_ratio`].
    pub trace_sample_ratio: Option<f64>,
}

/// A [`TopicConfig`] with all defaults filled in.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Resolved {
    /// See [`ResolvedSettings::retention`].
    pub retention: Option<Duration>,
    /// See [`ResolvedSettings::retention_bytes`].
    pub retention_bytes: Option<u64>,
    /// See [`ResolvedSettings::max_batch_bytes`].
    pub max_batch_bytes: usize,
    /// See [`ResolvedSettings::dedup_window`].
    pub dedup_window: Option<Duration>,
    /// See [`ResolvedSettings::trace_sample_ratio`].
    pub trace_sample_ratio: f64,
}

impl TopicConfig {
    /// Returns the value of a setting, or `None` if it is not set.
    pub fn get(&self, setting: &Setting) -> Option<Value> {
        TopicSettings::from(self).get(setting)
    }

    /// Like [`TopicSettings::set`], for the settings that this struct has.
    pub fn set(&mut self, setting: &Setting, value: Option<Value>) {
        let mut settings = TopicSettings::from(&*self);
        settings.set(setting, value);
        *self = Self::from(&settings);
    }

    /// Returns the settings with every default filled in.
    pub fn resolved(&self) -> Resolved {
        let ResolvedSettings {
            retention,
            retention_bytes,
            max_batch_bytes,
            dedup_window,
            trace_sample_ratio,
            ..
        } = TopicSettings::from(self).resolved();
        Resolved { retention, retention_bytes, max_batch_bytes, dedup_window, trace_sample_ratio }
    }

    /// See [`TopicSettings::entries`].
    pub fn entries(&self) -> Vec<Entry> {
        TopicSettings::from(self).entries()
    }

    /// See [`TopicSettings::with_defaults`].
    pub fn with_defaults(&self) -> Self {
        Self::from(&TopicSettings::from(self).with_defaults())
    }

    /// Validates the settings.
    pub fn check(&self) -> Result<(), InvalidConfig> {
        TopicSettings::from(self).check()
    }
}

impl From<&TopicConfig> for TopicSettings {
    fn from(config: &TopicConfig) -> Self {
        let TopicConfig { retention, retention_bytes, max_batch_bytes, dedup_window, trace_sample_ratio } =
            *config;
        Self {
            retention,
            retention_bytes,
            max_batch_bytes,
            dedup_window,
            trace_sample_ratio,
            ..Self::default()
        }
    }
}

impl From<&TopicSettings> for TopicConfig {
    fn from(settings: &TopicSettings) -> Self {
        let TopicSettings {
            retention,
            retention_bytes,
            max_batch_bytes,
            dedup_window,
            trace_sample_ratio,
            ..
        } = *settings;
        Self { retention, retention_bytes, max_batch_bytes, dedup_window, trace_sample_ratio }
    }
}

impl FromIterator<Entry> for TopicConfig {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Self {
        Self::from(&entries.into_iter().collect::<TopicSettings>())
    }
}
