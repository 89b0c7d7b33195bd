//! Reports for health checks. They describe only the partitions with a problem, and list the ids of the others.

use super::reports::{NodeReport, REPORT_TIMEOUT};
use super::shard_state::{ReplicaDto, Role, StateDto};
use crate::core::Core;
use crate::forward::{Wire, declare_request};
use flotilla_types::skipped::SkippedOffsets;
use flotilla_types::{LogIndex, NodeId, Offset, ShardId, Term};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Summary {
    /// Without the partitions of `in_sync`.
    report: NodeReport,
    /// The partitions whose replicas all vote and are in sync, by their nodes.
    in_sync: Vec<(Vec<NodeId>, Vec<ShardId>)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct GetSummary;

declare_request! {
    type GetSummary;
    wire: Wire::new("Summary", "Summary"),
    handle: |_, core: &Core| -> Summary { Ok(Summary::of(core.report(None).await)) }
}

impl Summary {
    fn of(mut report: NodeReport) -> Self {
        let is_in_sync = |state: &mut StateDto| {
            state.shard.is_partition()
                && state.replicas.iter().all(|replica| replica.role != Role::Learner && replica.is_in_sync())
        };
        let mut in_sync: BTreeMap<Vec<NodeId>, Vec<ShardId>> = BTreeMap::new();
        for state in report.led.extract_if(.., is_in_sync) {
            in_sync
                .entry(state.replicas.iter().map(|replica| replica.node).collect())
                .or_default()
                .push(state.shard);
        }
        Self { report, in_sync: in_sync.into_iter().collect() }
    }

    fn into_report(self) -> NodeReport {
        let Self { mut report, in_sync } = self;
        let leader = report.node;
        for (nodes, shards) in in_sync {
            let replicas = nodes.into_iter().map(|node| {
                let role = if node == leader { Role::Leader } else { Role::Follower };
                ReplicaDto { node, role, matched: LogIndex(0), lag_entries: 0, lag_ms: 0 }
            });
            let replicas: Vec<ReplicaDto> = replicas.collect();
            report.led.extend(shards.into_iter().map(|shard| StateDto {
                shard,
                leader: Some(leader),
                term: Term(0),
                replicas: replicas.clone(),
                log_start: Offset(0),
                last_stable: Offset(0),
                high_watermark: Offset(0),
                size_bytes: 0,
                compaction: None,
                remote_end: None,
                skipped: SkippedOffsets::default(),
            }));
        }
        report
    }
}

impl Core {
    /// Like [`Core::reports`] on all shards, but partitions that are in sync lack their terms, offsets and sizes.
    pub(crate) async fn summaries(&self, nodes: Vec<NodeId>) -> BTreeMap<NodeId, NodeReport> {
        let requests: Vec<_> = nodes.iter().map(|node| (*node, GetSummary)).collect();
        let (summaries, _) = self.gather(self, REPORT_TIMEOUT, requests).await.partial();
        let reports = summaries.into_iter().map(|(node, summary)| (node, summary.into_report())).collect();
        self.note_capacities(&nodes, &reports);
        reports
    }
}
