//! Where logs begin and end, as their leaders say: what offsets of groups are held to.
//!
//! A partition's leader may be any node, so the partitions are grouped into one request per node.

use super::GroupCoordinator;
use crate::core::gather::PARTITIONS_PER_REQUEST;
use crate::forward::{Wire, declare_request};
use flotilla_types::skipped::SkippedOffsets;
use flotilla_types::{NodeId, Offset, ShardId, TimestampMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The data to return for a partition in addition to its start and end offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Want {
    Ends,
    /// When the record at this offset was appended.
    TimeOf(u64),
    /// The first offset appended then or later.
    OffsetAt(TimestampMs),
}

/// How a partition stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct End {
    pub log_start: u64,
    pub high_watermark: u64,
    pub last_stable: u64,
    /// For [`Want::TimeOf`]; `None` = there is no such record.
    pub time: Option<TimestampMs>,
    /// For [`Want::OffsetAt`]; `None` = nothing was appended so late.
    pub offset: Option<u64>,
    #[serde(default, skip_serializing_if = "SkippedOffsets::is_empty")]
    pub skipped: SkippedOffsets,
}

declare_request! {
    struct GetEnds { #[serde(rename = "asked")] partitions: Vec<(ShardId, Want)> }
    wire: Wire::new("Ends", "Ends"),
    handle: |request, groups: &GroupCoordinator| -> Vec<(ShardId, End)> {
        Ok(groups.ends_here(request.partitions).await)
    }
}

impl GroupCoordinator {
    /// How long a read-only request waits for another node. The request may itself be forwarded, and its partial result
    /// must arrive before the forwarding node times out.
    pub(crate) fn report_timeout(&self) -> Duration {
        self.config.forward_timeout / 2
    }

    /// Queries the partitions' leaders. Omits a partition whose leader does not respond.
    pub(crate) async fn ends(&self, wanted: Vec<(ShardId, Option<NodeId>, Want)>) -> BTreeMap<ShardId, End> {
        self.ends_within(wanted, None).await
    }

    /// Like [`Self::ends`], with an optional timeout for each other node.
    pub(super) async fn ends_within(
        &self,
        wanted: Vec<(ShardId, Option<NodeId>, Want)>,
        timeout: Option<Duration>,
    ) -> BTreeMap<ShardId, End> {
        let queries = wanted.into_iter().map(|(shard, leader, want)| (leader, (shard, want))).collect();
        let mut ends = BTreeMap::new();
        let timeout = timeout.unwrap_or(self.config.forward_timeout);
        for (shard, end) in
            self.gather_by_leader(self, timeout, queries, |partitions| GetEnds { partitions }).await
        {
            self.watermarks.heard(shard, end.high_watermark);
            ends.insert(shard, end);
        }
        ends
    }

    /// What this node, which leads them, knows of these partitions. Others are left out.
    async fn ends_here(&self, partitions: Vec<(ShardId, Want)>) -> Vec<(ShardId, End)> {
        let mut ends = Vec::with_capacity(partitions.len());
        let led = self
            .confirmed_shards(partitions.iter().take(PARTITIONS_PER_REQUEST).map(|(id, _)| *id).collect())
            .await;
        for (id, want) in partitions.into_iter().take(PARTITIONS_PER_REQUEST) {
            let Some(shard) = led.get(&id) else { continue };
            let progress = shard.progress();
            let mut end = End {
                log_start: progress.log_start.get(),
                high_watermark: progress.high_watermark.get(),
                last_stable: progress.last_stable.get(),
                time: None,
                offset: None,
                skipped: crate::core::skipped_offsets(shard, progress.log_start),
            };
            match want {
                Want::Ends => {}
                Want::TimeOf(offset) => {
                    let offset = Offset(offset).max(progress.log_start);
                    if offset < progress.high_watermark {
                        end.time = self.reader.append_time_of(id, offset, progress.high_watermark).await;
                    }
                }
                Want::OffsetAt(time) => match self.reader.offset_at(id, time).await {
                    Ok(found) => {
                        let kept = found.map(|(offset, _)| offset.max(progress.log_start));
                        end.offset = kept.filter(|o| *o < progress.high_watermark).map(Offset::get);
                    }
                    // No answer is better than a wrong one: it would move a group to the end.
                    Err(_) => continue,
                },
            }
            ends.push((id, end));
        }
        ends
    }
}
