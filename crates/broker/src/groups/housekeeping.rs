//! What a coordinator's leader does now and then: it forgets offsets that are not used any more, and measures
//! lag. Both look at memory only where there is nothing to do.

use super::abandoned::is_abandoned;
use super::describe::{Stand, Timed, Total, by_id, stands};
use super::lead::look;
use super::{GroupCoordinator, Position};
use crate::core::clock::retention_from_log_time;
use crate::telemetry::metrics::{GroupLabel, GroupPartitionLabels, Metrics, StateLabel};
use flotilla_machine::groups::{Answer, Command, Group};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, TimestampMs, TopicId};
use futures::stream::{self, StreamExt};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Pause between two rounds.
const EVERY: Duration = Duration::from_secs(15);
/// Rounds between two looks for offsets to forget.
const EXPIRY_ROUNDS: u64 = 40;
/// The concurrent deletions of offsets.
const DELETIONS_MAX: usize = 64;
/// Groups that are shown by name, partitions of these, and partitions that are measured at once.
const LAGS_SHOWN: usize = 100;
const PARTITIONS_SHOWN: usize = 1000;
const LAG_PARTITIONS_MAX: usize = 20_000;

impl GroupCoordinator {
    pub(crate) async fn run_housekeeping(self: Arc<Self>) {
        for round in 1u64.. {
            tokio::time::sleep(EVERY).await;
            self.warn_of_long_rebalances();
            self.measure_groups().await;
            for (shard, now) in self.deletable_coordinators() {
                self.store_added_offsets(&shard, now).await;
                self.evict_abandoned(&shard, now).await;
            }
            if round.is_multiple_of(EXPIRY_ROUNDS) {
                self.expire_offsets().await;
            }
        }
    }

    /// The coordinators that this node leads, with the verified time. There are none while nothing may be deleted.
    fn deletable_coordinators(&self) -> Vec<(Arc<Shard>, TimestampMs)> {
        let is_restoring =
            self.read_controller(|state| state.settings().contains_key(crate::routes::RESTORED_BELOW));
        if is_restoring == Ok(true) || self.routes().retirement.is_some() {
            return Vec::new();
        }
        let led = self.local.memory.led().into_iter();
        led.filter_map(|id| self.led_coordinator(id).zip(self.cluster_clock.deletion_time())).collect()
    }

    async fn delete_offsets_of_deleted_topics(&self, shard: &Shard, now: TimestampMs) {
        let routes = self.routes();
        let found = look(shard, |groups| {
            let mut deleted = groups.offset_topics();
            // This node may not know a newer topic yet.
            deleted
                .retain(|topic| topic.get() <= routes.version.get() && routes.topics.by_id(*topic).is_none());
            let of_group = |(id, group): (&GroupId, &Group)| {
                let topics =
                    group.offsets().keys().map(|(topic, _)| *topic).filter(|topic| deleted.contains(topic));
                topics.map(|topic| (id.clone(), topic)).collect::<BTreeSet<_>>()
            };
            groups.iter().filter(|_| !deleted.is_empty()).flat_map(of_group).collect::<Vec<_>>()
        });
        let delete = |(group, topic): (GroupId, TopicId)| async move {
            let command =
                Command::DeleteOffsets { group: group.clone(), topic, partitions: BTreeSet::new(), now };
            // The next round repeats it after a failure.
            self.decide(&group, shard, command).await.ok();
        };
        stream::iter(found.unwrap_or_default()).for_each_concurrent(DELETIONS_MAX, delete).await;
    }

    /// Deletes the offsets of deleted topics. With `offsets_expiry`, also deletes the groups that were empty for that long, and
    /// the offsets of topics to which no member of their group has subscribed for that long.
    pub(crate) async fn expire_offsets(&self) {
        let retention_ms = self.config.groups.offsets_expiry.as_millis() as u64;
        for (shard, now) in self.deletable_coordinators() {
            // Groups come and go with patterns of their own, also where no topic changes.
            look(&shard, |groups| {
                self.local.keep_patterns(|pattern| groups.patterns().contains_key(pattern));
            })
            .ok();
            self.delete_offsets_of_deleted_topics(&shard, now).await;
            if retention_ms == 0 {
                continue;
            }
            let is_due = |since: i64| since < now.saturating_sub_unsigned(retention_ms);
            let due = look(&shard, |groups| {
                let empty = groups.iter().any(|(_, group)| group.empty_since().is_some_and(is_due));
                (empty, groups.has_topics_to_expire(now, retention_ms))
            });
            let (empty, unsubscribed) = due.unwrap_or_default();
            let log_time = shard.read(flotilla_machine::Shard::log_time);
            let retention_ms = retention_from_log_time(retention_ms, log_time, now);
            if empty {
                self.expire_all(&shard, Command::ExpireOffsets { retention_ms, now }).await;
            }
            if unsubscribed {
                self.expire_all(&shard, Command::ExpireTopics { retention_ms, now }).await;
            }
            for command in self.classic_expiry_commands(&shard, now, retention_ms) {
                self.expire_all(&shard, command).await;
            }
        }
    }

    /// Proposes a command that forgets a part of what is due, until all of it is forgotten.
    pub(super) async fn expire_all(&self, shard: &Shard, command: Command) {
        let label = GroupId::new("expired").expect("it follows the rule of names");
        let id = shard.id();
        loop {
            match self.decide(&label, shard, command.clone()).await.map(|outcome| outcome.answer) {
                Ok(Ok(Answer::OffsetsExpired { groups, offsets, more })) => {
                    if groups > 0 || offsets > 0 {
                        tracing::info!(shard = %id, groups, offsets, "deleted expired offsets");
                    }
                    if !more {
                        return;
                    }
                }
                other => {
                    let other = match other {
                        Ok(Ok(_)) => "unexpected outcome".to_owned(),
                        Ok(Err(refusal)) => refusal.to_string(),
                        Err(error) => error.to_string(),
                    };
                    tracing::warn!(shard = %id, %other, "cannot delete expired offsets yet");
                    return;
                }
            }
        }
    }

    /// Counts groups and members, and measures the lag of every group that is not abandoned.
    pub(super) async fn measure_groups(&self) {
        let routes = self.routes();
        let ids = by_id(&routes);
        let (mut members, mut abandoned, now) = (0, 0, self.clock.wall());
        let mut states = BTreeMap::from([("empty", 0), ("reconciling", 0), ("stable", 0)]);
        let mut worst: Vec<Measured> = Vec::new();
        for id in self.local.memory.led() {
            let Some(shard) = self.led_coordinator(id) else { continue };
            let mut after: Option<GroupId> = None;
            loop {
                let (mut page, mut partitions) = (Vec::new(), 0);
                let _ = look(&shard, |rules| {
                    for (name, group) in rules.iter().skip_while(|(name, _)| Some(*name) <= after.as_ref()) {
                        members += group.member_count() as i64;
                        *states.entry(group.state().name()).or_default() += 1;
                        if is_abandoned(group, now) {
                            abandoned += 1;
                            continue;
                        }
                        // Also without any offset: a group that has committed nothing lags by the whole log.
                        let stands = stands(rules, group, (&routes, &ids));
                        partitions += stands.len() + 1;
                        let (epoch, size) = (group.epoch().get(), group.member_count());
                        let (positions, lag) = (Vec::new(), Total::default());
                        page.push(Measured { group: name.clone(), epoch, size, stands, positions, lag });
                        if partitions >= LAG_PARTITIONS_MAX {
                            break;
                        }
                    }
                });
                after = page.last().map(|last| last.group.clone());
                let positions = self.positions(&all_stands(&page), Timed::No).await;
                distribute(&mut page, positions);
                worst.append(&mut page);
                keep_most_records(&mut worst);
                if partitions < LAG_PARTITIONS_MAX {
                    break;
                }
            }
        }
        let groups: i64 = states.values().sum();
        for (state, count) in states {
            self.metrics.groups.get_or_create(&StateLabel { state }).set(count);
        }
        self.metrics.group_members.set(members);
        let mut positions: Vec<Position> =
            worst.iter_mut().flat_map(|of| std::mem::take(&mut of.positions)).collect();
        self.fill_times(&all_stands(&worst), &mut positions).await;
        distribute(&mut worst, positions);
        let shown = chosen(worst);
        self.metrics.set_omitted("flotilla_group_lag_records", groups as usize - abandoned - shown.len());
        show(&shown, &self.metrics);
    }
}

fn all_stands(groups: &[Measured]) -> Vec<Stand> {
    groups.iter().flat_map(|of| of.stands.iter().cloned()).collect()
}

/// Gives each group its part of the positions of [`all_stands`].
fn distribute(groups: &mut [Measured], positions: Vec<Position>) {
    let mut positions = positions.into_iter();
    for of in groups {
        of.positions = positions.by_ref().take(of.stands.len()).collect();
        of.lag = Total::of(&of.positions);
    }
}

/// Limits the groups whose time lag is read from disk to those with the highest lag in records.
fn keep_most_records(groups: &mut Vec<Measured>) {
    groups.sort_by_key(|of| Reverse((of.lag.unknown > 0, of.lag.known)));
    let (mut count, mut partitions) = (0, 0);
    groups.retain(|of| {
        (count, partitions) = (count + 1, partitions + of.stands.len() + 1);
        count <= LAGS_SHOWN || partitions <= LAG_PARTITIONS_MAX
    });
}

/// What is shown of a group.
struct Measured {
    group: GroupId,
    epoch: u64,
    size: usize,
    stands: Vec<Stand>,
    positions: Vec<Position>,
    lag: Total,
}

impl Measured {
    /// How long its first record has waited; nothing, where it has nothing to read.
    fn longest(&self) -> Option<Duration> {
        let nothing = self.positions.is_empty().then_some(Duration::ZERO);
        self.lag.longest.or(nothing)
    }
}

/// As many as are shown: first those of which something is unknown, then in turn one of those with the most records
/// not consumed, and one of those whose first has waited longest. By name where that is the same.
fn chosen(mut measured: Vec<Measured>) -> Vec<Measured> {
    let unknown = |of: &Measured| of.lag.unknown > 0;
    measured.sort_by_cached_key(|of| (Reverse((unknown(of), of.lag.known)), of.group.clone()));
    let mut ranked: Vec<(usize, Measured)> = measured.into_iter().enumerate().collect();
    ranked.sort_by_key(|(by_records, of)| (Reverse((unknown(of), of.longest())), *by_records));
    let mut ranked: Vec<_> = ranked
        .into_iter()
        .enumerate()
        .map(|(by_time, (by_records, of))| (by_records.min(by_time), of))
        .collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().take(LAGS_SHOWN).map(|(_, of)| of).collect()
}

fn show(groups: &[Measured], metrics: &Metrics) {
    let label = |of: &Measured| GroupLabel { group: of.group.to_string() };
    metrics.group_epoch.show(groups.iter().map(|of| (label(of), of.epoch as i64)));
    metrics.group_size.show(groups.iter().map(|of| (label(of), of.size as i64)));
    let lags = || groups.iter().map(|of| (label(of), of.lag));
    metrics.group_lag.show(lags().map(|(label, lag)| (label, lag.known as i64)));
    metrics.group_lag_unknown.show(lags().map(|(label, lag)| (label, lag.unknown as i64)));
    let longest = groups.iter().filter_map(|of| Some((label(of), of.longest()?.as_secs_f64())));
    metrics.group_lag_seconds.show(longest);

    let mut partitions: Vec<(&Measured, &Position)> =
        groups.iter().flat_map(|of| of.positions.iter().map(move |position| (of, position))).collect();
    // A stable sort: the chosen groups' order decides between equals.
    partitions.sort_by_key(|(_, at)| Reverse((at.time_lag.filter(|waited| !waited.is_zero()), at.lag)));
    metrics.set_omitted(
        "flotilla_group_partition_lag_records",
        partitions.len().saturating_sub(PARTITIONS_SHOWN),
    );
    partitions.truncate(PARTITIONS_SHOWN);
    let label = |of: &Measured, position: &Position| GroupPartitionLabels {
        group: of.group.to_string(),
        topic: position.topic.to_string(),
        partition: position.partition.get(),
    };
    let records = partitions.iter().filter_map(|(of, at)| Some((label(of, at), at.lag? as i64)));
    metrics.group_partition_lag.show(records);
    let seconds = partitions.iter().filter_map(|(of, at)| Some((label(of, at), at.time_lag?.as_secs_f64())));
    metrics.group_partition_lag_seconds.show(seconds);
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::{PartitionId, TopicName};

    fn measured(name: &str, lag: Option<u64>, seconds: u64) -> Measured {
        let position = Position {
            next: None,
            topic: TopicName::new("orders").unwrap(),
            partition: PartitionId(0),
            committed: Some(0),
            end: lag,
            lag,
            time_lag: lag.map(|_| Duration::from_secs(seconds)),
            member: None,
        };
        let positions = vec![position];
        let lag = Total::of(&positions);
        Measured { group: GroupId::new(name).unwrap(), epoch: 1, size: 1, stands: Vec::new(), positions, lag }
    }

    #[test]
    fn of_many_groups_those_are_shown_that_are_far_behind_or_have_waited_long() {
        let mut all: Vec<_> = (0..1000).map(|n| measured(&format!("busy-{n}"), Some(1000 + n), 1)).collect();
        all.extend((0..60).map(|n| measured(&format!("stuck-{n}"), Some(1), 1000 + n)));
        all.push(measured("dark", None, 0));
        let groups = chosen(all);
        assert_eq!(groups.len(), LAGS_SHOWN);
        assert_eq!(groups[0].group.as_str(), "dark");
        let has = |name: &str| groups.iter().any(|of| of.group.as_str() == name);
        assert!(has("busy-999") && has("busy-951") && has("stuck-59") && has("stuck-11"));
        assert!(!has("busy-940") && !has("stuck-9"));

        let metrics = Metrics::default();
        show(&groups, &metrics);
        let seconds = |name: &str| {
            let label = GroupLabel { group: name.to_owned() };
            metrics.group_lag_seconds.get(&label).map(|gauge| gauge.get())
        };
        assert_eq!((seconds("stuck-59"), seconds("dark")), (Some(1059.0), None), "unknown is not 0");
        show(&[], &metrics);
        assert_eq!(seconds("stuck-59"), None);
    }

    #[test]
    fn of_many_partitions_those_are_shown_that_have_waited_longest() {
        let mut group = measured("wide", Some(1), 0);
        group.positions = (0..3000)
            .map(|n| Position {
                next: None,
                partition: PartitionId(n),
                time_lag: Some(Duration::from_secs(u64::from(n))),
                ..group.positions[0].clone()
            })
            .collect();
        group.lag = Total::of(&group.positions);
        let metrics = Metrics::default();
        show(&[group], &metrics);
        let place =
            |n| GroupPartitionLabels { group: "wide".to_owned(), topic: "orders".to_owned(), partition: n };
        let seconds = |n| metrics.group_partition_lag_seconds.get(&place(n)).map(|gauge| gauge.get());
        assert_eq!((seconds(2999), seconds(2000), seconds(1999)), (Some(2999.0), Some(2000.0), None));
    }
}
