//! The state of all partitions, and the offsets of one topic.

use super::{MissingNodes, Monitor, NODE_TIMEOUT};
use crate::admin::partitions::{PartitionState, states_from_reports};
use crate::core::control::ControlComponent;
use crate::core::control::reports::GetReport;
use crate::groups::ends::Want;
use crate::routes::TopicRoute;
use flotilla_types::TimestampMs;
use flotilla_types::skipped::SkippedOffsets;
use std::sync::Arc;

/// Topics with the state that their leaders report.
#[derive(Clone, Debug)]
pub struct TopicStates {
    /// Ordered by name.
    pub topics: Vec<Arc<TopicState>>,
    /// The nodes that did not report.
    pub missing: MissingNodes,
}

/// One topic.
#[derive(Clone, Debug)]
pub struct TopicState {
    /// Its name, settings and labels.
    pub route: Arc<TopicRoute>,
    /// Ordered by number.
    pub partitions: Vec<PartitionState>,
}

/// The offsets of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetRange {
    /// The first retained offset.
    pub start: u64,
    /// The high watermark.
    pub end: u64,
    /// The first offset that was appended at or after the requested time, or `end` if there is none.
    pub at_time: u64,
    /// The ranges that a count of records must omit.
    pub skipped: SkippedOffsets,
}

impl Monitor {
    /// A metadata change, such as a new topic, invalidates the cached states.
    pub async fn topic_states(&self) -> Arc<TopicStates> {
        self.topics_cache.get(&*self.clock, self.routes().version.get(), self.load_topics()).await
    }

    async fn load_topics(&self) -> TopicStates {
        let (reports, missing) =
            self.gather_all(self.admin.core(), NODE_TIMEOUT, GetReport { shards: None }).await.partial();
        let routes = self.routes();
        let mut states = states_from_reports(&routes, routes.partitions().collect(), &reports).into_iter();
        let topics = routes.topics.values().map(|route| {
            let partitions = states.by_ref().take(route.partitions.len()).collect();
            Arc::new(TopicState { route: Arc::clone(route), partitions })
        });
        TopicStates { topics: topics.collect(), missing }
    }

    /// Dry runs rely on the result, so it is not cached and the leaders confirm their leadership.
    pub async fn offset_ranges(
        &self,
        topic: &TopicRoute,
        time: Option<TimestampMs>,
    ) -> Vec<Option<OffsetRange>> {
        let want = time.map_or(Want::Ends, Want::OffsetAt);
        let queries =
            topic.partitions.iter().map(|placed| (placed.shard, self.who_leads(placed), want)).collect();
        let ends = self.groups.ends(queries).await;
        let ranges = topic.partitions.iter().map(|placed| {
            let found = ends.get(&placed.shard)?;
            let end = found.high_watermark;
            Some(OffsetRange {
                start: found.log_start,
                end,
                at_time: found.offset.unwrap_or(end),
                skipped: found.skipped.clone(),
            })
        });
        ranges.collect()
    }
}
