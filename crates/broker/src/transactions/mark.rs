//! What a partition's leader does for transactions that others coordinate: it writes their ends.

use super::{Error, TransactionCoordinator};
use crate::admin;
use crate::forward::{PeerError, Request, RequestError, ResultOf, Wire};
use flotilla_machine::partitions::Marker;
use flotilla_machine::{Command, Outcome};
use flotilla_types::{ProducerEpoch, ProducerId, ShardId};
use futures::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Markers in one call to a node.
pub(super) const AT_ONCE: usize = 4096;

/// The end of a transaction, for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub shard: ShardId,
    pub producer: ProducerId,
    /// Of the transaction that ends.
    pub epoch: ProducerEpoch,
    pub commit: bool,
}

/// Writes markers to partitions that the node leads. Returns the partitions where that succeeded.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WriteMarkers {
    pub marks: Vec<Mark>,
}

impl Request for WriteMarkers {
    type Component = TransactionCoordinator;
    type Response = Vec<ShardId>;
    const WIRE: Wire = Wire::new("Mark", "Marked");

    fn handle(self, transactions: &TransactionCoordinator, _: Duration) -> BoxFuture<'_, ResultOf<Self>> {
        Box::pin(async move { Ok(transactions.mark_here(self.marks).await) })
    }

    fn span_name(&self, transactions: &TransactionCoordinator) -> Option<String> {
        Some(transactions.marker_name(self.marks.iter().map(|mark| mark.shard)))
    }

    /// The peer leads partitions, so it is not reported as an unavailable coordinator.
    fn peer_error(error: PeerError) -> Error {
        admin::Error::from_peer(error).into()
    }
}

impl TransactionCoordinator {
    /// Writes ends of transactions to partitions that are led here; answers where that was done.
    async fn mark_here(&self, marks: Vec<Mark>) -> Vec<ShardId> {
        let now = self.clock.wall();
        let written = marks.into_iter().take(AT_ONCE).filter_map(|mark| {
            let shard = self.led(mark.shard)?;
            let Mark { producer, epoch, commit, .. } = mark;
            let command = Command::EndTransaction(Marker { producer, epoch, commit, now });
            let proposal = self.propose_as("write end", &shard, command);
            let limit = self.config.forward_timeout;
            Some(async move {
                let other = match tokio::time::timeout(limit, proposal).await {
                    Ok(Ok(Outcome::TransactionEnded { .. })) => return Some(mark.shard),
                    Ok(Ok(_)) => "unexpected outcome".to_owned(),
                    Ok(Err(error)) => error.to_string(),
                    Err(_) => "timed out".to_owned(),
                };
                tracing::debug!(shard = %mark.shard, %producer, %other, "cannot write a transaction marker yet");
                None
            })
        });
        let written: Vec<_> = written.collect();
        join_all(written).await.into_iter().flatten().collect()
    }
}
