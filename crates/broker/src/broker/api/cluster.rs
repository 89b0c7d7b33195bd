//! Topics, partitions and the cluster as a whole.

use crate::access::Denied;
use crate::admin::partitions::{ListPartitions, PartitionPage, PartitionState};
use crate::admin::{
    self, CreateTopic, ListTopics, LogTimeReset, Topic, TopicPage, Trim, TrimFailed, UpdateTopic,
};
use crate::broker::needs::{cluster, topic};
use crate::broker::{Broker, audit};
use crate::context::Context;
use crate::health::{self, HealError, Health};
use crate::membership::{
    BalancerPlan, CancelMoves, CancelledMoves, ChangeNodes, FeatureUpdate, Features, MoveList, MovePartition,
    MoveProgress, MoveScope, NodeDescription, NodePlan, StopCheck, UpdateBalancer,
};
use crate::recovery::RecoveryPlan;
use crate::routes::Routes;
use crate::telemetry::events::{Event, kind};
use crate::telemetry::metrics;
use flotilla_types::error::Describe;
use flotilla_types::{NodeId, Operation, PartitionId, Resource, ShardId, TopicId, TopicName, dead_letter};
use futures::StreamExt;
use futures::stream::{BoxStream, unfold};
use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;

impl Broker {
    /// Deletes a topic with all its records, after [`Self::back_up_before_deletion`].
    #[crate::boxed]
    pub async fn delete_topic(
        &self,
        context: &Context,
        name: &TopicName,
        id: Option<TopicId>,
    ) -> Result<(), admin::Error> {
        self.back_up_before_deletion(context, name).await;
        audited!(self, admin, delete_topic(context, name, id), needs[topic(Operation::Delete, name)])
    }

    administered_by! { admin:
        /// Removes the records before an offset in each partition. Returns the partitions that failed.
        trim(trims: Vec<Trim>) -> Result<Vec<TrimFailed>, admin::Error>,
            needs trims.iter().map(|trim| topic(Operation::Delete, &trim.topic));
        /// Transfers a partition's leadership to `to`, or by default to the most up-to-date replica.
        transfer_leadership(topic: &TopicName, partition: PartitionId, to: Option<NodeId>)
            -> Result<PartitionState, admin::Error>, needs [cluster(Operation::Alter)];
        /// Moves log time that is ahead back to the cluster time. With `validate_only` it only lists those logs.
        reset_log_time(validate_only: bool) -> Result<LogTimeReset, admin::Error>,
            needs [cluster(Operation::Alter)], about if validate_only { "" } else { "reset" }, dry_run validate_only;
    }

    administered_by! { recovery:
        /// Plans a forced recovery of the shards that have no majority without the `lost` nodes. Changes nothing.
        plan_recovery(lost: &BTreeSet<NodeId>) -> Result<RecoveryPlan, admin::Error>,
            needs [cluster(Operation::Alter)];
        /// Applies a recovery plan, if it is still current, and returns it. This may lose acknowledged records.
        apply_recovery(id: &str) -> Result<RecoveryPlan, admin::Error>,
            needs [cluster(Operation::Alter)], about id.chars().take(80).collect::<String>();
    }

    administered_by! { membership:
        /// Starts to move a partition or a coordinator to the nodes `to`, the preferred leader first. A move back cancels it.
        ///
        /// Only tests and the simulation call this. Unlike [`Broker::move_partition`], it accepts destinations that are
        /// draining, offline or full.
        move_replicas(shard: ShardId, to: Vec<NodeId>) -> Result<(), admin::Error>,
            needs [cluster(Operation::Alter)], about shard;
        /// Starts to move a partition to the nodes that an operator has chosen.
        move_partition(request: MovePartition) -> Result<(), admin::Error>, needs [cluster(Operation::Alter)],
            about format!("{}/{}", request.topic, request.partition), dry_run request.validate_only;
        /// Starts or cancels the drain or removal of nodes, or approves nodes.
        change_nodes(request: ChangeNodes) -> Result<NodePlan, admin::Error>, needs [cluster(Operation::Alter)],
            about &request, dry_run request.validate_only;
        /// Moves one partition, or all shards whose move can be cancelled, back to their previous nodes.
        cancel_moves(request: CancelMoves) -> Result<CancelledMoves, admin::Error>, needs [cluster(Operation::Alter)],
            about &request;
        /// Switches the balancer on or off, sets the rate of moves, or lists the moves that the balancer would start.
        update_balancer(request: UpdateBalancer) -> Result<BalancerPlan, admin::Error>, needs [cluster(Operation::Alter)],
            about &request, dry_run request.validate_only;
        /// Holds or finalizes an upgrade, and returns the state afterwards.
        update_features(update: FeatureUpdate) -> Result<Features, admin::Error>,
            needs [cluster(Operation::Alter)], about &update;
    }

    /// Creates a topic, and waits for a limited time until its partitions have leaders and accept records.
    #[crate::boxed]
    pub async fn create_topic(&self, context: &Context, create: CreateTopic) -> Result<Topic, admin::Error> {
        self.core.counted(admin::compaction::check_retention(&create.config, |_| true))?;
        self.create_topic_on(context, create, None).await
    }

    /// Like [`Broker::create_topic`]. `assignment` names the nodes of each new partition, preferred leader first.
    /// As in Kafka, a retention that does not apply to a compacted topic is accepted.
    #[crate::boxed]
    pub async fn create_topic_on(
        &self,
        context: &Context,
        create: CreateTopic,
        assignment: Option<&[Vec<NodeId>]>,
    ) -> Result<Topic, admin::Error> {
        let needs = self.needs_of_topic(context, Operation::Create, &create.name, &create.config);
        audited!(self, admin, create_topic(context, create, assignment),
            needs needs.iter().copied(), dry_run create.validate_only, check self.check_compacted_create(&create))
    }

    /// Changes settings, labels or the number of partitions.
    #[crate::boxed]
    pub async fn update_topic(&self, context: &Context, update: UpdateTopic) -> Result<Topic, admin::Error> {
        self.update_topic_on(context, update, None).await
    }

    /// Like [`Broker::update_topic`]. `assignment` names the nodes of each new partition, preferred leader first.
    #[crate::boxed]
    pub async fn update_topic_on(
        &self,
        context: &Context,
        update: UpdateTopic,
        assignment: Option<&[Vec<NodeId>]>,
    ) -> Result<Topic, admin::Error> {
        let mut needs = self.needs_of_topic(context, Operation::Alter, &update.name, &update.config);
        if self.removes_dead_letter_source(&update) {
            needs.push(topic(Operation::Read, &update.name));
        }
        audited!(self, queues, update_topic(context, update, assignment),
            needs needs.iter().copied(), dry_run update.validate_only, check self.check_compacted_update(&update))
    }

    /// The label of a dead-letter topic's source restricts its readers, so only a reader may remove it.
    fn removes_dead_letter_source(&self, update: &UpdateTopic) -> bool {
        let replaces_labels = update.fields.is_empty() || update.lists("labels");
        let is_kept = |source: &str| dead_letter::sources(&update.labels).any(|kept| kept == source);
        let routes = self.core.routes();
        replaces_labels
            && routes
                .topics
                .get(&update.name)
                .is_some_and(|route| !dead_letter::sources(&route.labels).all(is_kept))
    }

    /// Lists the shards that are moving or healing, and those that a drain has yet to move.
    #[crate::boxed]
    pub async fn list_moves(&self, context: &Context) -> Result<MoveList, admin::Error> {
        self.permit_cluster(context)?;
        Ok(self.visible_moves(context, self.membership.list_moves(context).await?))
    }

    /// Omits the moves of the topics that the caller may not describe. The totals still include them.
    pub(super) fn visible_moves(&self, context: &Context, mut list: MoveList) -> MoveList {
        list.moves.retain(|described| {
            let name = described.partition.as_ref().map(|(name, _)| name.as_str());
            name.is_none_or(|name| self.core.may(context, Operation::Describe, &Resource::topic(name)))
        });
        list
    }

    handled_by! { admin:
        /// Describes a topic and its partitions.
        get_topic(name: &TopicName) -> Result<Topic, admin::Error>, needs [topic(Operation::Describe, name)];
        /// Lists topics, ordered by name.
        list_topics(list: ListTopics) -> Result<TopicPage, admin::Error>, needs [];
        /// Lists partitions with the state that their leaders report.
        list_partitions(list: ListPartitions) -> Result<PartitionPage, admin::Error>, needs [];
    }

    handled_by! { membership:
        /// Lists the members, and the nodes that are removed or approved.
        list_nodes() -> Result<Vec<NodeDescription>, admin::Error>, needs [cluster(Operation::Describe)];
        /// Checks whether every shard keeps a caught-up majority if these nodes stop.
        check_stop(nodes: &BTreeSet<NodeId>) -> Result<StopCheck, admin::Error>, needs [cluster(Operation::Describe)];
        /// The work that is left of a drain, a move or a change of the replication factor.
        move_progress(scope: &MoveScope) -> Result<MoveProgress, admin::Error>, needs [match scope {
            MoveScope::Topic(name) => topic(Operation::Describe, name),
            MoveScope::Nodes(_) | MoveScope::Partition(..) => cluster(Operation::Describe),
        }];
        /// The feature level of the cluster and the levels that its nodes support.
        get_features() -> Result<Features, admin::Error>, needs [cluster(Operation::Describe)];
    }

    /// Authorizes and validates a request to heal `node`, and then awaits `deliver`, which sends it to that node.
    pub async fn heal_node(
        &self,
        context: &Context,
        node: NodeId,
        deliver: impl Future<Output = Result<(), HealError>>,
    ) -> Result<(), HealError> {
        let needs = || [cluster(Operation::Alter)];
        let permitted = self.core.permit(context, needs()).map_err(HealError::from);
        let mut result = permitted.and_then(|()| health::check_heal_request(&self.core, node));
        if result.is_ok() {
            result = deliver.await;
        }
        if let Err(error) = &result {
            metrics::count(&self.core.metrics.admin_errors, error.describe().reason);
        }
        if let Some(entry) = audit::Entry::new(context, "heal_node", needs()) {
            entry.about(format!("node {node}")).log(context, result.as_ref().err());
        }
        result
    }

    /// The routing table without the topics that the caller may not describe. Fails if one of the `requested` topics is
    /// denied, so that the caller can distinguish a denial from a topic that does not exist.
    pub fn metadata(
        &self,
        context: &Context,
        requested: &BTreeSet<TopicName>,
    ) -> Result<Arc<Routes>, Denied> {
        self.permit_metadata(context, requested)?;
        Ok(self.core.visible(context, &self.core.routes()))
    }

    /// Like [`Broker::metadata`], followed by each later table. Changes of ACLs add and remove topics too.
    pub fn watch_metadata(
        &self,
        context: &Context,
        requested: &BTreeSet<TopicName>,
    ) -> Result<BoxStream<'static, Arc<Routes>>, Denied> {
        self.permit_metadata(context, requested)?;
        let mut watch = self.core.watch_routes();
        watch.mark_changed();
        let tables = unfold(watch, |mut watch| async move {
            watch.changed().await.ok()?;
            let latest = Arc::clone(&watch.borrow_and_update());
            Some((latest, watch))
        });
        let (core, context) = (Arc::clone(&self.core), context.clone());
        Ok(tables.map(move |routes| core.visible(&context, &routes)).boxed())
    }

    fn permit_metadata(&self, context: &Context, requested: &BTreeSet<TopicName>) -> Result<(), Denied> {
        self.core.permit_list(context)?;
        self.core.permit(context, requested.iter().map(|name| topic(Operation::Describe, name)))
    }

    /// Streams the events of all reachable nodes, starting with the last `recent` events of this node. `kinds` filters
    /// them unless it is empty; dropped events are always reported. Omits the events of topics and groups that the caller
    /// may not describe. The stream ends if the caller loses its permission.
    pub fn watch_events(
        &self,
        context: &Context,
        kinds: BTreeSet<String>,
        recent: usize,
    ) -> Result<BoxStream<'static, Event>, Denied> {
        self.permit_cluster(context)?;
        let events = unfold(self.subscribe_events(recent), |mut events| async move {
            events.recv().await.map(|event| (event, events))
        });
        let (core, caller) = (Arc::clone(&self.core), context.clone());
        let events = events.filter(move |event| {
            let mut resources = event.attributes.iter().filter_map(|(key, name)| match key.as_str() {
                "topic" => Some(Resource::topic(name)),
                "group" => Some(Resource::group(name)),
                _ => None,
            });
            ready(resources.all(|resource| core.may(&caller, Operation::Describe, &resource)))
        });
        let (core, context) = (Arc::clone(&self.core), context.clone());
        let permitted =
            events.take_while(move |_| ready(core.permit(&context, [cluster(Operation::Describe)]).is_ok()));
        let selected = permitted.filter(move |event| {
            ready(kinds.is_empty() || kinds.contains(&event.kind) || event.kind == kind::EVENTS_DROPPED)
        });
        Ok(selected.boxed())
    }

    /// Collects a report from every node and evaluates the health checks.
    #[crate::boxed]
    pub async fn health(&self, context: &Context) -> Result<Health, admin::Error> {
        self.permit_cluster(context)?;
        Ok(health::health(&self.admin, context).await)
    }

    /// Requires `describe` on the cluster, for requests about data that the server holds, such as traces.
    pub fn permit_cluster(&self, context: &Context) -> Result<(), Denied> {
        self.core.permit(context, [cluster(Operation::Describe)])
    }
}
