//! A released feature level is frozen: its nodes cannot decode a command, a row or a setting that is added to it later.

use flotilla_machine::level;
use flotilla_types::topic::SETTINGS;
use flotilla_types::{FeatureLevel, StateWrite, WriteSet, with_queue_settings};
use std::ops::RangeInclusive;

/// The level of the latest release. Only a release changes this file.
const RELEASED: FeatureLevel = FeatureLevel(17);
const REMEDY: &str = "an addition requires a new feature level; see docs/CONTRIBUTING.md";

/// Asserts that the released levels have exactly these kinds, each in version 1.
fn assert_kinds(level_of: fn(u8, u8) -> FeatureLevel, kinds: &[RangeInclusive<u8>]) {
    for [version, kind] in (0..=u16::MAX).map(u16::to_le_bytes) {
        let is_released = version == 1 && kinds.iter().any(|range| range.contains(&kind));
        assert_eq!(
            level_of(version, kind) <= RELEASED,
            is_released,
            "kind {kind}, version {version}: {REMEDY}"
        );
    }
}

#[test]
fn released_levels_keep_their_commands() {
    let level_of = |version, kind| level::of_command(&[version, kind]);
    assert_kinds(level_of, &[1..=19, 32..=85, 96..=107, 111..=139, 145..=148]);
}

#[test]
fn released_levels_keep_their_rows() {
    let level_of = |version: u8, kind: u8| {
        let row = StateWrite { key: vec![kind].into(), value: Some(vec![version].into()) };
        level::of_changes(&WriteSet { state: [row].into_iter().collect(), ..WriteSet::default() })
    };
    assert_kinds(level_of, &[1..=3, 16..=62, 64..=82, 96..=100, 112..=125]);
}

/// Each name with its level.
fn settings_of(levels: &[(u32, &'static str)]) -> Vec<(u32, &'static str)> {
    levels.iter().flat_map(|(level, names)| names.split(' ').map(|name| (*level, name))).collect()
}

/// Settings are stored by position, so the order is part of the format.
#[test]
fn released_levels_keep_their_topic_settings() {
    let levels = [
        (0, "retention retention_bytes max_batch_bytes dedup_window trace_sample_ratio"),
        (7, "max_backlog"),
        (8, "schema_subject schema_check"),
        (14, "cleanup tombstone_retention min_compaction_lag"),
        (15, "max_retention_delay schema_framing schema_message schema_extra_subjects"),
        (15, "local_retention local_retention_bytes archive"),
    ];
    let released = SETTINGS.iter().filter(|setting| setting.level <= RELEASED);
    let found: Vec<_> = released.map(|setting| (setting.level.get(), setting.name)).collect();
    assert_eq!(found, settings_of(&levels), "{REMEDY}");
}

#[test]
fn released_levels_keep_their_queue_settings() {
    macro_rules! rows {
        ($(#[$doc:meta] $tag:literal, $variant:ident, $name:ident: $type:ty, $level:ident, $default:literal, $expected:literal;)+) => {
            [$(($tag, FeatureLevel::$level, stringify!($name))),+]
        };
    }
    let levels = [
        (6, "filter"),
        (7, "max_rate canary"),
        (15, "priority_by fair_by max_in_flight_per_tenant start_after"),
        (16, "hold_retention dead_letters close_uses_attempt"),
        (17, "unique unlimited_attempts immediate_releases max_releases isolate_after"),
        (17, "owns_dead_letters sqs"),
    ];
    let expected: Vec<_> = (1..).zip(settings_of(&levels)).collect();
    let released = with_queue_settings!(rows).into_iter().filter(|(_, level, _)| *level <= RELEASED);
    let found: Vec<_> = released.map(|(tag, level, name)| (tag, (level.get(), name))).collect();
    assert_eq!(found, expected, "{REMEDY}");
}
