//! Exports the checks as a metric, so that alerts need no definition of their own.

use super::{Status, health};
use crate::admin::Admin;
use crate::context::Context;
use crate::telemetry::metrics::CheckLabels;

/// The controller's leader exports the checks of the whole cluster. A node that knows no such leader exports its own view.
pub(crate) async fn export(admin: &Admin) {
    let other_leader =
        admin.routes().controller.filter(|(node, _)| *node != admin.info.id && admin.is_online(*node));
    let checks = match other_leader {
        Some(_) => Vec::new(),
        None => health(admin, &Context::administrator()).await.checks,
    };
    admin.metrics.health_status.show(checks.iter().map(|check| {
        let scope = if check.is_of_applications { "application" } else { "cluster" };
        let status = match check.status {
            Status::Healthy => 0,
            Status::Degraded => 1,
            Status::Unhealthy => 2,
        };
        (CheckLabels { check: check.name, scope }, status)
    }));
}
