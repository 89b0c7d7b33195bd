//! The health check `clock`: nodes whose clock is wrong, and logs whose time is ahead.

use super::{Check, Kind, Status, check, listed};
use crate::core::clock::approximately;
use crate::core::control::reports::NodeReport;
use crate::routes::Routes;
use flotilla_types::NodeId;
use std::collections::BTreeMap;

const CLOCK: Kind =
    Kind { name: "clock", remedy: "Synchronize the clocks of all nodes, for example with NTP." };

pub(super) fn check_clocks(routes: &Routes, reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let problem = |report: &NodeReport| Some(format!("node {}: {}", report.node, report.clock?.problem()?));
    let mut problems: Vec<String> = reports.values().filter_map(problem).collect();
    let ahead = || reports.values().flat_map(|report| &report.logs_ahead);
    if let Some(most) = ahead().map(|(_, ms)| *ms).max() {
        let names: Vec<String> = ahead().map(|(shard, _)| routes.log_name(*shard)).collect();
        problems.push(format!(
            "log time is up to {} ahead of the clocks in {}: if the clocks are right now, run `flotilla cluster reset-time`",
            approximately(most),
            listed(&names, ", ")
        ));
    }
    if !problems.is_empty() {
        return check(CLOCK, Status::Degraded, problems.join("; "));
    }
    let detail = match reports.values().filter(|report| report.clock.is_some()).count() {
        0 | 1 => "not compared: only one node reports its clock".to_owned(),
        nodes => format!("the clocks of {nodes} nodes agree"),
    };
    check(CLOCK, Status::Healthy, detail)
}
