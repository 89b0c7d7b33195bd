//! Counts the records and jobs that a change would remove from each partition. Except for a filter, it reads no records: the
//! counts come from the replicated state and the index, and are upper bounds where those do not suffice.

use crate::core::basis::TopicState;
use crate::core::{of_queues, skipped_offsets};
use crate::expiry::{self, Limits};
use crate::forward::{Wire, declare_request};
use crate::produce::keys::KeyPlacement;
use crate::queue::{Error, LETTERS_GROUP, QueueManager, Run, owning_queue, read_queue};
use flotilla_machine::queue::Queue;
use flotilla_raft::Shard;
use flotilla_types::effect::Count;
use flotilla_types::{GroupId, NodeId, Offset, PartitionId, ShardId, TimestampMs, dead_letter, record};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a survey waits for partitions without a leader, and the interval between its attempts.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of partitions in one request, and of index reads in one partition.
const PARTITIONS_MAX: usize = 256;
const INDEX_READS_MAX: usize = 4;
const MISPLACED_READ_BYTES: usize = 1 << 20;

/// What a change removes from a partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Cut {
    /// The records below this offset, or all.
    Before(Option<Offset>),
    /// What the `new` limits delete and the `old` ones do not. The `released` group stops holding retention.
    Retention { old: Limits, new: Limits, released: Option<GroupId> },
    /// The jobs of one group below this offset, or all.
    Skip { group: GroupId, before: Option<Offset> },
    /// The jobs of one group that this filter excludes.
    Filter { group: GroupId, filter: String },
    /// Removes nothing, and counts the records that were appended after this time, or all.
    After(Option<TimestampMs>),
    /// Removes nothing, and finds the records whose keys belong to other partitions, from the start of this group on.
    Misplaced { group: GroupId, placement: KeyPlacement },
}

/// The result of one partition. It omits the groups that lose nothing.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PartitionLosses {
    shard: ShardId,
    end: Offset,
    records: Count,
    jobs: Vec<(GroupId, Count)>,
}

/// The result of one topic.
#[derive(Clone, Debug)]
pub(crate) struct Losses {
    pub records: Count,
    pub dead_letters: Count,
    pub jobs: BTreeMap<GroupId, Count>,
    /// The high watermarks of the partitions whose leaders responded.
    pub ends: BTreeMap<PartitionId, Offset>,
}

impl Losses {
    pub fn jobs_of(&self, group: &GroupId) -> Count {
        self.jobs.get(group).copied().unwrap_or(Count::Exact(0))
    }
}

declare_request! {
    /// Omits the partitions that the node does not lead.
    struct Survey { cuts: Vec<(ShardId, Cut)> }
    wire: Wire::queue("Survey", "Losses"),
    handle: |request, queues: &QueueManager| -> Vec<PartitionLosses> { Ok(queues.survey_here(request.cuts).await) }
}

impl QueueManager {
    /// Applies one cut to every partition.
    pub(crate) async fn survey_topic(&self, topic: &TopicState, cut: Cut) -> Losses {
        self.survey(topic, &|_| Some(cut.clone())).await
    }

    #[crate::boxed]
    pub(crate) async fn survey<'a>(
        &'a self,
        topic: &'a TopicState,
        cut_of: &'a (dyn Fn(PartitionId) -> Option<Cut> + Sync),
    ) -> Losses {
        let (started, mut found) = (self.clock.monotonic(), BTreeMap::<ShardId, PartitionLosses>::new());
        let (wanted, is_complete) = loop {
            let routes = self.routes();
            let Some(route) = routes.topics.get(&topic.name).filter(|route| route.id == topic.id) else {
                break (Vec::new(), false);
            };
            let (mut wanted, mut by_node) = (Vec::new(), BTreeMap::<NodeId, Vec<_>>::new());
            for (partition, placed) in (0..).map(PartitionId).zip(&route.partitions) {
                let Some(cut) = cut_of(partition) else { continue };
                wanted.push((partition, placed.shard));
                if let Some(node) = self.who_leads(placed).filter(|_| !found.contains_key(&placed.shard)) {
                    by_node.entry(node).or_default().push((placed.shard, cut));
                }
            }
            let mut requests = Vec::new();
            for (node, cuts) in &by_node {
                requests
                    .extend(cuts.chunks(PARTITIONS_MAX).map(|cuts| (*node, Survey { cuts: cuts.to_vec() })));
            }
            for (_, result) in self.gather(self, RESPONSE_TIMEOUT, requests).await.results() {
                found.extend(result.unwrap_or_default().into_iter().map(|losses| (losses.shard, losses)));
            }
            let is_complete = wanted.iter().all(|(_, shard)| found.contains_key(shard));
            if is_complete || self.clock.monotonic().since(started) >= LEADER_TIMEOUT {
                break (wanted, is_complete);
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        };
        let ends = wanted
            .iter()
            .filter_map(|(partition, shard)| Some((*partition, found.get(shard)?.end)))
            .collect();
        if !is_complete {
            let stores_letters = dead_letter::sources(&topic.labels).next().is_some();
            return Losses {
                records: Count::Unknown,
                dead_letters: if stores_letters { Count::Unknown } else { Count::Exact(0) },
                jobs: topic.groups.keys().map(|group| (group.clone(), Count::Unknown)).collect(),
                ends,
            };
        }
        let mut jobs = BTreeMap::<GroupId, Count>::new();
        for (group, count) in found.values().flat_map(|losses| &losses.jobs) {
            jobs.entry(group.clone())
                .and_modify(|sum| *sum = [*sum, *count].into_iter().sum())
                .or_insert(*count);
        }
        let letters =
            jobs.extract_if(.., |group, _| group.as_str() == LETTERS_GROUP).map(|(_, count)| count).sum();
        // A topic that the cluster did not create may have other records among its dead letters.
        let dead_letters =
            if topic.labels.contains_key(dead_letter::LABEL) { letters } else { upper_bound(letters) };
        Losses { records: found.values().map(|losses| losses.records).sum(), dead_letters, jobs, ends }
    }

    #[crate::boxed]
    async fn survey_here(&self, cuts: Vec<(ShardId, Cut)>) -> Vec<PartitionLosses> {
        let mut pending = Vec::with_capacity(cuts.len());
        for (shard, cut) in cuts {
            pending.push(self.survey_partition(shard, cut));
        }
        join_all(pending).await.into_iter().flatten().collect()
    }

    #[crate::boxed]
    async fn survey_partition(&self, id: ShardId, cut: Cut) -> Result<PartitionLosses, Error> {
        let (place, shard) = self.confirmed_place(id).await?;
        // The partition may not have a new group yet.
        self.sync_partition(place.topic_id, &shard).await?;
        let progress = shard.progress();
        let (start, end, zero) = (progress.log_start, progress.high_watermark, Offset(0));
        let mut losses = PartitionLosses { shard: id, end, records: Count::Exact(0), jobs: Vec::new() };
        let mut groups = of_queues(&shard, |queue| Some(queue.settings().holds_retention()));
        if owning_queue(&shard, &place.topic).is_some() {
            groups.retain(|(group, _)| group.as_str() != LETTERS_GROUP);
        }
        let mut ranges: Vec<(GroupId, Run)> = Vec::new();
        let skips = matches!(cut, Cut::Skip { .. });
        match cut {
            // Such a trim fails.
            Cut::Before(Some(before)) if before > end => {}
            Cut::Before(before) => {
                let before = before.unwrap_or(end);
                losses.records = self.count_records(&shard, (start, before)).await;
                ranges.extend(groups.into_iter().map(|(group, _)| (group, (zero, before))));
            }
            Cut::Retention { old: before, new: after, released } => {
                let reader = &self.log.reader;
                let (old, new) =
                    (expiry::ends(reader, &shard, before).await?, expiry::ends(reader, &shard, after).await?);
                let holders = of_queues(&shard, Queue::retained_from);
                let held_without = |released: Option<&GroupId>| {
                    let others = holders.iter().filter(|(group, _)| Some(group) != released);
                    others.map(|(_, first)| *first).fold(end, Offset::min)
                };
                let (held, still_held) = (held_without(None), held_without(released.as_ref()));
                if new.if_settled > old.if_settled || new.forced > old.forced || still_held > held {
                    let deleted = start.max(old.forced).max(old.if_settled.min(held));
                    losses.records = self.count_records(&shard, (deleted, new.all())).await;
                    // The held records are deleted only when they are settled.
                    if new.if_settled > still_held.max(new.forced) {
                        losses.records = upper_bound(losses.records);
                    }
                }
                for (group, holds) in groups {
                    let from = if holds { old.forced } else { old.all() };
                    let still_holds = holds && released.as_ref() != Some(&group);
                    let (to, deadline) =
                        if still_holds { (new.forced, after.longest) } else { (new.all(), after.retention) };
                    if holds && to < end && from < end && expiry::is_lower(deadline, before.longest) {
                        // The newer jobs are lost too, unless they are settled before the earlier deadline.
                        let newer = self.count_jobs(&shard, &group, (from.max(to), end), false).await;
                        if newer.number() != Some(0) {
                            let all = self.count_jobs(&shard, &group, (from, end), false).await;
                            losses.jobs.push((group, upper_bound(all)));
                            continue;
                        }
                    }
                    ranges.push((group, (from, to)));
                }
            }
            Cut::Skip { group, before } => ranges.push((group, (zero, before.unwrap_or(end).min(end)))),
            Cut::After(None) => losses.records = self.count_records(&shard, (start, end)).await,
            Cut::After(Some(time)) => {
                let first = self.log.reader.offset_at(id, time.saturating_add(1)).await?;
                let from = first.map_or(end, |(offset, _)| offset.max(start));
                losses.records = self.count_records(&shard, (from, end)).await;
            }
            Cut::Misplaced { group, placement } => {
                let from = read_queue(&shard, &group, Queue::start).map_or(start, |first| first.max(start));
                losses.records = self.count_misplaced(&shard, from, placement).await?;
            }
            Cut::Filter { group, filter } => {
                let count = self.count_excluded(id, &group, filter).await?;
                losses.jobs.push((group, count));
            }
        }
        for (group, range) in ranges.into_iter().filter(|(_, (from, to))| from < to) {
            let count = self.count_jobs(&shard, &group, range, skips).await;
            losses.jobs.push((group, count));
        }
        losses.jobs.retain(|(_, count)| count.number() != Some(0));
        Ok(losses)
    }

    /// Reads only the oldest records, which are the ones that added partitions have displaced.
    async fn count_misplaced(
        &self,
        shard: &Arc<Shard>,
        from: Offset,
        placement: KeyPlacement,
    ) -> Result<Count, Error> {
        let (batches, _) = self.log.read_records(shard, from, MISPLACED_READ_BYTES).await?;
        let is_misplaced = |record: &[u8]| {
            record::find_key(record)
                .is_ok_and(|key| key.is_some_and(|key| placement.other_partition(key).is_some()))
        };
        let records =
            batches.iter().flat_map(|batch| batch.offsets(from).filter_map(|offset| batch.record(offset)));
        Ok(Count::Exact(records.filter(|record| is_misplaced(record)).count() as u64))
    }

    async fn count_records(&self, shard: &Shard, (from, to): Run) -> Count {
        if from >= to {
            return Count::Exact(0);
        }
        let skipped = skipped_offsets(shard, from);
        let offsets = |(first, end): Run| skipped.count_between(first.max(from).get(), end.min(to).get());
        let compacted_end = shard.progress().compacted_end.clamp(from, to);
        let compacted = shard.read(|state| {
            let chunks =
                state.partition().into_iter().flat_map(|partition| partition.chunks().iter_from(from));
            let counts =
                chunks.take_while(|chunk| chunk.start < compacted_end && from < compacted_end).map(|chunk| {
                    match from <= chunk.start && chunk.end <= to {
                        true => Count::Exact(chunk.records),
                        false => Count::UpTo(chunk.records.min(offsets((chunk.start, chunk.end)))),
                    }
                });
            counts.sum::<Count>()
        });
        [compacted, self.count_committed(shard, (compacted_end, to), &offsets).await].into_iter().sum()
    }

    /// With `skips`, omits the jobs that wait for their dead letters, which a seek does not affect.
    async fn count_jobs(&self, shard: &Arc<Shard>, group: &GroupId, (from, to): Run, skips: bool) -> Count {
        let selects = |queue: &Queue| queue.settings().filter.is_some() || queue.settings().is_unique();
        let mut is_exact = true;
        if read_queue(shard, group, selects) == Some(true) {
            self.refresh_backlog(&BTreeMap::from([(shard.id(), Arc::clone(shard))]), group).await;
            is_exact = self.depth_here(shard, group).await.is_some_and(|depth| depth.unscanned == 0);
        }
        let progress = shard.progress();
        let found = read_queue(shard, group, |queue| {
            let (parking, is_within) = (queue.parking(), |offset: &Offset| (from..to).contains(offset));
            let (totals, first) = (parking.totals(), parking.first_valid());
            let parked = match first {
                Some(first) if from <= first && to >= progress.high_watermark => {
                    Count::Exact(totals.jobs() - if skips { totals.dead } else { 0 })
                }
                Some(first) if first < to => Count::UpTo(totals.jobs().min(to.get() - first.max(from).get())),
                _ => Count::Exact(0),
            };
            let dead = queue.dead().filter(|(offset, _)| skips && is_within(offset)).count();
            (queue.next_open(from), parked, dead as u64)
        });
        let Some((first_open, parked, dead)) = found else { return Count::Exact(0) };
        let open = |(first, end): Run| {
            read_queue(shard, group, |queue| queue.open_between(first.max(from), end.min(to))).unwrap_or(0)
        };
        let logged = match self.count_committed(shard, (first_open, to), &open).await {
            Count::Exact(jobs) => Count::Exact(jobs.saturating_sub(dead)),
            bound => bound,
        };
        let total = [logged, parked].into_iter().sum();
        if is_exact && first_open >= progress.compacted_end { total } else { upper_bound(total) }
    }

    /// Applies `count` to a range, without the records of aborted transactions.
    async fn count_committed(&self, shard: &Shard, range: Run, count: &(dyn Fn(Run) -> u64 + Sync)) -> Count {
        let aborted = self.log.find_aborted(shard, range, INDEX_READS_MAX).await;
        let records = count(range).saturating_sub(aborted.runs.iter().copied().map(count).sum());
        if aborted.searched_to >= range.1 { Count::Exact(records) } else { Count::UpTo(records) }
    }
}

pub(super) const fn upper_bound(count: Count) -> Count {
    match count {
        Count::Exact(number @ 1..) => Count::UpTo(number),
        other => other,
    }
}
