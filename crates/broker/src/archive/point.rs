//! A restore point: the position of every shard at one instant, and where the history up to it is.

use super::Error;
use super::piece::Location;
use crate::core::objects::Objects;
use bytes::Bytes;
use flotilla_store::bucket::Cause;
use flotilla_store::{BucketError, PutMode};
use flotilla_types::{
    ClusterId, Compression, FeatureLevel, LogId, LogIndex, Offset, PartitionId, ShardId, TimestampMs,
    TopicId, TopicName, compression,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

pub(super) const DIRECTORY: &str = "points";
/// Twice the size of a point with the most partitions that a cluster can have.
const DECODED_MAX_BYTES: usize = 256 << 20;
/// A create-only PUT is not retried by the bucket, because a retry could conflict with the first attempt.
const CREATE_ATTEMPTS: usize = 3;
/// The most partial shards that a summary names.
const NAMED_MAX: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Point {
    pub level: FeatureLevel,
    pub number: u64,
    /// Never below the time of the previous point.
    pub time: TimestampMs,
    pub topics: Vec<PointTopic>,
    pub coordinators: Vec<ShardId>,
    pub shards: BTreeMap<ShardId, ShardBackup>,
    /// Why these shards are absent from `shards`, or have an earlier state there.
    pub partial: BTreeMap<ShardId, String>,
    /// The newest complete point up to this one.
    pub last_complete: Option<u64>,
    /// The last point of each topic that was deleted or excluded within the retention.
    pub removed: Vec<RemovedTopic>,
    /// Random. The controller records it before the point is written. Absent in the points of release 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<u64>,
    /// The cluster from which the writer was restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<ClusterId>,
    /// The writer's `archive.interval`. Absent in the points of releases up to 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interval_ms: Option<u64>,
    /// The backups with a lost piece, which a restore has removed from `shards`.
    #[serde(skip)]
    pub damaged: BTreeMap<ShardId, ShardBackup>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PointTopic {
    pub name: TopicName,
    pub id: TopicId,
    pub partitions: Vec<ShardId>,
    /// False if the topic's `archive` setting excludes its partitions.
    pub is_archived: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RemovedTopic {
    pub name: TopicName,
    pub last_point: u64,
    pub time: TimestampMs,
}

/// A shard's history: a chain of pieces that starts with a checkpoint, or with the first entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShardBackup {
    /// The point at which the shard had this state.
    pub point: u64,
    /// The point and the time at which the chain started.
    pub first_point: u64,
    pub started_at: TimestampMs,
    pub base: Option<LogIndex>,
    pub last: LogId,
    /// The hash chain after `last`.
    pub chain: u128,
    /// The newest piece.
    pub head: Location,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tail: Option<Tail>,
    /// The log start and the next offset of a partition. Absent in the points of release 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offsets: Option<(Offset, Offset)>,
}

/// The small pieces at the end of a chain, which a later upload replaces with one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tail {
    /// The piece before them, and its last entry. `None` if they are the whole chain.
    pub after: Option<(Location, LogIndex)>,
    pub pieces: u32,
}

impl ShardBackup {
    /// Whether the chain can have a piece that was written for this point.
    pub fn spans(&self, point: u64) -> bool {
        (self.first_point..=self.head.pack.point).contains(&point)
    }
}

/// The age from which a complete point is late. It allows for an election and for one missed point.
pub fn late_after(interval: Duration) -> Duration {
    2 * interval + Duration::from_secs(30)
}

/// What an operator needs to select a restore point.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PointSummary {
    /// Increases with each point of a cluster.
    pub number: u64,
    /// When the cluster had this state.
    pub time: TimestampMs,
    /// The archived topics.
    pub topics: u32,
    pub partitions: u32,
    /// The shards that are absent or outdated. 0 in a complete point.
    pub partial_shards: u32,
    /// The first of them, each with the reason.
    pub problems: Vec<String>,
    /// The id of the topic for which the point was selected.
    #[serde(skip)]
    pub topic_id: Option<TopicId>,
    /// The number of that topic's offsets, if the point records them.
    #[serde(skip)]
    pub topic_offsets: Option<u64>,
}

pub(super) fn key(number: u64) -> String {
    format!("{DIRECTORY}/{number:020}")
}

/// The number of the point for which a point, a pack or a list of garbage was written.
pub(super) fn number_in(key: &str) -> Option<u64> {
    key.rsplit('/').next()?.split('-').next()?.parse().ok()
}

/// The numbers of the stored points above `after`, in ascending order.
pub(super) async fn numbers(objects: &Objects, after: Option<u64>) -> Result<Vec<u64>, BucketError> {
    let keys = objects.list(DIRECTORY, after.map(key).as_deref()).await?;
    Ok(keys.iter().filter_map(|key| key.rsplit('/').next()?.parse().ok()).collect())
}

/// How many of the ascending `numbers` are of points at or before `time`. Skips the points that are missing or corrupt.
pub(super) async fn count_until(
    objects: &Objects,
    numbers: &[u64],
    time: TimestampMs,
) -> Result<usize, Error> {
    let (mut low, mut high) = (0_usize, numbers.len());
    while low < high {
        let middle = low.midpoint(high);
        let mut later = None;
        for (position, number) in numbers.iter().enumerate().take(high).skip(middle) {
            match Point::load(objects, *number).await {
                Ok(point) => later = Some((position, point.time)),
                Err(error) if error.is_loss() => continue,
                Err(error) => return Err(error),
            }
            break;
        }
        match later {
            Some((position, found)) if found <= time => low = position + 1,
            _ => high = middle,
        }
    }
    Ok(low)
}

impl Point {
    pub async fn load(objects: &Objects, number: u64) -> Result<Self, Error> {
        #[derive(Deserialize)]
        struct Level {
            level: FeatureLevel,
        }
        let key = key(number);
        let corrupt = |why: &dyn std::fmt::Display| Error::from(objects.corrupt(&key, why));
        let (content, mut text) = (objects.get(&key, None).await?, Vec::new());
        compression::decompress_within(Compression::Zstd, &content, DECODED_MAX_BYTES, &mut text)
            .map_err(|error| corrupt(&error))?;
        let line = text.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        let (checksum, json) = text.split_at(line);
        if checksum != checksum_line(json).as_bytes() {
            return Err(corrupt(&"it does not match its checksum"));
        }
        let Level { level } = serde_json::from_slice(json).map_err(|error| corrupt(&error))?;
        if level > FeatureLevel::LATEST {
            return Err(Error::LevelTooHigh { point: number, level });
        }
        let point: Self = serde_json::from_slice(json).map_err(|error| corrupt(&error))?;
        if point.number != number {
            return Err(corrupt(&format!("it has the number {}", point.number)));
        }
        Ok(point)
    }

    /// The first of `numbers` that is neither missing nor corrupt.
    pub async fn load_first(objects: &Objects, numbers: Vec<u64>) -> Result<Option<Self>, Error> {
        for number in numbers {
            match Self::load(objects, number).await {
                Err(error) if error.is_loss() => {}
                result => return result.map(Some),
            }
        }
        Ok(None)
    }

    /// Stores the point unless its number has other content, which fences an outdated leader.
    pub async fn create(&self, objects: &Objects) -> Result<(), BucketError> {
        let json = super::setting::encode(self);
        let text = checksum_line(json.as_bytes()) + &json;
        let (key, content) =
            (key(self.number), Bytes::from(compression::compress(Compression::Zstd, text.as_bytes())));
        let mut attempts = 1;
        loop {
            let Err(error) = objects.put(&key, vec![content.clone()], PutMode::Create).await else {
                return Ok(());
            };
            if !matches!(error.cause, Cause::AlreadyExists | Cause::Unavailable(_)) {
                return Err(error);
            }
            match objects.get(&key, None).await {
                Ok(stored) if stored == content => return Ok(()),
                Err(absent) if absent.cause == Cause::NotFound && attempts < CREATE_ATTEMPTS => attempts += 1,
                _ => return Err(error),
            }
        }
    }

    pub fn archived_topics(&self) -> impl Iterator<Item = &PointTopic> {
        self.topics.iter().filter(|topic| topic.is_archived)
    }

    pub fn topic(&self, name: &TopicName) -> Option<&PointTopic> {
        self.archived_topics().find(|topic| topic.name == *name)
    }

    /// The last earlier point with a topic of this name that no longer exists or is no longer archived.
    pub fn last_point_with(&self, name: &TopicName) -> Option<u64> {
        self.removed.iter().filter(|topic| topic.name == *name).map(|topic| topic.last_point).max()
    }

    /// `orders/3`, `coordinator 2` or `controller`.
    pub fn shard_name(&self, shard: ShardId) -> String {
        let partition = self.topics.iter().find_map(|topic| {
            let number = topic.partitions.iter().position(|other| *other == shard)?;
            Some((&topic.name, PartitionId(number as u32)))
        });
        crate::routes::log_name(shard, partition)
    }

    /// Describes a partial shard.
    pub fn problem(&self, shard: ShardId) -> Option<String> {
        let (why, name) = (self.partial.get(&shard)?, self.shard_name(shard));
        Some(match self.shards.get(&shard) {
            Some(backup) => format!("{name} has the state of point {}: {why}", backup.point),
            None => format!("{name} is absent: {why}"),
        })
    }

    pub fn summary(&self) -> PointSummary {
        PointSummary {
            number: self.number,
            time: self.time,
            topics: self.archived_topics().count() as u32,
            partitions: self.archived_topics().map(|topic| topic.partitions.len() as u32).sum(),
            partial_shards: self.partial.len() as u32,
            problems: self.partial.keys().take(NAMED_MAX).filter_map(|shard| self.problem(*shard)).collect(),
            ..PointSummary::default()
        }
    }

    pub fn summary_for(&self, topic: &PointTopic) -> PointSummary {
        let backups = topic.partitions.iter().filter_map(|shard| self.shards.get(shard));
        let counts =
            backups.map(|backup| backup.offsets.map(|(start, end)| end.get().saturating_sub(start.get())));
        PointSummary { topic_id: Some(topic.id), topic_offsets: counts.sum(), ..self.summary() }
    }
}

fn checksum_line(json: &[u8]) -> String {
    format!("{:016x}\n", xxh3_64(json))
}
