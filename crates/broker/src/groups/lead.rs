//! What a node does for the coordinators that it leads: it looks, and it proposes.

use super::{Error, GroupCoordinator, Local};
use crate::forward::RequestError;
use flotilla_machine::groups::{Command, Groups as Rules, Outcome, Refusal};
use flotilla_machine::{Command as Entry, Outcome as Applied};
use flotilla_raft::{ProposeError, Shard};
use flotilla_types::error::Describe;
use flotilla_types::{Failure, GroupId, Reason, ShardId};
use std::sync::Arc;

impl GroupCoordinator {
    /// The coordinator of a group, which must be led here.
    pub(crate) fn coordinator(&self, group: &GroupId) -> Result<Arc<Shard>, Error> {
        let placed = self.routes().coordinator_of(group).map(|placed| placed.shard);
        placed.and_then(|shard| self.led_coordinator(shard)).ok_or_else(|| self.elsewhere(group))
    }

    /// The error for a group whose coordinator is led elsewhere.
    pub(super) fn elsewhere(&self, group: &GroupId) -> Error {
        let routes = self.routes();
        let leader = routes.coordinator_of(group).and_then(|placed| placed.leader);
        let leader = routes.hint(leader.filter(|(node, _)| *node != self.info.id));
        Error::NotCoordinator { group: group.clone(), leader }
    }

    /// A coordinator that this node leads, its memory made ready for this term.
    pub(super) fn led_coordinator(&self, id: ShardId) -> Option<Arc<Shard>> {
        let found = self.shard(id).map(|shard| (shard.leadership(), shard));
        let Some((leadership, shard)) = found.filter(|(leadership, _)| leadership.can_serve()) else {
            self.local.memory.end(id);
            return None;
        };
        if !self.local.memory.knows(id, leadership.term) {
            self.take_over(&shard, leadership.term);
        }
        Some(shard)
    }

    /// Everything that was committed anywhere is applied here from now on.
    pub(super) async fn settled(&self, group: &GroupId, shard: &Shard) -> Result<(), Error> {
        match tokio::time::timeout(self.config.forward_timeout, shard.read_barrier()).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(self.group_away(group, error)),
            Err(_) => Err(Error::Loading {
                group: group.clone(),
                why: "a majority of its replicas did not respond in time".to_owned(),
            }),
        }
    }

    /// Fails unless this node is certain that it still leads the coordinator.
    pub(super) async fn confirm(&self, group: &GroupId, shard: &Shard) -> Result<(), Error> {
        shard.confirm_leadership().await.map_err(|error| self.group_away(group, error))
    }

    /// Proposes to a group's coordinator and waits for the outcome.
    pub(super) async fn decide(
        &self,
        group: &GroupId,
        shard: &Shard,
        command: Command,
    ) -> Result<Outcome, Error> {
        self.check_capacity(shard, group, &command)?;
        let proposal = self.propose_as("decide", shard, Entry::Group(command));
        match tokio::time::timeout(self.config.forward_timeout, proposal).await {
            Ok(Ok(Applied::Group(outcome))) => Ok(*outcome),
            Ok(Ok(_)) => Err(Error::unexpected("a group command")),
            Ok(Err(error)) => Err(self.group_away(group, error)),
            Err(_) => Err(Error::outcome_unknown("timed out waiting for the result")),
        }
    }

    fn group_away(&self, group: &GroupId, error: ProposeError) -> Error {
        match error {
            ProposeError::NotLeader { leader } => {
                let leader = leader.filter(|(node, _)| *node != self.info.id);
                Error::NotCoordinator { group: group.clone(), leader: self.routes().hint(leader) }
            }
            error @ ProposeError::OutcomeUnknown { .. } => Error::outcome_unknown(error.to_string()),
            ProposeError::LevelTooLow(error) => Error::remote(error.describe()),
            ProposeError::Frozen => Error::remote(crate::routes::retired_failure()),
            ProposeError::Broken { why } => Error::remote(Failure::new(Reason::StorageFailure, why)),
            error => Error::Loading { group: group.clone(), why: error.to_string() },
        }
    }

    pub(super) fn counted_group<T>(&self, answer: Result<T, Error>) -> Result<T, Error> {
        if let Err(error) = &answer {
            crate::telemetry::metrics::count(&self.metrics.group_errors, error.describe().reason);
        }
        answer
    }
}

/// Looks at the groups of a coordinator.
pub(super) fn look<T>(shard: &Shard, look: impl FnOnce(&Rules) -> T) -> Result<T, Error> {
    let looked = shard.read(|state| state.coordinator().map(|coordinator| look(coordinator.groups())));
    looked.ok_or_else(|| Error::outcome_unknown(format!("shard {} is not a coordinator", shard.id())))
}

/// Checks a rule against the applied state, without a proposal.
pub(super) fn precheck(shard: &Shard, rule: impl FnOnce(&Rules) -> Result<(), Refusal>) -> Result<(), Error> {
    look(shard, rule)?.map_err(|refusal| Error::Rules(Box::new(refusal)))
}

impl Local {
    /// Wakes `watch`.
    pub fn nudge(&self) {
        self.work.notify_one();
    }
}
