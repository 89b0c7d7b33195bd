//! Where control requests go: to the controller's leader, or to the leader of another shard.

use super::Error;
use super::error::BLOCKED_BY;
use crate::core::Core;
use crate::forward::{Component, Leader, Peers, RequestError};
use flotilla_types::error::Describe;
use flotilla_types::{NodeId, ShardId};
use std::time::Duration;

/// A component whose requests fail with [`Error`], and can be addressed to the leaders in this module.
pub(crate) trait ControlComponent: Send + Sync + 'static {
    fn core(&self) -> &Core;
}

impl ControlComponent for Core {
    fn core(&self) -> &Core {
        self
    }
}

impl<C: ControlComponent> Component for C {
    type Error = Error;

    fn peers(&self) -> &Peers {
        &self.core().peers
    }
}

pub(crate) struct ControllerLeader;

impl<C: ControlComponent> Leader<C> for ControllerLeader {
    const BACKOFF: Duration = Duration::from_millis(50);

    fn find(&self, component: &C) -> Result<Option<NodeId>, Error> {
        let core = component.core();
        core.serving().map_err(Error::quarantined)?;
        Ok(core.controller_leader())
    }

    fn no_leader(&self, last: Option<Error>) -> Error {
        last.unwrap_or_else(|| Error::ControllerAway("it has no leader".to_owned()))
    }

    fn final_error(&self, last: Error, unknown: Option<Error>) -> Error {
        match (unknown, last) {
            (None, Error::Unavailable(why)) => Error::ControllerAway(why),
            (Some(error), _) | (None, error) => error,
        }
    }
}

/// The leader of a partition or a coordinator.
pub(crate) struct ShardLeader(pub ShardId);

impl<C: ControlComponent> Leader<C> for ShardLeader {
    const BACKOFF: Duration = Duration::from_millis(50);

    fn find(&self, component: &C) -> Result<Option<NodeId>, Error> {
        let core = component.core();
        let routes = core.routes();
        match routes.route_of(self.0) {
            Some(placed) => Ok(core.who_leads(placed)),
            None => Err(Error::NotFound { what: "partition", name: format!("of shard {}", self.0) }),
        }
    }

    fn no_leader(&self, _last: Option<Error>) -> Error {
        Error::shard_unavailable(self.0, "a leader election is in progress")
    }

    /// A blocked request is not retried, because the leader has already waited for the blocking operation.
    fn is_redirect(&self, error: &Error) -> bool {
        error.is_redirect() && !error.describe().metadata.iter().any(|(key, _)| *key == BLOCKED_BY)
    }

    fn final_error(&self, last: Error, unknown: Option<Error>) -> Error {
        if unknown.is_some() { last.with_outcome_unknown() } else { last }
    }
}
