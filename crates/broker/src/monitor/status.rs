//! Health, nodes and replica moves, from one round of requests.

use super::{Monitor, NODE_TIMEOUT};
use crate::admin::Error;
use crate::context::Context;
use crate::core::control::ControlComponent;
use crate::core::control::reports::GetReport;
use crate::health::{self, Health};
use crate::membership::load::GetLoad;
use crate::membership::{MoveList, NodeDescription};
use flotilla_types::NodeId;
use std::sync::Arc;
use std::time::Duration;

/// The maximum wait for an offline node to report that it is quarantined. A paused node causes this delay on every load.
const PROBE_TIMEOUT: Duration = Duration::from_millis(250);

/// The state of the cluster, as this node sees it.
#[derive(Debug)]
pub struct ClusterStatus {
    /// The health checks.
    pub health: Health,
    /// An error if this node has no usable replica of the controller.
    pub nodes: Result<Vec<NodeDescription>, Error>,
    /// An error in the same case.
    pub moves: Result<MoveList, Error>,
}

/// The status for a caller that may see everything, and the inputs from which the health of other callers is evaluated.
#[derive(Debug)]
pub(crate) struct LoadedStatus {
    pub status: Arc<ClusterStatus>,
    pub inputs: health::Inputs,
}

impl Monitor {
    /// A metadata change, such as a cancelled move, invalidates the cached status.
    pub async fn cluster_status(&self) -> Arc<LoadedStatus> {
        self.status_cache.get(&*self.clock, self.routes().version.get(), self.load_status()).await
    }

    async fn load_status(&self) -> LoadedStatus {
        let (admin, routes) = (&*self.admin, self.routes());
        let offline: Vec<NodeId> =
            routes.nodes.keys().copied().filter(|node| !self.is_connected(*node)).collect();
        let (reports, loads, out_of_service) = tokio::join!(
            self.gather_all(admin.core(), NODE_TIMEOUT, GetReport { shards: None }),
            self.gather_all(&*admin.membership, NODE_TIMEOUT, GetLoad),
            tokio::time::timeout(PROBE_TIMEOUT, self.peers.out_of_service(offline)),
        );
        // The health checks and the node list report the nodes without a report.
        let (reports, loads) = (reports.partial().0, loads.partial().0);
        let inputs =
            health::Inputs::complete(admin, routes, reports, out_of_service.unwrap_or_default()).await;
        let nodes = admin
            .membership
            .layout()
            .and_then(|layout| admin.membership.describe_nodes(&layout, &inputs.reports));
        let health = health::evaluate(admin, &Context::administrator(), &inputs);
        let status = Arc::new(ClusterStatus {
            health,
            nodes,
            moves: admin.membership.describe_moves(&loads).map(|list| list.shortened()),
        });
        LoadedStatus { status, inputs }
    }
}
