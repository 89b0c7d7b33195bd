//! The feature level of each kind of state row, and of the commands whose level depends on their fields. The other commands
//! declare it on their variant.
//!
//! A kind without a level has [`FeatureLevel::UNASSIGNED`], so it is refused in every test that uses it. The kinds of a
//! released level never change: a new kind, or a new version of one, gets a new level.

use crate::command::Command;
use crate::controller::topic_config;
use crate::encoding::{Field, Reader, Variants};
use crate::queue::{Policy, settings_level_after};
use flotilla_types::limits::TRANSACTION_TIMEOUT_MAX_MS;
use flotilla_types::{FeatureLevel, GroupId, ResourcePattern, TopicId, TopicName, TransactionalId, WriteSet};

/// The level that a cluster must have before this encoded command may be proposed.
pub fn of_command(header: &[u8]) -> FeatureLevel {
    // Version, then kind.
    match header {
        // `CreateTopic` and `UpdateTopic` have the level of their settings.
        [1, 36, fields @ ..] => topic_config::level_after::<TopicName>(fields),
        [1, 37, fields @ ..] => topic_config::level_after::<TopicId>(fields),
        // `Grant` and `Revoke` start with a principal and a resource.
        [1, 47..=48, fields @ ..] => <(String, String)>::take(&mut Reader::new(fields))
            .map_or(FeatureLevel::BASE, |(_, resource)| of_resource(resource.as_bytes())),
        // `Init` and `InitKafka` start with a transactional id and a timeout.
        [1, 96 | 105, fields @ ..] if has_long_timeout(fields) => FeatureLevel::V0_2,
        [1, 119..=120, fields @ ..] => settings_level_after::<GroupId>(fields),
        [1, 125, fields @ ..] => settings_level_after::<(GroupId, Policy)>(fields).max(FeatureLevel::V0_3),
        [1, kind, ..] => Command::level_of_kind(*kind).unwrap_or(FeatureLevel::UNASSIGNED),
        _ => FeatureLevel::UNASSIGNED,
    }
}

/// Like [`of_command`], but includes the level of the ids in the command. That requires decoding it, which is skipped if
/// the `current` level allows all ids.
pub fn of_proposal(header: &[u8], current: FeatureLevel) -> FeatureLevel {
    let mut reader = Reader::new(header);
    if current < FeatureLevel::KAFKA_GROUPS {
        Command::read(&mut reader).ok();
    }
    of_command(header).max(reader.id_level)
}

/// The level that a cluster must have before these rows may be written. Deletions need none.
pub fn of_changes(changes: &WriteSet) -> FeatureLevel {
    let written = changes.state.iter().filter_map(|row| Some(of_row(&row.key, row.value.as_ref()?)));
    written.max().unwrap_or(FeatureLevel::BASE)
}

/// The size at which a shard of this level refuses entries of a table that applications share. From level 17, leaders add a
/// reserve of up to the same size to the table's `limit`, and enforce the sum.
pub const fn shared_limit(limit: usize, level: FeatureLevel) -> usize {
    if level.get() >= FeatureLevel::V0_4.get() { 2 * limit } else { limit }
}

fn of_row(key: &[u8], value: &[u8]) -> FeatureLevel {
    // Version, then kind.
    match (value, key.first()) {
        // A topic's row has the level of its settings.
        ([1, fields @ ..], Some(34)) => topic_config::level_after::<TopicName>(fields),
        ([1, ..], Some(40)) => key.rsplit(|byte| *byte == 0).next().map_or(FeatureLevel::BASE, of_resource),
        ([1, ..], Some(1..=2 | 16..=27 | 32..=41 | 64..=73 | 96..=98)) => FeatureLevel::BASE,
        ([1, ..], Some(28..=29)) => FeatureLevel::RETENTION,
        ([1, ..], Some(42..=43)) => FeatureLevel::GENERATIONS,
        ([1, ..], Some(44..=45)) => FeatureLevel::NODES,
        ([1, ..], Some(30)) => FeatureLevel::QUEUE_CONTROL,
        ([1, fields @ ..], Some(31)) => settings_level_after::<()>(fields),
        ([1, ..], Some(74)) => FeatureLevel::FILTERS,
        ([1, ..], Some(46..=49)) => FeatureLevel::SCHEMAS,
        ([1, ..], Some(99 | 112)) => FeatureLevel::SETTLEMENTS,
        ([1, ..], Some(50 | 113)) => FeatureLevel::KAFKA,
        ([1, ..], Some(75..=79)) => FeatureLevel::KAFKA_GROUPS,
        ([1, ..], Some(100 | 114)) => FeatureLevel::KAFKA_TRANSACTIONS,
        ([1, ..], Some(80..=81)) => FeatureLevel::KAFKA_ASSIGNMENT,
        ([1, ..], Some(115..=116)) => FeatureLevel::COMPACTION,
        ([1, ..], Some(51..=55 | 117..=118)) => FeatureLevel::V0_2,
        ([1, ..], Some(56..=60 | 82 | 119..=121)) => FeatureLevel::V0_3,
        ([1, ..], Some(3 | 61..=62 | 122..=125)) => FeatureLevel::V0_4,
        ([1, ..], Some(63)) => FeatureLevel::V0_5,
        _ => FeatureLevel::UNASSIGNED,
    }
}

fn has_long_timeout(fields: &[u8]) -> bool {
    <(TransactionalId, u32)>::take(&mut Reader::new(fields))
        .is_ok_and(|(_, timeout_ms)| timeout_ms > TRANSACTION_TIMEOUT_MAX_MS)
}

/// The level of an ACL for this resource.
fn of_resource(text: &[u8]) -> FeatureLevel {
    String::from_utf8_lossy(text)
        .parse::<ResourcePattern>()
        .map_or(FeatureLevel::BASE, |pattern| pattern.level())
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
        assert_eq!(level(&[(1, Some(1)), (255, None)]), FeatureLevel::BASE);
        assert_eq!(level(&[(1, Some(1)), (255, Some(1))]), FeatureLevel::UNASSIGNED);
        assert_eq!(level(&[(1, Some(255))]), FeatureLevel::UNASSIGNED);
    }
}
