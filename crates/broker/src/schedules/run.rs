//! Runs the schedules that are due, on the controller's leader.
//!
//! A run produces the record and then commits the next time. If the leader changes in between, its successor repeats the
//! run with the same message id, and the partition discards the duplicate. The record takes the path of any other, so
//! schemas, quotas and `max_backlog` apply.
//!
//! A schedule therefore moves to the new partition of its key only while it is not due.

use super::rule::Rule;
use super::{ScheduleSpec, Scheduler, key_partition, record, with_spec};
use crate::context::Context;
use crate::core::control::{Error, read_state};
use crate::produce::NewRecord;
use flotilla_machine::controller::{
    Command, Controller, PutSchedule, Schedule, ScheduleDefinition, ScheduleProgress,
};
use flotilla_types::schedule::ScheduleOptions;
use flotilla_types::text::abbreviate;
use flotilla_types::{LogIndex, Permission, Principal, Resource, TimestampMs};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The interval between attempts to run a schedule that is overdue.
const INTERVAL: Duration = Duration::from_secs(1);
const RUNS_MAX: usize = 1_024;
const ERROR_MAX_BYTES: usize = 512;

/// The names of the schedules that wait for one of the [`RUNS_MAX`] runs.
#[derive(Default)]
struct Agenda {
    /// The schedules that became due up to `visited`, in the order of their times.
    due: VecDeque<String>,
    /// Those that are overdue or must move. They come second, so that failing schedules do not delay others.
    overdue: VecDeque<String>,
    visited: Option<TimestampMs>,
    /// When `overdue` was last filled, and the number of partitions then.
    reviewed: Option<(TimestampMs, usize)>,
}

impl Agenda {
    /// Adds the schedules that became due. Returns the time until the next one does.
    fn advance(&mut self, state: &Controller, now: TimestampMs) -> Option<Duration> {
        let from = self.visited.replace(now).unwrap_or(now).min(now) + 1;
        let mut later = state.schedule_times().range((from, String::new())..).peekable();
        self.due
            .extend(std::iter::from_fn(|| later.next_if(|(at, _)| *at <= now)).map(|(_, name)| name.clone()));
        later.next().map(|(at, _)| Duration::from_millis((at - now).unsigned_abs()))
    }

    fn until_review(&self, state: &Controller, now: TimestampMs) -> Duration {
        let last = self.reviewed.filter(|(_, partitions)| *partitions == state.partition_count());
        last.map_or(Duration::ZERO, |(at, _)| {
            INTERVAL.saturating_sub(Duration::from_millis(now.abs_diff(at)))
        })
    }

    fn review(&mut self, state: &Controller, now: TimestampMs) {
        self.reviewed = Some((now, state.partition_count()));
        // Otherwise, the first ones could fail forever while the last ones wait.
        if self.overdue.is_empty() {
            let late = state.schedule_times().iter().take_while(|(at, _)| *at <= now).map(|(_, name)| name);
            let moved =
                state.schedules().iter().filter(|(name, of)| follow_key(state, name, of, now).is_some());
            self.overdue.extend(late.chain(moved.map(|(name, _)| name)).cloned());
        }
    }

    fn next(&mut self) -> Option<String> {
        self.due.pop_front().or_else(|| self.overdue.pop_front())
    }
}

impl Scheduler {
    pub async fn run(self: Arc<Self>) {
        let (mut routes, mut runs) = (self.core.watch_routes(), FuturesUnordered::new());
        let (mut agenda, mut running) = (Agenda::default(), BTreeSet::new());
        loop {
            routes.mark_unchanged();
            let (due, wait) = self.find_due(&mut agenda, &mut running);
            runs.extend(due.into_iter().map(|(spec, schedule)| self.run_once(spec, schedule)));
            tokio::select! {
                biased;
                Some(created) = runs.next() => { running.remove(&created); }
                _ = routes.changed() => {}
                () = tokio::time::sleep(wait.unwrap_or_default()), if wait.is_some() => {}
            }
        }
    }

    /// Adds the schedules that can start to `running`. Returns them, and the time until the next check if there are any schedules.
    fn find_due(
        &self,
        agenda: &mut Agenda,
        running: &mut BTreeSet<LogIndex>,
    ) -> (Vec<(ScheduleSpec, Schedule)>, Option<Duration>) {
        let core = &self.core;
        let now = core.cluster_clock.verified().filter(|_| core.controller().is_ok());
        let found = core.read_controller(|state| {
            let all = state.schedules();
            let Some(now) = now.filter(|_| !all.is_empty()) else {
                *agenda = Agenda::default();
                core.metrics.schedules_failing.set(0);
                return (Vec::new(), (!all.is_empty()).then_some(INTERVAL));
            };
            let next = agenda.advance(state, now);
            if agenda.until_review(state, now).is_zero() {
                agenda.review(state, now);
                let failing = all.values().filter(|schedule| schedule.progress.error.is_some());
                core.metrics.schedules_failing.set(failing.count() as i64);
            }
            let mut due = Vec::new();
            while running.len() < RUNS_MAX
                && let Some(name) = agenda.next()
            {
                let is_due = |schedule: &&Schedule| {
                    schedule.progress.next.is_some_and(|next| next <= now)
                        || follow_key(state, &name, schedule, now).is_some()
                };
                let found =
                    all.get(&name).filter(is_due).and_then(|schedule| with_spec(state, &name, schedule));
                due.extend(found.filter(|(_, schedule)| running.insert(schedule.created)));
            }
            let review = agenda.until_review(state, now);
            (due, Some(next.map_or(review, |next| next.min(review))))
        });
        found.unwrap_or((Vec::new(), Some(INTERVAL)))
    }

    /// Returns the entry that created the schedule. A run that fails leaves the schedule overdue.
    async fn run_once(&self, spec: ScheduleSpec, schedule: Schedule) -> LogIndex {
        _ = self.try_run(&spec, &schedule).await;
        schedule.created
    }

    async fn try_run(&self, spec: &ScheduleSpec, schedule: &Schedule) -> Result<(), Error> {
        let core = &self.core;
        // A deposed leader may not know that the schedule was paused.
        let controller = core.confirmed_controller().await?;
        let is_current =
            read_state(&controller, |state| state.schedules().get(&spec.name) == Some(schedule))?;
        let now = core.clock.wall();
        let moved = read_state(&controller, |state| follow_key(state, &spec.name, schedule, now))?;
        if let Some(put) = moved.filter(|_| is_current) {
            return core.command(Command::PutSchedule(put)).await.map(drop);
        }
        let is_read_only = core.routes().topics.get(&spec.topic).is_some_and(|topic| topic.is_read_only());
        let Some(due) = schedule.progress.next.filter(|due| *due <= now && is_current && !is_read_only)
        else {
            return Ok(());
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
        if progress != schedule.progress {
            let (name, created) = (spec.name.clone(), schedule.created);
            core.command(Command::SetScheduleProgress { name, created, next: Some(due), progress }).await?;
        }
        Ok(())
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
        // The schedules that release 0.2.0 stored do not record whether their partition was explicit.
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
