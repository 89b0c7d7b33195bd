//! The archive: restore points, their verification, and restores. The calls are methods of [`Admin`].

use super::{Admin, cluster};
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use flotilla_proto::convert::{timestamp_from_wire, timestamp_to_wire};
use flotilla_proto::v1;
use flotilla_types::{Reason, TimestampMs};
use std::time::Duration;

/// The state of a cluster's archive.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArchiveStatus {
    /// `None` if the cluster has no archive.
    pub url: Option<String>,
    /// The interval between restore points.
    pub interval: Duration,
    /// How long restore points are kept.
    pub retention: Duration,
    /// The newest restore point.
    pub last_point: Option<RestorePoint>,
    /// The newest one without partial shards.
    pub last_complete: Option<RestorePoint>,
    /// What prevents archiving, deleting or restoring. The details require `admin` on the cluster.
    pub problems: Vec<String>,
    /// The restores that are not finished. Those of topics require `admin` on the cluster.
    pub restores: Vec<RestoreStatus>,
    /// The newest complete point in which a verification has found no damage.
    pub last_verified: Option<RestorePoint>,
    /// The points from before a forced recovery. They expire only after [`Admin::release_restore_point`].
    pub held_points: Vec<u64>,
    /// Differences from the configuration that do not degrade health. They require `admin` on the cluster.
    pub warnings: Vec<String>,
    /// The number of consecutive attempts to write a point in which an upload has failed.
    pub failed_attempts: u32,
    /// Set if the cluster is retired.
    pub retirement: Option<Retirement>,
}

/// The state of a cluster that is read-only for a failover.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Retirement {
    /// The restore point that has everything that the cluster has acknowledged, once it is complete.
    pub last_point: Option<u64>,
    /// The cluster that has taken over.
    pub successor_cluster_id: Option<String>,
}

/// A state that the cluster had, and to which it or one of its topics can be restored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestorePoint {
    /// Increases with each point of a cluster.
    pub number: u64,
    /// When the cluster had this state. `None` if the point is unreadable.
    pub time: Option<TimestampMs>,
    /// The number of archived topics.
    pub topic_count: u32,
    /// The number of their partitions.
    pub partition_count: u32,
    /// The number of shards that are absent or outdated. 0 in a complete point.
    pub partial_shards: u32,
    /// The first of those shards, each with the reason.
    pub problems: Vec<String>,
    /// The id of the topic for which the point was listed or selected.
    pub topic_id: Option<String>,
    /// The number of that topic's offsets, if the point records them.
    pub topic_offset_count: Option<u64>,
}

/// A restore that is not finished. Its data is read-only.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoreStatus {
    /// `None` for the whole cluster.
    pub topic: Option<String>,
    /// The cluster that wrote the restore point.
    pub source_cluster_id: String,
    /// The number of the restore point.
    pub point: u64,
    /// Its time.
    pub time: TimestampMs,
    /// The number of restored partitions.
    pub partition_count: u32,
    /// Those that can be read.
    pub readable_partitions: u32,
    /// Those that have their replication factor.
    pub replicated_partitions: u32,
}

/// The progress or the result of [`Admin::verify_archive`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VerifyReport {
    /// The point that is checked.
    pub point: RestorePoint,
    /// The shards that were checked completely.
    pub checked_shards: u32,
    /// All shards of the point.
    pub shard_count: u32,
    /// The chunks that were checked.
    pub checked_chunks: u64,
    /// The size of those chunks and of the replayed log entries.
    pub checked_bytes: u64,
    /// The missing and corrupt objects.
    pub problems: Vec<String>,
}

/// A request to restore a topic. Later releases may add fields, so end a struct expression with `..Default::default()`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicRestore {
    /// The topic's name in the archive.
    pub topic: String,
    /// The name of the new topic, if it differs.
    pub new_name: Option<String>,
    /// Selects the last point at or before this time, instead of the last one that has the topic.
    pub at: Option<TimestampMs>,
    /// Also restores the committed offsets of consumer groups.
    pub with_offsets: bool,
    /// Also selects a point in which partitions or coordinators are outdated or absent, and skips lost objects.
    pub accept_data_loss: bool,
}

/// The result of [`Admin::restore_topic`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoredTopic {
    /// The name of the new topic.
    pub topic: String,
    /// Its id. `None` if the request was only validated.
    pub topic_id: Option<String>,
    /// The selected point.
    pub point: RestorePoint,
    /// The number of partitions.
    pub partition_count: u32,
    /// The replication factor that the topic will reach.
    pub replication_factor: u32,
    /// The consumer groups whose offsets are restored.
    pub group_ids: Vec<String>,
    /// The losses, the groups whose offsets were not restored, and an earlier topic of the same name.
    pub warnings: Vec<String>,
}

/// The result of [`Admin::finish_restore`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FinishReport {
    /// The restore before the call.
    pub restore: RestoreStatus,
    /// Whether the data is writable now. If not, nothing was changed.
    pub is_finished: bool,
    /// The topics in which records may expire once the restore is finished, at most 100.
    pub expiring: Vec<ExpiringTopic>,
}

/// A restored topic whose retention time has passed for some records.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExpiringTopic {
    /// The topic name.
    pub topic: String,
    /// The records that were appended before this time expire.
    pub before: TimestampMs,
    /// Whether those are all records of the restore point.
    pub all_records: bool,
}

impl Admin {
    /// Returns the archive's newest restore points, its problems, and the unfinished restores.
    pub async fn archive_status(&self) -> Result<ArchiveStatus> {
        let response = anywhere(&self.client, Repeat::Freely, |channel| async move {
            cluster(channel).get_archive_status(v1::GetArchiveStatusRequest {}).await
        });
        let wire = response.await?;
        let duration = |time: Option<prost_types::Duration>| {
            time.and_then(|time| Duration::try_from(time).ok()).unwrap_or_default()
        };
        Ok(ArchiveStatus {
            url: non_empty(wire.url),
            interval: duration(wire.interval),
            retention: duration(wire.retention),
            last_point: wire.last_point.map(RestorePoint::from_wire),
            last_complete: wire.last_complete.map(RestorePoint::from_wire),
            problems: wire.problems,
            restores: wire.restores.into_iter().map(RestoreStatus::from_wire).collect(),
            last_verified: wire.last_verified.map(RestorePoint::from_wire),
            held_points: wire.held_points.into_iter().map(|point| point as u64).collect(),
            warnings: wire.warnings,
            failed_attempts: wire.failed_attempts as u32,
            retirement: wire.retirement.map(|retirement| Retirement {
                last_point: Some(retirement.last_point as u64).filter(|point| *point > 0),
                successor_cluster_id: non_empty(retirement.successor_cluster_id),
            }),
        })
    }

    /// Lists at most `limit` restore points, newest first: those that have `topic`, and are at or before the time `at`.
    pub async fn restore_points(
        &self,
        topic: Option<&str>,
        at: Option<TimestampMs>,
        limit: usize,
    ) -> Result<Vec<RestorePoint>> {
        let (topic, at) = (optional_name(topic)?, at.map(timestamp_to_wire));
        let mut request = v1::ListRestorePointsRequest { topic, at, ..Default::default() };
        let mut points = Vec::new();
        while points.len() < limit {
            request.page_size = i32::try_from(limit - points.len()).unwrap_or(i32::MAX);
            let page = anywhere(&self.client, Repeat::Freely, |channel| {
                let request = request.clone();
                async move { cluster(channel).list_restore_points(request).await }
            })
            .await?;
            points.extend(page.points.into_iter().map(RestorePoint::from_wire));
            if page.next_page_token.is_empty() {
                break;
            }
            request.page_token = page.next_page_token;
        }
        Ok(points)
    }

    /// Starts a restore point now. Everything that was acknowledged before the call is in the archive once
    /// [`ArchiveStatus::last_complete`] has reached the returned number.
    pub async fn flush_archive(&self) -> Result<u64> {
        let response = anywhere(&self.client, Repeat::Freely, |channel| async move {
            cluster(channel).flush_archive(v1::FlushArchiveRequest {}).await
        });
        Ok(response.await?.point as u64)
    }

    /// Makes the cluster read-only for a failover. Running jobs, offset commits and transactions can complete during
    /// `grace`. The other site can take over once [`Retirement::last_point`] is set.
    pub async fn retire_cluster(&self, grace: Duration) -> Result<()> {
        let request =
            v1::RetireClusterRequest { grace: Some(flotilla_proto::convert::duration_to_wire(grace)) };
        let response = anywhere(&self.client, Repeat::Freely, |channel| async move {
            cluster(channel).retire_cluster(request).await
        });
        response.await.map(drop)
    }

    /// Makes a retired cluster writable again. If another cluster has taken over, that requires `force`.
    pub async fn resume_cluster(&self, force: bool) -> Result<()> {
        let response = anywhere(&self.client, Repeat::Freely, |channel| async move {
            cluster(channel).resume_cluster(v1::ResumeClusterRequest { force }).await
        });
        response.await.map(drop)
    }

    /// Continues with a bucket that has lost the cluster's last objects, or that another cluster with the same id has used.
    /// The next point is uploaded in full, and the other cluster's objects expire.
    pub async fn adopt_archive(&self) -> Result<()> {
        let response = anywhere(&self.client, Repeat::Freely, |channel| async move {
            cluster(channel).adopt_archive(v1::AdoptArchiveRequest {}).await
        });
        response.await.map(drop)
    }

    /// Lets one of [`ArchiveStatus::held_points`] expire.
    pub async fn release_restore_point(&self, point: u64) -> Result<()> {
        let request = v1::ReleaseRestorePointRequest { point: i64::try_from(point).unwrap_or(i64::MAX) };
        let response = anywhere(&self.client, Repeat::WhileNothingHappened, |channel| async move {
            cluster(channel).release_restore_point(request).await
        });
        response.await.map(drop)
    }

    /// Replays a restore point, by default the newest, and checks the indexes of its chunks, or with `full` all their
    /// bytes. Calls `on_progress` every few seconds. Damage is not an error: check [`VerifyReport::problems`].
    pub async fn verify_archive(
        &self,
        point: Option<u64>,
        full: bool,
        mut on_progress: impl FnMut(&VerifyReport),
    ) -> Result<VerifyReport> {
        let point = point.map_or(0, |number| i64::try_from(number).unwrap_or(i64::MAX));
        let mut request = v1::VerifyArchiveRequest { point, full, page_token: String::new() };
        let (mut chunks, mut bytes, mut problems) = (0, 0, Vec::new());
        loop {
            let page = anywhere(&self.client, Repeat::LongRead, |channel| {
                let request = request.clone();
                async move { cluster(channel).verify_archive(request).await }
            })
            .await?;
            problems.extend(page.problems);
            let report = VerifyReport {
                point: RestorePoint::from_wire(page.point.unwrap_or_default()),
                checked_shards: page.checked_shards as u32,
                shard_count: page.shard_count as u32,
                checked_chunks: chunks + page.checked_chunks as u64,
                checked_bytes: bytes + page.checked_bytes as u64,
                problems,
            };
            if page.next_page_token.is_empty() {
                return Ok(report);
            }
            on_progress(&report);
            (chunks, bytes, problems) = (report.checked_chunks, report.checked_bytes, report.problems);
            request.page_token = page.next_page_token;
        }
    }

    /// Creates a topic from a restore point. [`ArchiveStatus::restores`] shows when its partitions are readable. It is
    /// read-only until [`Self::finish_restore`]. With `validate_only`, returns the result without creating the topic.
    pub async fn restore_topic(&self, restore: &TopicRestore, validate_only: bool) -> Result<RestoredTopic> {
        let request = v1::RestoreTopicRequest {
            topic: restore.topic.clone(),
            new_name: optional_name(restore.new_name.as_deref())?,
            at: restore.at.map(timestamp_to_wire),
            with_offsets: restore.with_offsets,
            accept_data_loss: restore.accept_data_loss,
            validate_only,
        };
        let repeat = if validate_only { Repeat::LongRead } else { Repeat::LongChange };
        let response = anywhere(&self.client, repeat, |channel| {
            let request = request.clone();
            async move { cluster(channel).restore_topic(request).await }
        });
        let wire = response.await?;
        self.client.metadata.refresh();
        Ok(RestoredTopic {
            topic: wire.topic,
            topic_id: non_empty(wire.topic_id),
            point: RestorePoint::from_wire(wire.point.unwrap_or_default()),
            partition_count: wire.partition_count as u32,
            replication_factor: wire.replication_factor as u32,
            group_ids: wire.group_ids,
            warnings: wire.warnings,
        })
    }

    /// Makes a restored topic, or else the restored cluster, writable, and resumes its retention. It changes nothing until
    /// the partitions have their replication factors, or with `force` until they are readable, so repeat it until
    /// [`FinishReport::is_finished`]. With `validate_only`, it only reports.
    pub async fn finish_restore(
        &self,
        topic: Option<&str>,
        force: bool,
        validate_only: bool,
    ) -> Result<FinishReport> {
        let request = v1::FinishRestoreRequest { topic: optional_name(topic)?, force, validate_only };
        let repeat = if validate_only { Repeat::Freely } else { Repeat::WhileNothingHappened };
        let response = anywhere(&self.client, repeat, |channel| {
            let request = request.clone();
            async move { cluster(channel).finish_restore(request).await }
        });
        let wire = response.await?;
        let expiring = wire.expiring.into_iter().map(|topic| ExpiringTopic {
            topic: topic.topic,
            before: time(topic.before).unwrap_or(0),
            all_records: topic.all_records,
        });
        Ok(FinishReport {
            restore: RestoreStatus::from_wire(wire.restore.unwrap_or_default()),
            is_finished: wire.finished,
            expiring: expiring.collect(),
        })
    }
}

impl RestorePoint {
    fn from_wire(wire: v1::RestorePoint) -> Self {
        Self {
            number: wire.number as u64,
            time: time(wire.time),
            topic_count: wire.topic_count as u32,
            partition_count: wire.partition_count as u32,
            partial_shards: wire.partial_shards as u32,
            problems: wire.problems,
            topic_id: non_empty(wire.topic_id),
            topic_offset_count: wire.topic_offset_count.map(|count| count as u64),
        }
    }
}

impl RestoreStatus {
    fn from_wire(wire: v1::RestoreStatus) -> Self {
        Self {
            topic: non_empty(wire.topic),
            source_cluster_id: wire.source_cluster_id,
            point: wire.point as u64,
            time: time(wire.time).unwrap_or(0),
            partition_count: wire.partition_count as u32,
            readable_partitions: wire.readable_partitions as u32,
            replicated_partitions: wire.replicated_partitions as u32,
        }
    }
}

/// On the wire, an empty name means that there is none, which selects something else.
fn optional_name(name: Option<&str>) -> Result<String> {
    if name == Some("") {
        return Err(Error::fatal(Reason::InvalidArgument, "the topic name is empty; pass a name or omit it"));
    }
    Ok(name.unwrap_or_default().to_owned())
}

fn non_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

fn time(wire: Option<prost_types::Timestamp>) -> Option<TimestampMs> {
    timestamp_from_wire("time", wire?).ok()
}
