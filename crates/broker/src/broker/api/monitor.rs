//! Cluster-wide views for dashboards. They need no quorum and may be slightly stale: see [`crate::monitor`].

use crate::access::Denied;
use crate::broker::Broker;
use crate::broker::needs::{group, topic};
use crate::context::Context;
use crate::core::control::find_topic;
use crate::membership::Features;
use crate::monitor::{
    ClusterStatus, GroupLags, OffsetRange, OpenTransactions, TopicReaders, TopicStates, Traffic,
};
use crate::routes::TopicRoute;
use crate::{admin, health};
use flotilla_types::{Operation, Resource, TimestampMs, TopicName, TransactionalId};
use std::sync::Arc;

impl Broker {
    /// Health, nodes and replica moves, without the names that the caller may not describe.
    #[crate::boxed]
    pub async fn cluster_status(&self, context: &Context) -> Result<Arc<ClusterStatus>, Denied> {
        self.permit_cluster(context)?;
        let loaded = self.monitor.cluster_status().await;
        if self.core.sees_all(context) {
            return Ok(Arc::clone(&loaded.status));
        }
        Ok(Arc::new(ClusterStatus {
            health: health::evaluate(&self.admin, context, &loaded.inputs),
            nodes: loaded.status.nodes.clone(),
            moves: loaded.status.moves.clone().map(|list| self.visible_moves(context, list)),
        }))
    }

    /// Like [`Broker::get_features`], from this node's state.
    pub fn feature_levels(&self, context: &Context) -> Result<Features, admin::Error> {
        self.permit_cluster(context)?;
        self.membership.features()
    }

    /// Whether the caller may alter the cluster, so that a dashboard can omit actions that would be denied.
    pub fn may_alter_cluster(&self, context: &Context) -> bool {
        self.core.may(context, Operation::Alter, &Resource::CLUSTER)
    }

    /// Like [`Broker::may_alter_cluster`], for any permission.
    pub fn may(&self, context: &Context, operation: Operation, resource: &Resource<'_>) -> bool {
        self.core.may(context, operation, resource)
    }

    /// A topic in this node's routing table.
    pub fn topic_route(&self, context: &Context, name: &TopicName) -> Result<Arc<TopicRoute>, admin::Error> {
        self.core.permit(context, [topic(Operation::Describe, name)])?;
        find_topic(&self.core.routes(), name).cloned()
    }

    /// The topics that the caller may describe, with their partitions.
    #[crate::boxed]
    pub async fn topic_states(&self, context: &Context) -> Result<TopicStates, Denied> {
        self.core.permit_list(context)?;
        let mut states = Arc::unwrap_or_clone(self.monitor.topic_states().await);
        states.topics.retain(|state| {
            self.may(context, Operation::Describe, &Resource::topic(state.route.name.as_str()))
        });
        Ok(states)
    }

    /// The topics in this node's routing table that the caller may describe.
    pub fn topic_routes(&self, context: &Context) -> Result<Vec<Arc<TopicRoute>>, Denied> {
        self.core.permit_list(context)?;
        let mut topics: Vec<_> = self.core.routes().topics.values().cloned().collect();
        topics.retain(|route| self.may(context, Operation::Describe, &Resource::topic(route.name.as_str())));
        Ok(topics)
    }

    /// The groups that the caller may describe or whose topic it may alter, by the topics that they read.
    #[crate::boxed]
    pub async fn topic_readers(&self, context: &Context) -> Result<TopicReaders, Denied> {
        self.core.permit_list(context)?;
        let mut readers = self.monitor.topic_readers().await;
        readers.topics.retain(|name, groups| {
            groups.retain(|id, _| self.core.may_see_reader(context, id, name));
            !groups.is_empty()
        });
        Ok(readers)
    }

    /// The open transactions that the caller may describe. Offsets also require `describe` on their topic.
    #[crate::boxed]
    pub async fn open_transactions(
        &self,
        context: &Context,
        only: Option<&TransactionalId>,
    ) -> Result<OpenTransactions, Denied> {
        self.core.permit_list(context)?;
        let mut open = self.monitor.open_transactions(only).await;
        let is_visible = |resource: Resource<'_>| self.may(context, Operation::Describe, &resource);
        open.transactions.retain(|id, _| is_visible(Resource::transactional_id(id.as_str())));
        open.blocked.retain(|id, ranges| {
            ranges.retain(|(name, _), _| is_visible(Resource::topic(name.as_str())));
            is_visible(Resource::transactional_id(id.as_str()))
        });
        Ok(open)
    }

    /// The current offsets of each partition of a topic, or `None` if its leader is unavailable.
    #[crate::boxed]
    pub async fn offset_ranges(
        &self,
        context: &Context,
        name: &TopicName,
        time: Option<TimestampMs>,
    ) -> Result<Vec<Option<OffsetRange>>, admin::Error> {
        let route = self.topic_route(context, name)?;
        Ok(self.monitor.offset_ranges(&route, time).await)
    }

    /// The throughput and produce latency of the last 15 minutes.
    #[crate::boxed]
    pub async fn cluster_traffic(&self, context: &Context) -> Result<Arc<Traffic>, Denied> {
        self.permit_cluster(context)?;
        Ok(self.monitor.cluster_traffic().await)
    }

    /// Discards the cached result of [`Broker::group_lags`], so that a dashboard shows its own changes immediately.
    pub fn invalidate_group_lags(&self) {
        self.monitor.invalidate_lags();
    }

    /// The lag of all groups. Omits the groups and topic names that the caller may not describe.
    #[crate::boxed]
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
