//! Recurring schedules, which produce a record to a topic whenever they are due.
//!
//! The controller stores them, and its leader runs them (`run`). Any node serves reads from its replica of the controller.

mod rule;
mod run;

pub use flotilla_types::schedule::Recurrence;

use crate::context::Context;
use crate::core::Core;
use crate::core::control::{ControlComponent, ControllerLeader, Error, Version, find_topic, read_state};
use crate::forward::{Component, Handler, RequestError, Retry, Wire, declare_request};
use crate::gateway::Gateway;
use crate::produce::{NewRecord, Sent};
use crate::routes::TopicRoute;
use flotilla_machine::controller::{
    Command, Controller, Refusal, Schedule, ScheduleDefinition, ScheduleProgress,
};
use flotilla_types::Failure;
use flotilla_types::error::Describe;
use flotilla_types::schedule::{NAME_HEADER, TIME_HEADER};
use flotilla_types::text::abbreviate;
use flotilla_types::{FeatureLevel, LogIndex, PartitionId, TimestampMs, TopicId, TopicName, name};
use rule::Rule;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The limit on the key, the value and the headers of a schedule's record together.
const RECORD_MAX_BYTES: usize = 16 << 10;
/// The number of times that a description lists.
const UPCOMING: usize = 3;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<Scheduler>] =
    &[Handler::of::<CreateSchedule>(), Handler::of::<ChangeSchedule>()];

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
    /// Their value.
    pub value: Option<Vec<u8>>,
    /// Their headers.
    pub headers: Vec<(String, Vec<u8>)>,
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
    struct CreateSchedule { spec: ScheduleSpec, topic: TopicId, creator: String, request: u128 }
    wire: Wire::new("CreateSchedule", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, scheduler: &Scheduler| -> Version {
        let (core, CreateSchedule { spec, topic, creator, request }) = (&scheduler.core, request);
        let next = Rule::parse(&spec.recurrence)?.first(core.clock.wall());
        let (name, definition) = (spec.name.clone(), Arc::new(definition(spec, topic, creator)));
        core.command(Command::CreateSchedule { name, definition, next, request }).await?;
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
    pub async fn create_schedule(
        &self,
        context: &Context,
        spec: &ScheduleSpec,
        validate_only: bool,
    ) -> Result<ScheduleInfo, Error> {
        self.core.require_level(FeatureLevel::V0_2).map_err(Error::remote)?;
        check_spec(spec)?;
        let rule = Rule::parse(&spec.recurrence)?;
        let never = || Error::invalid("cron", spec.recurrence.to_string(), "but no date matches it");
        let first = rule.first(self.core.clock.wall()).ok_or_else(never)?;
        self.core.freshen().await?;
        let topic = Arc::clone(find_topic(&self.core.routes(), &spec.topic)?);
        let sample =
            NewRecord { key: spec.key.clone(), message_id: Some(spec.name.clone()), ..NewRecord::default() };
        let partition = spec.partition.or_else(|| sample.hashed_partition(topic.partitions.len() as u32));
        let (spec, creator) = (ScheduleSpec { partition, ..spec.clone() }, context.principal.to_string());
        self.gateway
            .validate_record(&topic, self.encode(context, &topic, record(&spec, first)).await?)
            .await?;
        if validate_only {
            if self.core.read_controller(|state| state.schedules().contains_key(&spec.name))? {
                return Err(Error::Rules(Box::new(Refusal::ScheduleExists { name: spec.name })));
            }
            let upcoming = upcoming(&rule, Some(first));
            return Ok(ScheduleInfo {
                spec,
                creator,
                upcoming,
                last_run: None,
                error: None,
                created: LogIndex(0),
            });
        }
        let (name, random) = (spec.name.clone(), &self.core.random);
        let request = (u128::from(random.bits()) << 64) | u128::from(random.bits());
        self.call_for(context, CreateSchedule { spec, topic: topic.id, creator, request }).await?;
        self.find(&name).await
    }

    /// All schedules by name, including every acknowledged change.
    pub async fn list(&self) -> Result<Vec<ScheduleInfo>, Error> {
        self.core.freshen().await?;
        self.read(|_, _| true)
    }

    /// Describes a schedule, including every acknowledged change.
    pub async fn find(&self, name: &str) -> Result<ScheduleInfo, Error> {
        self.core.freshen().await?;
        self.read(|other, _| other == name)?.pop().ok_or_else(|| not_found(name))
    }

    /// The schedules whose due record could not be produced, according to this node's replica.
    pub fn failing(&self) -> Vec<ScheduleInfo> {
        self.read(|_, schedule| schedule.progress.error.is_some()).unwrap_or_default()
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
        self.store(context, spec, record(spec, self.core.clock.wall())).await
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

    fn read(&self, is_selected: impl Fn(&str, &Schedule) -> bool) -> Result<Vec<ScheduleInfo>, Error> {
        let selected = self.core.read_controller(|state| select(state, is_selected))?;
        let describe = |(spec, schedule): (ScheduleSpec, Schedule)| {
            let ScheduleProgress { next, last_run, error } = schedule.progress;
            // This node may lack a time zone that the creating node had.
            let upcoming = Rule::parse(&spec.recurrence)
                .map_or_else(|_| next.into_iter().collect(), |rule| upcoming(&rule, next));
            let creator = schedule.definition.creator.clone();
            ScheduleInfo { spec, creator, upcoming, last_run, error, created: schedule.created }
        };
        Ok(selected.into_iter().map(describe).collect())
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
            (ScheduleChange::Resume, None) => {
                Rule::parse(&schedule.definition.recurrence)?.first(self.core.clock.wall())
            }
            _ => return Ok(()),
        };
        let progress = ScheduleProgress { next: changed, last_run, error: None };
        self.core.command(Command::SetScheduleProgress { name, created, next, progress }).await.map(drop)
    }
}

pub(crate) fn not_found(name: &str) -> Error {
    Error::NotFound { what: "schedule", name: abbreviate(name, 80).escape_debug().to_string() }
}

fn check_spec(spec: &ScheduleSpec) -> Result<(), Error> {
    name::check(&spec.name).map_err(|_| {
        Error::invalid(
            "name",
            abbreviate(&spec.name, 80),
            "expected 1 to 249 characters of A-Z a-z 0-9 . _ -",
        )
    })?;
    if let Some((name, _)) = spec.headers.iter().find(|(name, _)| name == NAME_HEADER || name == TIME_HEADER)
    {
        return Err(Error::invalid(
            "headers",
            name,
            "expected another name, because the schedule sets this header",
        ));
    }
    let content = spec.key.iter().chain(&spec.value).map(Vec::len);
    let bytes: usize = content.chain(spec.headers.iter().map(|(name, value)| name.len() + value.len())).sum();
    if bytes > RECORD_MAX_BYTES {
        let expected =
            format!("expected at most {RECORD_MAX_BYTES}; store the content elsewhere and refer to it");
        return Err(Error::invalid("record", format_args!("{bytes} bytes"), expected));
    }
    Ok(())
}

fn select(
    state: &Controller,
    is_selected: impl Fn(&str, &Schedule) -> bool,
) -> Vec<(ScheduleSpec, Schedule)> {
    let selected = state.schedules().iter().filter(|(name, schedule)| is_selected(name, schedule));
    let with_spec = |(name, schedule): (&String, &Schedule)| {
        let ScheduleDefinition { topic, partition, key, value, headers, recurrence, .. } =
            (*schedule.definition).clone();
        let (name, topic) = (name.clone(), state.topic_by_id(topic)?.0.clone());
        Some((
            ScheduleSpec { name, topic, partition: Some(partition), recurrence, key, value, headers },
            schedule.clone(),
        ))
    };
    selected.filter_map(with_spec).collect()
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
fn record(spec: &ScheduleSpec, due: TimestampMs) -> NewRecord {
    let own = [(NAME_HEADER, spec.name.clone()), (TIME_HEADER, flotilla_types::format::rfc3339(due))];
    let headers =
        spec.headers.iter().cloned().chain(own.map(|(name, value)| (name.to_owned(), value.into_bytes())));
    NewRecord {
        partition: spec.partition,
        key: spec.key.clone(),
        value: spec.value.clone(),
        headers: headers.collect(),
        ..NewRecord::default()
    }
}

#[cfg(test)]
mod tests;
