//! Creates a topic from a restore point of this cluster. Its first replicas then [load](super::seeding) their partitions.

use super::finish::wanted_factors;
use super::losses::salvage;
use super::selection::{Search, with_remedies};
use super::{Coordinators, PLAN_RETRY_TIME, restored_term};
use crate::access::dead_letters::additional_readers;
use crate::archive::point::{self, Point, PointTopic};
use crate::archive::replay::Archive;
use crate::archive::state::TopicRestore;
use crate::archive::verify::Depth;
use crate::archive::{Archiver, Error, PointSummary, setting};
use crate::core::control::{self, ControllerLeader, ShardLeader, read_state};
use crate::forward::{
    Attempt, Component, LeaderRequest, RequestError, ResultOf, Retry, Wire, declare_request,
};
use crate::membership::capacity::place;
use crate::placement;
use crate::recovery::amend::Amendment;
use crate::routes::{Routes, TopicRoute};
use flotilla_machine::controller::{Command, Outcome, PutSchedule, Schedule, ScheduleDefinition, Topic};
use flotilla_machine::groups::{self, OffsetCommit};
use flotilla_types::format::rfc3339;
use flotilla_types::limits::OFFSET_COMMITS_MAX;
use flotilla_types::{
    GroupId, LogId, LogIndex, Offset, PartitionId, ShardId, Term, TimestampMs, TopicId, TopicName,
};
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The extra time for the replay of the controller, whose chain has up to 1,024 pieces in a point of release 0.2.0.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(120);
/// The most losses that a response lists, and that an error names.
const LISTED_MAX: usize = 1000;
const NAMED_MAX: usize = 3;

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
    /// Also selects a point in which partitions or coordinators are outdated or absent, and skips lost objects.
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
    /// The losses, the groups whose offsets were not restored, and an earlier topic of the same name.
    pub warnings: Vec<String>,
}

/// A group's committed offsets by partition, with their metadata.
type Offsets = Vec<(PartitionId, Offset, String)>;

declare_request! {
    /// Creates the topic `name` from the topic `source` of a point. Returns its id and the controller's version.
    struct CreateRestoredTopic {
        name: TopicName,
        source: TopicId,
        point: u64,
        request: u128,
        dry_run: bool,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        accepts_loss: bool,
    }
    wire: Wire::new("CreateRestoredTopic", "RestoredTopic"),
    handle: |request, archiver: &Archiver| -> (Option<TopicId>, u32, LogIndex) {
        let (id, replication_factor) = archiver.create_restored(request).await?;
        Ok((id, replication_factor, archiver.core.version()))
    }
}

impl LeaderRequest for CreateRestoredTopic {
    type Leader = ControllerLeader;

    fn leader(&self) -> ControllerLeader {
        ControllerLeader
    }

    fn retry(&self) -> Retry {
        Retry::InDoubt
    }

    fn attempt(self, attempt: Attempt<'_, Self>) -> BoxFuture<'_, ResultOf<Self>> {
        attempt.send(self, REPLAY_TIMEOUT)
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

/// The shards from which a topic is restored. The coordinators decide its transactions.
fn shards_of(point: &Point, topic: &PointTopic) -> Vec<ShardId> {
    [&topic.partitions[..], &point.coordinators].concat()
}

/// Selects and verifies the point. Also returns the losses.
async fn select(archive: Archive<'_>, request: &RestoreTopic) -> Result<(Point, Vec<String>), Error> {
    let RestoreTopic { topic: name, at, accept_data_loss, .. } = request;
    let accept = |point: &Point| {
        let topic = point.topic(name).ok_or_else(|| point.last_point_with(name))?;
        let partial = shards_of(point, topic).into_iter().filter(|shard| point.partial.contains_key(shard));
        let states =
            partial.map(|shard| point.shards.get(&shard).map_or(point.number, |backup| backup.point));
        states.min().filter(|_| !accept_data_loss).map_or(Ok(()), |number| Err(Some(number)))
    };
    let numbers = point::numbers(archive.objects, None).await?;
    let mut search = Search::new(archive, numbers, *at, *accept_data_loss).await?;
    let mut point = search.next(&accept).await?.ok_or_else(|| {
        let until = at.map_or(String::new(), |at| format!(" at or before {}", rfc3339(at)));
        Error::NoPoint(format!(
            "no restore point{until} has all of topic {name}; `flotilla archive list --topic {name}` shows its points, \
             and --accept-data-loss allows a partial one"
        ))
    })?;
    let (mut losses, shards) =
        (search.skipped, shards_of(&point, point.topic(name).expect("it was accepted")));
    losses.extend(shards.iter().filter_map(|shard| point.problem(*shard)));
    // The replicas skip lost chunks after the response, so it must name them all.
    let depth = if *accept_data_loss { Depth::Full } else { Depth::Indexes };
    losses.extend(salvage(archive, &mut point, &shards, depth).await?);
    let max = if *accept_data_loss { LISTED_MAX } else { NAMED_MAX };
    if losses.len() > max {
        let more = losses.split_off(max).len();
        losses.push(format!("and {more} more"));
    }
    if !accept_data_loss && !losses.is_empty() {
        return Err(Error::Refused(format!(
            "restore point {} is damaged: {}; pass --accept-data-loss to restore the rest, or --at to select an earlier point",
            point.number,
            losses.join("; ")
        )));
    }
    Ok((point, losses))
}

/// Warns that the name also belonged to another topic.
fn earlier_topic(point: &Point, name: &TopicName) -> Option<String> {
    let earlier = point.removed.iter().rfind(|topic| topic.name == *name)?;
    Some(format!(
        "an earlier topic {name} was deleted or excluded after restore point {}; to restore that one, pass --at {}",
        earlier.last_point,
        rfc3339(earlier.time)
    ))
}

/// Warns that a topic under a new name is less restricted than the original is now.
fn wider_rules(routes: &Routes, original: &TopicName, name: &TopicName) -> Vec<String> {
    // The labels of a dead-letter topic restrict its readers. A dry run has no topic, and assumes those of the original.
    let routes = &mut routes.clone();
    if let Some(route) = routes.topics.get(original).filter(|_| !routes.topics.contains_key(name)) {
        let assumed = TopicRoute { name: name.clone(), ..TopicRoute::clone(route) };
        routes.topics.insert(assumed.into());
    }
    let (readers, mut warnings) = (additional_readers(routes, name.as_str(), original.as_str()), Vec::new());
    if !readers.is_empty() {
        let (count, first) = (readers.len(), readers[..readers.len().min(NAMED_MAX)].join("; "));
        warnings.push(format!(
            "ACLs allow reading {name} but not {original} for {count} of the principals, including {first}"
        ));
    }
    if routes.topics.get(original).is_some_and(|topic| !topic.resolved.archive) {
        warnings.push(format!(
            "{name} is archived, although {original} is now excluded; set --archive false to exclude it"
        ));
    }
    warnings
}

impl Archiver {
    pub async fn restore_topic(&self, request: &RestoreTopic) -> Result<RestoredTopic, Error> {
        let objects = self.cluster_objects()?.retrying_for(PLAN_RETRY_TIME);
        let archive = self.archive(&objects);
        let (point, mut warnings) = select(archive, request).await?;
        warnings.extend(earlier_topic(&point, &request.topic).filter(|_| request.at.is_none()));
        let topic = point.topic(&request.topic).expect("the selected point has the topic");
        let mut offsets = BTreeMap::new();
        if request.with_offsets {
            offsets = committed_offsets(&Coordinators::replay(archive.at(&point)).await?, topic.id)?;
            rewind_to_ends(&mut offsets, &point, topic);
        }
        let name = request.new_name.clone().unwrap_or_else(|| request.topic.clone());
        let create = CreateRestoredTopic {
            name: name.clone(),
            source: topic.id,
            point: point.number,
            request: (u128::from(self.core.random.bits()) << 64) | u128::from(self.core.random.bits() | 1),
            dry_run: request.dry_run,
            accepts_loss: request.accept_data_loss,
        };
        let (id, replication_factor, version) = self.call(create).await?;
        self.core.spread(version).await;
        warnings.extend(wider_rules(&self.core.routes(), &request.topic, &name));
        let mut groups = Vec::new();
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
            point: point.summary_for(topic),
            partitions,
            replication_factor,
            groups,
            warnings,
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
        let CreateRestoredTopic { name, source, point, request, dry_run, accepts_loss } = request;
        // The point must not expire before the topic's setting protects it.
        let _turn = self.expiry.lock().await;
        let controller = self.core.confirmed_controller().await?;
        let existing = read_state(&controller, |state| state.topics().get(&name).map(|topic| topic.request))?;
        if existing.is_some_and(|made_by| made_by != request) {
            return Err(Error::Refused(format!("topic {name} already exists; pass --as with another name")));
        }
        let objects = &self.cluster_objects()?.retrying_for(PLAN_RETRY_TIME);
        let point = self.load_point(objects, point).await?;
        let replayed = match self.archive(objects).at(&point).replay(ShardId::CONTROLLER).await {
            Ok(replayed) => replayed,
            Err(error) => return Err(with_remedies(objects, point.number, error).await),
        };
        let archived = replayed.as_ref().and_then(|replayed| replayed.state.controller());
        let found =
            archived.and_then(|state| Some((state.topic_by_id(source)?.1.clone(), wanted_factors(state))));
        let schedules = archived.into_iter().flat_map(|state| state.schedules().clone());
        let schedules = schedules.filter(|(_, schedule)| schedule.definition.topic == source).collect();
        let absent =
            || Error::NoPoint(format!("restore point {} does not have topic {source}", point.number));
        let (Topic { config, labels, partitions, .. }, pending) = found.ok_or_else(absent)?;
        let factors =
            partitions.iter().map(|placed| placed.replicas.len() as u32).chain(pending.get(&source).copied());
        self.core.refresh_capacities().await;
        let mut nodes = read_state(&controller, |state| self.core.node_layouts(state))?;
        let replication_factor = factors.max().unwrap_or(1).min(placement::active_count(&nodes).max(1));
        if existing.is_some() {
            // A retry finds the replicas of its first attempt.
            nodes.values_mut().for_each(|node| node.replicas_max = 0);
        }
        let placement = place(&nodes, &[], partitions.len() as u32, 1)?;
        read_state(&controller, |state| state.schemas().check_topic(&config))?.map_err(control::refused)?;
        if dry_run {
            return Ok((None, replication_factor));
        }
        let term: Term = restored_term(&point);
        let source = setting::encode(&TopicRestore {
            source,
            point: point.number,
            time: point.time,
            replication_factor,
            term,
            accepts_loss,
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
        for (name, Schedule { definition, options, progress, .. }) in schedules {
            let definition = Arc::new(ScheduleDefinition { topic, ..(*definition).clone() });
            let next = progress.next;
            let create = match options {
                Some(options) => {
                    let put = PutSchedule {
                        name: name.clone(),
                        definition,
                        options,
                        next,
                        request,
                        replaces: None,
                    };
                    Command::PutSchedule(Box::new(put))
                }
                None => Command::CreateSchedule { name: name.clone(), definition, next, request },
            };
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

/// A partial partition is older than the offsets that groups have committed in it.
fn rewind_to_ends(offsets: &mut BTreeMap<GroupId, Offsets>, point: &Point, topic: &PointTopic) {
    for (partition, offset, _) in offsets.values_mut().flatten() {
        let shard =
            topic.partitions.get(partition.get() as usize).filter(|shard| point.partial.contains_key(shard));
        let end = shard.and_then(|shard| {
            point.shards.get(shard).map_or(Some(Offset(0)), |backup| Some(backup.offsets?.1))
        });
        *offset = end.map_or(*offset, |end| end.min(*offset));
    }
}
