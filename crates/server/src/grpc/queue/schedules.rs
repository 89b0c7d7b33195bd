//! Conversions for the schedules of `flotilla.v1.Queue`.

use flotilla_broker::schedules::{Recurrence, ScheduleInfo, SchedulePage, ScheduleSpec};
use flotilla_proto::convert::{self, Invalid, duration_from_wire, duration_to_wire, timestamp_to_wire};
use flotilla_proto::v1;
use flotilla_types::TopicName;

/// With records of 16 KiB, a page stays below gRPC's default message limit.
const PAGE_SIZE: usize = 100;

pub(super) struct Creation {
    pub spec: ScheduleSpec,
    pub validate_only: bool,
    pub replace: bool,
}

pub(super) fn creation(request: v1::CreateScheduleRequest) -> Result<Creation, Invalid> {
    Ok(Creation {
        spec: spec(request.schedule)?,
        validate_only: request.validate_only,
        replace: request.replace,
    })
}

pub(in crate::grpc) fn spec(wire: Option<v1::Schedule>) -> Result<ScheduleSpec, Invalid> {
    let wire = wire.ok_or_else(|| Invalid::missing("schedule"))?;
    let recurrence = match wire.every {
        Some(_) if !wire.cron.is_empty() => {
            return Err(Invalid::new("schedule.every", "cannot be used with cron"));
        }
        Some(_) if !wire.zone.is_empty() => return Err(Invalid::new("schedule.zone", "requires cron")),
        Some(every) => Recurrence::Every(duration_from_wire("schedule.every", every)?),
        None if wire.cron.is_empty() => return Err(Invalid::new("schedule", "requires cron or every")),
        None => {
            let zone = if wire.zone.is_empty() { "UTC".to_owned() } else { wire.zone };
            Recurrence::Cron { expression: wire.cron, zone }
        }
    };
    Ok(ScheduleSpec {
        name: wire.name,
        topic: convert::topic_name(&wire.topic)?,
        partition: wire.partition.map(convert::partition_id).transpose()?,
        recurrence,
        key: wire.key.map(Vec::from),
        value: wire.value.map(Vec::from),
        headers: wire.headers.into_iter().map(|header| (header.key, header.value.into())).collect(),
        expire_after: wire
            .expire_after
            .map(|after| duration_from_wire("schedule.expire_after", after))
            .transpose()?,
    })
}

/// The topic, and the name after which the page starts.
pub(super) fn listing(wire: v1::ListSchedulesRequest) -> Result<(Option<TopicName>, String), Invalid> {
    let topic = (!wire.topic.is_empty()).then(|| convert::topic_name(&wire.topic));
    Ok((topic.transpose()?, wire.page_token))
}

/// One more schedule than fits shows that another page follows.
pub(super) fn selection<'a>(topic: Option<&'a TopicName>, after: &'a str) -> SchedulePage<'a> {
    SchedulePage { topic, after, limit: Some(PAGE_SIZE + 1) }
}

pub(super) fn page(found: Vec<ScheduleInfo>) -> v1::ListSchedulesResponse {
    let mut selected = found.into_iter();
    let schedules: Vec<_> = selected.by_ref().take(PAGE_SIZE).map(to_wire).collect();
    let next_page_token =
        selected.next().and(schedules.last()).map(|last| last.name.clone()).unwrap_or_default();
    v1::ListSchedulesResponse { schedules, next_page_token }
}

pub(in crate::grpc) fn to_wire(schedule: ScheduleInfo) -> v1::Schedule {
    let ScheduleSpec { name, topic, partition, recurrence, key, value, headers, expire_after } =
        schedule.spec;
    let (cron, zone, every) = match recurrence {
        Recurrence::Every(interval) => (String::new(), String::new(), Some(duration_to_wire(interval))),
        Recurrence::Cron { expression, zone } => (expression, zone, None),
    };
    v1::Schedule {
        name,
        topic: topic.to_string(),
        partition: partition.map(|partition| partition.get() as i32),
        cron,
        zone,
        every,
        key: key.map(Into::into),
        value: value.map(Into::into),
        headers: headers.into_iter().map(|(key, value)| v1::Header { key, value: value.into() }).collect(),
        expire_after: expire_after.map(duration_to_wire),
        creator: schedule.creator,
        paused: schedule.upcoming.is_empty(),
        next_times: schedule.upcoming.into_iter().map(timestamp_to_wire).collect(),
        last_run: schedule.last_run.map(timestamp_to_wire),
        last_error: schedule.error.unwrap_or_default(),
    }
}
