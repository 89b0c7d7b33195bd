//! Where group requests go: to the leader of the group's coordinator.

use super::{Error, GroupCoordinator};
use crate::core::{Coordinated, CoordinatorLeader};
use crate::forward::{self, Component, Peers, RequestError};
use flotilla_types::{GroupId, NodeId, ShardId};

impl Component for GroupCoordinator {
    type Error = Error;

    fn peers(&self) -> &Peers {
        &self.core.peers
    }
}

pub(crate) type Coordinator = CoordinatorLeader<GroupId>;

impl Coordinated for GroupCoordinator {
    type Id = GroupId;

    fn shard_for(group: &GroupId, count: u32) -> Option<ShardId> {
        group.coordinator(count)
    }

    fn loading_error(group: &GroupId, why: String) -> Error {
        Error::Loading { group: group.clone(), why }
    }

    fn deposed_error(&self, group: &GroupId, _node: NodeId) -> Error {
        self.elsewhere(group)
    }

    /// Only requests that the client can safely repeat are retried, so their outcome is never reported as unknown.
    fn final_error(group: &GroupId, last: Error, _unknown: Option<Error>) -> Error {
        match last {
            Error::Request(forward::Error::OutcomeUnknown(why)) => Self::loading_error(group, why),
            last if last.is_outcome_unknown() => Self::loading_error(group, last.to_string()),
            last => last,
        }
    }
}
