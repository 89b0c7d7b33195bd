//! Reads the rows of a group's parked jobs.

use crate::core::pool::WhenFull;
use crate::fetch;
use crate::queue::partition::QueuePartition;
use crate::queue::state::plan::{PAGE, Position};
use crate::queue::table::{FirstParked, LineRead, Query};
use crate::queue::types::error::Error;
use crate::queue::types::run::Run;
use crate::routes::RouteError;
use bytes::Bytes;
use flotilla_machine::queue::parked::{Index, Job, Key};
use flotilla_store::{ReadError, Store};
use flotilla_types::{Offset, ShardId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// After this many further rows of a line, a seek to the next line is cheaper than reading on.
const SKIPPED_ROWS_MAX: usize = 8;
/// Delayed jobs are taken this long before they are due, so that they share a commit and are not late by one.
const EARLY_MS: i64 = 1_000;

/// Its methods block.
pub(in crate::queue) struct Rows {
    store: Arc<dyn Store>,
    shard: ShardId,
    id: u64,
    /// No job has a lower offset. Reads start there, to pass fewer deleted rows.
    first: Offset,
}

impl QueuePartition {
    /// Runs `read` on the pool, once the store has the rows of all applied commands.
    pub(in crate::queue) async fn read_rows<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Rows) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, Error> {
        let core = &self.core;
        let (id, version, first) = self
            .read_state(|queue| (queue.parking().id(), queue.parking().version(), queue.parking().first()))?;
        let stored = tokio::time::timeout(core.config.forward_timeout, self.shard.wait_until_stored(version));
        stored.await.map_err(|_| Error::Unavailable("its parked jobs were not stored in time".to_owned()))?;
        let store = core.serving().map_err(RouteError::Quarantined)?.store.clone();
        let rows = Rows { store, shard: self.id(), id, first: first.unwrap_or(Offset(u64::MAX)) };
        let result = core.pool.run_or(WhenFull::Wait, move || read(&rows)).await;
        let result = result.map_err(|full| fetch::Error::Overloaded(full.0))?;
        if let Err(error @ ReadError::Corrupt { .. }) = &result {
            // A deposed leader may have read rows that its successor has changed.
            if self.read_state(|queue| queue.parking().version()) == Ok(version) && self.is_current() {
                core.suspect(self.id(), &error.to_string());
            }
        }
        Ok(result.map_err(fetch::Error::from)?)
    }
}

impl Rows {
    pub fn select(&self, query: Query) -> Result<(Vec<Job>, Position), ReadError> {
        let mut offsets = Vec::new();
        let position = match query {
            Query::Lines(reads) => {
                let mut starts = Vec::new();
                for LineRead { class, from, jobs } in reads {
                    let line = self.offsets((Index::Line(class.priority), class.tenant), from, jobs + 1)?;
                    starts.push((class, line.get(jobs).copied()));
                    offsets.extend(line.into_iter().take(jobs));
                    if offsets.len() >= 2 * PAGE {
                        break;
                    }
                }
                Position::Lines(starts)
            }
            Query::CountLines { priorities, max } => {
                let count =
                    |at| Ok((at, Some(self.line_starts(at, 0, max + 1)?).filter(|all| all.len() <= max)));
                Position::Counted(priorities.into_iter().map(count).collect::<Result<_, _>>()?)
            }
            Query::Turn { priority, tenant, lines, except } => {
                let starts = self.line_starts(priority, tenant, lines + 1)?;
                let due = starts.iter().take(lines).filter(|(tenant, _)| !except.contains(tenant));
                offsets.extend(due.map(|(_, offset)| *offset));
                Position::Turn(priority, starts.get(lines).map(|(tenant, _)| *tenant))
            }
            Query::Keys { keys, jobs } => {
                let mut empty = Vec::new();
                for (key, from) in keys {
                    let of_key = self.offsets((Index::Keys, key), from, jobs)?;
                    empty.extend(of_key.is_empty().then_some(key));
                    offsets.extend(of_key);
                }
                Position::EmptyKeys(empty)
            }
            Query::Index { from, due, early, max } => {
                let keys = self.keys(from, max + 1)?;
                let until =
                    |ahead: i64| keys.partition_point(|key| due.is_none_or(|due| key.time() <= due + ahead));
                let count = until(EARLY_MS).min(until(0) + early).min(max);
                offsets.extend(keys[..count].iter().map(|key| key.offset));
                Position::Index {
                    index: from.index,
                    next: keys.get(count).copied(),
                    has_more: count < until(0),
                }
            }
            Query::Void(void) => {
                let (jobs, end) = self.page((void.from, void.to), 2 * PAGE, |_| true)?;
                return Ok((jobs, Position::Swept(end)));
            }
            Query::Outdated { from, layout } => {
                let (jobs, end) =
                    self.page((from, Offset(u64::MAX)), PAGE, |job| job.fields.layout != layout)?;
                return Ok((jobs, Position::Refiled(end)));
            }
        };
        offsets.sort_unstable();
        let read = |offset| self.job(offset)?.ok_or_else(|| self.corrupt(offset, "is missing"));
        Ok((offsets.into_iter().map(read).collect::<Result<_, _>>()?, position))
    }

    /// Visits the rows from `from` up to `to`, exclusive, while `visit` returns `true`.
    pub fn scan(
        &self,
        from: Key,
        to: Key,
        mut visit: impl FnMut(Key, &[u8]) -> bool,
    ) -> Result<(), ReadError> {
        if from >= to {
            return Ok(());
        }
        let (from, to) = (from.encode(self.id), to.encode(self.id));
        self.store.scan_job_rows(self.shard, &from[..]..&to[..], &mut |key, value| {
            Key::decode(key).is_none_or(|key| visit(key, value))
        })
    }

    /// The first `max` keys of an index, from `from` on.
    pub fn keys(&self, from: Key, max: usize) -> Result<Vec<Key>, ReadError> {
        let mut keys = Vec::new();
        self.scan(from, Key::end(from.index), |key, _| {
            keys.push(key);
            keys.len() < max
        })?;
        Ok(keys)
    }

    /// Visits the rows of an index that have one number, in a range of offsets.
    pub fn scan_offsets(
        &self,
        (index, number): (Index, u64),
        (from, to): Run,
        mut visit: impl FnMut(Offset, &[u8]) -> bool,
    ) -> Result<(), ReadError> {
        let from = Key::new(index, number, from.max(self.first));
        self.scan(from, Key::new(index, number, to), |key, value| visit(key.offset, value))
    }

    /// The offsets of the first `max` such rows from `from` on.
    pub fn offsets(&self, rows: (Index, u64), from: Offset, max: usize) -> Result<Vec<Offset>, ReadError> {
        let mut offsets = Vec::new();
        self.scan_offsets(rows, (from, Offset(u64::MAX)), |offset, _| {
            offsets.push(offset);
            offsets.len() < max
        })?;
        Ok(offsets)
    }

    pub fn job(&self, offset: Offset) -> Result<Option<Job>, ReadError> {
        let value = self.store.job_row(self.shard, &Key::new(Index::Jobs, 0, offset).encode(self.id))?;
        value
            .map(|value| Job::decode(&value).ok_or_else(|| self.corrupt(offset, "is unreadable")))
            .transpose()
    }

    /// Visits the jobs of a range while `visit` returns `true`.
    pub fn scan_jobs(&self, range: Run, mut visit: impl FnMut(Job) -> bool) -> Result<(), ReadError> {
        let mut unreadable = None;
        self.scan_offsets((Index::Jobs, 0), range, |offset, value| match Job::decode(value) {
            Some(job) => visit(job),
            None => unreadable.replace(offset).is_some(),
        })?;
        unreadable.map_or(Ok(()), |offset| Err(self.corrupt(offset, "is unreadable")))
    }

    /// Those of the first `max` jobs of a range that `is_selected` accepts, and the offset below which there is no other.
    pub fn page(
        &self,
        range: Run,
        max: usize,
        is_selected: impl Fn(&Job) -> bool,
    ) -> Result<(Vec<Job>, Offset), ReadError> {
        let (mut jobs, mut read, mut end) = (Vec::new(), 0, range.1);
        self.scan_jobs(range, |job| {
            read += 1;
            if read > max {
                end = job.offset;
            } else if is_selected(&job) {
                jobs.push(job);
            }
            read <= max
        })?;
        Ok((jobs, end))
    }

    pub fn copy(&self, offset: Offset) -> Result<Option<Bytes>, ReadError> {
        self.store.job_row(self.shard, &Key::new(Index::Copies, 0, offset).encode(self.id))
    }

    /// The tenant and the first offset of up to `max` lines of a priority, from `tenant` on.
    pub fn line_starts(
        &self,
        priority: u8,
        tenant: u64,
        max: usize,
    ) -> Result<Vec<(u64, Offset)>, ReadError> {
        let (index, mut starts, mut next) =
            (Index::Line(priority), Vec::<(u64, Offset)>::new(), Some(tenant));
        while let Some(tenant) = next.take().filter(|_| starts.len() < max) {
            let mut skipped = 0;
            self.scan(Key::new(index, tenant, Offset(0)), Key::end(index), |key, _| {
                if starts.last().is_none_or(|(last, _)| *last != key.number) {
                    skipped = 0;
                    starts.push((key.number, key.offset));
                    return starts.len() < max;
                }
                skipped += 1;
                next = key.number.checked_add(1).filter(|_| skipped >= SKIPPED_ROWS_MAX);
                skipped < SKIPPED_ROWS_MAX
            })?;
        }
        Ok(starts)
    }

    /// The first parked job of a key from `from` on, other than those at the offsets in `except`.
    pub fn first_of_key(
        &self,
        key: u64,
        from: Offset,
        except: &BTreeSet<Offset>,
    ) -> Result<Option<FirstParked>, ReadError> {
        let mut first = None;
        self.scan_offsets((Index::Keys, key), (from, Offset(u64::MAX)), |offset, value| {
            first =
                (!except.contains(&offset)).then_some(FirstParked { offset, is_blocked: !value.is_empty() });
            first.is_none()
        })?;
        Ok(first)
    }

    /// The offsets of the first jobs, up to and including the first one that is not in `except`.
    pub fn first_offsets(&self, except: &BTreeSet<Offset>) -> Result<Vec<Offset>, ReadError> {
        let mut offsets = Vec::new();
        self.scan_offsets((Index::Jobs, 0), (Offset(0), Offset(u64::MAX)), |offset, _| {
            offsets.push(offset);
            except.contains(&offset)
        })?;
        Ok(offsets)
    }

    pub fn corrupt(&self, offset: Offset, why: &str) -> ReadError {
        let why = format!("the row for offset {offset} {why}");
        ReadError::Corrupt { shard: self.shard, index: None, what: "a parked job", why }
    }
}
