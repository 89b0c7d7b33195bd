//! Cluster-wide views for dashboards. They need no quorum and may be slightly stale: see [`crate::monitor`].

use crate::access::Denied;
use crate::broker::Broker;
use crate::broker::needs::{cluster, group, topic};
use crate::context::Context;
use crate::core::control::find_topic;
use crate::membership::Features;
use crate::monitor::{
    ClusterStatus, GroupLags, OffsetRange, OpenTransactions, TopicReaders, TopicStates, Traffic,
};
use crate::routes::TopicRoute;
use crate::{admin, health};
use flotilla_types::{Permission, Resource, TimestampMs, TopicName, TransactionalId};
use std::sync::Arc;

#[crate::operations]
impl Broker {
    /// Health, nodes and replica moves, without the names that the caller may not describe.
    #[gate(needs = [cluster(Permission::Describe)])]
    pub async fn cluster_status(&self, context: &Context) -> Result<Arc<ClusterStatus>, Denied> {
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
    #[gate(needs = [cluster(Permission::Describe)])]
    pub fn feature_levels(&self, context: &Context) -> Result<Features, admin::Error> {
        self.membership.features()
    }

    /// Whether the caller may alter the cluster, so that a dashboard can omit actions that would be denied.
    #[exempt("it only evaluates the caller's own access")]
    pub fn may_alter_cluster(&self, context: &Context) -> bool {
        self.core.may(context, Permission::Alter, &Resource::CLUSTER)
    }

    /// Like [`Broker::may_alter_cluster`], for any permission.
    #[exempt("it only evaluates the caller's own access")]
    pub fn may(&self, context: &Context, permission: Permission, resource: &Resource<'_>) -> bool {
        self.core.may(context, permission, resource)
    }

    /// The clock by which jobs become due.
    #[exempt("it concerns this node, not a caller")]
    pub fn cluster_time(&self) -> TimestampMs {
        self.core.clock.wall()
    }

    /// A topic in this node's routing table.
    #[gate(needs = [topic(Permission::Describe, name)])]
    pub fn topic_route(&self, context: &Context, name: &TopicName) -> Result<Arc<TopicRoute>, admin::Error> {
        find_topic(&self.core.routes(), name).map(|route| self.visible_route(context, route))
    }

    /// The topics that the caller may describe, with their partitions.
    #[gate(list)]
    pub async fn topic_states(&self, context: &Context) -> Result<TopicStates, Denied> {
        let mut states = Arc::unwrap_or_clone(self.monitor.topic_states().await);
        states.topics.retain(|state| {
            self.may(context, Permission::Describe, &Resource::topic(state.route.name.as_str()))
        });
        for state in &mut states.topics {
            let route = self.visible_route(context, &state.route);
            if !Arc::ptr_eq(&route, &state.route) {
                Arc::make_mut(state).route = route;
            }
        }
        Ok(states)
    }

    /// The topics in this node's routing table that the caller may describe.
    #[gate(list)]
    pub fn topic_routes(&self, context: &Context) -> Result<Vec<Arc<TopicRoute>>, Denied> {
        let mut topics: Vec<_> = self.core.routes().topics.values().cloned().collect();
        topics.retain(|route| self.may(context, Permission::Describe, &Resource::topic(route.name.as_str())));
        Ok(topics.iter().map(|route| self.visible_route(context, route)).collect())
    }

    /// The groups that the caller may describe or whose topic it may alter, by the topics that they read.
    #[gate(list)]
    pub async fn topic_readers(&self, context: &Context) -> Result<TopicReaders, Denied> {
        let mut readers = self.monitor.topic_readers().await;
        readers.topics.retain(|name, groups| {
            groups.retain(|id, _| self.core.may_see_reader(context, id, name));
            !groups.is_empty()
        });
        Ok(readers)
    }

    /// The open transactions that the caller may describe. Offsets also require `describe` on their topic.
    #[gate(list)]
    pub async fn open_transactions(
        &self,
        context: &Context,
        only: Option<&TransactionalId>,
    ) -> Result<OpenTransactions, Denied> {
        let mut open = self.monitor.open_transactions(only).await;
        let is_visible = |resource: Resource<'_>| self.may(context, Permission::Describe, &resource);
        open.transactions.retain(|id, _| is_visible(Resource::transactional_id(id.as_str())));
        open.blocked.retain(|id, ranges| {
            ranges.retain(|(name, _), _| is_visible(Resource::topic(name.as_str())));
            is_visible(Resource::transactional_id(id.as_str()))
        });
        Ok(open)
    }

    /// The current offsets of each partition of a topic, or `None` if its leader is unavailable.
    #[gate(needs = [topic(Permission::Describe, name)])]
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
    #[gate(needs = [cluster(Permission::Describe)])]
    pub async fn cluster_traffic(&self, context: &Context) -> Result<Arc<Traffic>, Denied> {
        Ok(self.monitor.cluster_traffic().await)
    }

    /// Discards the cached result of [`Broker::group_lags`], so that a dashboard shows its own changes immediately.
    #[exempt("it concerns this node, not a caller")]
    pub fn invalidate_group_lags(&self) {
        self.monitor.invalidate_lags();
    }

    /// The lag of all groups. Omits the groups and topic names that the caller may not describe.
    #[gate(list)]
    pub async fn group_lags(&self, context: &Context) -> Result<GroupLags, Denied> {
        let mut lags = Arc::unwrap_or_clone(self.monitor.group_lags().await);
        let may = |(permission, resource): (Permission, Resource<'_>)| {
            self.core.may(context, permission, &resource)
        };
        lags.groups.retain(|lag| may(group(Permission::Describe, &lag.group)));
        for lag in &mut lags.groups {
            lag.topics.retain(|name| may(topic(Permission::Describe, name)));
        }
        Ok(lags)
    }
}
