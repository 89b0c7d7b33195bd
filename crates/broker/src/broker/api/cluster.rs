//! Topics, partitions and the cluster as a whole.

use crate::access::Denied;
use crate::admin::partitions::{ListPartitions, PartitionPage, PartitionState};
use crate::admin::{
    self, CreateTopic, ListTopics, LogTimeReset, Topic, TopicPage, Trim, TrimFailed, UpdateTopic,
};
use crate::broker::Broker;
use crate::broker::audit::{Fields, values};
use crate::broker::needs::{Need, cluster, manage_cluster, topic};
use crate::consent::{Planned, Reach};
use crate::context::Context;
use crate::core::basis::until_current;
use crate::core::metadata_watch::{MetadataUpdate, MetadataWatch};
use crate::forward::RequestError;
use crate::health::{self, HealError, Health};
use crate::membership::{
    BalancerPlan, CancelMoves, CancelledMoves, ChangeNodes, FeatureUpdate, Features, MoveList, MovePartition,
    MoveProgress, MoveScope, NodeDescription, NodePlan, StopCheck, UpdateBalancer,
};
use crate::recovery::RecoveryPlan;
use crate::telemetry::events::{Event, kind};
use crate::telemetry::metrics;
use flotilla_types::effect::{Count, EffectKind};
use flotilla_types::error::Describe;
use flotilla_types::{NodeId, PartitionId, Permission, Resource, ShardId, TopicId, TopicName};
use futures::StreamExt;
use futures::stream::{BoxStream, unfold};
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;

#[crate::operations]
impl Broker {
    /// Deletes a topic with all its records, after [`Self::back_up_before_deletion`].
    #[gate(needs = self.needs_to_delete(context, name), recheck = body, audit)]
    pub async fn delete_topic(
        &self,
        context: &Context,
        name: &TopicName,
        id: Option<TopicId>,
    ) -> Result<(), admin::Error> {
        audit.set_resources(&[topic(Permission::Delete, name)]);
        let attempt = || async {
            let (reviewed, id) = self.core.counted(self.review_deletion(context, name, id).await)?;
            if context.consent.is_dry_run() {
                return Ok(());
            }
            self.back_up_before_deletion(context, name).await;
            audit.set_old(values::current_topic(&self.routes(), name).without("default"));
            self.admin.delete_topic(&reviewed, name, id).await
        };
        until_current(context, || Box::pin(attempt())).await
    }

    /// Returns the context and the ID with which to delete a topic.
    #[crate::boxed]
    async fn review_deletion(
        &self,
        context: &Context,
        name: &TopicName,
        id: Option<TopicId>,
    ) -> Result<(Context, Option<TopicId>), admin::Error> {
        if !context.consent.concerns(Reach::Foreign) {
            return Ok((context.clone(), id));
        }
        self.core.freshen().await?;
        let state = self.core.topic_state(name)?;
        admin::controller::check_id(name, state.id, id)?;
        let mut effects = self.queues.deletion_effects(context, &state, None, Reach::Foreign).await;
        if context.consent.concerns(Reach::Implied) {
            let mut readers = self.monitor.consumer_readers().await;
            let groups: Vec<_> = readers.topics.remove(name).unwrap_or_default().into_keys().collect();
            for group in &groups {
                effects
                    .extend(self.queues.offsets_effect(context, (group, &state), &[], Reach::Implied).await);
            }
            if readers.is_partial {
                let message = format!(
                    "delete any offsets in topic {name} of groups whose coordinator does not respond"
                );
                let unknown =
                    Planned::new(EffectKind::Offsets, "", &state.id.to_string(), Reach::Implied, message);
                effects.push(unknown.in_topic(name.as_str()).counting(Count::Unknown));
            }
        }
        context.review(effects, false).map_err(admin::Error::remote)?;
        Ok((context.granted(vec![state.basis()]), Some(state.id)))
    }

    /// As in Kafka, the caller deletes the topics that it sees and may delete, or any with `kafka:delete` on the cluster.
    pub(super) fn needs_to_delete<'a>(&self, context: &Context, name: &'a TopicName) -> Vec<Need<'a>> {
        let own = [topic(Permission::Delete, name), topic(Permission::Describe, name)];
        let is_through_cluster = own.iter().any(|need| !self.core.may(context, need.0, &need.1))
            && self.core.may(context, Permission::Delete, &Resource::CLUSTER)
            && !self.core.is_denied(context, Permission::Delete, &Resource::topic(name.as_str()));
        if is_through_cluster { vec![cluster(Permission::Delete)] } else { own.to_vec() }
    }

    /// Removes the records before an offset in each partition. Returns the partitions that failed.
    #[gate(needs = trims.iter().map(|trim| topic(Permission::Delete, &trim.topic)), recheck = body,
        audit, new = values::trims(&trims))]
    pub async fn trim(&self, context: &Context, trims: Vec<Trim>) -> Result<Vec<TrimFailed>, admin::Error> {
        let (count, failing) = (trims.len(), self.queues.review_trims(context, &trims).await?);
        if context.consent.is_dry_run() {
            return Ok(failing);
        }
        self.back_up_before_trim(context, &trims).await;
        let failed = self.admin.trim(context, trims).await?;
        if let Some(first) = failed.first().filter(|_| failed.len() == count) {
            audit.fail(&admin::Error::remote(first.failure.clone()));
        }
        Ok(failed)
    }

    /// Transfers a partition's leadership to `to`, or by default to the most up-to-date replica.
    #[gate(needs = [cluster(Permission::Alter)],
        audit, about = format!("{topic}/{partition}"),
        new = Fields::new().with("leader", values::or(to, "any")))]
    pub async fn transfer_leadership(
        &self,
        context: &Context,
        topic: &TopicName,
        partition: PartitionId,
        to: Option<NodeId>,
    ) -> Result<PartitionState, admin::Error> {
        audit.set_old(audit.requested(values::placement(&self.routes(), topic, partition)));
        self.admin.transfer_leadership(context, topic, partition, to).await
    }

    /// Moves log time that is ahead back to the cluster time. With `validate_only` it only lists those logs.
    #[gate(needs = manage_cluster(),
        audit, about = if validate_only { "" } else { "reset" }, dry_run = validate_only)]
    pub async fn reset_log_time(
        &self,
        context: &Context,
        validate_only: bool,
    ) -> Result<LogTimeReset, admin::Error> {
        self.admin.reset_log_time(context, validate_only).await
    }

    /// Plans a forced recovery of the shards that have no majority without the `lost` nodes. Changes nothing.
    #[gate(needs = manage_cluster(), audit, new = Fields::new().with("lost", values::list(lost)))]
    pub async fn plan_recovery(
        &self,
        context: &Context,
        lost: &BTreeSet<NodeId>,
    ) -> Result<RecoveryPlan, admin::Error> {
        self.recovery.plan_recovery(context, lost).await
    }

    /// Applies a recovery plan, if it is still current, and returns it. This may lose acknowledged records.
    #[gate(needs = manage_cluster(), audit, about = id.chars().take(80).collect::<String>())]
    pub async fn apply_recovery(&self, context: &Context, id: &str) -> Result<RecoveryPlan, admin::Error> {
        self.recovery.apply_recovery(context, id).await
    }

    /// Starts to move a partition or a coordinator to the nodes `to`, the preferred leader first. A move back cancels it.
    ///
    /// Only tests and the simulation call this. Unlike [`Broker::move_partition`], it accepts destinations that are
    /// draining, offline or full.
    #[gate(needs = [cluster(Permission::Alter)], audit, about = shard, new = values::replicas(&to))]
    pub async fn move_replicas(
        &self,
        context: &Context,
        shard: ShardId,
        to: Vec<NodeId>,
    ) -> Result<(), admin::Error> {
        self.membership.move_replicas(context, shard, to).await
    }

    /// Starts to move a partition to the nodes that an operator has chosen.
    #[gate(needs = [cluster(Permission::Alter)],
        audit, about = format!("{}/{}", request.topic, request.partition), dry_run = request.validate_only,
        old = audit.requested(values::placement(&self.routes(), &request.topic, request.partition)),
        new = if request.unpin { Fields::new().with("pinned", false) } else { values::replicas(&request.to) })]
    pub async fn move_partition(
        &self,
        context: &Context,
        request: MovePartition,
    ) -> Result<(), admin::Error> {
        self.membership.move_partition(context, request).await
    }

    /// Starts or cancels the drain or removal of nodes, or approves nodes.
    #[gate(needs = manage_cluster(), audit, about = request, dry_run = request.validate_only)]
    pub async fn change_nodes(
        &self,
        context: &Context,
        request: ChangeNodes,
    ) -> Result<NodePlan, admin::Error> {
        self.membership.change_nodes(context, request).await
    }

    /// Moves one partition, or all shards whose move can be cancelled, back to their previous nodes.
    #[gate(needs = [cluster(Permission::Alter)], audit, about = request)]
    pub async fn cancel_moves(
        &self,
        context: &Context,
        request: CancelMoves,
    ) -> Result<CancelledMoves, admin::Error> {
        self.membership.cancel_moves(context, request).await
    }

    /// Switches the balancer on or off, sets the rate of moves, or lists the moves that the balancer would start.
    #[gate(needs = manage_cluster(),
        audit, about = request, dry_run = request.validate_only,
        old = audit.requested(values::current_balancer(self.membership.balancer_status())),
        new = values::balancer(request.enabled, request.bytes_per_second))]
    pub async fn update_balancer(
        &self,
        context: &Context,
        request: UpdateBalancer,
    ) -> Result<BalancerPlan, admin::Error> {
        self.membership.update_balancer(context, request).await
    }

    /// Holds or finalizes an upgrade, and returns the state afterwards.
    #[gate(needs = [cluster(Permission::Alter)],
        audit, about = update,
        old = self.membership.features().as_ref().map(values::features).unwrap_or_default(),
        after = values::features(&response))]
    pub async fn update_features(
        &self,
        context: &Context,
        update: FeatureUpdate,
    ) -> Result<Features, admin::Error> {
        self.membership.update_features(context, update).await
    }

    /// Creates a topic, and waits for a limited time until its partitions have leaders and accept records.
    #[exempt("it calls `create_topic_on`")]
    pub async fn create_topic(&self, context: &Context, create: CreateTopic) -> Result<Topic, admin::Error> {
        self.core.counted(admin::compaction::check_retention(&create.config, |_| true))?;
        self.create_topic_on(context, create, None).await
    }

    /// Like [`Broker::create_topic`]. `assignment` names the nodes of each new partition, preferred leader first.
    /// As in Kafka, a retention that does not apply to a compacted topic is accepted.
    #[gate(needs = self.needs_of_topic(context, Permission::Create, &create.name, &create.config),
        recheck = body,
        audit = "create_topic", dry_run = create.validate_only, new = values::topic_creation(&create),
        after = values::topic(&response).without("default"))]
    pub async fn create_topic_on(
        &self,
        context: &Context,
        create: CreateTopic,
        assignment: Option<&[Vec<NodeId>]>,
    ) -> Result<Topic, admin::Error> {
        self.check_new_topic(context, &create).await?;
        self.admin.create_topic(context, create, assignment).await
    }

    pub(super) async fn check_new_topic(
        &self,
        context: &Context,
        create: &CreateTopic,
    ) -> Result<(), admin::Error> {
        admin::dead_letters::permit_labels(
            &self.core,
            context,
            &create.name,
            &BTreeMap::new(),
            &create.labels,
        )?;
        self.core.counted(self.check_compacted_create(create).await)?;
        Ok(self.core.recheck(context)?)
    }

    /// Changes settings, labels or the number of partitions.
    #[exempt("it calls `update_topic_on`")]
    pub async fn update_topic(&self, context: &Context, update: UpdateTopic) -> Result<Topic, admin::Error> {
        self.update_topic_on(context, update, None).await
    }

    /// Like [`Broker::update_topic`]. `assignment` names the nodes of each new partition, preferred leader first.
    #[gate(needs = self.needs_of_update(context, &update), recheck = body,
        audit = "update_topic", dry_run = update.validate_only,
        old = values::current_topic(&self.routes(), &update.name), new = values::topic_update(&update))]
    pub async fn update_topic_on(
        &self,
        context: &Context,
        update: UpdateTopic,
        assignment: Option<&[Vec<NodeId>]>,
    ) -> Result<Topic, admin::Error> {
        self.core.counted(self.check_compacted_update(&update).await)?;
        let attempt = || async {
            let reviewed =
                self.core.counted(self.queues.review_topic_update(context, &update, None).await)?;
            self.queues.update_topic(&reviewed, update.clone(), assignment).await
        };
        let updated = until_current(context, || Box::pin(attempt())).await?;
        audit.set_new(values::topic(&updated));
        Ok(self.visible_topic(context, updated))
    }

    /// As in Kafka, `Alter` alone only adds partitions.
    fn needs_of_update<'a>(&self, context: &Context, update: &'a UpdateTopic) -> Vec<Need<'a>> {
        let mut needs = self.needs_of_topic(context, Permission::Alter, &update.name, &update.config);
        if update.fields != ["partition_count"] {
            needs.insert(1, topic(Permission::AlterConfigs, &update.name));
        }
        needs
    }

    /// Lists the shards that are moving or healing, and those that a drain has yet to move.
    #[gate(needs = [cluster(Permission::Describe)])]
    pub async fn list_moves(&self, context: &Context) -> Result<MoveList, admin::Error> {
        Ok(self.visible_moves(context, self.membership.list_moves(context).await?))
    }

    /// Omits the moves of the topics that the caller may not list. The totals still include them.
    pub(super) fn visible_moves(&self, context: &Context, mut list: MoveList) -> MoveList {
        list.moves.retain(|described| {
            let name = described.partition.as_ref().map(|(name, _)| name.as_str());
            name.is_none_or(|name| self.core.may_list(context, &Resource::topic(name)))
        });
        list
    }

    /// Describes a topic and its partitions.
    #[gate(needs = [topic(Permission::Describe, name)])]
    pub async fn get_topic(&self, context: &Context, name: &TopicName) -> Result<Topic, admin::Error> {
        Ok(self.visible_topic(context, self.admin.get_topic(context, name).await?))
    }

    /// Lists topics, ordered by name.
    #[gate(needs = [], each = "describe on each topic")]
    pub async fn list_topics(&self, context: &Context, list: ListTopics) -> Result<TopicPage, admin::Error> {
        let mut page = self.admin.list_topics(context, list).await?;
        page.topics = page.topics.into_iter().map(|listed| self.visible_topic(context, listed)).collect();
        Ok(page)
    }

    /// Lists partitions with the state that their leaders report.
    #[gate(needs = [], each = "describe on each topic")]
    pub async fn list_partitions(
        &self,
        context: &Context,
        list: ListPartitions,
    ) -> Result<PartitionPage, admin::Error> {
        self.admin.list_partitions(context, list).await
    }

    /// Lists the members, and the nodes that are removed or approved.
    #[gate(needs = [cluster(Permission::Describe)])]
    pub async fn list_nodes(&self, context: &Context) -> Result<Vec<NodeDescription>, admin::Error> {
        self.membership.list_nodes(context).await
    }

    /// Checks whether every shard keeps a caught-up majority if these nodes stop.
    #[gate(needs = [cluster(Permission::Describe)])]
    pub async fn check_stop(
        &self,
        context: &Context,
        nodes: &BTreeSet<NodeId>,
    ) -> Result<StopCheck, admin::Error> {
        self.membership.check_stop(context, nodes).await
    }

    /// The work that is left of a drain, a move or a change of the replication factor.
    #[gate(needs = [match scope {
        MoveScope::Topic(name) => topic(Permission::Describe, name),
        MoveScope::Nodes(_) | MoveScope::Partition(..) => cluster(Permission::Describe),
    }])]
    pub async fn move_progress(
        &self,
        context: &Context,
        scope: &MoveScope,
    ) -> Result<MoveProgress, admin::Error> {
        self.membership.move_progress(context, scope).await
    }

    /// The feature level of the cluster and the levels that its nodes support.
    #[gate(needs = [cluster(Permission::Describe)])]
    pub async fn get_features(&self, context: &Context) -> Result<Features, admin::Error> {
        self.membership.get_features(context).await
    }

    /// Authorizes and validates a request to heal `node`, and then awaits `deliver`, which sends it to that node.
    #[gate(needs = manage_cluster(), audit, about = format!("node {node}"))]
    pub async fn heal_node(
        &self,
        context: &Context,
        node: NodeId,
        deliver: impl Future<Output = Result<(), HealError>>,
    ) -> Result<(), HealError> {
        let mut result = health::check_heal_request(&self.core, node);
        if result.is_ok() {
            result = deliver.await;
        }
        result.inspect_err(|error| metrics::count(&self.core.metrics.admin_errors, error.describe().reason))
    }

    /// The nodes, and the topics of `selection` that the caller may describe. `None` selects all. Fails if one of the
    /// `required` topics is denied, so that the caller can distinguish a denial from a topic that does not exist.
    #[gate(list, needs = required.iter().map(|name| topic(Permission::Describe, name)))]
    pub fn metadata(
        &self,
        context: &Context,
        required: &BTreeSet<TopicName>,
        selection: Option<BTreeSet<TopicName>>,
    ) -> Result<MetadataUpdate, Denied> {
        let first =
            MetadataWatch::new(&self.core, context, selection).advance(&self.core, &self.core.routes());
        first.ok_or(Denied::NotReady)
    }

    /// Like [`Broker::metadata`], followed by each change. Changes of ACLs add and remove topics too.
    #[gate(list, needs = required.iter().map(|name| topic(Permission::Describe, name)))]
    pub fn watch_metadata(
        &self,
        context: &Context,
        required: &BTreeSet<TopicName>,
        selection: Option<BTreeSet<TopicName>>,
    ) -> Result<BoxStream<'static, MetadataUpdate>, Denied> {
        let mut tables = self.core.watch_routes();
        tables.mark_changed();
        let state = (Arc::clone(&self.core), tables, MetadataWatch::new(&self.core, context, selection));
        let updates = unfold(state, |(core, mut tables, mut watch)| async move {
            loop {
                tables.changed().await.ok()?;
                let routes = Arc::clone(&tables.borrow_and_update());
                if let Some(update) = watch.advance(&core, &routes) {
                    return Some((update, (core, tables, watch)));
                }
            }
        });
        Ok(updates.boxed())
    }

    /// Streams the events of all reachable nodes, starting with the last `recent` events of this node. `kinds` filters
    /// them unless it is empty; dropped events are always reported. Omits the events of topics and groups that the caller
    /// may not describe. The stream ends if the caller loses its permission.
    #[gate(needs = [cluster(Permission::Describe)], recheck = body)]
    pub fn watch_events(
        &self,
        context: &Context,
        kinds: BTreeSet<String>,
        recent: usize,
    ) -> Result<BoxStream<'static, Event>, Denied> {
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
            ready(resources.all(|resource| core.may(&caller, Permission::Describe, &resource)))
        });
        let (core, context) = (Arc::clone(&self.core), context.clone());
        let permitted = events.take_while(move |_| ready(core.recheck(&context).is_ok()));
        let selected = permitted.filter(move |event| {
            ready(kinds.is_empty() || kinds.contains(&event.kind) || event.kind == kind::EVENTS_DROPPED)
        });
        Ok(selected.boxed())
    }

    /// Collects a report from every node and evaluates the health checks.
    #[gate(needs = [cluster(Permission::Describe)])]
    pub async fn health(&self, context: &Context) -> Result<Health, admin::Error> {
        Ok(health::health(&self.admin, context).await)
    }

    /// Requires `describe` on the cluster, for requests about data that the server holds, such as traces.
    #[gate(needs = [cluster(Permission::Describe)])]
    pub fn permit_cluster(&self, context: &Context) -> Result<(), Denied> {
        Ok(())
    }
}
