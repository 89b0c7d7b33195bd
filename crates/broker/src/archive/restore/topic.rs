//! Creates a topic from a restore point of this cluster. Its first replicas then [load](super::seeding) their partitions.

use super::{Coordinators, restored_term, select, with_alternative};
use crate::archive::point::{Point, PointTopic};
use crate::archive::replay::Source;
use crate::archive::state::{self, TopicRestore};
use crate::archive::{Archiver, Error, PointSummary};
use crate::core::control::{self, ControllerLeader, ShardLeader, read_state};
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use crate::membership::placement::place;
use crate::recovery::amend::Amendment;
use flotilla_machine::controller::{Command, Outcome, Schedule, ScheduleDefinition, Topic};
use flotilla_machine::groups::{self, OffsetCommit};
use flotilla_types::limits::OFFSET_COMMITS_MAX;
use flotilla_types::{
    GroupId, LogId, LogIndex, Offset, PartitionId, ShardId, Term, TimestampMs, TopicId, TopicName,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A request to restore a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreTopic {
    /// Its name in the archive.
    pub topic: TopicName,
    /// The name of the new topic, if it differs.
    pub new_name: Option<TopicName>,
    /// Selects the last point at or before this time.
    pub at: Option<TimestampMs>,
    /// Also restores the committed offsets of consumer groups.
    pub with_offsets: bool,
    /// Also selects a point in which partitions or coordinators are outdated or absent.
    pub accept_data_loss: bool,
    /// Changes nothing.
    pub dry_run: bool,
}

/// The result of [`RestoreTopic`]. The partitions become readable afterwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredTopic {
    /// The new topic.
    pub name: TopicName,
    /// Its id. `None` in a dry run.
    pub id: Option<TopicId>,
    /// The selected point.
    pub point: PointSummary,
    /// The number of partitions.
    pub partitions: u32,
    /// The replication factor that it will reach.
    pub replication_factor: u32,
    /// The consumer groups whose offsets are restored.
    pub groups: Vec<GroupId>,
    /// The outdated or absent shards, and the groups whose offsets were not restored.
    pub warnings: Vec<String>,
}

/// A group's committed offsets by partition, with their metadata.
type Offsets = Vec<(PartitionId, Offset, String)>;

declare_request! {
    /// Creates the topic `name` from the topic `source` of a point. Returns its id and the controller's version.
    struct CreateRestoredTopic { name: TopicName, source: TopicId, point: u64, request: u128, dry_run: bool }
    wire: Wire::new("CreateRestoredTopic", "RestoredTopic"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, archiver: &Archiver| -> (Option<TopicId>, u32, LogIndex) {
        let (id, replication_factor) = archiver.create_restored(request).await?;
        Ok((id, replication_factor, archiver.core.version()))
    }
}

declare_request! {
    /// Sets a group's offsets in a restored topic. Returns why the group refused them, if it did.
    struct RestoreOffsets { shard: ShardId, group: GroupId, topic: TopicId, offsets: Offsets }
    wire: Wire::new("RestoreOffsets", "RestoredOffsets"),
    leader: ShardLeader = |request| ShardLeader(request.shard),
    retry: |_| Retry::InDoubt,
    handle: |request, archiver: &Archiver| -> Option<String> {
        let (core, RestoreOffsets { shard, group, topic, offsets }) = (&archiver.core, request);
        let shard = core.led(shard).ok_or_else(|| control::Error::shard_unavailable(shard, "leadership moved"))?;
        let commit = |(partition, offset, metadata)| OffsetCommit { topic, partition, offset, leader_epoch: None, metadata };
        let seek = groups::Command::Seek { group, offsets: offsets.into_iter().map(commit).collect(), now: core.clock.wall() };
        match core.outcome(&shard, flotilla_machine::Command::Group(seek)).await? {
            flotilla_machine::Outcome::Group(outcome) => Ok(outcome.answer.err().map(|refusal| refusal.to_string())),
            _ => Err(control::Error::unexpected("a seek")),
        }
    }
}

/// The partial shards that affect a topic. The coordinators decide its transactions.
fn losses(point: &Point, topic: &PointTopic) -> Vec<String> {
    topic.partitions.iter().chain(&point.coordinators).filter_map(|shard| point.problem(*shard)).collect()
}

impl Archiver {
    pub async fn restore_topic(&self, request: &RestoreTopic) -> Result<RestoredTopic, Error> {
        let objects = self.cluster_objects()?;
        let point = self.select_for_topic(request).await?;
        let topic = point.topic(&request.topic).expect("the selected point has the topic");
        let source = Source { objects, point: &point, pool: &self.core.pool };
        let offsets = match Coordinators::replay(source).await {
            Ok(coordinators) if request.with_offsets => committed_offsets(&coordinators, topic.id)?,
            Ok(_) => BTreeMap::new(),
            Err(error) => return Err(with_alternative(objects, point.number, error).await),
        };
        let name = request.new_name.clone().unwrap_or_else(|| request.topic.clone());
        let create = CreateRestoredTopic {
            name: name.clone(),
            source: topic.id,
            point: point.number,
            request: (u128::from(self.core.random.bits()) << 64) | u128::from(self.core.random.bits() | 1),
            dry_run: request.dry_run,
        };
        let (id, replication_factor, version) = self.call(create).await?;
        self.core.spread(version).await;
        let (mut groups, mut warnings) = (Vec::new(), losses(&point, topic));
        for (group, offsets) in offsets {
            match self.restore_offsets(&group, id, &offsets).await {
                Ok(()) => groups.push(group),
                Err(why) => warnings.push(format!("the offsets of group {group} were not restored: {why}")),
            }
        }
        let partitions = topic.partitions.len() as u32;
        Ok(RestoredTopic {
            name,
            id,
            point: point.summary(),
            partitions,
            replication_factor,
            groups,
            warnings,
        })
    }

    async fn select_for_topic(&self, request: &RestoreTopic) -> Result<Point, Error> {
        let RestoreTopic { topic: name, at, accept_data_loss, .. } = request;
        let accept = |point: &Point| match point.topic(name) {
            None => Err(point.last_point_with(name)),
            Some(topic) if *accept_data_loss || losses(point, topic).is_empty() => Ok(()),
            Some(_) => Err(Some(point.number)),
        };
        select(self.objects()?, *at, accept).await?.ok_or_else(|| {
            let until = at.map_or(String::new(), |at| format!(" at or before {}", flotilla_types::format::rfc3339(at)));
            Error::NoPoint(format!(
                "no restore point{until} has all of topic {name}; `flotilla archive list --topic {name}` shows its points, \
                 and --accept-data-loss allows a partial one"
            ))
        })
    }

    async fn restore_offsets(
        &self,
        group: &GroupId,
        topic: Option<TopicId>,
        offsets: &Offsets,
    ) -> Result<(), String> {
        let Some(topic) = topic else { return Ok(()) };
        let shard = self
            .core
            .routes()
            .coordinator_of(group)
            .map(|placed| placed.shard)
            .ok_or("it has no coordinator")?;
        for offsets in offsets.chunks(OFFSET_COMMITS_MAX) {
            let request = RestoreOffsets { shard, group: group.clone(), topic, offsets: offsets.to_vec() };
            self.call(request).await.map_err(|error| error.to_string())?.map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    /// Returns the new topic's id and its replication factor.
    async fn create_restored(&self, request: CreateRestoredTopic) -> Result<(Option<TopicId>, u32), Error> {
        let CreateRestoredTopic { name, source, point, request, dry_run } = request;
        // The point must not expire before the topic's setting protects it.
        let _turn = self.expiry.lock().await;
        let controller = self.core.confirmed_controller().await?;
        let existing = read_state(&controller, |state| state.topics().get(&name).map(|topic| topic.request))?;
        if existing.is_some_and(|made_by| made_by != request) {
            return Err(Error::Refused(format!("topic {name} already exists; pass --as with another name")));
        }
        let objects = self.cluster_objects()?;
        let point = self.load_point(objects, point).await?;
        let replayed = Source { objects, point: &point, pool: &self.core.pool }
            .replay(ShardId::CONTROLLER, None)
            .await?;
        let archived = replayed.as_ref().and_then(|replayed| replayed.state.controller());
        let found = archived
            .and_then(|state| Some((state.topic_by_id(source)?.1.clone(), state::restored_factors(state))));
        let schedules = archived.into_iter().flat_map(|state| state.schedules().clone());
        let schedules = schedules.filter(|(_, schedule)| schedule.definition.topic == source).collect();
        let absent =
            || Error::NoPoint(format!("restore point {} does not have topic {source}", point.number));
        let (Topic { config, labels, partitions, .. }, pending) = found.ok_or_else(absent)?;
        let factors =
            partitions.iter().map(|placed| placed.replicas.len() as u32).chain(pending.get(&source).copied());
        let candidates = read_state(&controller, |state| self.membership.candidates(state))?;
        let replication_factor = factors.max().unwrap_or(1).min(candidates.len().max(1) as u32);
        let online: Vec<_> = candidates.iter().filter(|candidate| candidate.is_online).cloned().collect();
        let placement = place(&online, partitions.len() as u32, 1)
            .ok_or(control::Error::NotEnoughOnline { wanted: 1, online: 0 })?;
        if existing.is_none() {
            self.membership.check_capacity(&candidates, &placement)?;
        }
        read_state(&controller, |state| state.schemas().check_topic(&config))?.map_err(control::refused)?;
        if dry_run {
            return Ok((None, replication_factor));
        }
        let term: Term = restored_term(&point);
        let source = state::encode(&TopicRestore {
            source,
            point: point.number,
            time: point.time,
            replication_factor,
            term,
        });
        let now = self.core.clock.wall();
        match self
            .core
            .command(Command::RestoreTopic { name, config, labels, placement, now, request, source })
            .await?
        {
            Outcome::TopicCreated { topic, .. } => {
                self.restore_schedules(schedules, topic, request).await?;
                Ok((Some(topic), replication_factor))
            }
            _ => Err(control::Error::unexpected("a restore").into()),
        }
    }

    /// A schedule whose name is in use is left out, as when the original topic still exists.
    async fn restore_schedules(
        &self,
        schedules: Vec<(String, Schedule)>,
        topic: TopicId,
        request: u128,
    ) -> Result<(), Error> {
        for (name, Schedule { definition, progress, .. }) in schedules {
            let definition = Arc::new(ScheduleDefinition { topic, ..(*definition).clone() });
            let create =
                Command::CreateSchedule { name: name.clone(), definition, next: progress.next, request };
            match self.core.command(create).await {
                Err(control::Error::Rules(refusal)) => {
                    tracing::warn!(schedule = name, %refusal, "a schedule was not restored");
                }
                result => drop(result?),
            }
        }
        Ok(())
    }
}

/// The offsets of all groups in a topic, including those of committed transactions without a marker.
fn committed_offsets(
    coordinators: &Coordinators,
    topic: TopicId,
) -> Result<BTreeMap<GroupId, Offsets>, Error> {
    let mut found = BTreeMap::new();
    for (shard, state) in &coordinators.states {
        let amendment = Amendment { markers: coordinators.markers(*shard, state), ..Amendment::default() };
        let mut state = state.clone();
        for command in amendment.commands(state.clone(), 0)? {
            let last = state.applied().unwrap_or_default();
            let at = LogId { index: last.index.next(), ..last };
            state.apply(at, &command).map_err(|broken| Error::Refused(broken.to_string()))?;
        }
        for (id, group) in state.coordinator().into_iter().flat_map(|coordinator| coordinator.groups().iter())
        {
            let own = group.offsets().iter().filter(|((of, _), _)| *of == topic);
            let offsets: Offsets =
                own.map(|((_, partition), at)| (*partition, at.offset, at.metadata.clone())).collect();
            if !offsets.is_empty() {
                found.insert(id.clone(), offsets);
            }
        }
    }
    Ok(found)
}
