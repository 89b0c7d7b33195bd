//! Where group requests go: to the leader of the group's coordinator.

use super::{Error, GroupCoordinator};
use crate::forward::{self, Component, Leader, Peers, RequestError};
use flotilla_types::{GroupId, NodeId, ShardId};
use futures::future::BoxFuture;
use std::time::Duration;

impl Component for GroupCoordinator {
    type Error = Error;

    fn peers(&self) -> &Peers {
        &self.core.peers
    }
}

/// The leader of a coordinator.
pub(crate) struct Coordinator {
    /// Selects the shard unless that is given, and appears in error messages.
    pub group: GroupId,
    pub shard: Option<ShardId>,
}

impl Coordinator {
    pub fn of(group: &GroupId) -> Self {
        Self { group: group.clone(), shard: None }
    }

    fn loading(&self, why: impl Into<String>) -> Error {
        Error::Loading { group: self.group.clone(), why: why.into() }
    }
}

impl Leader<GroupCoordinator> for Coordinator {
    fn resolve<'a>(
        &'a mut self,
        groups: &'a GroupCoordinator,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            groups.serving().map_err(Error::quarantined)?;
            if self.shard.is_none() {
                self.shard =
                    groups.coordinators(timeout).await.and_then(|count| self.group.coordinator(count));
            }
            self.shard.map(drop).ok_or_else(|| self.loading("coordinators are not assigned to nodes yet"))
        })
    }

    fn find(&self, groups: &GroupCoordinator) -> Result<Option<NodeId>, Error> {
        Ok(self.shard.and_then(|shard| groups.coordinator_leader(shard)))
    }

    fn no_leader(&self, last: Option<Error>) -> Error {
        last.unwrap_or_else(|| self.loading("it has no leader"))
    }

    fn deposed<'a>(&'a self, groups: &'a GroupCoordinator, node: NodeId) -> BoxFuture<'a, Error> {
        Box::pin(async move {
            groups.is_deposed(self.shard.expect("resolved before the first attempt"), node).await;
            groups.elsewhere(&self.group)
        })
    }

    /// Only requests that the client can safely repeat are retried, so their outcome is never reported as unknown.
    fn final_error(&self, last: Error, _unknown: Option<Error>) -> Error {
        match last {
            Error::Request(forward::Error::OutcomeUnknown(why)) => self.loading(why),
            last if last.is_outcome_unknown() => self.loading(last.to_string()),
            last => last,
        }
    }
}
