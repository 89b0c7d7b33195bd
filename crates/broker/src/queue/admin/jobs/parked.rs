//! Finds the jobs that the log alone would not show: parked ones, and those that retention has passed.

use super::selection::Match;
use super::state::JobState;
use crate::queue::Error;
use crate::queue::partition::QueuePartition;
use crate::queue::types::run::Run;
use flotilla_machine::queue::Queue;
use flotilla_machine::queue::parked::{Fields, Index, Job, Place};
use flotilla_types::{Offset, TimestampMs};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// The number of parked jobs that one step of a search passes.
const SEARCHED_MAX: usize = 20_000;

impl Match {
    /// The rows that list the parked jobs that may match, if there are such rows.
    pub(super) fn index(&self) -> Option<(Index, u64)> {
        match self {
            Self::Key(key) => Some((Index::Keys, xxh3_64(key))),
            Self::MessageId(id) => Some((Index::MessageIds, xxh3_64(id.as_bytes()))),
            Self::Filter(_) | Self::Offsets(_) | Self::All | Self::SqsMessage => None,
        }
    }
}

fn may_match(rows: Option<(Index, u64)>, fields: &Fields) -> bool {
    rows.is_none_or(|(index, hash)| {
        Some(hash) == if index == Index::Keys { fields.key } else { fields.message_id }
    })
}

/// Whether a parked job may be in one of the states, or in any if there are none.
fn may_be_in(job: &Job, states: &[JobState]) -> bool {
    let has_failed = || job.record(0).is_some_and(|record| record.failures > 0);
    let is_possible = |state: &JobState| match (state, job.place) {
        (JobState::Dead | JobState::Expired, Place::Dead) => true,
        (_, Place::Dead) => false,
        (JobState::Expired, _) => job.fields.expire_at.is_some(),
        (JobState::Delayed, Place::Delayed(_) | Place::Blocked) => job.fields.deliver_at.is_some(),
        (JobState::Waiting, _) => !has_failed(),
        (JobState::Retrying, _) => has_failed(),
        _ => false,
    };
    states.is_empty() || states.iter().any(is_possible)
}

/// The first open record from `from` on that may match, according to its replicated fields.
pub(super) fn next_open(queue: &Queue, target: &Match, from: Offset) -> Offset {
    let (rows, mut offset) = (target.index(), queue.next_open(from));
    while queue.residents().get(&offset).is_some_and(|job| !may_match(rows, &job.fields)) {
        offset = queue.next_open(offset.next());
    }
    offset
}

impl QueuePartition {
    /// The first offset of a range at which a search must read the log, or else `to`. `open` returns that offset according to
    /// the replicated state. The flag is `false` if the search for parked jobs has only got as far as that offset.
    pub(super) async fn next_candidate(
        &self,
        (target, states): (&Match, &[JobState]),
        (from, to): Run,
        open: impl FnOnce(&Queue) -> Option<Offset>,
    ) -> Result<(Offset, bool), Error> {
        // No job moves between the two reads.
        let _delivering = self.lock_backlog().await?;
        let (open, has_parked) = self.read_state(|state| (open(state), state.parking().first().is_some()))?;
        let to = open.map_or(to, |open| open.min(to));
        if !has_parked || from >= to {
            return Ok((to, true));
        }
        let (index, states) = (target.index(), states.to_vec());
        self.read_rows(move |rows| {
            if let Some(index) = index {
                return Ok((rows.offsets(index, from, 1)?.pop().map_or(to, |parked| parked.min(to)), true));
            }
            let (mut found, mut searched) = ((to, true), 0);
            rows.scan_jobs((from, to), |job| {
                searched += 1;
                let is_candidate = may_be_in(&job, &states);
                let stops = is_candidate || searched > SEARCHED_MAX;
                if stops {
                    found = (job.offset, is_candidate);
                }
                !stops
            })?;
            Ok(found)
        })
        .await
    }

    /// Calls `read` once, with the replicated state, the matching rows of the parked jobs in these runs, the time, and how far
    /// the log time is ahead of it. It takes the delivery lock only if the rows change while they are read.
    pub(super) async fn read_with_parked<T>(
        &self,
        runs: &[Run],
        mut read: impl FnMut(&Queue, &BTreeMap<Offset, Job>, (TimestampMs, i64)) -> T,
    ) -> Result<T, Error> {
        let mut delivering = None;
        loop {
            let version = self.read_state(|queue| queue.parking().version())?;
            let (parked, _) = self.parked_in(runs, usize::MAX).await?;
            let now = self.now();
            let times = (now, self.log_time_ahead(now));
            let result = self.read_state(|queue| {
                (queue.parking().version() == version).then(|| read(queue, &parked, times))
            })?;
            if let Some(result) = result {
                return Ok(result);
            }
            drop(delivering.take());
            delivering = Some(self.lock_backlog().await?);
        }
    }

    /// The first `max` parked jobs in these runs, including invalid ones, and the offset of the next one. They match the
    /// replicated state only while the caller holds the delivery lock.
    pub(super) async fn parked_in(
        &self,
        runs: &[Run],
        max: usize,
    ) -> Result<(BTreeMap<Offset, Job>, Option<Offset>), Error> {
        if runs.is_empty() || !self.has_parked_jobs()? {
            return Ok((BTreeMap::new(), None));
        }
        let runs = runs.to_vec();
        self.read_rows(move |rows| {
            let mut jobs = BTreeMap::new();
            for run in runs {
                let (page, end) = rows.page(run, max - jobs.len(), |_| true)?;
                jobs.extend(page.into_iter().map(|job| (job.offset, job)));
                if end < run.1 {
                    return Ok((jobs, Some(end)));
                }
            }
            Ok((jobs, None))
        })
        .await
    }
}
