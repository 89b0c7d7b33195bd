//! Drains and removes nodes, moves partitions, and follows their progress. The calls are methods of [`Admin`].

use super::nodes::{ids_to_wire, unsigned};
use super::{Admin, cluster};
use crate::call::{Repeat, anywhere};
use crate::error::{Class, Error, Result};
use flotilla_proto::v1;
use flotilla_types::{NodeId, PartitionId};
use std::time::Duration;
use tonic::{Response, Status, Streaming};

/// The backoff before an interrupted progress stream is reopened.
const RESUME_BACKOFF: Duration = Duration::from_millis(100);

/// A progress stream and its first message.
type Opened = (v1::MoveProgress, Streaming<v1::MoveProgress>);

/// A request for [`Admin::move_partition`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionMove {
    /// The topic name.
    pub topic: String,
    /// The partition number.
    pub partition: PartitionId,
    /// As many nodes as the replication factor, the preferred leader first. May be empty with `unpin`.
    pub to: Vec<NodeId>,
    /// Whether the cluster may move the partition again for balance. By default, a move pins the partition.
    pub unpin: bool,
}

impl PartitionMove {
    /// Describes a move that pins the partition to these nodes.
    pub fn new(
        topic: impl Into<String>,
        partition: PartitionId,
        to: impl IntoIterator<Item = NodeId>,
    ) -> Self {
        Self { topic: topic.into(), partition, to: to.into_iter().collect(), unpin: false }
    }
}

/// Selects the moves that [`Admin::watch_moves`] follows.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MoveScope {
    /// The drain or removal of these nodes.
    Nodes(Vec<NodeId>),
    /// All partitions of a topic.
    Topic(String),
    /// One partition of a topic.
    Partition(String, PartitionId),
}

/// The progress of a set of moves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MoveProgress {
    /// The number of partitions and coordinators to move. It never decreases.
    pub shards_total: u64,
    /// The number of those that have moved.
    pub shards_done: u64,
    /// The size of the partitions to move. It never decreases.
    pub bytes_total: u64,
    /// The size of the partitions that have moved.
    pub bytes_done: u64,
    /// Whether the work is complete. Always true for a dry run.
    pub is_finished: bool,
    /// Why some of the work cannot continue.
    pub waiting: Option<String>,
    /// Effects of the request that the operator may not expect.
    pub warnings: Vec<String>,
}

/// Follows moves that the cluster has accepted. Dropping it does not stop them.
///
/// If the reporting node stops or is removed, another node continues the report. The original request is not repeated,
/// so a cancelled drain stays cancelled.
#[derive(Debug)]
pub struct Moves {
    admin: Admin,
    scope: MoveScope,
    stream: Option<Streaming<v1::MoveProgress>>,
    progress: MoveProgress,
}

impl Admin {
    /// Starts to move all replicas off these nodes, which remain members. With `validate_only`, only reports what would
    /// move. Fails with `INVALID_ARGUMENT` if the drain cannot complete with the current nodes.
    pub async fn drain_nodes(&self, nodes: &[NodeId], validate_only: bool) -> Result<Moves> {
        let opened = self.send_drain(nodes, false, validate_only).await?;
        Ok(Moves::new(self, MoveScope::Nodes(nodes.to_vec()), opened))
    }

    /// Cancels the drain or unfinished removal of these nodes. `shards_total` in the result counts the running moves,
    /// which are reverted in the background. Replicas that have already moved stay on their new nodes.
    pub async fn cancel_drain(&self, nodes: &[NodeId], validate_only: bool) -> Result<MoveProgress> {
        let (first, _) = self.send_drain(nodes, true, validate_only).await?;
        Ok(MoveProgress::default().updated(first))
    }

    /// Like [`Admin::drain_nodes`], but the cluster removes each node when it is drained.
    pub async fn remove_nodes(&self, nodes: &[NodeId], validate_only: bool) -> Result<Moves> {
        let opened = anywhere(&self.client, repeat(validate_only), |channel| {
            let request = v1::RemoveNodeRequest { node_id: 0, node_ids: ids_to_wire(nodes), validate_only };
            async move { read_first(cluster(channel).remove_node(request).await?).await }
        });
        Ok(Moves::new(self, MoveScope::Nodes(nodes.to_vec()), opened.await?))
    }

    /// Starts to move a partition. [`Admin::cancel_move`] reverts it. With `validate_only`, only reports what
    /// would move.
    pub async fn move_partition(&self, request: &PartitionMove, validate_only: bool) -> Result<Moves> {
        let opened = anywhere(&self.client, repeat(validate_only), |channel| {
            let request = v1::MoveReplicasRequest {
                topic: request.topic.clone(),
                partition: request.partition.get() as i32,
                node_ids: ids_to_wire(&request.to),
                validate_only,
                unpin: request.unpin,
            };
            async move { read_first(cluster(channel).move_replicas(request).await?).await }
        });
        Ok(Moves::new(self, MoveScope::Partition(request.topic.clone(), request.partition), opened.await?))
    }

    /// Follows running moves without changing anything. Fails with `NOT_FOUND` if one of the selected nodes is active.
    pub async fn watch_moves(&self, scope: MoveScope) -> Result<Moves> {
        let opened = self.send_watch(&scope).await?;
        Ok(Moves::new(self, scope, opened))
    }

    async fn send_drain(&self, nodes: &[NodeId], cancel: bool, validate_only: bool) -> Result<Opened> {
        let opened = anywhere(&self.client, repeat(validate_only), |channel| {
            let request =
                v1::DrainNodeRequest { node_id: 0, cancel, node_ids: ids_to_wire(nodes), validate_only };
            async move { read_first(cluster(channel).drain_node(request).await?).await }
        });
        opened.await
    }

    async fn send_watch(&self, scope: &MoveScope) -> Result<Opened> {
        let (node_ids, topic, partition) = match scope {
            MoveScope::Nodes(nodes) => (ids_to_wire(nodes), String::new(), None),
            MoveScope::Topic(topic) => (Vec::new(), topic.clone(), None),
            MoveScope::Partition(topic, partition) => {
                (Vec::new(), topic.clone(), Some(partition.get() as i32))
            }
        };
        let request = v1::WatchMovesRequest { node_ids, topic, partition };
        let opened = anywhere(&self.client, Repeat::Freely, |channel| {
            let request = request.clone();
            async move { read_first(cluster(channel).watch_moves(request).await?).await }
        });
        opened.await
    }
}

impl Moves {
    fn new(admin: &Admin, scope: MoveScope, (first, stream): Opened) -> Self {
        Self {
            admin: admin.clone(),
            scope,
            stream: Some(stream),
            progress: MoveProgress::default().updated(first),
        }
    }

    /// Returns the latest progress.
    pub fn progress(&self) -> &MoveProgress {
        &self.progress
    }

    /// Waits until the progress changes and returns it. Returns at once if the work is finished.
    ///
    /// Fails with `NOT_FOUND` if the drain or removal was cancelled. If no node reports the progress within the call
    /// timeout, the error is not fatal, and you can call this method again.
    pub async fn changed(&mut self) -> Result<&MoveProgress> {
        while !self.progress.is_finished {
            let message = self.next_message().await?;
            let progress = self.progress.updated(message);
            if progress != self.progress {
                self.progress = progress;
                break;
            }
        }
        Ok(&self.progress)
    }

    /// Waits until the work is finished. Fails like [`Moves::changed`].
    pub async fn wait(&mut self) -> Result<&MoveProgress> {
        while !self.changed().await?.is_finished {}
        Ok(&self.progress)
    }

    async fn next_message(&mut self) -> Result<v1::MoveProgress> {
        if let Some(stream) = &mut self.stream {
            let error = match stream.message().await {
                Ok(Some(message)) => return Ok(message),
                Ok(None) => None,
                Err(status) => Some(Error::from_status(&status)),
            };
            self.stream = None;
            if let Some(error) = error.filter(|error| error.class() == Class::Fatal) {
                return Err(error);
            }
            tokio::time::sleep(RESUME_BACKOFF).await;
        }
        let (first, stream) = self.admin.send_watch(&self.scope).await?;
        self.stream = Some(stream);
        Ok(first)
    }
}

impl MoveProgress {
    /// A resumed stream counts only the work that was left when it started, so the earlier totals are kept.
    fn updated(&self, wire: v1::MoveProgress) -> Self {
        let merge = |known: u64, total: i64, done: i64| {
            let left = unsigned(total).saturating_sub(unsigned(done));
            let total = known.max(unsigned(total));
            (total, total - left)
        };
        let (shards_total, shards_done) =
            merge(self.shards_total, wire.partitions_total.into(), wire.partitions_done.into());
        let (bytes_total, bytes_done) = merge(self.bytes_total, wire.bytes_total, wire.bytes_done);
        Self {
            shards_total,
            shards_done,
            bytes_total,
            bytes_done,
            is_finished: wire.finished,
            waiting: Some(wire.waiting).filter(|waiting| !waiting.is_empty()),
            warnings: if wire.warnings.is_empty() { self.warnings.clone() } else { wire.warnings },
        }
    }
}

fn repeat(validate_only: bool) -> Repeat {
    if validate_only { Repeat::Freely } else { Repeat::IdempotentChange }
}

/// The first message confirms the request, so it is read within the call's timeout and retries.
async fn read_first(response: Response<Streaming<v1::MoveProgress>>) -> Result<Response<Opened>, Status> {
    let mut stream = response.into_inner();
    let first = stream.message().await?.ok_or_else(|| Status::unavailable("the progress stream is empty"))?;
    Ok(Response::new((first, stream)))
}
