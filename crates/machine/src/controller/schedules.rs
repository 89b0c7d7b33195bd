//! Recurring schedules. The controller's leader evaluates their rules, so replicas need neither a clock nor time zones.

use super::outcome::{Outcome, Refusal};
use super::settings::check_name;
use crate::encoding::{Bad, Field, Reader, fields};
use crate::level::{V0_4, shared_limit};
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::schedule::{Recurrence, ScheduleOptions};
use flotilla_types::{FeatureLevel, LogIndex, PartitionId, TimestampMs, TopicId, WriteSet};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const SCHEDULES_MAX: usize = 20_000;
/// The limit below feature level 17, where the size of a schedule does not count.
const LEGACY_SCHEDULES_MAX: usize = 1_000;
/// A schedule counts toward the limit once for each such part of its record.
const UNIT_BYTES: usize = 1024;

/// The limit for the sum of [`ScheduleDefinition::weight`] in a cluster.
pub const fn schedules_max(level: FeatureLevel) -> usize {
    if level.get() >= V0_4.get() { SCHEDULES_MAX } else { LEGACY_SCHEDULES_MAX }
}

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

impl ScheduleDefinition {
    /// The number of schedules that this one counts as.
    pub fn weight(&self, level: FeatureLevel) -> usize {
        if level >= V0_4 { self.units() } else { 1 }
    }

    fn units(&self) -> usize {
        let content = self.key.iter().chain(&self.value).map(Vec::len);
        let headers = self.headers.iter().map(|(name, value)| name.len() + value.len());
        content.chain(headers).sum::<usize>().div_ceil(UNIT_BYTES).max(1)
    }
}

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
pub(super) struct Schedules {
    all: BTreeMap<String, Schedule>,
    /// The next time of each schedule that is not paused.
    times: BTreeSet<(TimestampMs, String)>,
    units: usize,
}

impl Schedules {
    pub fn all(&self) -> &BTreeMap<String, Schedule> {
        &self.all
    }

    pub fn times(&self) -> &BTreeSet<(TimestampMs, String)> {
        &self.times
    }

    pub fn weight(&self, level: FeatureLevel) -> usize {
        if level >= V0_4 { self.units } else { self.all.len() }
    }

    fn check_room(&self, added: usize, level: FeatureLevel) -> Result<(), Refusal> {
        let limit = shared_limit(schedules_max(level), level);
        if added > 0 && self.weight(level) + added > limit {
            return Err(Refusal::LimitReached { what: "schedules", limit: limit as u64 });
        }
        Ok(())
    }

    fn insert(&mut self, name: &str, schedule: Schedule) {
        self.remove(name);
        self.units += schedule.definition.units();
        self.times.extend(schedule.progress.next.map(|next| (next, name.to_owned())));
        self.all.insert(name.to_owned(), schedule);
    }

    fn remove(&mut self, name: &str) -> Option<Schedule> {
        let (name, schedule) = self.all.remove_entry(name)?;
        self.units -= schedule.definition.units();
        if let Some(next) = schedule.progress.next {
            self.times.remove(&(next, name));
        }
        Some(schedule)
    }

    /// The caller has checked that the topic exists.
    pub fn create(
        &mut self,
        (created, request): (LogIndex, u128),
        name: &str,
        definition: &Arc<ScheduleDefinition>,
        next: Option<TimestampMs>,
        level: FeatureLevel,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        check_name("name", name)?;
        match self.all.get(name) {
            Some(existing) if existing.request == request => return Ok(Outcome::ScheduleSet),
            Some(_) => return Err(Refusal::ScheduleExists { name: name.to_owned() }),
            None => self.check_room(definition.weight(level), level)?,
        }
        let progress = ScheduleProgress { next, ..ScheduleProgress::default() };
        let schedule =
            Schedule { definition: Arc::clone(definition), created, request, options: None, progress };
        row::put(changes, RowKind::Schedule, name.as_bytes(), &schedule.fixed_part());
        row::put(changes, RowKind::ScheduleProgress, name.as_bytes(), &schedule.progress);
        self.insert(name, schedule);
        Ok(Outcome::ScheduleSet)
    }

    /// The caller has checked that the topic exists.
    pub fn put(
        &mut self,
        at: LogIndex,
        put: &PutSchedule,
        level: FeatureLevel,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let PutSchedule { name, definition, options, next, request, replaces } = put;
        let changed = || Refusal::ScheduleChanged { name: name.clone() };
        let stored = self.all.get(name).map(|existing| existing.request);
        if stored != *replaces {
            return match replaces {
                _ if stored == Some(*request) => Ok(Outcome::ScheduleSet),
                Some(_) => Err(changed()),
                None => Err(Refusal::ScheduleExists { name: name.clone() }),
            };
        }
        if stored.is_none() {
            self.create((at, *request), name, definition, *next, level, &mut WriteSet::default())?;
        }
        let mut schedule = self.all.get(name).ok_or_else(changed)?.clone();
        self.check_room(definition.weight(level).saturating_sub(schedule.definition.weight(level)), level)?;
        schedule.replace(Arc::clone(definition), *options, *next);
        schedule.request = *request;
        row::put(changes, RowKind::Schedule, name.as_bytes(), &schedule.fixed_part());
        row::put(changes, RowKind::ScheduleProgress, name.as_bytes(), &schedule.progress);
        row::put(changes, RowKind::ScheduleOptions, name.as_bytes(), options);
        self.insert(name, schedule);
        Ok(Outcome::ScheduleSet)
    }

    pub fn set_progress(
        &mut self,
        name: &str,
        expected: (LogIndex, Option<TimestampMs>),
        progress: &ScheduleProgress,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let found = self.all.get(name).filter(|found| (found.created, found.progress.next) == expected);
        let schedule = found.ok_or_else(|| Refusal::ScheduleChanged { name: name.to_owned() })?;
        row::put(changes, RowKind::ScheduleProgress, name.as_bytes(), progress);
        self.insert(name, Schedule { progress: progress.clone(), ..schedule.clone() });
        Ok(Outcome::ScheduleSet)
    }

    pub fn delete(&mut self, is_deleted: impl Fn(&Schedule) -> bool, changes: &mut WriteSet) {
        let deleted = self.all.iter().filter(|(_, schedule)| is_deleted(schedule));
        for name in deleted.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            row::delete(changes, RowKind::Schedule, name.as_bytes());
            row::delete(changes, RowKind::ScheduleProgress, name.as_bytes());
            if self.remove(&name).is_some_and(|deleted| deleted.options.is_some()) {
                row::delete(changes, RowKind::ScheduleOptions, name.as_bytes());
            }
        }
    }

    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (name, schedule) in &self.all {
            out.push(row::row(RowKind::Schedule, name.as_bytes(), &schedule.fixed_part()));
        }
        for (name, schedule) in &self.all {
            out.push(row::row(RowKind::ScheduleProgress, name.as_bytes(), &schedule.progress));
        }
    }

    /// Separate from `rows`, because all rows are listed in the order of their keys.
    pub fn option_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (name, schedule) in &self.all {
            out.extend(
                schedule.options.map(|options| row::row(RowKind::ScheduleOptions, name.as_bytes(), &options)),
            );
        }
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let name = row.id_text()?;
        let schedule = if row.kind == RowKind::Schedule {
            let (definition, (created, request)) = row.value()?;
            Schedule { definition, created, request, options: None, progress: ScheduleProgress::default() }
        } else {
            let unknown = || Broken::new(format!("state row refers to unknown schedule {name}"));
            let mut schedule = self.all.get(&name).ok_or_else(unknown)?.clone();
            if row.kind == RowKind::ScheduleOptions {
                schedule.options = Some(row.value()?);
            } else {
                schedule.progress = row.value()?;
            }
            schedule
        };
        self.insert(&name, schedule);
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
