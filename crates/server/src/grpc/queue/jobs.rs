//! Conversions for the calls of `flotilla.v1.Queue` that address jobs.

use super::wire::{filter_from_wire, group_id};
use crate::grpc::count;
use flotilla_broker::queue::{
    CancelPage, Due, Job, JobSelection, JobSelector, JobState, ListJobs, ReschedulePage,
};
use flotilla_proto::convert::{self, Invalid, duration_from_wire, timestamp_from_wire, timestamp_to_wire};
use flotilla_proto::v1;
use flotilla_types::{GroupId, Offset, PartitionId, TopicName};

fn ambiguous() -> Invalid {
    Invalid::new("request", "requires exactly one of key, filter, positions and message_id")
}

fn selector(wire: v1::JobSelector) -> Result<Option<JobSelector>, Invalid> {
    let position = |at: v1::cancel_request::Position| {
        Ok((convert::partition_id(at.partition)?, Offset(count("positions.offset", at.offset)?)))
    };
    let positions = wire.positions.into_iter().map(position).collect::<Result<Vec<_>, Invalid>>()?;
    let given = [
        wire.key.map(|key| JobSelector::Key(key.into())),
        Some(wire.message_id).filter(|id| !id.is_empty()).map(JobSelector::MessageId),
        filter_from_wire("filter", wire.filter)?.map(JobSelector::Filter),
        Some(positions).filter(|all| !all.is_empty()).map(JobSelector::Offsets),
    ];
    let mut given = given.into_iter().flatten();
    let first = given.next();
    given.next().map_or(Ok(first), |_| Err(ambiguous()))
}

pub(super) fn get(wire: &v1::GetJobRequest) -> Result<(GroupId, TopicName, (PartitionId, Offset)), Invalid> {
    let position = (convert::partition_id(wire.partition)?, Offset(count("offset", wire.offset)?));
    Ok((group_id(&wire.group_id)?, convert::topic_name(&wire.topic)?, position))
}

pub(super) fn list(wire: v1::ListJobsRequest) -> Result<(GroupId, TopicName, ListJobs), Invalid> {
    let state = |number: i32| {
        let mut states = JobState::NAMES.into_iter().map(|(state, _)| state);
        states.find(|state| *state as i32 == number).ok_or_else(|| Invalid::unknown("states", number))
    };
    let list = ListJobs {
        selector: selector(wire.selector.unwrap_or_default())?,
        states: wire.states.into_iter().map(state).collect::<Result<_, _>>()?,
        page_size: count("page_size", wire.page_size)?,
        page_token: wire.page_token,
    };
    Ok((group_id(&wire.group_id)?, convert::topic_name(&wire.topic)?, list))
}

pub(super) fn cancel(wire: v1::CancelRequest) -> Result<JobSelection, Invalid> {
    let v1::CancelRequest { key, message_id, filter, positions, .. } = wire;
    Ok(JobSelection {
        target: selector(v1::JobSelector { key, message_id, filter, positions })?.ok_or_else(ambiguous)?,
        group: group_id(&wire.group_id)?,
        topic: convert::topic_name(&wire.topic)?,
        validate_only: wire.validate_only,
        revoke_leases: wire.revoke_leases,
        page_token: wire.page_token,
    })
}

pub(super) fn reschedule(wire: v1::RescheduleRequest) -> Result<(JobSelection, Due), Invalid> {
    let v1::RescheduleRequest {
        group_id,
        topic,
        selector,
        due,
        delay,
        validate_only,
        page_token,
        revoke_leases,
    } = wire;
    let due = match (due, delay) {
        (Some(time), None) => Due::At(timestamp_from_wire("due", time)?),
        (None, Some(delay)) => Due::After(duration_from_wire("delay", delay)?),
        _ => return Err(Invalid::new("request", "requires exactly one of due and delay")),
    };
    let v1::JobSelector { key, message_id, filter, positions } = selector.unwrap_or_default();
    Ok((
        cancel(v1::CancelRequest {
            group_id,
            topic,
            key,
            filter,
            positions,
            validate_only,
            page_token,
            message_id,
            revoke_leases,
        })?,
        due,
    ))
}

pub(super) fn to_wire(topic: &TopicName, job: Job) -> v1::Job {
    v1::Job {
        topic: topic.to_string(),
        partition: job.partition.get() as i32,
        offset: job.offset.get() as i64,
        state: job.state as i32,
        is_final: job.state.is_final(),
        attempts: job.attempts as i32,
        last_error: job.last_error,
        stack: job.stack,
        worker: job.worker,
        due: job.due.map(timestamp_to_wire),
        lease_expires: job.lease_expires.map(timestamp_to_wire),
        cancel_requested: job.cancel_requested,
        key: job.key.map(Into::into),
        message_id: job.message_id,
        trace_id: job.trace_id,
        enqueued: job.enqueued.map(timestamp_to_wire),
    }
}

pub(super) fn cancelled_to_wire(CancelPage { counts, next_page_token }: CancelPage) -> v1::CancelResponse {
    v1::CancelResponse {
        cancelled: counts.cancelled as i64,
        leased: counts.leased as i64,
        pending_commit: counts.pending_commit as i64,
        replayed: counts.replayed as i64,
        archiving: counts.archiving as i64,
        next_page_token,
        covers_leased: true,
    }
}

pub(super) fn rescheduled_to_wire(page: ReschedulePage) -> v1::RescheduleResponse {
    v1::RescheduleResponse {
        rescheduled: page.rescheduled as i64,
        leased: page.leased as i64,
        next_page_token: page.next_page_token,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_have_the_numbers_of_the_api() {
        for (state, name) in JobState::NAMES {
            let wire = v1::job::State::try_from(state as i32).unwrap();
            assert_eq!((wire.as_str_name().to_lowercase(), state.name()), (format!("state_{name}"), name));
        }
    }
}
