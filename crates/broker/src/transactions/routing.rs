//! Where transaction requests go: to the leader of the transactional id's coordinator.

use super::{Error, TransactionCoordinator};
use crate::core::{Coordinated, CoordinatorLeader};
use crate::forward::{Component, Peers, RequestError};
use flotilla_types::{NodeId, ShardId, TransactionalId};
use std::time::Duration;

/// Minimum timeout of an attempt, for one that starts just before the deadline.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_millis(20);

impl Component for TransactionCoordinator {
    type Error = Error;

    fn peers(&self) -> &Peers {
        &self.core.peers
    }
}

pub(crate) type Coordinator = CoordinatorLeader<TransactionalId>;

impl Coordinated for TransactionCoordinator {
    type Id = TransactionalId;

    fn shard_for(id: &TransactionalId, count: u32) -> Option<ShardId> {
        id.coordinator(count)
    }

    fn loading_error(id: &TransactionalId, why: String) -> Error {
        Error::Loading { id: id.clone(), why }
    }

    fn deposed_error(&self, _id: &TransactionalId, node: NodeId) -> Error {
        Error::outcome_unknown(format!("node {node} is no longer the coordinator's leader"))
    }

    fn attempt_timeout(_forward_timeout: Duration, time_left: Duration) -> Duration {
        time_left.max(ATTEMPT_TIMEOUT_MIN)
    }
}
