//! `flotilla.v1.Cluster`: routes, health, partitions, leadership, nodes and moves.

use crate::grpc::admin::partition_to_wire;
use crate::grpc::call::Changes;
use crate::grpc::moves::{self, Moves};
use crate::grpc::{Api, archive, balancer, count, features, heal, nodes, recovery, scrub, spans};
use crate::shutdown::Phase;
use flotilla_broker::health::{self, Health};
use flotilla_broker::partitions::{Filter, ListPartitions};
use flotilla_broker::routes::{Routes, TopicRoute};
use flotilla_broker::{MetadataUpdate, admin};
use flotilla_proto::convert::errors::leader_to_wire;
use flotilla_proto::convert::{self, Invalid};
use flotilla_proto::v1;
use flotilla_proto::v1::cluster_server::Cluster;
use flotilla_types::TopicName;
use futures::StreamExt;
use futures::stream::BoxStream;
use std::collections::BTreeSet;
use tonic::{Request, Response, Status};

#[flotilla_macros::service]
impl Cluster for Api {
    async fn get_metadata(
        &self,
        request: Request<v1::GetMetadataRequest>,
    ) -> Result<Response<v1::Metadata>, Status> {
        const CALL: &str = "GetMetadata";
        let (context, wanted) = self.calls.accept(CALL, request, |wire| Wanted::from_wire(&wire))?;
        let metadata = self.broker.metadata(&context, &wanted.required, wanted.selection);
        Ok(Response::new(metadata_to_wire(&self.calls.checked(CALL, &context, metadata)?)))
    }

    type WatchMetadataStream = BoxStream<'static, Result<v1::Metadata, Status>>;

    async fn watch_metadata(
        &self,
        request: Request<v1::GetMetadataRequest>,
    ) -> Result<Response<Self::WatchMetadataStream>, Status> {
        const CALL: &str = "WatchMetadata";
        let context = self.calls.stream_context(&request);
        let wanted = self.calls.checked(CALL, &context, Wanted::from_wire(&request.into_inner()))?;
        let updates = self.broker.watch_metadata(&context, &wanted.required, wanted.selection);
        let updates =
            self.calls.checked(CALL, &context, updates)?.map(|update| Ok(metadata_to_wire(&update)));
        // A draining node ends the stream, so that clients reconnect to another node.
        Ok(Response::new(updates.take_until(self.stream_end(&context, Phase::Draining)).boxed()))
    }

    async fn get_health(
        &self,
        request: Request<v1::GetHealthRequest>,
    ) -> Result<Response<v1::Health>, Status> {
        let context = self.calls.context(&request);
        let work = async {
            let own = health_to_wire(self.broker.health(&context).await?);
            let Some(why) = self.broker.quarantined() else { return Ok::<_, admin::Error>(own) };
            // A quarantined node knows nothing about the cluster.
            Ok(self
                .transport
                .peer_health()
                .await
                .map_or(own, |health| with_quarantine(health, self.broker.node().get() as i32, why)))
        };
        self.calls.unary("GetHealth", &context, Changes::Nothing, work).await
    }

    async fn list_partitions(
        &self,
        request: Request<v1::ListPartitionsRequest>,
    ) -> Result<Response<v1::ListPartitionsResponse>, Status> {
        let context = self.calls.context(&request);
        let wire = request.into_inner();
        let page_size = self.calls.checked("ListPartitions", &context, count("page_size", wire.page_size))?;
        let filter = self.calls.checked("ListPartitions", &context, wire.filter.parse::<Filter>())?;
        let list = ListPartitions { filter, page_size, page_token: wire.page_token };
        let work = async {
            let page = self.broker.list_partitions(&context, list).await?;
            Ok::<_, admin::Error>(v1::ListPartitionsResponse {
                partitions: page.partitions.into_iter().map(partition_to_wire).collect(),
                next_page_token: page.next_page_token,
            })
        };
        self.calls.unary("ListPartitions", &context, Changes::Nothing, work).await
    }

    async fn transfer_leadership(
        &self,
        request: Request<v1::TransferLeadershipRequest>,
    ) -> Result<Response<v1::PartitionState>, Status> {
        let (context, (topic, partition, to)) = self.calls.accept("TransferLeadership", request, |wire| {
            let to = wire.to_node_id.filter(|node| *node != 0);
            let to = to.map(|node| convert::node_id("to_node_id", node)).transpose()?;
            Ok((convert::topic_name(&wire.topic)?, convert::partition_id(wire.partition)?, to))
        })?;
        let work = async {
            let state = self.broker.transfer_leadership(&context, &topic, partition, to).await?;
            Ok::<_, admin::Error>(partition_to_wire(state))
        };
        self.calls.unary("TransferLeadership", &context, Changes::State, work).await
    }

    type MoveReplicasStream = Moves;

    async fn move_replicas(
        &self,
        request: Request<v1::MoveReplicasRequest>,
    ) -> Result<Response<Moves>, Status> {
        let (context, request) = self.calls.accept("MoveReplicas", request, moves::move_from_wire)?;
        self.start_partition_move("MoveReplicas", context, request).await.map(Response::new)
    }

    type DrainNodeStream = Moves;

    async fn drain_node(&self, request: Request<v1::DrainNodeRequest>) -> Result<Response<Moves>, Status> {
        let (context, request) = self.calls.accept("DrainNode", request, nodes::drain_from_wire)?;
        self.start_node_change("DrainNode", context, request).await.map(Response::new)
    }

    async fn add_node(&self, request: Request<v1::AddNodeRequest>) -> Result<Response<v1::Node>, Status> {
        let node_id = request.get_ref().node.as_ref().map_or(0, |node| node.node_id);
        let (context, request) = self.calls.accept("AddNode", request, nodes::add_from_wire)?;
        let changes = Changes::unless(request.validate_only);
        let work = async {
            self.broker
                .change_nodes(&context, request)
                .await
                .map(|_| v1::Node { node_id, ..v1::Node::default() })
        };
        self.calls.unary("AddNode", &context, changes, work).await
    }

    type RemoveNodeStream = Moves;

    async fn remove_node(&self, request: Request<v1::RemoveNodeRequest>) -> Result<Response<Moves>, Status> {
        let (context, request) = self.calls.accept("RemoveNode", request, nodes::remove_from_wire)?;
        self.start_node_change("RemoveNode", context, request).await.map(Response::new)
    }

    type WatchMovesStream = Moves;

    async fn watch_moves(&self, request: Request<v1::WatchMovesRequest>) -> Result<Response<Moves>, Status> {
        let (context, scope) = self.calls.accept("WatchMoves", request, moves::scope_from_wire)?;
        self.watch_progress("WatchMoves", context, scope).await.map(Response::new)
    }

    async fn list_moves(
        &self,
        request: Request<v1::ListMovesRequest>,
    ) -> Result<Response<v1::ListMovesResponse>, Status> {
        let context = self.calls.context(&request);
        let work = async {
            self.broker.list_moves(&context).await.map(|list| balancer::list_to_wire(list.shortened()))
        };
        self.calls.unary("ListMoves", &context, Changes::Nothing, work).await
    }

    async fn cancel_moves(
        &self,
        request: Request<v1::CancelMovesRequest>,
    ) -> Result<Response<v1::CancelMovesResponse>, Status> {
        let (context, request) = self.calls.accept("CancelMoves", request, balancer::cancel_from_wire)?;
        let work =
            async { self.broker.cancel_moves(&context, request).await.map(balancer::cancelled_to_wire) };
        self.calls.unary("CancelMoves", &context, Changes::State, work).await
    }

    async fn update_balancer(
        &self,
        request: Request<v1::UpdateBalancerRequest>,
    ) -> Result<Response<v1::UpdateBalancerResponse>, Status> {
        let (context, request) = self.calls.accept("UpdateBalancer", request, balancer::update_from_wire)?;
        let work = async { self.broker.update_balancer(&context, request).await.map(balancer::plan_to_wire) };
        self.calls.unary("UpdateBalancer", &context, Changes::unless(request.validate_only), work).await
    }

    async fn list_nodes(
        &self,
        request: Request<v1::ListNodesRequest>,
    ) -> Result<Response<v1::ListNodesResponse>, Status> {
        let context = self.calls.context(&request);
        let work = async { self.broker.list_nodes(&context).await.map(nodes::list_to_wire) };
        self.calls.unary("ListNodes", &context, Changes::Nothing, work).await
    }

    async fn check_stop(
        &self,
        request: Request<v1::CheckStopRequest>,
    ) -> Result<Response<v1::CheckStopResponse>, Status> {
        let (context, ids) =
            self.calls.accept("CheckStop", request, |wire| nodes::ids_from_wire(0, &wire.node_ids))?;
        let work = async { self.broker.check_stop(&context, &ids).await.map(nodes::stop_check_to_wire) };
        self.calls.unary("CheckStop", &context, Changes::Nothing, work).await
    }

    async fn heal_node(
        &self,
        request: Request<v1::HealNodeRequest>,
    ) -> Result<Response<v1::HealNodeResponse>, Status> {
        let (context, node) =
            self.calls.accept("HealNode", request, |wire| convert::node_id("node_id", wire.node_id))?;
        let deliver = async {
            self.transport.request_heal(node).await.map_err(|status| heal::error_from_status(node, &status))
        };
        let work =
            async { self.broker.heal_node(&context, node, deliver).await.map(|()| v1::HealNodeResponse {}) };
        self.calls.unary("HealNode", &context, Changes::State, work).await
    }

    async fn get_trace(
        &self,
        request: Request<v1::GetTraceRequest>,
    ) -> Result<Response<v1::GetTraceResponse>, Status> {
        let context = self.calls.context(&request);
        self.calls.checked("GetTrace", &context, self.broker.permit_cluster(&context))?;
        let ring = self.broker.span_ring();
        let trace = self.calls.checked("GetTrace", &context, spans::find(&self.broker, request.get_ref()))?;
        let found = trace.map_or(Ok(Vec::new()), |trace| self.broker.local_trace(&context, trace));
        let found = self.calls.checked("GetTrace", &context, found)?;
        Ok(Response::new(spans::kept(ring, &found, self.broker.node().get(), &self.service_name)))
    }

    async fn get_features(
        &self,
        request: Request<v1::GetFeaturesRequest>,
    ) -> Result<Response<v1::Features>, Status> {
        let context = self.calls.context(&request);
        let work = async { self.broker.get_features(&context).await.map(features::to_wire) };
        self.calls.unary("GetFeatures", &context, Changes::Nothing, work).await
    }

    async fn update_features(
        &self,
        request: Request<v1::UpdateFeaturesRequest>,
    ) -> Result<Response<v1::Features>, Status> {
        let (context, update) = self.calls.accept("UpdateFeatures", request, features::update_from_wire)?;
        let work = async { self.broker.update_features(&context, update).await.map(features::to_wire) };
        self.calls.unary("UpdateFeatures", &context, Changes::State, work).await
    }

    async fn reset_log_time(
        &self,
        request: Request<v1::ResetLogTimeRequest>,
    ) -> Result<Response<v1::ResetLogTimeResponse>, Status> {
        let (context, validate_only) = (self.calls.context(&request), request.get_ref().validate_only);
        let work = async { self.broker.reset_log_time(&context, validate_only).await.map(reset_to_wire) };
        self.calls.unary("ResetLogTime", &context, Changes::State, work).await
    }

    async fn scrub(&self, request: Request<v1::ScrubRequest>) -> Result<Response<v1::ScrubResponse>, Status> {
        let (context, (topic, token)) = self.calls.accept("Scrub", request, scrub::from_wire)?;
        let work = async { self.broker.scrub(&context, topic.as_ref(), &token).await.map(scrub::to_wire) };
        self.calls.unary("Scrub", &context, Changes::Nothing, work).await
    }

    async fn get_archive_status(
        &self,
        request: Request<v1::GetArchiveStatusRequest>,
    ) -> Result<Response<v1::ArchiveStatus>, Status> {
        let context = self.calls.context(&request);
        let work = async { self.broker.archive_status(&context).await.map(archive::status_to_wire) };
        self.calls.unary("GetArchiveStatus", &context, Changes::Nothing, work).await
    }

    async fn list_restore_points(
        &self,
        request: Request<v1::ListRestorePointsRequest>,
    ) -> Result<Response<v1::ListRestorePointsResponse>, Status> {
        const CALL: &str = "ListRestorePoints";
        let (context, list) = self.calls.accept(CALL, request, archive::list_from_wire)?;
        let page = self.broker.list_restore_points(
            &context,
            list.topic.as_ref(),
            (list.at, list.before),
            list.page_size,
        );
        let work = async { page.await.map(archive::points_to_wire) };
        self.calls.unary(CALL, &context, Changes::Nothing, work).await
    }

    async fn flush_archive(
        &self,
        request: Request<v1::FlushArchiveRequest>,
    ) -> Result<Response<v1::FlushArchiveResponse>, Status> {
        let context = self.calls.context(&request);
        let to_wire = |point: u64| v1::FlushArchiveResponse { point: point as i64 };
        let work = async { self.broker.flush_archive(&context).await.map(to_wire) };
        self.calls.unary("FlushArchive", &context, Changes::Nothing, work).await
    }

    async fn retire_cluster(
        &self,
        request: Request<v1::RetireClusterRequest>,
    ) -> Result<Response<v1::RetireClusterResponse>, Status> {
        const CALL: &str = "RetireCluster";
        let (context, grace) = (self.calls.context(&request), request.get_ref().grace.unwrap_or_default());
        let grace = self.calls.checked(CALL, &context, convert::duration_from_wire("grace", grace))?;
        let work = async {
            self.broker.retire_cluster(&context, grace).await.map(|()| v1::RetireClusterResponse {})
        };
        self.calls.unary(CALL, &context, Changes::State, work).await
    }

    async fn resume_cluster(
        &self,
        request: Request<v1::ResumeClusterRequest>,
    ) -> Result<Response<v1::ResumeClusterResponse>, Status> {
        let (context, force) = (self.calls.context(&request), request.get_ref().force);
        let work = async {
            self.broker.resume_cluster(&context, force).await.map(|()| v1::ResumeClusterResponse {})
        };
        self.calls.unary("ResumeCluster", &context, Changes::State, work).await
    }

    async fn adopt_archive(
        &self,
        request: Request<v1::AdoptArchiveRequest>,
    ) -> Result<Response<v1::AdoptArchiveResponse>, Status> {
        let context = self.calls.context(&request);
        let work = async { self.broker.adopt_archive(&context).await.map(|()| v1::AdoptArchiveResponse {}) };
        self.calls.unary("AdoptArchive", &context, Changes::State, work).await
    }

    async fn release_restore_point(
        &self,
        request: Request<v1::ReleaseRestorePointRequest>,
    ) -> Result<Response<v1::ReleaseRestorePointResponse>, Status> {
        const CALL: &str = "ReleaseRestorePoint";
        let context = self.calls.context(&request);
        let point: u64 = self.calls.checked(CALL, &context, count("point", request.get_ref().point))?;
        let work = async {
            self.broker
                .release_restore_point(&context, point)
                .await
                .map(|()| v1::ReleaseRestorePointResponse {})
        };
        self.calls.unary(CALL, &context, Changes::State, work).await
    }

    async fn verify_archive(
        &self,
        request: Request<v1::VerifyArchiveRequest>,
    ) -> Result<Response<v1::VerifyArchiveResponse>, Status> {
        const CALL: &str = "VerifyArchive";
        let (context, wire) = (self.calls.context_with(&request, archive::EXTRA_TIME), request.get_ref());
        let point: u64 = self.calls.checked(CALL, &context, count("point", wire.point))?;
        let page =
            self.broker.verify_archive(&context, (point > 0).then_some(point), wire.full, &wire.page_token);
        let work = async { page.await.map(archive::verified_to_wire) };
        self.calls.unary(CALL, &context, Changes::Nothing, work).await
    }

    async fn restore_topic(
        &self,
        request: Request<v1::RestoreTopicRequest>,
    ) -> Result<Response<v1::RestoreTopicResponse>, Status> {
        const CALL: &str = "RestoreTopic";
        let context = self.calls.context_with(&request, archive::EXTRA_TIME);
        let restore = self.calls.checked(CALL, &context, archive::restore_from_wire(request.get_ref()))?;
        let work =
            async { self.broker.restore_topic(&context, &restore).await.map(archive::restored_to_wire) };
        self.calls.unary(CALL, &context, Changes::unless(restore.dry_run), work).await
    }

    async fn finish_restore(
        &self,
        request: Request<v1::FinishRestoreRequest>,
    ) -> Result<Response<v1::FinishRestoreResponse>, Status> {
        const CALL: &str = "FinishRestore";
        let (context, wire) = (self.calls.context(&request), request.get_ref());
        let topic = self.calls.checked(CALL, &context, archive::optional_name("topic", &wire.topic))?;
        let report = self.broker.finish_restore(&context, topic.as_ref(), wire.force, wire.validate_only);
        let work = async { report.await.map(archive::finished_to_wire) };
        self.calls.unary(CALL, &context, Changes::unless(wire.validate_only), work).await
    }

    async fn plan_recovery(
        &self,
        request: Request<v1::PlanRecoveryRequest>,
    ) -> Result<Response<v1::RecoveryPlan>, Status> {
        const CALL: &str = "PlanRecovery";
        let context = self.calls.context_with(&request, recovery::EXTRA_TIME);
        let lost = self.calls.checked(CALL, &context, recovery::lost_from_wire(request.get_ref()))?;
        let work = async { self.broker.plan_recovery(&context, &lost).await.map(recovery::to_wire) };
        self.calls.unary(CALL, &context, Changes::Nothing, work).await
    }

    async fn apply_recovery(
        &self,
        request: Request<v1::ApplyRecoveryRequest>,
    ) -> Result<Response<v1::RecoveryPlan>, Status> {
        const CALL: &str = "ApplyRecovery";
        let context = self.calls.context_with(&request, recovery::EXTRA_TIME);
        let id = self.calls.checked(CALL, &context, recovery::id_from_wire(request.into_inner()))?;
        let work = async { self.broker.apply_recovery(&context, &id).await.map(recovery::to_wire) };
        self.calls.unary(CALL, &context, Changes::State, work).await
    }

    type WatchEventsStream = BoxStream<'static, Result<v1::Event, Status>>;

    async fn watch_events(
        &self,
        request: Request<v1::WatchEventsRequest>,
    ) -> Result<Response<Self::WatchEventsStream>, Status> {
        let context = self.calls.stream_context(&request);
        let (kinds, recent) =
            self.calls.checked("WatchEvents", &context, watch_from_wire(request.into_inner()))?;
        let events =
            self.calls.checked("WatchEvents", &context, self.broker.watch_events(&context, kinds, recent))?;
        let events = events.map(event_to_wire).map(Ok);
        Ok(Response::new(events.take_until(self.stream_end(&context, Phase::Draining)).boxed()))
    }
}

fn reset_to_wire(reset: admin::LogTimeReset) -> v1::ResetLogTimeResponse {
    let log = |(name, ahead)| v1::reset_log_time_response::Log {
        name,
        ahead: Some(convert::duration_to_wire(ahead)),
    };
    v1::ResetLogTimeResponse {
        cluster_time: Some(convert::timestamp_to_wire(reset.cluster_time)),
        logs: reset.logs.into_iter().map(log).collect(),
        missing_nodes: reset.missing_nodes.iter().map(|node| node.get() as i32).collect(),
    }
}

/// The kinds of events to watch, and the number of past events to start with.
fn watch_from_wire(wire: v1::WatchEventsRequest) -> Result<(BTreeSet<String>, usize), Invalid> {
    let recent = count("recent", wire.recent)?;
    let known = flotilla_broker::telemetry::events::kind::ALL;
    if let Some(unknown) = wire.kinds.iter().find(|kind| !known.contains(&kind.as_str())) {
        let shown: String = unknown.chars().take(80).collect();
        return Err(Invalid::new("kinds", format!("has {shown:?}, expected {}", known.join(", "))));
    }
    Ok((wire.kinds.into_iter().collect(), recent))
}

fn event_to_wire(event: flotilla_broker::telemetry::events::Event) -> v1::Event {
    v1::Event {
        time: Some(convert::timestamp_to_wire(event.time)),
        kind: event.kind,
        node_id: event.node.get() as i32,
        message: event.message,
        attributes: event.attributes.into_iter().collect(),
        trace_id: String::new(),
    }
}

/// The topics of a metadata request.
#[derive(Debug)]
struct Wanted {
    /// The request fails if one of them is denied.
    required: BTreeSet<TopicName>,
    /// `None` for all topics.
    selection: Option<BTreeSet<TopicName>>,
}

impl Wanted {
    fn from_wire(wire: &v1::GetMetadataRequest) -> Result<Self, Invalid> {
        let names = |names: &[String]| -> Result<BTreeSet<TopicName>, Invalid> {
            names.iter().map(|name| convert::topic_name(name)).collect()
        };
        let required = names(&wire.topics)?;
        let selection = match &wire.selection {
            Some(selection) => Some(&names(&selection.topics)? | &required),
            None => (!required.is_empty()).then(|| required.clone()),
        };
        Ok(Self { required, selection })
    }
}

fn metadata_to_wire(MetadataUpdate { routes, topics, deleted }: &MetadataUpdate) -> v1::Metadata {
    let topics = topics.iter().map(|topic| topic_to_wire(routes, topic));
    v1::Metadata {
        cluster_id: routes.cluster.map(|cluster| cluster.to_string()).unwrap_or_default(),
        controller_node_id: routes.controller.map_or(0, |(node, _)| node.get() as i32),
        metadata_epoch: routes.version.get() as i64,
        nodes: nodes_to_wire(routes),
        topics: deleted.iter().map(|topic| gone(topic)).chain(topics).collect(),
    }
}

fn nodes_to_wire(routes: &Routes) -> Vec<v1::Node> {
    let node = |(id, node): (&flotilla_types::NodeId, &flotilla_broker::routes::Node)| v1::Node {
        node_id: id.get() as i32,
        endpoint: node.client.clone(),
        rack_id: node.rack.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        online: node.online,
        draining: node.is_draining,
    };
    routes.nodes.iter().map(node).collect()
}

fn topic_to_wire(routes: &Routes, topic: &TopicRoute) -> v1::metadata::TopicRoute {
    let hints = topic.partitions.iter().map(|partition| routes.hint(partition.leader));
    let leaders = hints.map(|hint| hint.as_ref().map(leader_to_wire).unwrap_or_default()).collect();
    v1::metadata::TopicRoute { leaders, deleted: false, ..gone(topic) }
}

fn gone(topic: &TopicRoute) -> v1::metadata::TopicRoute {
    let (topic, topic_id) = (topic.name.as_str().to_owned(), topic.id.to_wire());
    v1::metadata::TopicRoute { topic, topic_id, leaders: Vec::new(), deleted: true }
}

/// Adds this node's quarantine to a peer's report, which lacks it if this node is not a member.
fn with_quarantine(mut health: v1::Health, node: i32, why: &str) -> v1::Health {
    let line = format!("node {node}: {why}");
    let degraded = v1::health::Status::Degraded;
    let check = health.checks.iter_mut().find(|check| check.name == "quarantine");
    if let Some(check) = check.filter(|check| !check.nodes.contains(&node)) {
        check.nodes.push(node);
        let is_first = check.status() == v1::health::Status::Healthy;
        check.detail = if is_first { line } else { format!("{}; {line}", check.detail) };
        check.set_status(degraded);
    }
    if health.status() == v1::health::Status::Healthy {
        health.set_status(degraded);
    }
    health
}

pub(crate) fn health_to_wire(health: Health) -> v1::Health {
    let status = |status: health::Status| match status {
        health::Status::Healthy => v1::health::Status::Healthy,
        health::Status::Degraded => v1::health::Status::Degraded,
        health::Status::Unhealthy => v1::health::Status::Unhealthy,
    } as i32;
    let check = |check: health::Check| v1::health::Check {
        name: check.name.to_owned(),
        status: status(check.status),
        detail: check.detail,
        of_applications: check.is_of_applications,
        nodes: check.nodes.iter().map(|node| node.get() as i32).collect(),
        partitions: check
            .partitions
            .into_iter()
            .map(|(topic, partition)| v1::TopicPartition {
                topic: topic.as_str().to_owned(),
                partition: partition.get() as i32,
            })
            .collect(),
    };
    v1::Health { status: status(health.status), checks: health.checks.into_iter().map(check).collect() }
}
