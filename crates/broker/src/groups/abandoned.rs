//! Groups that have had neither a member nor a commit for a week. They keep their offsets, but are not measured, raise no alert
//! and throttle no producer. A coordinator that is nearly full evicts the oldest.

use super::GroupCoordinator;
use super::lead::look;
use super::offsets_budget::offsets_size;
use crate::core::clock::retention_from_log_time;
use flotilla_machine::groups::{Command, GROUPS_MAX, Group, Groups};
use flotilla_raft::Shard;
use flotilla_types::TimestampMs;

const ABANDONED_AFTER_MS: i64 = 7 * 24 * 3600 * 1000;
/// The usage of a limit, in percent, at which an eviction starts and at which it ends.
const EVICTION_STARTS: usize = 95;
const EVICTION_ENDS: usize = 90;

pub(crate) fn is_abandoned(group: &Group, now: TimestampMs) -> bool {
    group.empty_since().is_some_and(|since| now.saturating_sub(since) > ABANDONED_AFTER_MS)
}

/// The latest time since which a group must have been empty to be evicted. `None` if none is.
fn eviction_time(
    groups: &Groups,
    (bytes, bytes_max): (usize, usize),
    now: TimestampMs,
) -> Option<TimestampMs> {
    let exceeds = |(count, bytes): (usize, usize), percent: usize| {
        count * 100 >= GROUPS_MAX * percent || bytes * 100 >= bytes_max * percent
    };
    let (mut used, mut latest) = ((groups.len(), bytes), None);
    if !exceeds(used, EVICTION_STARTS) {
        return None;
    }
    let abandoned = groups.iter().filter(|(_, group)| is_abandoned(group, now));
    let mut abandoned: Vec<_> =
        abandoned.map(|(id, group)| (group.empty_since(), offsets_size(id, group, now))).collect();
    abandoned.sort_unstable();
    for (since, size) in abandoned {
        (used, latest) = ((used.0 - 1, used.1.saturating_sub(size)), since);
        if !exceeds(used, EVICTION_ENDS) {
            break;
        }
    }
    latest
}

impl GroupCoordinator {
    pub(super) async fn evict_abandoned(&self, shard: &Shard, now: TimestampMs) {
        let bytes = self.notices.offsets.lock().get(&shard.id()).map_or(0, |usage| usage.used);
        let limit = self.config.groups.offsets_bytes.get();
        let Ok(Some(latest)) = look(shard, |groups| eviction_time(groups, (bytes, limit), now)) else {
            return;
        };
        let empty_since = flotilla_types::format::rfc3339(latest);
        tracing::warn!(shard = %shard.id(), %empty_since, "the coordinator is nearly full, so its oldest abandoned groups are deleted");
        let log_time = shard.read(flotilla_machine::Shard::log_time);
        let retention_ms = retention_from_log_time((now - latest - 1).unsigned_abs(), log_time, now);
        self.expire_all(shard, Command::ExpireOffsets { retention_ms, now }).await;
        // The measurement is outdated.
        self.notices.offsets.lock().remove(&shard.id());
    }
}
