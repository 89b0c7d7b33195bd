//! Recurring schedules, which produce a record to a topic whenever they are due.

use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::Result;
use crate::queue::wire::queue;
use crate::record::Header;
use bytes::Bytes;
use flotilla_proto::convert::{duration_to_wire, timestamp_from_wire};
use flotilla_proto::v1;
use flotilla_types::schedule::Recurrence;
use flotilla_types::{Offset, PartitionId, TimestampMs};
use std::time::Duration;

/// What a schedule produces, and when. The key, the value and the headers have at most 16 KiB together.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScheduleSpec {
    /// Unique in the cluster. It follows the rules of topic names.
    pub name: String,
    /// The topic of its records.
    pub topic: String,
    /// When it is due.
    pub recurrence: Recurrence,
    /// Defaults to the partition of the key, or else of the name.
    pub partition: Option<PartitionId>,
    /// The key of its records.
    pub key: Option<Bytes>,
    /// Their value.
    pub value: Option<Bytes>,
    /// Their headers, to which `schedule.name` and `schedule.time` are added.
    pub headers: Vec<Header>,
    /// If set, each record expires this long after it was produced, so that runs do not pile up without workers. From
    /// 1 second to 366 days.
    pub expire_after: Option<Duration>,
}

impl ScheduleSpec {
    /// A schedule whose records have no key, value or headers.
    pub fn new(name: impl Into<String>, topic: impl Into<String>, recurrence: Recurrence) -> Self {
        Self {
            name: name.into(),
            topic: topic.into(),
            recurrence,
            partition: None,
            key: None,
            value: None,
            headers: Vec::new(),
            expire_after: None,
        }
    }

    pub(crate) fn to_wire(&self) -> v1::Schedule {
        let Self { name, topic, recurrence, partition, key, value, headers, expire_after } = self.clone();
        let (cron, zone, every) = match recurrence {
            Recurrence::Every(interval) => (String::new(), String::new(), Some(duration_to_wire(interval))),
            Recurrence::Cron { expression, zone } => (expression, zone, None),
        };
        let partition = partition.map(|partition| i32::try_from(partition.get()).unwrap_or(i32::MAX));
        let headers = headers.into_iter().map(|Header { key, value }| v1::Header { key, value }).collect();
        v1::Schedule {
            name,
            topic,
            partition,
            cron,
            zone,
            every,
            key,
            value,
            headers,
            expire_after: expire_after.map(duration_to_wire),
            ..v1::Schedule::default()
        }
    }
}

/// A recurring schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Schedule {
    /// Its definition. The record's content is visible only to the creator and to readers of the topic.
    pub spec: ScheduleSpec,
    /// The principal whose permissions and quota apply to each run.
    pub creator: String,
    /// Whether it is paused.
    pub paused: bool,
    /// The next three times. Empty while it is paused.
    pub next_times: Vec<TimestampMs>,
    /// When it last produced a record that was due.
    pub last_run: Option<TimestampMs>,
    /// Why the record that is due has not been produced.
    pub last_error: Option<String>,
}

impl Schedule {
    pub(crate) fn from_wire(wire: v1::Schedule) -> Self {
        let time = |time| timestamp_from_wire("time", time).ok();
        let recurrence = match wire.every.and_then(|every| Duration::try_from(every).ok()) {
            Some(interval) => Recurrence::Every(interval),
            None => Recurrence::Cron { expression: wire.cron, zone: wire.zone },
        };
        let spec = ScheduleSpec {
            partition: wire.partition.map(|partition| PartitionId(partition as u32)),
            key: wire.key,
            value: wire.value,
            headers: wire
                .headers
                .into_iter()
                .map(|v1::Header { key, value }| Header { key, value })
                .collect(),
            expire_after: wire.expire_after.and_then(|time| Duration::try_from(time).ok()),
            ..ScheduleSpec::new(wire.name, wire.topic, recurrence)
        };
        Self {
            spec,
            creator: wire.creator,
            paused: wire.paused,
            next_times: wire.next_times.into_iter().filter_map(time).collect(),
            last_run: wire.last_run.and_then(time),
            last_error: Some(wire.last_error).filter(|error| !error.is_empty()),
        }
    }
}

impl Admin {
    /// Creates a schedule, which produces with the caller's permissions. With `dry_run`, it is only validated.
    pub async fn create_schedule(&self, spec: &ScheduleSpec, dry_run: bool) -> Result<Schedule> {
        self.put_schedule(spec, false, dry_run).await
    }

    /// Like [`create_schedule`](Self::create_schedule), but updates an existing schedule of this name, which then runs as
    /// the caller. It keeps its pause, and its next time unless the recurrence changes, so an application can call this
    /// at every start.
    pub async fn replace_schedule(&self, spec: &ScheduleSpec, dry_run: bool) -> Result<Schedule> {
        self.put_schedule(spec, true, dry_run).await
    }

    async fn put_schedule(
        &self,
        spec: &ScheduleSpec,
        replace: bool,
        validate_only: bool,
    ) -> Result<Schedule> {
        let repeat = match (validate_only, replace) {
            (true, _) => Repeat::Freely,
            (false, true) => Repeat::IdempotentChange,
            (false, false) => Repeat::WhileNothingHappened,
        };
        let response = anywhere(self.inner(), repeat, |channel| {
            let request =
                v1::CreateScheduleRequest { schedule: Some(spec.to_wire()), validate_only, replace };
            async move { queue(channel).create_schedule(request).await }
        });
        response.await.map(Schedule::from_wire)
    }

    /// Lists the schedules of one topic or of all topics, by name.
    pub async fn list_schedules(&self, topic: Option<&str>) -> Result<Vec<Schedule>> {
        let topic = topic.unwrap_or_default().to_owned();
        let (mut request, mut all) =
            (v1::ListSchedulesRequest { topic, page_token: String::new() }, Vec::new());
        loop {
            let page = anywhere(self.inner(), Repeat::Freely, |channel| {
                let request = request.clone();
                async move { queue(channel).list_schedules(request).await }
            })
            .await?;
            all.extend(page.schedules.into_iter().map(Schedule::from_wire));
            if page.next_page_token.is_empty() {
                return Ok(all);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Stops the runs of a schedule.
    pub async fn pause_schedule(&self, name: &str) -> Result<Schedule> {
        self.set_schedule_paused(name, true).await
    }

    /// Resumes a schedule. The times that passed while it was paused are skipped.
    pub async fn resume_schedule(&self, name: &str) -> Result<Schedule> {
        self.set_schedule_paused(name, false).await
    }

    async fn set_schedule_paused(&self, name: &str, paused: bool) -> Result<Schedule> {
        let changed = anywhere(self.inner(), Repeat::IdempotentChange, |channel| {
            let request = v1::PauseScheduleRequest { name: name.to_owned(), paused };
            async move { queue(channel).pause_schedule(request).await }
        });
        changed.await.map(Schedule::from_wire)
    }

    /// Produces a schedule's record now, in addition to its regular times. Returns the record's position.
    pub async fn run_schedule(&self, name: &str) -> Result<(PartitionId, Offset)> {
        let sent = anywhere(self.inner(), Repeat::WhileNothingHappened, |channel| {
            let request = v1::RunScheduleRequest { name: name.to_owned() };
            async move { queue(channel).run_schedule(request).await }
        })
        .await?;
        Ok((PartitionId(sent.partition as u32), Offset(sent.offset as u64)))
    }

    /// Deletes a schedule. Its records remain.
    pub async fn delete_schedule(&self, name: &str) -> Result<()> {
        let deleted = anywhere(self.inner(), Repeat::WhileNothingHappened, |channel| {
            let request = v1::DeleteScheduleRequest { name: name.to_owned() };
            async move { queue(channel).delete_schedule(request).await }
        });
        deleted.await.map(drop)
    }
}
