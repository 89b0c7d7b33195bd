//! For how long groups lag: the age of the first record that each has not consumed.
//!
//! The partition's leader knows when a record was appended. It is queried only for partitions in which a group is
//! behind, and only once as long as the group stands still: a record that is committed never changes, so neither
//! does its time. Groups that are caught up, or stopped, cost no call and no look at a disk.
//!
//! An estimate from sampled end offsets would be inaccurate for bursts and for stalled groups, which matter most. The cost is
//! one lookup per partition every 15 s for a group that is behind and advancing. The value can be that old, and includes the
//! clock skew between two nodes.

use super::describe::{Stand, by_id, stands, state, waited};
use super::lead::look;
use super::status::{Activity, GroupStatus};
use super::{GroupCoordinator, Position};
use crate::core::gather::PARTITIONS_PER_REQUEST;
use crate::forward::{Wire, declare_request};
use flotilla_types::{GroupId, NodeId, Offset, ShardId, TimestampMs};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Looks at the disk in one go; other readers come in between.
const LOOKED_AT_ONCE: usize = 256;

/// A record that some group is to read next.
pub(crate) type NextRecord = (ShardId, u64);

/// A group's committed offset in each partition that it reads, or 0 where it has none.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct GroupOffsets {
    pub group: GroupId,
    /// `None` if they would exceed the size limit of the response.
    pub offsets: Option<Vec<NextRecord>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<GroupStatus>,
}

/// Cached append times of the records that groups read next. Only the entries that the last round needed are kept.
#[derive(Debug, Default)]
pub(crate) struct Times(Mutex<BTreeMap<NextRecord, TimestampMs>>);

impl Times {
    /// Forgets all but these; gives what is known of them.
    fn keep(&self, wanted: &BTreeSet<NextRecord>) -> BTreeMap<NextRecord, TimestampMs> {
        let mut known = self.0.lock();
        known.retain(|record, _| wanted.contains(record));
        known.clone()
    }

    fn learn(&self, times: &BTreeMap<NextRecord, TimestampMs>) {
        self.0.lock().extend(times);
    }
}

declare_request! {
    /// Returns when the records at these offsets were appended.
    struct GetAppendTimes { #[serde(rename = "asked")] records: Vec<(ShardId, u64)> }
    wire: Wire::new("Times", "Times"),
    handle: |request, groups: &GroupCoordinator| -> Vec<(ShardId, u64, TimestampMs)> {
        Ok(groups.times_here(request.records).await)
    }
}

impl GroupCoordinator {
    /// Completes positions that came without times, as far as leaders answer.
    pub(super) async fn fill_times(&self, stands: &[Stand], positions: &mut [Position]) {
        let next = |position: &Position| position.next.filter(|_| position.lag > Some(0));
        let records: Vec<Option<NextRecord>> = stands
            .iter()
            .zip(&*positions)
            .map(|(stand, position)| next(position).map(|offset| (stand.shard, offset)))
            .collect();
        let wanted = records
            .iter()
            .zip(stands)
            .filter_map(|(record, stand)| Some(((*record)?, stand.leader)))
            .collect();
        let known = self.append_times(&self.local.times, wanted).await;
        let now = self.clock.wall();
        for (position, record) in positions.iter_mut().zip(records) {
            if let Some(since) = record.and_then(|record| known.get(&record)) {
                position.time_lag = Some(waited(*since, now));
            }
        }
    }

    /// The append times of records, from `cache` or from the given leaders. Omits those whose leader does not respond.
    pub(crate) async fn append_times(
        &self,
        cache: &Times,
        wanted: BTreeMap<NextRecord, Option<NodeId>>,
    ) -> BTreeMap<NextRecord, TimestampMs> {
        let mut known = cache.keep(&wanted.keys().copied().collect());
        let missing = wanted.into_iter().filter(|(record, _)| !known.contains_key(record));
        let queries = missing.map(|(record, leader)| (leader, record)).collect();
        let times = self
            .gather_by_leader(self, self.config.forward_timeout, queries, |records| GetAppendTimes {
                records,
            })
            .await;
        let mut times: BTreeMap<_, _> =
            times.into_iter().map(|(shard, offset, time)| ((shard, offset), time)).collect();
        cache.learn(&times);
        known.append(&mut times);
        known
    }

    /// The groups of the coordinators among `shards` that this node leads, with at most `limit` offsets in total.
    pub(crate) fn committed_offsets(
        &self,
        shards: &[ShardId],
        mut limit: usize,
    ) -> BTreeMap<ShardId, Vec<GroupOffsets>> {
        let routes = self.routes();
        let (ids, now) = (by_id(&routes), self.clock.wall());
        let (mut coordinators, reserved) = (BTreeMap::new(), limit - limit / 4);
        for route in routes.coordinators.iter().filter(|route| shards.contains(&route.shard)) {
            let Some(shard) = self.led(route.shard) else { continue };
            let groups = look(&shard, |rules| {
                let groups = rules.iter().map(|(name, group)| {
                    let partitions = stands(rules, group, (&routes, &ids));
                    // Abandoned groups must not displace the others.
                    let reserved = if super::abandoned::is_abandoned(group, now) { reserved } else { 0 };
                    let offsets = (partitions.len() + reserved <= limit).then(|| {
                        limit -= partitions.len();
                        partitions.iter().map(|stand| (stand.shard, stand.committed.unwrap_or(0))).collect()
                    });
                    let activity = Activity::of(
                        state(group.state()),
                        group.paused_until().is_some_and(|until| until > now),
                    );
                    let status = Some(GroupStatus {
                        activity,
                        members: group.member_count() as u64,
                        ..GroupStatus::default()
                    });
                    GroupOffsets { group: name.clone(), offsets, status }
                });
                groups.collect::<Vec<_>>()
            });
            if let Ok(groups) = groups {
                coordinators.insert(route.shard, groups);
            }
        }
        coordinators
    }

    /// What this node, which leads these partitions, knows of when records were appended. Others are left out.
    async fn times_here(&self, records: Vec<NextRecord>) -> Vec<(ShardId, u64, TimestampMs)> {
        let mut times = Vec::with_capacity(records.len());
        let mut on_disk: Vec<(ShardId, u64, Offset)> = Vec::new();
        for (id, requested) in records.into_iter().take(PARTITIONS_PER_REQUEST) {
            let Some(shard) = self.led(id) else { continue };
            let progress = shard.progress();
            let offset = Offset(requested).max(progress.log_start);
            if offset >= progress.high_watermark {
                continue;
            }
            if offset < progress.entries_start {
                let time = self.reader.append_time_of(id, offset, progress.high_watermark).await;
                times.extend(time.map(|time| (id, requested, time)));
                continue;
            }
            match self.reader.recent_time_of(id, offset, progress.high_watermark) {
                Some(time) => times.push((id, requested, time)),
                None => on_disk.push((id, requested, offset)),
            }
        }
        let Ok(serving) = self.serving() else { return times };
        for chunk in on_disk.chunks(LOOKED_AT_ONCE) {
            let (chunk, store) = (chunk.to_vec(), serving.store.clone());
            let look = move || {
                let found = chunk.into_iter().filter_map(|(shard, requested, offset)| {
                    let row = crate::fetch::index_row_from(&*store, shard, offset).ok()??;
                    Some((shard, requested, row.append_time))
                });
                found.collect::<Vec<_>>()
            };
            // A pool that is full has records to read, which come first.
            let Ok(found) = self.pool.run(look).await else { break };
            times.extend(found);
        }
        times
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_asked_for_once_and_forgotten_when_nobody_is_there_any_more() {
        let times = Times::default();
        let (here, there) = ((ShardId(1024), 7), (ShardId(1025), 7));
        assert_eq!(times.keep(&BTreeSet::from([here, there])), BTreeMap::new());
        times.learn(&BTreeMap::from([(here, 1000), (there, 2000)]));
        assert_eq!(times.keep(&BTreeSet::from([here])), BTreeMap::from([(here, 1000)]));
        assert_eq!(times.keep(&BTreeSet::from([here, there])), BTreeMap::from([(here, 1000)]));
        assert_eq!(times.keep(&BTreeSet::new()), BTreeMap::new());
    }
}
