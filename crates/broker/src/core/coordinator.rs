//! Routes group and transaction requests to the leader of their coordinator shard.

use super::Core;
use crate::forward::{Component, Leader, RequestError};
use flotilla_types::{NodeId, ShardId};
use futures::future::BoxFuture;
use std::ops::Deref;
use std::time::Duration;

/// A component whose state is distributed over the coordinator shards by id.
pub(crate) trait Coordinated: Component + Deref<Target = Core> {
    type Id: Send + Sync + 'static;

    /// The shard of `id` among `count` coordinators.
    fn shard_for(id: &Self::Id, count: u32) -> Option<ShardId>;

    /// The error while the coordinator is unavailable.
    fn loading_error(id: &Self::Id, why: String) -> Self::Error;

    /// The error of an attempt during which `node` lost its leadership.
    fn deposed_error(&self, id: &Self::Id, node: NodeId) -> Self::Error;

    /// See [`Leader::attempt_timeout`].
    fn attempt_timeout(forward_timeout: Duration, _time_left: Duration) -> Duration {
        forward_timeout
    }

    /// See [`Leader::final_error`].
    fn final_error(_id: &Self::Id, last: Self::Error, unknown: Option<Self::Error>) -> Self::Error {
        unknown.unwrap_or(last)
    }
}

/// The leader of a coordinator.
pub(crate) struct CoordinatorLeader<Id> {
    /// Selects the shard unless that is given, and appears in error messages.
    pub id: Id,
    pub shard: Option<ShardId>,
}

impl<Id: Clone> CoordinatorLeader<Id> {
    pub fn of(id: &Id) -> Self {
        Self { id: id.clone(), shard: None }
    }
}

impl<C: Coordinated> Leader<C> for CoordinatorLeader<C::Id> {
    fn resolve<'a>(&'a mut self, component: &'a C, timeout: Duration) -> BoxFuture<'a, Result<(), C::Error>> {
        Box::pin(async move {
            component.serving().map_err(C::Error::quarantined)?;
            if self.shard.is_none() {
                self.shard =
                    component.coordinators(timeout).await.and_then(|count| C::shard_for(&self.id, count));
            }
            let why = "coordinators are not assigned to nodes yet";
            self.shard.map(drop).ok_or_else(|| C::loading_error(&self.id, why.to_owned()))
        })
    }

    fn find(&self, component: &C) -> Result<Option<NodeId>, C::Error> {
        Ok(self.shard.and_then(|shard| component.coordinator_leader(shard)))
    }

    fn no_leader(&self, last: Option<C::Error>) -> C::Error {
        last.unwrap_or_else(|| C::loading_error(&self.id, "it has no leader".to_owned()))
    }

    fn attempt_timeout(&self, forward_timeout: Duration, time_left: Duration) -> Duration {
        C::attempt_timeout(forward_timeout, time_left)
    }

    fn deposed<'a>(&'a self, component: &'a C, node: NodeId) -> BoxFuture<'a, C::Error> {
        Box::pin(async move {
            component.is_deposed(self.shard.expect("resolved before the first attempt"), node).await;
            component.deposed_error(&self.id, node)
        })
    }

    fn final_error(&self, last: C::Error, unknown: Option<C::Error>) -> C::Error {
        C::final_error(&self.id, last, unknown)
    }
}
