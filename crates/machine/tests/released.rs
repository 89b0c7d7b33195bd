//! A released feature level is frozen: its nodes cannot decode a command, a row or a setting that is added to it later.

use flotilla_machine::level;
use flotilla_types::topic::SETTINGS;
use flotilla_types::{FeatureLevel, StateWrite, WriteSet};
use std::ops::RangeInclusive;

/// The level of the latest release. Only a release changes this file.
const RELEASED: FeatureLevel = FeatureLevel(16);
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
    assert_kinds(level_of, &[1..=16, 32..=85, 96..=107, 111..=126, 128..=139, 145..=145]);
}

#[test]
fn released_levels_keep_their_rows() {
    let level_of = |version: u8, kind: u8| {
        let row = StateWrite { key: vec![kind].into(), value: Some(vec![version].into()) };
        level::of_changes(&WriteSet { state: [row].into_iter().collect(), ..WriteSet::default() })
    };
    assert_kinds(level_of, &[1..=2, 16..=60, 64..=82, 96..=100, 112..=121]);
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
    let expected: Vec<_> = levels
        .into_iter()
        .flat_map(|(level, names)| names.split(' ').map(move |name| (level, name)))
        .collect();
    let released = SETTINGS.iter().filter(|setting| setting.level <= RELEASED);
    let found: Vec<_> = released.map(|setting| (setting.level.get(), setting.name)).collect();
    assert_eq!(found, expected, "{REMEDY}");
}
