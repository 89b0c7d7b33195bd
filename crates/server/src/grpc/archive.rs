//! Converts the messages of `archive.proto`.

use crate::grpc::count;
use flotilla_broker::archive::restore::{Expiring, FinishReport, RestoreTopic, RestoredTopic};
use flotilla_broker::archive::{ArchiveStatus, PointPage, PointSummary, RestoreStatus, VerifyPage};
use flotilla_proto::convert::{
    Invalid, duration_to_wire, timestamp_from_wire, timestamp_to_wire, topic_name,
};
use flotilla_proto::v1;
use flotilla_proto::v1::finish_restore_response::ExpiringTopic;
use flotilla_types::{TimestampMs, TopicId, TopicName};
use std::time::Duration;

/// Added to the default deadline of the calls that replay shards from the bucket.
pub(super) const EXTRA_TIME: Duration = Duration::from_secs(3600);

/// A request to list restore points.
pub(super) struct ListPoints {
    pub topic: Option<TopicName>,
    pub at: Option<TimestampMs>,
    pub before: Option<u64>,
    pub page_size: u32,
}

pub(super) fn optional_name(field: &'static str, name: &str) -> Result<Option<TopicName>, Invalid> {
    let name = (!name.is_empty()).then(|| TopicName::new(name));
    name.transpose().map_err(|error| Invalid::new(field, error.to_string()))
}

pub(super) fn list_from_wire(wire: v1::ListRestorePointsRequest) -> Result<ListPoints, Invalid> {
    let before = (!wire.page_token.is_empty()).then(|| wire.page_token.parse::<u64>()).transpose();
    Ok(ListPoints {
        topic: optional_name("topic", &wire.topic)?,
        at: wire.at.map(|at| timestamp_from_wire("at", at)).transpose()?,
        before: before.map_err(|_| Invalid::new("page_token", "is not a token from this call"))?,
        page_size: count("page_size", wire.page_size)?,
    })
}

pub(super) fn restore_from_wire(wire: &v1::RestoreTopicRequest) -> Result<RestoreTopic, Invalid> {
    Ok(RestoreTopic {
        topic: topic_name(&wire.topic)?,
        new_name: optional_name("new_name", &wire.new_name)?,
        at: wire.at.map(|at| timestamp_from_wire("at", at)).transpose()?,
        with_offsets: wire.with_offsets,
        accept_data_loss: wire.accept_data_loss,
        dry_run: wire.validate_only,
    })
}

pub(super) fn status_to_wire(status: ArchiveStatus) -> v1::ArchiveStatus {
    v1::ArchiveStatus {
        url: status.url.unwrap_or_default(),
        interval: Some(duration_to_wire(status.interval)),
        retention: Some(duration_to_wire(status.retention)),
        last_point: status.last_point.map(point_to_wire),
        last_complete: status.last_complete.map(point_to_wire),
        problems: status.problems,
        restores: status.restores.into_iter().map(restore_to_wire).collect(),
        last_verified: status.last_verified.map(point_to_wire),
        held_points: status.held_points.into_iter().map(|point| point as i64).collect(),
        warnings: status.warnings,
        failed_attempts: status.failed_rounds as i32,
        retirement: status.retirement.map(|retirement| v1::Retirement {
            last_point: retirement.last_point.unwrap_or(0) as i64,
            successor_cluster_id: retirement.successor.map(|id| id.to_string()).unwrap_or_default(),
        }),
    }
}

pub(super) fn points_to_wire(page: PointPage) -> v1::ListRestorePointsResponse {
    v1::ListRestorePointsResponse {
        points: page.points.into_iter().map(point_to_wire).collect(),
        next_page_token: page.next_before.map(|before| before.to_string()).unwrap_or_default(),
    }
}

pub(super) fn verified_to_wire(page: VerifyPage) -> v1::VerifyArchiveResponse {
    v1::VerifyArchiveResponse {
        point: Some(point_to_wire(page.point)),
        checked_shards: page.shards_done as i32,
        shard_count: page.shards as i32,
        checked_chunks: page.chunks as i64,
        checked_bytes: page.bytes as i64,
        problems: page.problems,
        next_page_token: page.next_page_token,
    }
}

pub(super) fn restored_to_wire(topic: RestoredTopic) -> v1::RestoreTopicResponse {
    v1::RestoreTopicResponse {
        topic: topic.name.to_string(),
        topic_id: topic.id.map(TopicId::to_wire).unwrap_or_default(),
        point: Some(point_to_wire(topic.point)),
        partition_count: topic.partitions as i32,
        replication_factor: topic.replication_factor as i32,
        group_ids: topic.groups.iter().map(ToString::to_string).collect(),
        warnings: topic.warnings,
    }
}

pub(super) fn finished_to_wire(report: FinishReport) -> v1::FinishRestoreResponse {
    let expiring = |expiring: Expiring| ExpiringTopic {
        topic: expiring.topic.to_string(),
        before: Some(timestamp_to_wire(expiring.before)),
        all_records: expiring.is_all,
    };
    v1::FinishRestoreResponse {
        restore: Some(restore_to_wire(report.restore)),
        finished: report.is_finished,
        expiring: report.expiring.into_iter().map(expiring).collect(),
    }
}

fn point_to_wire(point: PointSummary) -> v1::RestorePoint {
    v1::RestorePoint {
        number: point.number as i64,
        time: (point.time != 0).then(|| timestamp_to_wire(point.time)),
        topic_count: point.topics as i32,
        partition_count: point.partitions as i32,
        partial_shards: point.partial_shards as i32,
        problems: point.problems,
        topic_id: point.topic_id.map(TopicId::to_wire).unwrap_or_default(),
        topic_offset_count: point.topic_offsets.map(|count| count as i64),
    }
}

fn restore_to_wire(restore: RestoreStatus) -> v1::RestoreStatus {
    v1::RestoreStatus {
        topic: restore.topic.map(|name| name.to_string()).unwrap_or_default(),
        source_cluster_id: restore.source_cluster.to_string(),
        point: restore.point as i64,
        time: Some(timestamp_to_wire(restore.time)),
        partition_count: restore.partitions as i32,
        readable_partitions: restore.readable as i32,
        replicated_partitions: restore.replicated as i32,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_request_is_refused_with_its_field() {
        let list = v1::ListRestorePointsRequest::default;
        for (request, field) in [
            (v1::ListRestorePointsRequest { topic: "a b".to_owned(), ..list() }, "topic"),
            (v1::ListRestorePointsRequest { page_token: "x".to_owned(), ..list() }, "page_token"),
            (v1::ListRestorePointsRequest { page_size: -1, ..list() }, "page_size"),
        ] {
            assert_eq!(list_from_wire(request).err().unwrap().field, field);
        }
        for (topic, new_name, field) in [("", "", "topic"), ("t", "a b", "new_name")] {
            let (topic, new_name) = (topic.to_owned(), new_name.to_owned());
            let request = v1::RestoreTopicRequest { topic, new_name, ..Default::default() };
            assert_eq!(restore_from_wire(&request).unwrap_err().field, field);
        }
    }
}
