//! A released feature level is frozen: its nodes cannot decode a command, a row or a setting that is added to it later.

use flotilla_machine::{Command, controller, level};
use flotilla_types::topic::{SETTINGS, Setting};
use flotilla_types::{FeatureLevel, StateWrite, TopicId, WriteSet, with_queue_settings};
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

/// The level in the encoding of a topic that has only this setting.
fn stored_level(setting: &'static Setting) -> u32 {
    let config = [(setting, Some(setting.min))].into_iter().collect();
    let update = controller::Command::UpdateTopic { topic: TopicId(1), config, labels: [].into() };
    match Command::Controller(update).encode()[10..] {
        [2, a, b, c, d, ..] => u32::from_le_bytes([a, b, c, d]),
        _ => 0,
    }
}

/// Settings are stored by position, after their highest level, so the order and the levels are part of the format.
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
    let found: Vec<_> = released.map(|setting| (stored_level(setting), setting.name)).collect();
    let expected = levels.iter().flat_map(|(level, names)| names.split(' ').map(|name| (*level, name)));
    assert_eq!(found, expected.collect::<Vec<_>>(), "{REMEDY}");
}

#[test]
fn released_levels_keep_their_queue_settings() {
    macro_rules! rows {
        ($(#[$doc:meta] $tag:literal, $variant:ident, $name:ident: $type:ty, $level:ident, $default:literal, $expected:literal;)+) => {
            [$(($tag, FeatureLevel::$level, stringify!($name))),+]
        };
    }
    let names = "filter max_rate canary priority_by fair_by max_in_flight_per_tenant start_after hold_retention \
        dead_letters close_uses_attempt unique unlimited_attempts immediate_releases max_releases isolate_after \
        owns_dead_letters sqs";
    let expected: Vec<_> = (1..).zip(names.split(' ')).collect();
    let released = with_queue_settings!(rows).into_iter().filter(|(_, level, _)| *level <= RELEASED);
    let found: Vec<_> = released.map(|(tag, _, name)| (tag, name)).collect();
    assert_eq!(found, expected, "{REMEDY}");
}
