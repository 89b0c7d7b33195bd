//! The `Cluster` calls that start moves or watch them, and respond with a stream of `MoveProgress`.

mod progress;

use crate::grpc::Api;
use crate::grpc::call::Changes;
use crate::grpc::nodes::ids_from_wire;
use crate::shutdown::Phase;
use flotilla_broker::membership::{ChangeNodes, MovePartition, MoveProgress, MoveScope, NodeAction};
use flotilla_broker::{Broker, Context, admin};
use flotilla_proto::convert::{self, Invalid};
use flotilla_proto::v1;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, NodeId, Reason};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

pub(super) type Moves = BoxStream<'static, Result<v1::MoveProgress, Status>>;

/// The longest time that the confirmation of a request waits for the first measurement of its progress.
const FIRST_POLL_TIMEOUT: Duration = Duration::from_secs(1);

impl Api {
    pub(super) async fn start_node_change(
        &self,
        call: &'static str,
        context: Context,
        request: ChangeNodes,
    ) -> Result<Moves, Status> {
        let scope = MoveScope::Nodes(request.nodes.clone());
        let (is_cancel, validate_only) = (request.action == NodeAction::Cancel, request.validate_only);
        let work = async {
            let plan = self.broker.change_nodes(&context, request).await?;
            let mut planned = planned(plan.shards, 0);
            planned.warnings = plan.warnings;
            if validate_only && !is_cancel {
                planned.bytes_total = self.broker.move_progress(&context, &scope).await?.bytes as i64;
            }
            Ok::<_, admin::Error>(planned)
        };
        let planned =
            self.calls.unary(call, &context, Changes::unless(validate_only), work).await?.into_inner();
        if validate_only || is_cancel {
            return Ok(single(planned));
        }
        Ok(self.confirm_and_follow(call, context, scope, planned).await)
    }

    pub(super) async fn start_partition_move(
        &self,
        call: &'static str,
        context: Context,
        request: MovePartition,
    ) -> Result<Moves, Status> {
        let work = async {
            self.broker.move_partition(&context, request.clone()).await?;
            let planned = if request.validate_only {
                self.estimate(&context, &request).await
            } else {
                planned(u64::from(!request.to.is_empty()), 0)
            };
            Ok::<_, admin::Error>(planned)
        };
        let planned = self
            .calls
            .unary(call, &context, Changes::unless(request.validate_only), work)
            .await?
            .into_inner();
        if request.validate_only || request.to.is_empty() {
            return Ok(single(planned));
        }
        let scope = MoveScope::Partition(request.topic, request.partition);
        Ok(self.confirm_and_follow(call, context, scope, planned).await)
    }

    /// Fails at once if this node cannot report the progress, so that the client tries another node.
    pub(super) async fn watch_progress(
        &self,
        call: &'static str,
        context: Context,
        scope: MoveScope,
    ) -> Result<Moves, Status> {
        let work = async { measure(&self.broker, &context, &scope).await.map_err(Described) };
        let left = self.calls.unary(call, &context, Changes::Nothing, work).await?.into_inner();
        Ok(self.follow(call, context, scope, progress::advance(&planned(0, 0), left)))
    }

    /// What a valid request would move. The size is 0 if the caller may not describe the topic.
    async fn estimate(&self, context: &Context, request: &MovePartition) -> v1::MoveProgress {
        let topic = self.broker.get_topic(context, &request.topic).await.ok();
        let state = topic.and_then(|topic| {
            topic.partitions.into_iter().find(|state| state.partition == request.partition)
        });
        let has_replica = |node: &NodeId| {
            state.as_ref().is_some_and(|state| state.replicas.iter().any(|replica| replica.node == *node))
        };
        if request.to.iter().all(has_replica) {
            return planned(0, 0);
        }
        planned(1, state.map_or(0, |state| state.size_bytes))
    }

    /// The request has taken effect, so the first message is sent even if the progress is not available yet.
    async fn confirm_and_follow(
        &self,
        call: &'static str,
        context: Context,
        scope: MoveScope,
        planned: v1::MoveProgress,
    ) -> Moves {
        let measured =
            tokio::time::timeout(FIRST_POLL_TIMEOUT, measure(&self.broker, &context, &scope)).await;
        let first = match measured {
            Ok(Ok(left)) => {
                let progress = progress::advance(&planned, left);
                v1::MoveProgress { warnings: planned.warnings, ..progress }
            }
            _ => planned,
        };
        self.follow(call, context, scope, first)
    }

    fn follow(
        &self,
        call: &'static str,
        context: Context,
        scope: MoveScope,
        first: v1::MoveProgress,
    ) -> Moves {
        // The deadline and the trace cover only the start of the work.
        let context = Context { deadline: None, trace: None, ..context };
        let end = self.stream_end(&context, Phase::Draining);
        let source = Arc::new((Arc::clone(&self.broker), context.clone(), scope));
        let poll = move || {
            let source = Arc::clone(&source);
            async move {
                let (broker, context, scope) = &*source;
                measure(broker, context, scope).await
            }
            .boxed()
        };
        let calls = self.calls.clone();
        let updates = progress::updates(first, Box::new(poll), end.boxed());
        updates.map(move |update| update.map_err(|failure| calls.refuse(call, &context, &failure))).boxed()
    }
}

/// A failure as the error of a unary call.
struct Described(Failure);

impl Describe for Described {
    fn describe(&self) -> Failure {
        self.0.clone()
    }
}

/// The work that is left. A cancelled drain is an error.
async fn measure(broker: &Broker, context: &Context, scope: &MoveScope) -> Result<MoveProgress, Failure> {
    let left = broker.move_progress(context, scope).await.map_err(|error| error.describe())?;
    if left.is_cancelled {
        let message = "the drain or removal was cancelled or has not been requested";
        return Err(Failure::new(Reason::NotFound, message).with("resource", "drain"));
    }
    Ok(left)
}

fn planned(shards: u64, bytes: u64) -> v1::MoveProgress {
    v1::MoveProgress {
        partitions_total: shards as i32,
        bytes_total: bytes as i64,
        ..v1::MoveProgress::default()
    }
}

/// The response to a request that has no progress to follow.
fn single(planned: v1::MoveProgress) -> Moves {
    stream::iter([Ok(v1::MoveProgress { finished: true, ..planned })]).boxed()
}

pub(super) fn move_from_wire(wire: v1::MoveReplicasRequest) -> Result<MovePartition, Invalid> {
    Ok(MovePartition {
        any_factor: false,
        topic: convert::topic_name(&wire.topic)?,
        partition: convert::partition_id(wire.partition)?,
        to: wire.node_ids.iter().map(|id| convert::node_id("node_ids", *id)).collect::<Result<_, _>>()?,
        unpin: wire.unpin,
        validate_only: wire.validate_only,
    })
}

pub(super) fn scope_from_wire(wire: v1::WatchMovesRequest) -> Result<MoveScope, Invalid> {
    if !wire.node_ids.is_empty() {
        if !wire.topic.is_empty() || wire.partition.is_some() {
            return Err(Invalid::new("node_ids", "cannot be combined with topic or partition"));
        }
        return ids_from_wire(0, &wire.node_ids).map(MoveScope::Nodes);
    }
    if wire.topic.is_empty() {
        return Err(Invalid::new("topic", "is missing, expected a topic or node_ids"));
    }
    let topic = convert::topic_name(&wire.topic)?;
    Ok(match wire.partition {
        Some(partition) => MoveScope::Partition(topic, convert::partition_id(partition)?),
        None => MoveScope::Topic(topic),
    })
}
