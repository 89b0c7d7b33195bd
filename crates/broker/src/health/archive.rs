//! The health check `archive`: the age of the last complete restore point, damage, and unfinished restores.

use super::{Check, Kind, Status, check, listed};
use crate::archive::{late_after, state, status};
use crate::core::Core;
use crate::core::control::reports::NodeReport;
use crate::routes::Routes;
use flotilla_types::NodeId;
use std::collections::BTreeMap;

const ARCHIVE: Kind = Kind {
    name: "archive",
    remedy: "Run `flotilla archive status`. Check the bucket, the credentials and that every node has the same archive.url. \
             A restore ends with `flotilla archive finish`.",
};

/// With `is_admin`, the message has the problems, which name topics and objects.
pub(super) fn check_archive(
    core: &Core,
    routes: &Routes,
    reports: &BTreeMap<NodeId, NodeReport>,
    is_admin: bool,
) -> Check {
    let progress = core.read_controller(state::progress).unwrap_or_default();
    let is_enabled = reports.values().any(|report| report.archive_url.is_some());
    let age = progress.age(progress.last_complete.as_ref(), core.clock.wall());
    let summary = match &progress.last_complete {
        _ if !is_enabled => "no archive is configured".to_owned(),
        Some(point) => {
            format!("the last complete restore point, {}, is {} s old", point.number, age.as_secs())
        }
        None => "there is no complete restore point yet".to_owned(),
    };
    let is_final = routes.retirement.is_some_and(|retirement| retirement.last_point.is_some());
    let is_late = is_enabled && !is_final && age > late_after(core.config.archive.interval);
    // A partial point is normal during an election, so it counts only when the complete one is late.
    let read = core.read_controller(|of| {
        (
            status::problems(of, routes, reports, is_late),
            status::warnings(of, routes, reports),
            status::restores(of, routes),
        )
    });
    let (mut problems, warnings, restores) = read.unwrap_or_default();
    let has_only_topics =
        !is_late && problems.is_empty() && restores.iter().all(|restore| restore.topic.is_some());
    for restore in restores {
        let what = restore
            .topic
            .map_or("the restored cluster".to_owned(), |name| format!("the restored topic {name}"));
        let (replicated, all) = (restore.replicated, restore.partitions);
        problems
            .push(format!("{what} is read-only, and {replicated} of {all} partitions have their replicas"));
    }
    if problems.is_empty() {
        let summary = if is_admin && !warnings.is_empty() {
            format!("{summary}; {}", listed(&warnings, "; "))
        } else {
            summary
        };
        return check(ARCHIVE, if is_late { Status::Degraded } else { Status::Healthy }, summary);
    }
    let details = if is_admin { listed(&problems, "; ") } else { format!("problems: {}", problems.len()) };
    Check {
        is_of_applications: has_only_topics,
        ..check(ARCHIVE, Status::Degraded, format!("{summary}; {details}"))
    }
}
