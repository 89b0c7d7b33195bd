//! Recurring schedules, which produce a record to a topic whenever they are due.
//!
//! The controller stores them, and its leader runs them (`run`). Any node serves reads from its replica of the controller.
//!
//! `croner` has the dialect of Vixie cron, including its rules for daylight saving time. The time zone database is bundled,
//! because container images often lack one and all nodes must agree.

mod declare;
mod fields;
mod rule;
mod run;

pub use fields::ScheduleField;
pub use flotilla_types::schedule::Recurrence;

use crate::context::Context;
use crate::core::Core;
use crate::core::control::{ControlComponent, ControllerLeader, Error, Version, read_state};
use crate::forward::{Component, Handler, RequestError, Retry, Wire, declare_request};
use crate::gateway::Gateway;
use crate::produce::{NewRecord, Sent};
use crate::routes::TopicRoute;
use flotilla_filter::key_hash;
use flotilla_machine::controller::{
    self, Command, Controller, Refusal, Schedule, ScheduleDefinition, ScheduleProgress,
};
use flotilla_types::Failure;
use flotilla_types::error::Describe;
use flotilla_types::schedule::{NAME_HEADER, ScheduleOptions, TIME_HEADER};
use flotilla_types::text::abbreviate;
use flotilla_types::{LogIndex, PartitionId, TimestampMs, TopicId, TopicName};
use rule::Rule;
use serde::{Deserialize, Serialize};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

/// The number of times that a description lists.
const UPCOMING: usize = 3;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<Scheduler>] =
    &[Handler::of::<PutSchedule>(), Handler::of::<ChangeSchedule>()];

/// What a schedule produces, and when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleSpec {
    /// Unique in the cluster.
    pub name: String,
    /// The topic of its records.
    pub topic: TopicName,
    /// In a request, `None` selects the partition of the key, or else of the name.
    pub partition: Option<PartitionId>,
    /// When it is due.
    pub recurrence: Recurrence,
    /// The key of its records.
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(String, Vec<u8>)>,
    /// Each record expires this long after it was produced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expire_after: Option<Duration>,
}

/// The description of a schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduleInfo {
    /// Its definition.
    pub spec: ScheduleSpec,
    /// The principal whose permissions and quota apply to each run.
    pub creator: String,
    /// The next three times. Empty while it is paused.
    pub upcoming: Vec<TimestampMs>,
    /// When it last produced a record that was due.
    pub last_run: Option<TimestampMs>,
    /// Why the record that is due has not been produced.
    pub error: Option<String>,
    pub(crate) created: LogIndex,
}

/// Selects schedules in the order of their names. The default selects all.
#[derive(Clone, Copy, Debug, Default)]
pub struct SchedulePage<'a> {
    /// Only those of this topic.
    pub topic: Option<&'a TopicName>,
    /// Only those with a later name.
    pub after: &'a str,
    /// At most this many.
    pub limit: Option<usize>,
}

/// A change of an existing schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScheduleChange {
    /// Stops its runs.
    Pause,
    /// Continues with the next time from now on.
    Resume,
    /// Deletes it.
    Delete,
}

declare_request! {
    /// `spec` has a partition.
    struct PutSchedule {
        spec: ScheduleSpec, topic: TopicId, creator: String, options: ScheduleOptions, request: u128, replaces: Option<u128>
    }
    wire: Wire::new("PutSchedule", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, scheduler: &Scheduler| -> Version {
        let (core, PutSchedule { spec, topic, creator, options, request, replaces }) = (&scheduler.core, request);
        let next = Rule::parse(&spec.recurrence, options)?.first(core.clock.wall());
        let (name, definition) = (spec.name.clone(), Arc::new(definition(spec, topic, creator)));
        let put = controller::PutSchedule { name, definition, options, next, request, replaces };
        let _guard = core.guard_change(&[]).await?;
        core.client_command(Command::PutSchedule(Box::new(put))).await?;
        Ok(core.done())
    }
}

declare_request! {
    struct ChangeSchedule { name: String, created: LogIndex, change: ScheduleChange }
    wire: Wire::new("ChangeSchedule", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, scheduler: &Scheduler| -> Version {
        loop {
            match scheduler.change_here(&request).await {
                // The schedule has run in the meantime.
                Err(Error::Rules(refusal)) if matches!(*refusal, Refusal::ScheduleChanged { .. }) => {}
                result => return result.map(|()| scheduler.core.done()),
            }
        }
    }
}

pub(crate) struct Scheduler {
    pub core: Arc<Core>,
    /// Produces the records.
    pub gateway: Arc<Gateway>,
    /// Encodes their values.
    pub browser: Arc<crate::browse::Browser>,
}

impl ControlComponent for Scheduler {
    fn core(&self) -> &Core {
        &self.core
    }
}

impl Scheduler {
    /// The schedule that a declaration replaces, including every acknowledged change.
    pub async fn find_replaced(&self, name: &str) -> Result<Option<(ScheduleSpec, Schedule)>, Error> {
        self.core.freshen().await?;
        self.get(name)
    }

    /// A page of the schedules whose topics are selected, including every acknowledged change.
    pub async fn list(
        &self,
        page: SchedulePage<'_>,
        is_selected: impl Fn(&TopicName) -> bool,
    ) -> Result<Vec<ScheduleInfo>, Error> {
        self.core.freshen().await?;
        self.read(page, |topic, _| is_selected(topic))
    }

    /// Describes a schedule, including every acknowledged change.
    pub async fn find(&self, name: &str) -> Result<ScheduleInfo, Error> {
        self.core.freshen().await?;
        self.get(name)?.map(|(spec, schedule)| describe(spec, schedule)).ok_or_else(|| not_found(name))
    }

    /// The schedules whose due record could not be produced, according to this node's replica.
    pub fn failing(&self) -> Vec<ScheduleInfo> {
        self.read(SchedulePage::default(), |_, schedule| schedule.progress.error.is_some())
            .unwrap_or_default()
    }

    pub async fn change(
        &self,
        context: &Context,
        found: &ScheduleInfo,
        change: ScheduleChange,
    ) -> Result<(), Error> {
        let request = ChangeSchedule { name: found.spec.name.clone(), created: found.created, change };
        self.call_for(context, request).await.map(drop)
    }

    /// Produces the schedule's record as the caller, in addition to its regular runs.
    pub async fn run_now(&self, context: &Context, spec: &ScheduleSpec) -> Result<Sent, Error> {
        let now = self.core.clock.wall();
        self.store(context, spec, record(spec, now, now)).await
    }

    #[crate::boxed]
    async fn store(&self, context: &Context, spec: &ScheduleSpec, record: NewRecord) -> Result<Sent, Error> {
        let topic = self.gateway.find_topic(&spec.topic).await?;
        let record = self.encode(context, &topic, record).await?;
        let parent = context.trace.as_ref().map(|call| call.context());
        let begun = self.core.tracer.begin(parent, topic.resolved.trace_sample_ratio);
        self.gateway.send_traced(context, &spec.topic, record, begun).await
    }

    /// Encodes a JSON value with the topic's schema, as the HTTP API does, unless the topic accepts it unchanged.
    async fn encode(
        &self,
        context: &Context,
        topic: &TopicRoute,
        mut record: NewRecord,
    ) -> Result<NewRecord, Error> {
        let is_json = |value: &Vec<u8>| serde_json::from_slice::<serde::de::IgnoredAny>(value).is_ok();
        if let Some(json) =
            record.value.clone().filter(|value| topic.resolved.schema_subject && is_json(value))
            && let Err(refused) = self.gateway.validate_record(topic, record.clone()).await
        {
            let encoded = self
                .browser
                .with_converter(context, &topic.name, move |with| with.encode(&json, None))
                .await?;
            let invalid = |message| Error::remote(Failure { message, ..refused.describe() });
            encoded.ok_or_else(|| refused.clone())?.map_err(invalid)?.apply_to(&mut record);
        }
        Ok(record)
    }

    fn get(&self, name: &str) -> Result<Option<(ScheduleSpec, Schedule)>, Error> {
        self.core.read_controller(|state| with_spec(state, name, state.schedules().get(name)?))
    }

    fn read(
        &self,
        page: SchedulePage<'_>,
        is_selected: impl Fn(&TopicName, &Schedule) -> bool,
    ) -> Result<Vec<ScheduleInfo>, Error> {
        let selected: Vec<_> = self.core.read_controller(|state| {
            let is_listed = |(_, schedule): &(&String, &Schedule)| {
                state.topic_by_id(schedule.definition.topic).is_some_and(|(topic, _)| {
                    page.topic.is_none_or(|wanted| wanted == topic) && is_selected(topic, schedule)
                })
            };
            let later = state.schedules().range::<str, _>((Bound::Excluded(page.after), Bound::Unbounded));
            let listed = later.filter(is_listed).take(page.limit.unwrap_or(usize::MAX));
            listed.filter_map(|(name, schedule)| with_spec(state, name, schedule)).collect()
        })?;
        Ok(selected.into_iter().map(|(spec, schedule)| describe(spec, schedule)).collect())
    }

    async fn change_here(&self, request: &ChangeSchedule) -> Result<(), Error> {
        let ChangeSchedule { name, created, change } = request.clone();
        if change == ScheduleChange::Delete {
            return self.core.command(Command::DeleteSchedule { created }).await.map(drop);
        }
        let controller = self.core.confirmed_controller().await?;
        let found = read_state(&controller, |state| state.schedules().get(&name).cloned())?;
        let schedule = found.filter(|found| found.created == created).ok_or_else(|| not_found(&name))?;
        let ScheduleProgress { next, last_run, .. } = schedule.progress;
        let changed = match (change, next) {
            (ScheduleChange::Pause, Some(_)) => None,
            (ScheduleChange::Resume, None) => Rule::of(&schedule)?.first(self.core.clock.wall()),
            _ => return Ok(()),
        };
        let progress = ScheduleProgress { next: changed, last_run, error: None };
        self.core.command(Command::SetScheduleProgress { name, created, next, progress }).await.map(drop)
    }
}

pub(crate) fn not_found(name: &str) -> Error {
    Error::NotFound { what: "schedule", name: abbreviate(name, 80).escape_debug().to_string() }
}

fn describe(spec: ScheduleSpec, schedule: Schedule) -> ScheduleInfo {
    let rule = Rule::of(&schedule);
    let ScheduleProgress { next, last_run, error } = schedule.progress;
    // This node may lack a time zone that the creating node had.
    let upcoming = rule.map_or_else(|_| next.into_iter().collect(), |rule| upcoming(&rule, next));
    let creator = schedule.definition.creator.clone();
    ScheduleInfo { spec, creator, upcoming, last_run, error, created: schedule.created }
}

/// The partition of a schedule's key with the current partition count.
fn key_partition(state: &Controller, definition: &ScheduleDefinition) -> Option<PartitionId> {
    let key = definition.key.as_deref()?;
    let (_, topic) = state.topic_by_id(definition.topic)?;
    Some(key_hash::partition_with(
        topic.config.partitioner.unwrap_or_default(),
        key,
        topic.partitions.len() as u32,
    ))
}

fn with_spec(state: &Controller, name: &str, schedule: &Schedule) -> Option<(ScheduleSpec, Schedule)> {
    let ScheduleDefinition { topic, partition, key, value, headers, recurrence, .. } =
        (*schedule.definition).clone();
    let (name, topic) = (name.to_owned(), state.topic_by_id(topic)?.0.clone());
    let ScheduleOptions { expire_after, follows_key, .. } = schedule.options.unwrap_or_default();
    let partition = key_partition(state, &schedule.definition).filter(|_| follows_key).or(Some(partition));
    Some((
        ScheduleSpec { name, topic, partition, recurrence, key, value, headers, expire_after },
        schedule.clone(),
    ))
}

fn definition(spec: ScheduleSpec, topic: TopicId, creator: String) -> ScheduleDefinition {
    let ScheduleSpec { partition, recurrence, key, value, headers, .. } = spec;
    ScheduleDefinition {
        topic,
        partition: partition.unwrap_or(PartitionId(0)),
        key,
        value,
        headers,
        recurrence,
        creator,
    }
}

fn upcoming(rule: &Rule, next: Option<TimestampMs>) -> Vec<TimestampMs> {
    std::iter::successors(next, |due| rule.after(*due, *due)).take(UPCOMING).collect()
}

/// The record for a due time.
fn record(spec: &ScheduleSpec, due: TimestampMs, now: TimestampMs) -> NewRecord {
    let own = [(NAME_HEADER, spec.name.clone()), (TIME_HEADER, flotilla_types::format::rfc3339(due))];
    let headers =
        spec.headers.iter().cloned().chain(own.map(|(name, value)| (name.to_owned(), value.into_bytes())));
    NewRecord {
        partition: spec.partition,
        key: spec.key.clone(),
        value: spec.value.clone(),
        headers: headers.collect(),
        expire_at: spec.expire_after.map(|after| now + after.as_millis() as i64),
        ..NewRecord::default()
    }
}

#[cfg(test)]
mod tests;
