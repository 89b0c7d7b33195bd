//! Conversions for the calls of `flotilla.v1.Queue` that list and delete whole queues.

use super::wire::group_id;
use crate::grpc::count;
use flotilla_broker::monitor::{Activity, QueueOverview, QueueOverviews};
use flotilla_broker::{DeletedQueue, ListQueues};
use flotilla_proto::convert::{Invalid, duration_to_wire, timestamp_to_wire};
use flotilla_proto::v1;
use flotilla_proto::v1::queue_overview::State;
use flotilla_types::{GroupId, TimestampMs};

pub(super) fn list(wire: &v1::ListQueuesRequest) -> Result<ListQueues, Invalid> {
    let token = |text: &String| {
        GroupId::new(text).map_err(|_| Invalid::new("page_token", "is not a token from a previous response"))
    };
    Ok(ListQueues {
        only: Some(&wire.group_id).filter(|id| !id.is_empty()).map(|id| group_id(id)).transpose()?,
        after: Some(&wire.page_token).filter(|text| !text.is_empty()).map(token).transpose()?,
        page_size: count("page_size", wire.page_size)?,
    })
}

pub(super) fn page_to_wire(page: QueueOverviews) -> v1::ListQueuesResponse {
    v1::ListQueuesResponse {
        queues: page.queues.into_iter().map(|queue| to_wire(queue, page.now)).collect(),
        next_page_token: page.next.map(String::from).unwrap_or_default(),
    }
}

fn to_wire(queue: QueueOverview, now: TimestampMs) -> v1::QueueOverview {
    let state = match queue.status.activity {
        _ if queue.paused_until.is_some() => State::Paused,
        _ if queue.status.is_failing(now) => State::Failing,
        Activity::Idle => State::Idle,
        _ => State::Active,
    };
    v1::QueueOverview {
        group_id: queue.group.into(),
        topics: queue.topics.iter().map(ToString::to_string).collect(),
        state: state.into(),
        depth: queue.jobs.total() as i64,
        waiting: queue.jobs.waiting as i64,
        delayed: queue.jobs.delayed as i64,
        running: queue.jobs.running as i64,
        retrying: queue.jobs.retrying as i64,
        dead: queue.dead as i64,
        workers: queue.status.members as i64,
        oldest_age: queue.oldest_age.map(duration_to_wire),
        completed_per_minute: queue.completed_per_minute,
        failed_per_minute: queue.failed_per_minute,
        consecutive_failures: queue.status.streak.failures as i64,
        last_error: queue.last_error,
        paused_until: queue.paused_until.map(timestamp_to_wire),
        partial: queue.is_partial,
    }
}

pub(in crate::grpc) fn deleted_to_wire(queue: DeletedQueue) -> v1::DeleteQueueResponse {
    v1::DeleteQueueResponse {
        deleted_topics: queue.deleted.iter().map(ToString::to_string).collect(),
        kept_topics: queue.kept.into_iter().map(|(topic, why)| (topic.to_string(), why)).collect(),
    }
}
