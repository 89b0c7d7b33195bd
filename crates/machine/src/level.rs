//! The feature level that each command and state row requires, and the older levels that shards can have stored.
//!
//! A command declares its level on its variant, unless the level depends on its fields. Everything up to
//! [`FeatureLevel::OLDEST`] has that level. A kind without a level has [`FeatureLevel::UNASSIGNED`], so it is refused in every
//! test that uses it. The kinds of a released level never change: a new kind, or a new version of one, gets a new level.
//!
//! A shard's stored level is lower than its node's while old entries are replayed, and until it is migrated. The effect of a
//! command depends only on the stored level.

use crate::command::Command;
use crate::controller::topic_config;
use crate::encoding::Variants;
use crate::queue::{Policy, settings_level_after};
use flotilla_types::{FeatureLevel, GroupId, TopicId, TopicName, WriteSet};

/// The level of a shard that has stored none.
pub const BASE: FeatureLevel = FeatureLevel(0);
/// Replicas have generations.
pub const GENERATIONS: FeatureLevel = FeatureLevel(3);
/// Nodes have states.
pub const NODES: FeatureLevel = FeatureLevel(4);
/// The controller has a record of each queue group, and dead-letter topics have the labels of their sources.
pub const QUEUE_RECORDS: FeatureLevel = FeatureLevel(16);
/// Shared tables have a reserve, schedules count by their size, and no limit refuses the result of a worker.
pub const V0_4: FeatureLevel = FeatureLevel(17);

/// The level that a cluster must have before this encoded command may be proposed.
pub fn of_command(header: &[u8]) -> FeatureLevel {
    // Version, then kind.
    match header {
        // `CreateTopic` and `UpdateTopic` have the level of their settings.
        [1, 36, fields @ ..] => topic_config::level_after::<TopicName>(fields),
        [1, 37, fields @ ..] => topic_config::level_after::<TopicId>(fields),
        [1, 125, fields @ ..] => settings_level_after::<(GroupId, Policy)>(fields),
        [1, kind, ..] => Command::level_of_kind(*kind).unwrap_or(FeatureLevel::UNASSIGNED),
        _ => FeatureLevel::UNASSIGNED,
    }
}

/// The level that a cluster must have before these rows may be written. Deletions need none.
pub fn of_changes(changes: &WriteSet) -> FeatureLevel {
    let written = changes.state.iter().filter_map(|row| Some(of_row(&row.key, row.value.as_ref()?)));
    written.max().unwrap_or(FeatureLevel::OLDEST)
}

/// The size at which a shard of this level refuses entries of a table that applications share. From level 17, leaders add a
/// reserve of up to the same size to the table's `limit`, and enforce the sum.
pub const fn shared_limit(limit: usize, level: FeatureLevel) -> usize {
    if level.get() >= V0_4.get() { 2 * limit } else { limit }
}

fn of_row(key: &[u8], value: &[u8]) -> FeatureLevel {
    // Version, then kind.
    match (value, key.first()) {
        // A topic's row has the level of its settings.
        ([1, fields @ ..], Some(34)) => topic_config::level_after::<TopicName>(fields),
        ([1, fields @ ..], Some(31)) => settings_level_after::<()>(fields),
        ([1, ..], Some(1..=3 | 16..=62 | 64..=82 | 96..=100 | 112..=125)) => FeatureLevel::OLDEST,
        ([1, ..], Some(63 | 126)) => FeatureLevel::V0_5,
        _ => FeatureLevel::UNASSIGNED,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Malformed;
    use crate::row::Row;
    use bytes::Bytes;
    use flotilla_types::StateWrite;

    #[test]
    fn exactly_the_commands_of_this_build_have_a_level() {
        for header in (0..=u16::MAX).map(u16::to_le_bytes) {
            let is_known = !matches!(Command::decode(&header), Err(Malformed::Unknown { .. }));
            assert_eq!(of_command(&header) <= FeatureLevel::LATEST, is_known, "version and kind {header:?}");
        }
    }

    #[test]
    fn exactly_the_rows_of_this_build_have_a_level() {
        for kind in 0..=u8::MAX {
            let is_known = Row::read(&[kind], &[]).is_ok();
            assert_eq!(of_row(&[kind], &[1]) <= FeatureLevel::LATEST, is_known, "kind {kind}");
        }
    }

    #[test]
    fn the_highest_written_row_decides() {
        let level = |rows: &[(u8, Option<u8>)]| {
            let state = rows.iter().map(|(kind, version)| StateWrite {
                key: Bytes::from(vec![*kind]),
                value: version.map(|version| Bytes::from(vec![version])),
            });
            of_changes(&WriteSet { state: state.collect(), ..WriteSet::default() })
        };
        assert_eq!(level(&[(1, Some(1)), (255, None)]), FeatureLevel::OLDEST);
        assert_eq!(level(&[(1, Some(1)), (255, Some(1))]), FeatureLevel::UNASSIGNED);
        assert_eq!(level(&[(1, Some(255))]), FeatureLevel::UNASSIGNED);
    }
}
