//! Where transaction requests go: to the leader of the transactional id's coordinator.

use super::{Error, TransactionCoordinator};
use crate::forward::{Component, Leader, Peers, RequestError};
use flotilla_types::{NodeId, ShardId, TransactionalId};
use futures::future::BoxFuture;
use std::time::Duration;

/// Minimum timeout of an attempt, for one that starts just before the deadline.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_millis(20);

impl Component for TransactionCoordinator {
    type Error = Error;

    fn peers(&self) -> &Peers {
        &self.core.peers
    }
}

/// The leader of a coordinator.
pub(crate) struct Coordinator {
    /// Selects the shard unless that is given, and appears in error messages.
    pub id: TransactionalId,
    pub shard: Option<ShardId>,
}

impl Coordinator {
    pub fn of(id: &TransactionalId) -> Self {
        Self { id: id.clone(), shard: None }
    }

    fn loading(&self, why: &str) -> Error {
        Error::Loading { id: self.id.clone(), why: why.to_owned() }
    }
}

impl Leader<TransactionCoordinator> for Coordinator {
    fn resolve<'a>(
        &'a mut self,
        transactions: &'a TransactionCoordinator,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            transactions.serving().map_err(Error::quarantined)?;
            if self.shard.is_none() {
                self.shard =
                    transactions.coordinators(timeout).await.and_then(|count| self.id.coordinator(count));
            }
            self.shard.map(drop).ok_or_else(|| self.loading("coordinators are not assigned to nodes yet"))
        })
    }

    fn find(&self, transactions: &TransactionCoordinator) -> Result<Option<NodeId>, Error> {
        Ok(self.shard.and_then(|shard| transactions.coordinator_leader(shard)))
    }

    fn no_leader(&self, last: Option<Error>) -> Error {
        last.unwrap_or_else(|| self.loading("it has no leader"))
    }

    fn attempt_timeout(&self, _forward_timeout: Duration, time_left: Duration) -> Duration {
        time_left.max(ATTEMPT_TIMEOUT_MIN)
    }

    fn deposed<'a>(&'a self, transactions: &'a TransactionCoordinator, node: NodeId) -> BoxFuture<'a, Error> {
        Box::pin(async move {
            transactions.is_deposed(self.shard.expect("resolved before the first attempt"), node).await;
            Error::outcome_unknown(format!("node {node} is no longer the coordinator's leader"))
        })
    }
}
