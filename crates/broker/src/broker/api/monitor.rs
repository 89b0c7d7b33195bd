//! Cluster-wide views for dashboards. They need no quorum and may be slightly stale: see [`crate::monitor`].

use crate::access::Denied;
use crate::broker::Broker;
use crate::broker::needs::{group, topic};
use crate::context::Context;
use crate::monitor::{ClusterStatus, GroupLags, Traffic};
use flotilla_types::{Operation, Resource};
use std::sync::Arc;

impl Broker {
    /// Health, nodes and replica moves.
    pub async fn cluster_status(&self, context: &Context) -> Result<Arc<ClusterStatus>, Denied> {
        self.permit_cluster(context)?;
        Ok(self.monitor.cluster_status().await)
    }

    /// Whether the caller may alter the cluster, so that a dashboard can omit actions that would be denied.
    pub fn may_alter_cluster(&self, context: &Context) -> bool {
        self.core.may(context, Operation::Alter, &Resource::CLUSTER)
    }

    /// The throughput and produce latency of the last 15 minutes.
    pub async fn cluster_traffic(&self, context: &Context) -> Result<Arc<Traffic>, Denied> {
        self.permit_cluster(context)?;
        Ok(self.monitor.cluster_traffic().await)
    }

    /// The lag of all groups. Omits the groups and topic names that the caller may not describe.
    pub async fn group_lags(&self, context: &Context) -> Result<GroupLags, Denied> {
        self.core.permit_list(context)?;
        let mut lags = Arc::unwrap_or_clone(self.monitor.group_lags().await);
        let may =
            |(operation, resource): (Operation, Resource<'_>)| self.core.may(context, operation, &resource);
        lags.groups.retain(|lag| may(group(Operation::Describe, &lag.group)));
        for lag in &mut lags.groups {
            lag.topics.retain(|name| may(topic(Operation::Describe, name)));
        }
        Ok(lags)
    }
}
