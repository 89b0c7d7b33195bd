//! Runs the schedules that are due, on the controller's leader.
//!
//! A run produces the record and then commits the next time. If the leader changes in between, its successor repeats the
//! run with the same message id, and the partition discards the duplicate. The record takes the path of any other, so
//! schemas, quotas and `max_backlog` apply.
//!
//! A schedule therefore moves to the new partition of its key only while it is not due.

use super::rule::Rule;
use super::{ScheduleSpec, Scheduler, key_partition, record, select};
use crate::context::Context;
use crate::core::control::{Error, read_state};
use crate::produce::NewRecord;
use flotilla_machine::controller::{
    Command, Controller, PutSchedule, Schedule, ScheduleDefinition, ScheduleProgress,
};
use flotilla_types::schedule::ScheduleOptions;
use flotilla_types::text::abbreviate;
use flotilla_types::{FeatureLevel, LogIndex, Permission, Principal, Resource, TimestampMs};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The longest interval between checks while there are schedules, and the backoff after a failed run.
const INTERVAL: Duration = Duration::from_secs(1);
const ERROR_MAX_BYTES: usize = 512;

impl Scheduler {
    pub async fn run(self: Arc<Self>) {
        let (mut routes, mut runs) = (self.core.watch_routes(), FuturesUnordered::new());
        let mut running: BTreeSet<LogIndex> = BTreeSet::new();
        loop {
            routes.mark_unchanged();
            let (due, wait) = self.find_due(&running);
            for (spec, schedule) in due {
                running.insert(schedule.created);
                runs.push(self.run_once(spec, schedule));
            }
            tokio::select! {
                biased;
                Some(created) = runs.next() => { running.remove(&created); }
                _ = routes.changed() => {}
                () = tokio::time::sleep(wait.unwrap_or_default()), if wait.is_some() => {}
            }
        }
    }

    /// Returns the idle schedules that are due or must move, and the time until the next check if there are any schedules.
    fn find_due(&self, running: &BTreeSet<LogIndex>) -> (Vec<(ScheduleSpec, Schedule)>, Option<Duration>) {
        let core = &self.core;
        let now = core.cluster_clock.verified().filter(|_| core.controller().is_ok());
        let has_options = core.has_level(FeatureLevel::V0_3);
        let found = core.read_controller(|state| {
            let all = || state.schedules().values();
            let failing = all().filter(|schedule| now.is_some() && schedule.progress.error.is_some()).count();
            core.metrics.schedules_failing.set(failing as i64);
            let Some(now) = now else { return (Vec::new(), all().next().map(|_| INTERVAL)) };
            let is_due = |name: &str, schedule: &Schedule| {
                let must_move = has_options && follow_key(state, name, schedule, now).is_some();
                (must_move || schedule.progress.next.is_some_and(|next| next <= now))
                    && !running.contains(&schedule.created)
            };
            let next = all().filter_map(|schedule| schedule.progress.next).filter(|next| *next > now).min();
            let wait = next.map_or(INTERVAL, |next| Duration::from_millis((next - now).unsigned_abs()));
            (select(state, is_due), all().next().map(|_| wait.min(INTERVAL)))
        });
        found.unwrap_or((Vec::new(), Some(INTERVAL)))
    }

    /// Returns the entry that created the schedule.
    async fn run_once(&self, spec: ScheduleSpec, schedule: Schedule) -> LogIndex {
        if !matches!(self.try_run(&spec, &schedule).await, Ok(true)) {
            tokio::time::sleep(INTERVAL).await;
        }
        schedule.created
    }

    /// Returns whether the record was produced or the schedule was moved.
    async fn try_run(&self, spec: &ScheduleSpec, schedule: &Schedule) -> Result<bool, Error> {
        let core = &self.core;
        // A deposed leader may not know that the schedule was paused.
        let controller = core.confirmed_controller().await?;
        let is_current =
            read_state(&controller, |state| state.schedules().get(&spec.name) == Some(schedule))?;
        let now = core.clock.wall();
        let moved = read_state(&controller, |state| follow_key(state, &spec.name, schedule, now))?;
        if let Some(put) = moved.filter(|_| is_current && core.has_level(FeatureLevel::V0_3)) {
            return core.command(Command::PutSchedule(put)).await.map(|_| true);
        }
        let is_restoring = core.routes().topics.get(&spec.topic).is_some_and(|topic| topic.is_restoring);
        let Some(due) = schedule.progress.next.filter(|due| *due <= now && is_current && !is_restoring)
        else {
            return Ok(false);
        };
        let progress = match self.produce(spec, schedule, due, now).await {
            Ok(next) => ScheduleProgress { next, last_run: Some(now), error: None },
            Err(error) => {
                let error = abbreviate(&error.to_string(), ERROR_MAX_BYTES);
                if schedule.progress.error.is_none() {
                    tracing::warn!(schedule = %spec.name, topic = %spec.topic, %error, "a schedule cannot produce its record");
                }
                ScheduleProgress { error: Some(error), ..schedule.progress.clone() }
            }
        };
        let is_produced = progress.error.is_none();
        if progress != schedule.progress {
            let (name, created) = (spec.name.clone(), schedule.created);
            core.command(Command::SetScheduleProgress { name, created, next: Some(due), progress }).await?;
        }
        Ok(is_produced)
    }

    /// Produces one record for `due` and all later times up to `now`, and returns the next time.
    async fn produce(
        &self,
        spec: &ScheduleSpec,
        schedule: &Schedule,
        due: TimestampMs,
        now: TimestampMs,
    ) -> Result<Option<TimestampMs>, Error> {
        let next = Rule::of(schedule)?.after(due, now);
        let context =
            Context { principal: Principal::from_name(&schedule.definition.creator), ..Context::internal() };
        self.core.permit(&context, [(Permission::Write, Resource::topic(spec.topic.as_str()))])?;
        let message_id = Some(format!("schedule:{}:{due}", schedule.created));
        let plain = NewRecord { partition: Some(schedule.definition.partition), ..record(spec, due, now) };
        let sent = match self.store(&context, spec, NewRecord { message_id, ..plain.clone() }).await {
            // Other writers may have filled the partition's window of IDs. A run that was stored is still detected then.
            Err(error) if is_window_full(&error) => self.store(&context, spec, plain).await,
            result => result,
        };
        self.core.metrics.schedule_runs.inc_by(u64::from(!sent?.is_duplicate));
        Ok(next)
    }
}

/// The change that keeps a schedule in the partition of its key, if one is needed and safe at `now`.
fn follow_key(
    state: &Controller,
    name: &str,
    schedule: &Schedule,
    now: TimestampMs,
) -> Option<Box<PutSchedule>> {
    let (stored, hashed) = (schedule.definition.partition, key_partition(state, &schedule.definition)?);
    let (next, request) = (schedule.progress.next, schedule.request);
    let (partition, options) = match schedule.options {
        // Schedules from below feature level 16 do not record whether their partition was explicit.
        None => (stored, ScheduleOptions { follows_key: stored == hashed, ..ScheduleOptions::default() }),
        Some(options) if options.follows_key && stored != hashed && next.is_none_or(|next| next > now) => {
            (hashed, options)
        }
        Some(_) => return None,
    };
    let definition = Arc::new(ScheduleDefinition { partition, ..(*schedule.definition).clone() });
    Some(Box::new(PutSchedule {
        name: name.to_owned(),
        definition,
        options,
        next,
        request,
        replaces: Some(request),
    }))
}

fn is_window_full(error: &Error) -> bool {
    let failure = flotilla_types::error::Describe::describe(error);
    !failure.outcome_unknown && failure.metadata.iter().any(|(key, _)| *key == "max_message_ids")
}
