//! The health check `fsync_latency`: no disk hangs, is very slow, or is much slower than the others.

use super::{Check, Kind, Status, check, listed};
use crate::core::control::reports::NodeReport;
use flotilla_types::NodeId;
use std::collections::BTreeMap;

/// A disk is slow from this latency, if that is also [`SLOW_FACTOR`] times that of another node.
const SLOW_MS: u64 = 250;
const SLOW_FACTOR: u64 = 5;
/// From this latency, a disk is reported regardless of the others, because votes and forwarded requests start to time out.
const VERY_SLOW_MS: u64 = 1_000;
const HUNG_MS: u64 = 5_000;

const FSYNC_LATENCY: Kind = Kind {
    name: "fsync_latency",
    remedy: "Check the disk with `iostat -x 1`, and replace it if it is failing. Until then, stop no other node.",
};

pub(super) fn check_fsync(reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let latencies = || reports.values().filter_map(|report| Some((report.node, report.sync_latency_ms?)));
    let fastest = latencies().map(|(_, ms)| ms).min().unwrap_or(0);
    let limit = fastest.saturating_mul(SLOW_FACTOR).clamp(SLOW_MS, VERY_SLOW_MS);
    let lines: Vec<String> = latencies()
        .filter(|(_, ms)| *ms >= limit)
        .map(|(node, ms)| match ms {
            HUNG_MS.. => format!("node {node}: an fsync has taken {} s, so the disk may be hung", ms / 1000),
            _ => format!("node {node}: fsyncs take {ms} ms"),
        })
        .collect();
    if lines.is_empty() {
        return check(
            FSYNC_LATENCY,
            Status::Healthy,
            "no disk hangs or is much slower than the others".to_owned(),
        );
    }
    check(
        FSYNC_LATENCY,
        Status::Degraded,
        format!("{}; check the disk and its other users", listed(&lines, "; ")),
    )
}
