//! Gets, lists, awaits, cancels and reschedules the jobs of a queue group, through any node.

mod change;
mod excluded;
mod expire;
mod list;
mod parked;
mod selection;
mod state;
mod wait;
mod watch;

pub use change::Cancelled;
pub(crate) use change::ChangeJobs;
pub(crate) use expire::ExpiryCursor;
pub(crate) use list::FindJobs;
pub use selection::JobSelector;
pub use state::{Job, JobState};
pub use wait::{JobAddress, WAIT_JOBS_MAX};
pub(crate) use watch::WatchJobs;
pub(in crate::queue) use watch::Watches;

use crate::context::Context;
use crate::forward::RequestError;
use crate::queue::types::run::Run;
use crate::queue::{Error, QueueManager};
use flotilla_types::error::Describe;
use flotilla_types::format::rfc3339;
use flotilla_types::{GroupId, Offset, PartitionId, Reason, TimestampMs, TopicName, duration};
use selection::{Match, Part, Remaining, format_token};
use std::time::Duration;

const PAGE_DEFAULT: u32 = 100;
const PAGE_MAX: u32 = 1_000;
/// The number of partitions that one page of a list reads.
const PAGE_PARTITIONS: usize = 16;
/// The limit on the distance of a new due time from now, in both directions. It detects a time in the wrong unit.
const DUE_MAX: Duration = Duration::from_secs(366 * 24 * 3600);

/// The jobs to cancel or reschedule.
#[derive(Clone, Debug)]
pub struct JobSelection {
    /// Other groups are not affected.
    pub group: GroupId,
    /// The topic of the jobs.
    pub topic: TopicName,
    pub target: JobSelector,
    /// Only counts them.
    pub validate_only: bool,
    /// Leased jobs lose their leases, and are changed too.
    pub revoke_leases: bool,
    /// From the previous response; empty in the first request.
    pub page_token: String,
}

impl JobSelection {
    pub(in crate::queue) fn at(
        group: GroupId,
        topic: TopicName,
        positions: Vec<(PartitionId, Offset)>,
    ) -> Self {
        let (target, page_token) = (JobSelector::Offsets(positions), String::new());
        Self { group, topic, target, validate_only: false, revoke_leases: false, page_token }
    }
}

/// The result of one call to cancel jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CancelPage {
    /// The jobs that this call has found.
    pub counts: Cancelled,
    /// Empty once all partitions have been read.
    pub next_page_token: String,
}

/// The new due time of jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// A point in time.
    At(TimestampMs),
    /// A delay from now.
    After(Duration),
}

/// The result of one call to reschedule jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReschedulePage {
    /// The jobs that have the new due time.
    pub rescheduled: u64,
    /// The jobs that are unchanged because a worker holds them.
    pub leased: u64,
    /// Empty once all partitions have been read.
    pub next_page_token: String,
}

/// A request for a page of jobs.
#[derive(Clone, Debug, Default)]
pub struct ListJobs {
    /// `None` selects all jobs.
    pub selector: Option<JobSelector>,
    /// If empty, jobs in all states are listed.
    pub states: Vec<JobState>,
    /// 0 selects the default.
    pub page_size: u32,
    /// From the previous response; empty in the first request.
    pub page_token: String,
}

/// A page of jobs, which may be empty although there is a next one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobPage {
    /// By partition, and then in log order.
    pub jobs: Vec<Job>,
    /// Empty once all partitions have been read.
    pub next_page_token: String,
}

impl QueueManager {
    pub async fn get_job(
        &self,
        context: &Context,
        group: &GroupId,
        topic: &TopicName,
        position: (PartitionId, Offset),
    ) -> Result<Job, Error> {
        let list = ListJobs { selector: Some(JobSelector::Offsets(vec![position])), ..ListJobs::default() };
        let mut page = self.list_jobs(context, group, topic, &list).await?;
        page.jobs.pop().ok_or_else(|| Error::unexpected("a job"))
    }

    /// A partition that fails stays in the page token. The call fails only if all queried partitions do.
    pub async fn list_jobs(
        &self,
        _context: &Context,
        group: &GroupId,
        topic: &TopicName,
        list: &ListJobs,
    ) -> Result<JobPage, Error> {
        let limit = match list.page_size {
            0 => PAGE_DEFAULT,
            size @ ..=PAGE_MAX => size,
            size => return Err(Error::invalid("page_size", size, format!("at most {PAGE_MAX}"))),
        };
        let all = JobState::NAMES.iter().map(|(state, _)| *state);
        let states: Vec<_> = all.filter(|state| list.states.contains(state)).collect();
        let parts = self.split_selection(group, topic, list.selector.as_ref(), &list.page_token).await?;
        let (mut next, mut results) = (Remaining::new(), Vec::new());
        next.extend(parts.iter().map(|part| (part.partition, part.range)));
        let selector = list.selector.as_ref();
        let page = &parts[..parts.len().min(PAGE_PARTITIONS)];
        for chunk in page.chunks(selector.map_or(PAGE_PARTITIONS, JobSelector::concurrency)) {
            let requests = chunk.iter().map(|part| {
                let target = selector.map_or(Match::All, |of| of.in_partition(part.partition));
                let Part { shard, range, .. } = *part;
                FindJobs { group: group.clone(), shard, target, states: states.clone(), range, limit }
            });
            let requests = requests.collect();
            results.extend(self.call_each(requests).await);
        }
        let mut jobs = Vec::new();
        for (part, result) in parts.iter().zip(unless_all_failed(results)?) {
            let Some((found, (searched, end))) = result else { continue };
            let room = limit as usize - jobs.len();
            match found.get(room).map_or(searched, |job| job.offset) {
                from if from < end => next.insert(part.partition, Some((from, end))),
                _ => next.remove(&part.partition),
            };
            jobs.extend(found.into_iter().take(room));
        }
        Ok(JobPage { jobs, next_page_token: format_token(&next) })
    }

    pub async fn reschedule_jobs(
        &self,
        context: &Context,
        jobs: &JobSelection,
        due: Due,
    ) -> Result<ReschedulePage, Error> {
        let now = self.clock.wall();
        let due = match due {
            Due::After(delay) if delay <= DUE_MAX => now + delay.as_millis() as i64,
            Due::After(delay) => {
                return Err(Error::invalid("delay", duration::format(delay), "at most 366d"));
            }
            Due::At(time) if u128::from(time.abs_diff(now)) <= DUE_MAX.as_millis() => time,
            Due::At(time) => {
                return Err(Error::invalid(
                    "due",
                    rfc3339(time),
                    "a time within 366 days of now; check its unit",
                ));
            }
        };
        let CancelPage { counts, next_page_token } = self.change_jobs(context, jobs, Some(due)).await?;
        Ok(ReschedulePage { rescheduled: counts.cancelled, leased: counts.leased, next_page_token })
    }

    /// Reschedules the jobs to `due`, or else cancels them.
    #[crate::boxed]
    pub async fn change_jobs(
        &self,
        context: &Context,
        jobs: &JobSelection,
        due: Option<TimestampMs>,
    ) -> Result<CancelPage, Error> {
        let JobSelection { group, topic, target, validate_only, page_token, .. } = jobs;
        let parts = self.split_selection(group, topic, Some(target), page_token).await?;
        self.recheck(context)?;
        // No partition changes if another one refuses the time, because one of its jobs expires first.
        if !validate_only && parts.len() > 1 && due.is_some_and(|due| due > self.clock.wall()) {
            self.change_parts(&JobSelection { validate_only: true, ..jobs.clone() }, &parts, due).await?;
        }
        let results = self.change_parts(jobs, &parts, due).await?;
        let (mut counts, mut next) = (Cancelled::default(), Remaining::new());
        for (part, result) in parts.iter().zip(results) {
            match result {
                Some((found, rest)) => {
                    counts.add(found);
                    next.extend(rest.map(|rest| (part.partition, Some(rest))));
                }
                None => _ = next.insert(part.partition, part.range),
            }
        }
        Ok(CancelPage { counts, next_page_token: format_token(&next) })
    }

    /// `None` stands for a partition that has failed.
    async fn change_parts(
        &self,
        jobs: &JobSelection,
        parts: &[Part],
        due: Option<TimestampMs>,
    ) -> Result<Vec<Option<(Cancelled, Option<Run>)>>, Error> {
        let mut results = Vec::with_capacity(parts.len());
        for chunk in parts.chunks(jobs.target.concurrency()) {
            let requests = chunk.iter().map(|part| ChangeJobs {
                group: jobs.group.clone(),
                shard: part.shard,
                target: jobs.target.in_partition(part.partition),
                range: part.range,
                validate_only: jobs.validate_only,
                due,
                revoke_leases: jobs.revoke_leases,
            });
            let requests = requests.collect();
            results.extend(self.call_each(requests).await);
        }
        let mut errors = results.iter().filter_map(|result| result.as_ref().err());
        match errors.find(|error| error.describe().reason == Reason::InvalidArgument) {
            Some(refusal) if jobs.validate_only => Err(refusal.clone()),
            _ => unless_all_failed(results),
        }
    }
}

fn unless_all_failed<T>(results: Vec<Result<T, Error>>) -> Result<Vec<Option<T>>, Error> {
    match results.first() {
        Some(Err(error)) if results.iter().all(Result::is_err) => Err(error.clone()),
        _ => Ok(results.into_iter().map(Result::ok).collect()),
    }
}
