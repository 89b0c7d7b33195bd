//! The mock's gRPC side: only what the client's promises need; everything else is unimplemented.

use super::{Cluster, Handled, TOPIC};
use flotilla_proto::cluster_id::{HEADER, QUERY};
use flotilla_proto::convert::changes::{count_to_wire, start_from_wire};
use flotilla_proto::v1;
use flotilla_proto::v1::admin_server::{Admin, AdminServer};
use flotilla_proto::v1::change_request::Change;
use flotilla_proto::v1::changes_server::{Changes, ChangesServer};
use flotilla_proto::v1::cluster_server::{Cluster as ClusterService, ClusterServer};
use flotilla_proto::v1::groups_server::GroupsServer;
use flotilla_proto::v1::log_server::{Log, LogServer};
use flotilla_proto::v1::queue_server::QueueServer;
use flotilla_proto::v1::transactions_server::TransactionsServer;
use flotilla_types::api::QueueStart;
use flotilla_types::effect::Count;
use flotilla_types::{Failure, Reason};
use futures::stream::BoxStream;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status, Streaming};

type Answer<T> = Result<Response<T>, Status>;
type Stream<T> = BoxStream<'static, Result<T, Status>>;

pub(super) struct Node {
    pub(super) cluster: Arc<Cluster>,
    pub(super) node: usize,
}

impl Node {
    /// Serves the next scripted progress stream, which stays open after its last item.
    fn progress(&self, call: &'static str) -> Answer<Stream<v1::MoveProgress>> {
        let mut moves = self.cluster.moves.lock();
        moves.calls.push((call, self.node));
        let items =
            moves.streams.pop_front().ok_or_else(|| Status::invalid_argument("no scripted stream"))?;
        // The delay flushes each message before a following error ends the stream.
        let items = tokio_stream::iter(items).then(|item| async move {
            tokio::time::sleep(Duration::from_millis(20)).await;
            item
        });
        Ok(Response::new(Box::pin(items.chain(tokio_stream::pending()))))
    }
}

pub(super) fn serve(
    cluster: Arc<Cluster>,
    node: usize,
    listener: std::net::TcpListener,
) -> tokio::runtime::Runtime {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    listener.set_nonblocking(true).unwrap();
    runtime.spawn(async move {
        let listener = tokio::net::TcpListener::from_std(listener).unwrap();
        let node = Arc::new(Node { cluster, node });
        tonic::transport::Server::builder()
            .add_service(LogServer::from_arc(Arc::clone(&node)).max_decoding_message_size(16 << 20))
            .add_service(ClusterServer::from_arc(Arc::clone(&node)))
            .add_service(GroupsServer::from_arc(Arc::clone(&node)))
            .add_service(TransactionsServer::from_arc(Arc::clone(&node)))
            .add_service(QueueServer::from_arc(Arc::clone(&node)))
            .add_service(ChangesServer::from_arc(Arc::clone(&node)))
            .add_service(AdminServer::from_arc(node))
            .serve_with_incoming(TcpListenerStream::new(listener))
            .await
            .unwrap();
    });
    runtime
}

#[async_trait::async_trait]
impl Log for Node {
    type ProduceStream = Stream<v1::ProduceResponse>;
    type ConsumeStream = Stream<v1::ConsumeResponse>;

    async fn produce(&self, request: Request<Streaming<v1::ProduceRequest>>) -> Answer<Self::ProduceStream> {
        let mut requests = request.into_inner();
        let (answers, stream) = tokio::sync::mpsc::channel(64);
        let (cluster, node) = (Arc::clone(&self.cluster), self.node);
        tokio::spawn(async move {
            while let Ok(Some(request)) = requests.message().await {
                cluster.heard.lock().push(("produce", request.traceparent.clone()));
                let delay = *cluster.delay.lock();
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                let mut handled = cluster.handle(node, &request, true);
                if let Handled::Later(time) = handled {
                    tokio::time::sleep(time).await;
                    handled = cluster.handle(node, &request, false);
                }
                let answer = match handled {
                    Handled::Answer(mut answer) => {
                        answer.throttle_time_ms = delay.as_millis() as i64;
                        Ok(*answer)
                    }
                    Handled::Silence | Handled::Later(_) => continue,
                    Handled::Break => Err(Status::unavailable("connection reset")),
                };
                let ends = answer.is_err();
                if answers.send(answer).await.is_err() || ends {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }

    async fn fetch(&self, request: Request<v1::FetchRequest>) -> Answer<v1::FetchResponse> {
        self.cluster.hear("fetch", &request);
        let request = request.into_inner();
        let wait = Duration::from_millis(request.max_wait_ms as u64);
        let asked = request.partitions.first().cloned().unwrap();
        let mut waited = Duration::ZERO;
        let pause = self.cluster.pauses.lock().pop_front();
        if let Some(pause) = pause {
            let mut fetched = self.cluster.fetch(self.node, &request);
            fetched.batches.clear();
            fetched.next_offset = asked.fetch_offset;
            let throttle_time_ms = pause.as_millis() as i64;
            return Ok(Response::new(v1::FetchResponse { partitions: vec![fetched], throttle_time_ms }));
        }
        loop {
            let fetched = self.cluster.fetch(self.node, &request);
            let news = !fetched.batches.is_empty() || fetched.next_offset > asked.fetch_offset;
            if fetched.error.is_some() || news || waited >= wait {
                return Ok(Response::new(v1::FetchResponse {
                    partitions: vec![fetched],
                    throttle_time_ms: 0,
                }));
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
            waited += Duration::from_millis(5);
        }
    }

    async fn consume(&self, _: Request<Streaming<v1::ConsumeRequest>>) -> Answer<Self::ConsumeStream> {
        Err(Status::unimplemented("later"))
    }

    async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> Answer<v1::ListOffsetsResponse> {
        use v1::list_offsets_request::query::Position;
        let partitions = self.cluster.partitions.lock();
        let results = request.into_inner().queries.into_iter().map(|query| {
            let partition = &partitions[query.partition as usize];
            let offset = match query.position {
                Some(Position::Earliest(_)) => partition.log_start as i64,
                Some(Position::TimestampMs(time)) => partition
                    .batches
                    .iter()
                    .find(|(_, _, batch)| batch.header.base_timestamp >= time)
                    .map_or(-1, |(base, ..)| *base as i64),
                _ => partition.listed_end.unwrap_or(partition.next_offset) as i64,
            };
            let error = (partition.leader != Some(self.node))
                .then(|| flotilla_proto::convert::errors::to_wire(&self.cluster.not_leader(partition)));
            v1::list_offsets_response::Result {
                topic: query.topic,
                partition: query.partition,
                error,
                offset,
                ..Default::default()
            }
        });
        Ok(Response::new(v1::ListOffsetsResponse { results: results.collect() }))
    }
}

#[async_trait::async_trait]
impl ClusterService for Node {
    type WatchMetadataStream = Stream<v1::Metadata>;
    type MoveReplicasStream = Stream<v1::MoveProgress>;
    type DrainNodeStream = Stream<v1::MoveProgress>;
    type RemoveNodeStream = Stream<v1::MoveProgress>;
    type WatchMovesStream = Stream<v1::MoveProgress>;
    type WatchEventsStream = Stream<v1::Event>;

    async fn get_metadata(&self, request: Request<v1::GetMetadataRequest>) -> Answer<v1::Metadata> {
        if request.metadata().get(HEADER).is_some_and(|id| id == QUERY) {
            let mut status = Status::invalid_argument("another cluster");
            status.metadata_mut().insert(HEADER, self.cluster.id.lock().parse().unwrap());
            status.metadata_mut().insert(flotilla_types::endpoint::NODE_HEADER, (self.node + 1).into());
            return Err(status);
        }
        self.cluster.metadata_requests.lock().push(self.node);
        Ok(Response::new(self.cluster.metadata(self.node)))
    }

    async fn watch_metadata(&self, _: Request<v1::GetMetadataRequest>) -> Answer<Self::WatchMetadataStream> {
        let cluster = Arc::clone(&self.cluster);
        let changes = tokio_stream::wrappers::WatchStream::new(cluster.changed.subscribe());
        let (node, mut first) = (self.node, true);
        let news = changes.filter_map(move |_| {
            let metadata = cluster.metadata(node);
            if std::mem::take(&mut first) {
                cluster.metadata_watches.lock().push(node);
                return Some(Ok(metadata));
            }
            (!cluster.watch_is_silent.load(Ordering::Relaxed)).then_some(Ok(metadata))
        });
        Ok(Response::new(Box::pin(news)))
    }

    async fn get_health(&self, _: Request<v1::GetHealthRequest>) -> Answer<v1::Health> {
        if self.cluster.isolated.lock().contains(&self.node) {
            let status = v1::health::Status::Unhealthy as i32;
            let check = v1::health::Check { name: "isolation".to_owned(), status, ..Default::default() };
            return Ok(Response::new(v1::Health { status, checks: vec![check] }));
        }
        Ok(Response::new(v1::Health { status: v1::health::Status::Healthy as i32, checks: Vec::new() }))
    }

    async fn get_features(&self, _: Request<v1::GetFeaturesRequest>) -> Answer<v1::Features> {
        if *self.cluster.upgraded.lock() != Some(self.node) {
            return Err(Status::unimplemented(""));
        }
        Ok(Response::new(v1::Features { detail: format!("from node {}", self.node), ..Default::default() }))
    }
    async fn heal_node(&self, _: Request<v1::HealNodeRequest>) -> Answer<v1::HealNodeResponse> {
        let fault = self.cluster.group.lock().admin_faults.pop_front();
        super::transactions::suffer(fault).await?;
        Ok(Response::new(v1::HealNodeResponse {}))
    }
    async fn scrub(&self, _: Request<v1::ScrubRequest>) -> Answer<v1::ScrubResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn plan_recovery(&self, _: Request<v1::PlanRecoveryRequest>) -> Answer<v1::RecoveryPlan> {
        let fault = self.cluster.group.lock().admin_faults.pop_front();
        super::transactions::suffer(fault).await?;
        Ok(Response::new(v1::RecoveryPlan::default()))
    }
    async fn apply_recovery(&self, request: Request<v1::ApplyRecoveryRequest>) -> Answer<v1::RecoveryPlan> {
        let request = request.into_inner();
        assert!(request.accept_data_loss);
        let fault = self.cluster.group.lock().admin_faults.pop_front();
        super::transactions::suffer(fault).await?;
        Ok(Response::new(v1::RecoveryPlan { plan_id: request.plan_id, ..Default::default() }))
    }
    async fn get_archive_status(&self, _: Request<v1::GetArchiveStatusRequest>) -> Answer<v1::ArchiveStatus> {
        Err(Status::unimplemented("not here"))
    }
    async fn list_restore_points(
        &self,
        _: Request<v1::ListRestorePointsRequest>,
    ) -> Answer<v1::ListRestorePointsResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn flush_archive(&self, _: Request<v1::FlushArchiveRequest>) -> Answer<v1::FlushArchiveResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn retire_cluster(
        &self,
        _: Request<v1::RetireClusterRequest>,
    ) -> Answer<v1::RetireClusterResponse> {
        Err(Status::unimplemented("not here"))
    }

    async fn resume_cluster(
        &self,
        _: Request<v1::ResumeClusterRequest>,
    ) -> Answer<v1::ResumeClusterResponse> {
        Err(Status::unimplemented("not here"))
    }

    async fn adopt_archive(&self, _: Request<v1::AdoptArchiveRequest>) -> Answer<v1::AdoptArchiveResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn release_restore_point(
        &self,
        _: Request<v1::ReleaseRestorePointRequest>,
    ) -> Answer<v1::ReleaseRestorePointResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn verify_archive(
        &self,
        _: Request<v1::VerifyArchiveRequest>,
    ) -> Answer<v1::VerifyArchiveResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn restore_topic(&self, _: Request<v1::RestoreTopicRequest>) -> Answer<v1::RestoreTopicResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn finish_restore(
        &self,
        _: Request<v1::FinishRestoreRequest>,
    ) -> Answer<v1::FinishRestoreResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn reset_log_time(&self, _: Request<v1::ResetLogTimeRequest>) -> Answer<v1::ResetLogTimeResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn update_features(&self, _: Request<v1::UpdateFeaturesRequest>) -> Answer<v1::Features> {
        Err(Status::unimplemented("not here"))
    }
    async fn list_partitions(
        &self,
        _: Request<v1::ListPartitionsRequest>,
    ) -> Answer<v1::ListPartitionsResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn transfer_leadership(
        &self,
        _: Request<v1::TransferLeadershipRequest>,
    ) -> Answer<v1::PartitionState> {
        Err(Status::unimplemented("not here"))
    }
    async fn move_replicas(&self, _: Request<v1::MoveReplicasRequest>) -> Answer<Self::MoveReplicasStream> {
        self.progress("MoveReplicas")
    }
    async fn drain_node(&self, _: Request<v1::DrainNodeRequest>) -> Answer<Self::DrainNodeStream> {
        self.progress("DrainNode")
    }
    async fn add_node(&self, _: Request<v1::AddNodeRequest>) -> Answer<v1::Node> {
        Err(Status::unimplemented("not here"))
    }
    async fn remove_node(&self, _: Request<v1::RemoveNodeRequest>) -> Answer<Self::RemoveNodeStream> {
        self.progress("RemoveNode")
    }
    async fn watch_moves(&self, request: Request<v1::WatchMovesRequest>) -> Answer<Self::WatchMovesStream> {
        self.cluster.moves.lock().watched.push(request.into_inner());
        self.progress("WatchMoves")
    }
    async fn list_moves(&self, _: Request<v1::ListMovesRequest>) -> Answer<v1::ListMovesResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn cancel_moves(&self, _: Request<v1::CancelMovesRequest>) -> Answer<v1::CancelMovesResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn update_balancer(
        &self,
        _: Request<v1::UpdateBalancerRequest>,
    ) -> Answer<v1::UpdateBalancerResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn list_nodes(&self, _: Request<v1::ListNodesRequest>) -> Answer<v1::ListNodesResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn check_stop(&self, _: Request<v1::CheckStopRequest>) -> Answer<v1::CheckStopResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn watch_events(&self, _: Request<v1::WatchEventsRequest>) -> Answer<Self::WatchEventsStream> {
        Err(Status::unimplemented("not here"))
    }

    async fn get_trace(&self, request: Request<v1::GetTraceRequest>) -> Answer<v1::GetTraceResponse> {
        use v1::get_trace_request::Of;
        let node_id = self.node as i32 + 1;
        let kept = self.cluster.traces.lock();
        let own = kept.iter().filter(|kept| kept.node == self.node);
        let trace = match request.into_inner().of {
            Some(Of::TraceId(trace)) => Some(trace),
            Some(Of::Record(at)) => own
                .clone()
                .find(|kept| kept.offset == Some(at.offset) && at.topic == TOPIC && at.partition == 0)
                .map(|kept| kept.span.trace_id.clone()),
            None => return Err(Status::invalid_argument("of what?")),
        };
        let of_it = own.filter(|kept| Some(&kept.span.trace_id) == trace.as_ref());
        let spans: Vec<_> = of_it.map(|kept| kept.span.clone()).collect();
        let kept_since = Some(prost_types::Timestamp { seconds: 1_000 + i64::from(node_id), nanos: 0 });
        let trace_id = trace.filter(|_| !spans.is_empty()).unwrap_or_default();
        Ok(Response::new(v1::GetTraceResponse { trace_id, spans, node_id, kept_since }))
    }
}

#[async_trait::async_trait]
impl Changes for Node {
    async fn change(&self, request: Request<v1::ChangeRequest>) -> Answer<v1::ChangeResponse> {
        let (change, creates) = match request.into_inner().change {
            Some(Change::CreateQueue(create)) => (create.queue.unwrap(), true),
            Some(Change::UpdateQueue(change)) => (change, false),
            _ => return Err(Status::unimplemented("not here")),
        };
        let mut queue = self.cluster.queue.lock();
        if queue.names.is_previous_release {
            return Err(Status::unimplemented(""));
        }
        if queue.policies.contains_key(&change.group_id) == creates {
            let reason = if creates { Reason::AlreadyExists } else { Reason::NotFound };
            return Err(super::groups::status(&Failure::new(reason, "queue group")));
        }
        let (stored, given) =
            (queue.policies.entry(change.group_id.clone()).or_default(), change.policy.unwrap());
        for field in &change.policy_fields {
            match field.as_str() {
                "lease_duration" => stored.lease_duration = given.lease_duration,
                "max_deliveries" => stored.max_deliveries = given.max_deliveries,
                "order" => stored.order = given.order,
                other => return Err(Status::unimplemented(other)),
            }
        }
        let result = queue.group(&change.group_id).map(v1::change_response::Result::Queue);
        drop(queue);
        let partitions = self.cluster.partitions.lock();
        let batches =
            partitions.iter().flat_map(|partition| &partition.batches).map(|(.., batch)| batch.header);
        let start = start_from_wire(change.start).unwrap();
        let received = batches.filter(|header| match start {
            QueueStart::Oldest => true,
            QueueStart::At(time) => header.base_timestamp >= time,
            _ => false,
        });
        let count = Count::Exact(received.map(|header| u64::from(header.record_count)).sum());
        let existing_records = creates.then(|| count_to_wire(count));
        Ok(Response::new(v1::ChangeResponse { effects: Vec::new(), result, existing_records }))
    }
}

#[async_trait::async_trait]
impl Admin for Node {
    async fn get_topic(&self, request: Request<v1::GetTopicRequest>) -> Answer<v1::Topic> {
        self.cluster.hear("get_topic", &request);
        let topic = request.into_inner().topic;
        if topic != TOPIC {
            return Err(Status::not_found("no such topic"));
        }
        let partition_count = self.cluster.partitions.lock().len() as i32;
        let hung = *self.cluster.hung_lookups.lock();
        if hung > 0 {
            *self.cluster.hung_lookups.lock() -= 1;
            return std::future::pending().await;
        }
        let config = self.cluster.topic_config.lock().clone();
        Ok(Response::new(v1::Topic { topic, partition_count, config, ..Default::default() }))
    }

    async fn create_topic(&self, _: Request<v1::CreateTopicRequest>) -> Answer<v1::Topic> {
        Err(Status::unimplemented("not here"))
    }
    async fn list_topics(&self, _: Request<v1::ListTopicsRequest>) -> Answer<v1::ListTopicsResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn update_topic(&self, _: Request<v1::UpdateTopicRequest>) -> Answer<v1::Topic> {
        Err(Status::unimplemented("not here"))
    }
    async fn delete_topic(&self, _: Request<v1::DeleteTopicRequest>) -> Answer<v1::DeleteTopicResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn trim_topic(&self, _: Request<v1::TrimTopicRequest>) -> Answer<v1::TrimTopicResponse> {
        let fault = self.cluster.group.lock().admin_faults.pop_front();
        super::transactions::suffer(fault).await?;
        // Partition 0 always fails.
        let failed = v1::PartitionError { error: Some(v1::Error::default()), ..Default::default() };
        Ok(Response::new(v1::TrimTopicResponse { errors: vec![failed], warnings: None }))
    }
    async fn check_topic_usage(&self, _: Request<v1::CheckTopicUsageRequest>) -> Answer<v1::Warnings> {
        Err(Status::unimplemented("not here"))
    }
    async fn compact_topic(&self, _: Request<v1::CompactTopicRequest>) -> Answer<v1::CompactTopicResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn set_quota(&self, _: Request<v1::SetQuotaRequest>) -> Answer<v1::Quota> {
        Err(Status::unimplemented("not here"))
    }
    async fn set_quota_entry(&self, _: Request<v1::SetQuotaEntryRequest>) -> Answer<v1::QuotaEntry> {
        Err(Status::unimplemented("not here"))
    }
    async fn list_quotas(&self, _: Request<v1::ListQuotasRequest>) -> Answer<v1::ListQuotasResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn create_acl(&self, _: Request<v1::CreateAclRequest>) -> Answer<v1::Acl> {
        Err(Status::unimplemented("not here"))
    }
    async fn change_acls(&self, _: Request<v1::ChangeAclsRequest>) -> Answer<v1::ChangeAclsResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn list_acls(&self, _: Request<v1::ListAclsRequest>) -> Answer<v1::ListAclsResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn delete_acl(&self, _: Request<v1::DeleteAclRequest>) -> Answer<v1::DeleteAclResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn check_access(&self, _: Request<v1::CheckAccessRequest>) -> Answer<v1::CheckAccessResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn create_token(&self, _: Request<v1::CreateTokenRequest>) -> Answer<v1::CreateTokenResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn list_tokens(&self, _: Request<v1::ListTokensRequest>) -> Answer<v1::ListTokensResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn rotate_token(&self, _: Request<v1::RotateTokenRequest>) -> Answer<v1::CreateTokenResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn set_password(&self, _: Request<v1::SetPasswordRequest>) -> Answer<v1::SetPasswordResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn delete_password(
        &self,
        _: Request<v1::DeletePasswordRequest>,
    ) -> Answer<v1::DeletePasswordResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn list_passwords(
        &self,
        _: Request<v1::ListPasswordsRequest>,
    ) -> Answer<v1::ListPasswordsResponse> {
        Err(Status::unimplemented("not here"))
    }
    async fn revoke_token(&self, _: Request<v1::RevokeTokenRequest>) -> Answer<v1::RevokeTokenResponse> {
        Err(Status::unimplemented("not here"))
    }
}
