//! Other positions for a group, live or not: worked out from what the partitions' leaders say, held to the log,
//! and then one command. A dry run stops before the command.

use super::commit::find;
use super::describe::{Stand, by_id, stands};
use super::ends::{End, Want};
use super::lead::{look, precheck};
use super::routing::Coordinator;
use super::{
    Error, FetchOffsets, GroupCoordinator, Move, OffsetCommit, PartitionFailure, Seek, SeekTo, Seeked,
};
use crate::context::Context;
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use crate::routes::Routes;
use flotilla_machine::groups::{self as rules, Answer as Decided, Command};
use flotilla_types::{Failure, Offset, PartitionId, Reason, ShardId, TopicId, TopicName, limits, shell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long to wait before a partition's leader is looked for again.
const LEADER_PAUSE: Duration = Duration::from_millis(100);

/// Where every partition is to go, by topic and partition.
type Goals = BTreeMap<(TopicName, PartitionId), OffsetCommit>;

/// The position of a queue group in each of its partitions, or why it is unknown.
pub(crate) type Positions = BTreeMap<(TopicName, PartitionId), Result<u64, Failure>>;

/// The lowest offset that a group can move to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lowest {
    LogStart,
    /// The log start, or an unsettled job that retention has passed.
    FirstJob,
}

declare_request! {
    type Seek;
    wire: Wire::group("Seek", "Sought"),
    leader: Coordinator = |request| Coordinator::of(&request.group),
    retry: |request| if request.validate_only { Retry::Safe } else { Retry::Never },
    handle: |request, groups: &GroupCoordinator| -> Seeked { groups.seek_here(request).await }
}

impl GroupCoordinator {
    pub async fn seek_group(&self, context: &Context, seek: Seek) -> Result<Seeked, Error> {
        let (group, dry) = (seek.group.clone(), seek.validate_only);
        self.counted_group(check(&seek))?;
        let seeked = self.counted_group(self.call_for(context, seek).await)?;
        if !dry {
            tracing::info!(%group, partitions = seeked.moves.len(), failed = seeked.errors.len(),
                client = %context.client, "group offsets reset");
        }
        Ok(seeked)
    }

    /// Creates a consumer group at a position in the specified partitions. Returns `None` if the seek needs an existing group.
    ///
    /// The caller has found no queue group with this name, which the coordinator checks only briefly.
    pub(crate) async fn seek_new_group(
        &self,
        context: &Context,
        seek: Seek,
    ) -> Result<Option<Seeked>, Error> {
        if seek.partitions.is_empty()
            || !matches!(seek.to, SeekTo::Earliest | SeekTo::Latest | SeekTo::Time(_))
        {
            return Ok(None);
        }
        let mut plan = Seeked::default();
        let wanted = find_partitions(&self.routes(), &seek.partitions, |_, _| None, &mut plan.errors);
        let planned = self.plan_moves(&seek, &Goals::new(), wanted, Lowest::LogStart, &mut plan).await;
        if planned.is_empty() {
            return Ok(Some(plan));
        }
        let mut offsets = Vec::new();
        for (step, (_, target)) in plan.moves.iter().zip(planned) {
            offsets.push(OffsetCommit {
                topic: step.topic.to_string(),
                partition: step.partition.get() as i32,
                offset: step.to as i64,
                leader_epoch: None,
                metadata: target.metadata,
                topic_id: Some(target.topic),
            });
        }
        let seek = Seek { partitions: Vec::new(), to: SeekTo::Offsets(offsets), ..seek };
        let mut seeked = self.seek_group(context, seek).await?;
        seeked.errors.extend(plan.errors);
        Ok(Some(seeked))
    }

    async fn seek_here(&self, seek: Seek) -> Result<Seeked, Error> {
        let shard = self.coordinator(&seek.group)?;
        self.settled(&seek.group, &shard).await?;
        precheck(&shard, |groups| groups.check_no_kafka_members(&seek.group, "reset the offsets of"))?;
        if may_be_new(&seek.to) {
            self.check_name(&shard, &seek.group, super::instead::OF_SEEK).await?;
        }
        let mut seeked = Seeked::default();
        let goals = self.goals(&seek.to).await?;
        let wanted = self.wanted_partitions(&shard, &seek, &goals, &mut seeked.errors)?;
        let planned = self.plan_moves(&seek, &goals, wanted, Lowest::LogStart, &mut seeked).await;
        let offsets: Vec<rules::OffsetCommit> = planned.into_iter().map(|(_, offset)| offset).collect();
        if seek.validate_only || offsets.is_empty() {
            return Ok(seeked);
        }
        let command = Command::Seek { group: seek.group.clone(), offsets, now: self.clock.wall() };
        match self.decide(&seek.group, &shard, command).await?.answer {
            Ok(Decided::Sought { moves }) => {
                // Where each one was when it moved: a commit may have come in between.
                for (shown, done) in seeked.moves.iter_mut().zip(moves) {
                    shown.from = done.from.map(Offset::get);
                }
                Ok(seeked)
            }
            Ok(_) => Err(Error::unexpected("a seek")),
            Err(refusal) => Err(Error::Rules(Box::new(refusal))),
        }
    }

    /// Plans the seek of a queue group. Also returns the shard of each move.
    pub(crate) async fn plan_queue_seek(
        &self,
        seek: &Seek,
        positions: &Positions,
    ) -> Result<(Seeked, Vec<ShardId>), Error> {
        check(seek)?;
        let (goals, mut seeked) = (self.goals(&seek.to).await?, Seeked::default());
        let wanted = self.queue_partitions(seek, &goals, positions, &mut seeked.errors);
        let planned = self.plan_moves(seek, &goals, wanted, Lowest::FirstJob, &mut seeked).await;
        Ok((seeked, planned.into_iter().map(|(shard, _)| shard).collect()))
    }

    /// The target of each partition, if the request has one per partition.
    async fn goals(&self, to: &SeekTo) -> Result<Goals, Error> {
        Ok(match to {
            SeekTo::Offsets(offsets) => named(offsets),
            SeekTo::LikeGroup(other) => named(&self.offsets_of(other).await?),
            _ => Goals::new(),
        })
    }

    /// Adds a move or an error to `seeked` for each partition. Returns the shard and the new offset of each move.
    async fn plan_moves(
        &self,
        seek: &Seek,
        goals: &Goals,
        wanted: Vec<Stand>,
        lowest: Lowest,
        seeked: &mut Seeked,
    ) -> Vec<(ShardId, rules::OffsetCommit)> {
        let asked = wanted.iter().map(|stand| {
            let want = match &seek.to {
                SeekTo::Time(time) => Want::OffsetAt(*time),
                _ => Want::Ends,
            };
            (stand.shard, stand.leader, want)
        });
        let timeout = seek.validate_only.then(|| self.report_timeout());
        let ends = self.ends_within(asked.collect(), timeout).await;
        let mut offsets = Vec::new();
        for stand in wanted {
            let goal = goals.get(&(stand.topic.clone(), stand.partition));
            let Some(end) = ends.get(&stand.shard) else {
                let failure = Failure::new(
                    Reason::LeaderNotAvailable,
                    "cannot get the start and end offsets from the partition's leader",
                );
                seeked.errors.push(failed(&stand, failure.retry_after(LEADER_PAUSE)));
                continue;
            };
            let first_job = stand.committed.filter(|_| lowest == Lowest::FirstJob);
            let start = first_job.map_or(end.log_start, |first| first.min(end.log_start));
            match target(&seek.to, &stand, (start, end), goal) {
                Ok(asked) => {
                    let to = asked.clamp(start as i64, end.high_watermark as i64);
                    offsets.push((
                        stand.shard,
                        rules::OffsetCommit {
                            topic: stand.topic_id,
                            partition: stand.partition,
                            offset: Offset(to as u64),
                            leader_epoch: None,
                            metadata: goal.map(|goal| goal.metadata.clone()).unwrap_or_default(),
                        },
                    ));
                    seeked.moves.push(Move {
                        topic: stand.topic,
                        partition: stand.partition,
                        from: stand.committed,
                        to: to as u64,
                        clamped_from: (to != asked).then_some(asked),
                    });
                }
                Err(failure) => seeked.errors.push(failed(&stand, failure)),
            }
        }
        offsets
    }

    /// The requested partitions of a queue group. A seek does not add a topic to the group.
    fn queue_partitions(
        &self,
        seek: &Seek,
        goals: &Goals,
        positions: &Positions,
        errors: &mut Vec<PartitionFailure>,
    ) -> Vec<Stand> {
        let routes = self.routes();
        let name =
            |(topic, partition): &(TopicName, PartitionId)| (topic.to_string(), partition.get() as i32);
        let requested: BTreeSet<(String, i32)> = if !seek.partitions.is_empty() {
            seek.partitions.iter().cloned().collect()
        } else if may_be_new(&seek.to) {
            goals.keys().map(name).collect()
        } else {
            positions.keys().map(name).collect()
        };
        let stand = |topic: &str, partition: i32| -> Result<Stand, Failure> {
            let target = find(&routes, topic, partition, None)?;
            let key = TopicName::new(topic).ok().map(|name| (name, target.partition));
            let Some(((name, _), position)) = key.and_then(|key| positions.get_key_value(&key)) else {
                let message = format!(
                    "queue group {} does not receive from topic {topic}; add it with `{}`",
                    seek.group,
                    shell::command("queue update", &[topic], &[("-g", Some(seek.group.as_str()))])
                );
                return Err(Failure::new(Reason::InvalidArgument, message).with("field", "partitions"));
            };
            Ok(Stand {
                topic: name.clone(),
                topic_id: target.topic,
                partition: target.partition,
                shard: target.shard,
                leader: target.leader,
                committed: Some(position.clone()?),
                owner: None,
            })
        };
        let mut wanted = Vec::new();
        for (topic, partition) in requested {
            match stand(&topic, partition) {
                Ok(found) => wanted.push(found),
                Err(failure) => errors.push(PartitionFailure { topic, partition, failure }),
            }
        }
        wanted
    }

    /// The partitions that are asked for, or all that the group (or the one it follows) has to do with.
    fn wanted_partitions(
        &self,
        shard: &flotilla_raft::Shard,
        seek: &Seek,
        goals: &Goals,
        errors: &mut Vec<PartitionFailure>,
    ) -> Result<Vec<Stand>, Error> {
        let routes = self.routes();
        let mut named: Vec<(String, i32)> = seek.partitions.clone();
        if named.is_empty() {
            named = goals.keys().map(|(topic, p)| (topic.to_string(), p.get() as i32)).collect();
        }
        let looked = look(shard, |groups| {
            let group = groups.get(&seek.group);
            if group.is_none() && !may_be_new(&seek.to) {
                return None;
            }
            let committed = |topic: TopicId, partition| {
                group.and_then(|group| group.offset(topic, partition)).map(|found| found.offset.get())
            };
            if named.is_empty() {
                let all = group.map(|group| stands(groups, group, (&routes, &by_id(&routes))));
                // Where nothing is committed there is nothing to shift.
                let moves =
                    |stand: &Stand| stand.committed.is_some() || !matches!(seek.to, SeekTo::ShiftBy(_));
                return Some(all.unwrap_or_default().into_iter().filter(moves).collect());
            }
            Some(find_partitions(&routes, &named, committed, errors))
        })?;
        looked.ok_or_else(|| Error::NotFound(seek.group.clone()))
    }

    /// Another group's committed offsets, wherever its coordinator is.
    async fn offsets_of(&self, group: &flotilla_types::GroupId) -> Result<Vec<OffsetCommit>, Error> {
        let fetch = FetchOffsets {
            group: group.clone(),
            partitions: Vec::new(),
            member_epoch: None,
            require_stable: false,
        };
        Ok(self.call(fetch).await?.offsets)
    }
}

/// Looks up each partition once. Those that do not exist are added to `errors`.
fn find_partitions(
    routes: &Routes,
    named: &[(String, i32)],
    committed: impl Fn(TopicId, PartitionId) -> Option<u64>,
    errors: &mut Vec<PartitionFailure>,
) -> Vec<Stand> {
    let mut wanted = BTreeMap::new();
    for (topic, partition) in named {
        match find(routes, topic, *partition, None) {
            Ok(target) => {
                let Ok(name) = TopicName::new(topic) else { continue };
                let stand = Stand {
                    topic: name,
                    topic_id: target.topic,
                    partition: target.partition,
                    shard: target.shard,
                    leader: target.leader,
                    committed: committed(target.topic, target.partition),
                    owner: None,
                };
                wanted.insert((stand.topic.clone(), stand.partition), stand);
            }
            Err(failure) => {
                let (topic, partition) = (topic.clone(), *partition);
                errors.push(PartitionFailure { topic, partition, failure });
            }
        }
    }
    wanted.into_values().collect()
}

/// Whether this makes a group that is not there.
const fn may_be_new(to: &SeekTo) -> bool {
    matches!(to, SeekTo::Offsets(_) | SeekTo::LikeGroup(_))
}

/// Where a partition is to go, in the log or not.
fn target(
    to: &SeekTo,
    stand: &Stand,
    (start, end): (u64, &End),
    goal: Option<&OffsetCommit>,
) -> Result<i64, Failure> {
    match to {
        SeekTo::Earliest => Ok(start as i64),
        SeekTo::Latest => Ok(end.high_watermark as i64),
        SeekTo::Time(_) => {
            // If no logged record precedes the time, the jobs before the log start may not either.
            let offset = end.offset.unwrap_or(end.high_watermark);
            Ok(if offset > end.log_start { offset } else { start } as i64)
        }
        SeekTo::ShiftBy(by) => match stand.committed {
            Some(from) if *by < 0 => {
                let missing = by.unsigned_abs().saturating_sub(end.skipped.count_between(0, from));
                Ok((end.skipped.before(from, by.unsigned_abs()) as i64).saturating_sub_unsigned(missing))
            }
            Some(from) => Ok(i64::try_from(end.skipped.after(from, by.unsigned_abs())).unwrap_or(i64::MAX)),
            None => Err(Failure::new(
                Reason::InvalidArgument,
                "shift_by requires a committed offset, but there is none",
            )
            .with("field", "shift_by")),
        },
        SeekTo::LikeGroup(_) | SeekTo::Offsets(_) => match goal {
            Some(goal) if goal.topic_id.is_some_and(|id| id != stand.topic_id) => Err(Failure::new(
                Reason::UnknownTopicOrPartition,
                format!("the offset belongs to a different id of topic {}", stand.topic),
            )
            .with("topic_id", stand.topic_id.to_wire())),
            Some(goal) => Ok(goal.offset),
            None => {
                Err(Failure::new(Reason::InvalidArgument, "there is no target offset for this partition")
                    .with("field", "partitions"))
            }
        },
    }
}

/// By partition; what has no good name is left to be refused by name.
fn named(offsets: &[OffsetCommit]) -> Goals {
    let one = |offset: &OffsetCommit| {
        let partition = PartitionId(u32::try_from(offset.partition).ok()?);
        Some(((TopicName::new(&offset.topic).ok()?, partition), offset.clone()))
    };
    offsets.iter().filter_map(one).collect()
}

fn failed(stand: &Stand, failure: Failure) -> PartitionFailure {
    PartitionFailure { topic: stand.topic.to_string(), partition: stand.partition.get() as i32, failure }
}

/// Refuses invalid requests without asking the coordinator.
fn check(seek: &Seek) -> Result<(), Error> {
    let most = limits::OFFSET_COMMITS_MAX;
    let offsets = match &seek.to {
        SeekTo::Offsets(offsets) => offsets.as_slice(),
        _ => &[],
    };
    let count = seek.partitions.len().max(offsets.len());
    if count > most {
        return Err(Error::invalid("partitions", &count.to_string(), format!("expected at most {most}")));
    }
    for offset in offsets {
        if offset.offset < 0 {
            return Err(Error::invalid("offsets", &offset.offset.to_string(), "expected at least 0"));
        }
        if offset.partition < 0 || TopicName::new(&offset.topic).is_err() {
            let shown = format!("{} {}", offset.topic, offset.partition);
            return Err(Error::invalid("offsets", &shown, "expected a topic and a partition"));
        }
    }
    if matches!(&seek.to, SeekTo::LikeGroup(other) if *other == seek.group) {
        return Err(Error::invalid("like_group", seek.group.as_str(), "expected a different group"));
    }
    Ok(())
}
