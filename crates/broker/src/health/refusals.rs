//! The health check `refusals`: no node has recently refused a connection or a request because of a limit of its ports.
//!
//! Maintenance does not wait for it, because raising such a limit takes a rolling restart.

use super::{Check, Kind, Status, check, listed};
use crate::core::control::reports::NodeReport;
use flotilla_types::NodeId;
use std::collections::BTreeMap;

const REFUSALS: Kind = Kind {
    name: "refusals",
    remedy: "Raise the named setting, or spread the clients over more nodes. If its value is lower than configured, \
             raise the node's limit on open files or its memory.",
};

pub(super) fn check_refusals(reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let lines = reports.iter().flat_map(|(node, report)| {
        report.refusals.iter().map(move |(cause, count)| format!("node {node}: {cause} ({count} refused)"))
    });
    let lines: Vec<String> = lines.collect();
    if lines.is_empty() {
        return check(REFUSALS, Status::Healthy, "no port has reached a limit in the last minute".to_owned());
    }
    check(REFUSALS, Status::Degraded, listed(&lines, "; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Cluster, context};
    use std::time::Duration;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn other_nodes_report_refusals_until_a_minute_after_the_latest() {
        let cluster = Cluster::start(3, |_| {}).await;
        let refuse = |count| cluster.broker(NodeId(2)).add_refusals([("a limit".to_owned(), count)].into());
        let current = async || {
            let checks = cluster.broker(NodeId(1)).health(&context()).await.unwrap().checks;
            checks.into_iter().find(|check| check.name == REFUSALS.name).unwrap()
        };
        for count in [2, 3] {
            refuse(count);
            sleep(Duration::from_secs(50)).await;
        }
        let check = current().await;
        assert_eq!((check.status, check.detail.as_str()), (Status::Degraded, "node 2: a limit (5 refused)"));
        assert!(check.is_of_applications);
        sleep(Duration::from_secs(10)).await;
        assert_eq!(current().await.status, Status::Healthy);
        refuse(1);
        assert_eq!(current().await.detail, "node 2: a limit (1 refused)");
    }
}
