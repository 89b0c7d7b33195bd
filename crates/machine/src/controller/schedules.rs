//! Recurring schedules. The controller's leader evaluates their rules, so replicas need neither a clock nor time zones.

use super::outcome::{Outcome, Refusal};
use super::settings::check_name;
use crate::encoding::{Bad, Field, Reader, fields};
use crate::level::shared_limit;
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::schedule::{Recurrence, ScheduleOptions};
use flotilla_types::{ChangeSet, FeatureLevel, LogIndex, PartitionId, TimestampMs, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum number of schedules in a cluster.
pub const SCHEDULES_MAX: usize = 1_000;

/// What a schedule produces, and when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduleDefinition {
    pub topic: TopicId,
    /// All attempts of a run use one partition, which can then discard a repeated one.
    pub partition: PartitionId,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(String, Vec<u8>)>,
    pub recurrence: Recurrence,
    /// The principal whose permissions and quota apply to each run.
    pub creator: String,
}

fields!(ScheduleDefinition { topic, partition, key, value, headers, recurrence, creator });

fields!(ScheduleOptions { expire_after, follows_key, is_debian_cron });

/// The creation or replacement of a schedule. A repeat with the same `request` succeeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutSchedule {
    pub name: String,
    pub definition: Arc<ScheduleDefinition>,
    pub options: ScheduleOptions,
    /// The first time of a new schedule or a changed rule.
    pub next: Option<TimestampMs>,
    pub request: u128,
    /// The `request` of the existing schedule, or `None` if there must be none.
    pub replaces: Option<u128>,
}

fields!(PutSchedule { name, definition, options, next, request, replaces });

/// The part of a schedule that each run changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScheduleProgress {
    /// `None` while the schedule is paused.
    pub next: Option<TimestampMs>,
    /// When the last record was produced.
    pub last_run: Option<TimestampMs>,
    /// Why the record that is due has not been produced.
    pub error: Option<String>,
}

fields!(ScheduleProgress { next, last_run, error });

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    pub definition: Arc<ScheduleDefinition>,
    /// The entry that created it, which distinguishes it from other schedules of the same name.
    pub created: LogIndex,
    /// The id of the request that created or last replaced it.
    pub request: u128,
    /// `None` until the first [`PutSchedule`].
    pub options: Option<ScheduleOptions>,
    pub progress: ScheduleProgress,
}

impl Schedule {
    /// Keeps the pause, and the next time unless the rule changes. A changed rule starts at `first`.
    pub fn replace(
        &mut self,
        definition: Arc<ScheduleDefinition>,
        options: ScheduleOptions,
        first: Option<TimestampMs>,
    ) {
        if definition.recurrence != self.definition.recurrence {
            self.progress.next = self.progress.next.and(first);
        }
        // The error may quote the former record, which the new creator may not be allowed to read.
        if definition != self.definition {
            self.progress.error = None;
        }
        self.definition = definition;
        self.options = Some(options);
    }

    fn fixed_part(&self) -> (Arc<ScheduleDefinition>, (LogIndex, u128)) {
        (Arc::clone(&self.definition), (self.created, self.request))
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Schedules(BTreeMap<String, Schedule>);

impl Schedules {
    pub fn all(&self) -> &BTreeMap<String, Schedule> {
        &self.0
    }

    /// The caller has checked that the topic exists.
    pub fn create(
        &mut self,
        (created, request): (LogIndex, u128),
        name: &str,
        definition: &Arc<ScheduleDefinition>,
        next: Option<TimestampMs>,
        level: FeatureLevel,
        changes: &mut ChangeSet,
    ) -> Result<Outcome, Refusal> {
        check_name("name", name)?;
        let limit = shared_limit(SCHEDULES_MAX, level);
        match self.0.get(name) {
            Some(existing) if existing.request == request => return Ok(Outcome::ScheduleSet),
            Some(_) => return Err(Refusal::ScheduleExists { name: name.to_owned() }),
            None if self.0.len() >= limit => {
                return Err(Refusal::LimitReached { what: "schedules", limit: limit as u64 });
            }
            None => {}
        }
        let progress = ScheduleProgress { next, ..ScheduleProgress::default() };
        let schedule =
            Schedule { definition: Arc::clone(definition), created, request, options: None, progress };
        row::put(changes, RowKind::Schedule, name.as_bytes(), &schedule.fixed_part());
        row::put(changes, RowKind::ScheduleProgress, name.as_bytes(), &schedule.progress);
        self.0.insert(name.to_owned(), schedule);
        Ok(Outcome::ScheduleSet)
    }

    /// The caller has checked that the topic exists.
    pub fn put(
        &mut self,
        at: LogIndex,
        put: &PutSchedule,
        level: FeatureLevel,
        changes: &mut ChangeSet,
    ) -> Result<Outcome, Refusal> {
        let PutSchedule { name, definition, options, next, request, replaces } = put;
        let changed = || Refusal::ScheduleChanged { name: name.clone() };
        let stored = self.0.get(name).map(|existing| existing.request);
        if stored != *replaces {
            return match replaces {
                _ if stored == Some(*request) => Ok(Outcome::ScheduleSet),
                Some(_) => Err(changed()),
                None => Err(Refusal::ScheduleExists { name: name.clone() }),
            };
        }
        if stored.is_none() {
            self.create((at, *request), name, definition, *next, level, &mut ChangeSet::default())?;
        }
        let schedule = self.0.get_mut(name).ok_or_else(changed)?;
        schedule.replace(Arc::clone(definition), *options, *next);
        schedule.request = *request;
        row::put(changes, RowKind::Schedule, name.as_bytes(), &schedule.fixed_part());
        row::put(changes, RowKind::ScheduleProgress, name.as_bytes(), &schedule.progress);
        row::put(changes, RowKind::ScheduleOptions, name.as_bytes(), options);
        Ok(Outcome::ScheduleSet)
    }

    pub fn set_progress(
        &mut self,
        name: &str,
        expected: (LogIndex, Option<TimestampMs>),
        progress: &ScheduleProgress,
        changes: &mut ChangeSet,
    ) -> Result<Outcome, Refusal> {
        let found = self.0.get_mut(name).filter(|found| (found.created, found.progress.next) == expected);
        let schedule = found.ok_or_else(|| Refusal::ScheduleChanged { name: name.to_owned() })?;
        row::put(changes, RowKind::ScheduleProgress, name.as_bytes(), progress);
        schedule.progress = progress.clone();
        Ok(Outcome::ScheduleSet)
    }

    pub fn delete(&mut self, is_deleted: impl Fn(&Schedule) -> bool, changes: &mut ChangeSet) {
        for (name, deleted) in self.0.extract_if(.., |_, schedule| is_deleted(schedule)) {
            row::delete(changes, RowKind::Schedule, name.as_bytes());
            row::delete(changes, RowKind::ScheduleProgress, name.as_bytes());
            if deleted.options.is_some() {
                row::delete(changes, RowKind::ScheduleOptions, name.as_bytes());
            }
        }
    }

    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (name, schedule) in &self.0 {
            out.push(row::row(RowKind::Schedule, name.as_bytes(), &schedule.fixed_part()));
        }
        for (name, schedule) in &self.0 {
            out.push(row::row(RowKind::ScheduleProgress, name.as_bytes(), &schedule.progress));
        }
    }

    /// Separate from `rows`, because all rows are listed in the order of their keys.
    pub fn option_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (name, schedule) in &self.0 {
            out.extend(
                schedule.options.map(|options| row::row(RowKind::ScheduleOptions, name.as_bytes(), &options)),
            );
        }
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let name = row.id_text()?;
        if row.kind == RowKind::Schedule {
            let (definition, (created, request)) = row.value()?;
            self.0.insert(
                name,
                Schedule {
                    definition,
                    created,
                    request,
                    options: None,
                    progress: ScheduleProgress::default(),
                },
            );
        } else {
            let unknown = || Broken::new(format!("state row refers to unknown schedule {name}"));
            let schedule = self.0.get_mut(&name).ok_or_else(unknown)?;
            if row.kind == RowKind::ScheduleOptions {
                schedule.options = Some(row.value()?);
            } else {
                schedule.progress = row.value()?;
            }
        }
        Ok(())
    }
}

impl Field for Recurrence {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Every(interval) => {
                out.push(1);
                interval.put(out);
            }
            Self::Cron { expression, zone } => {
                out.push(2);
                expression.put(out);
                zone.put(out);
            }
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        match u8::take(reader)? {
            1 => Field::take(reader).map(Self::Every),
            2 => Ok(Self::Cron { expression: Field::take(reader)?, zone: Field::take(reader)? }),
            _ => Err(Bad("a schedule rule unknown to this build")),
        }
    }
}
