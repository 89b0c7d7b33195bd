//! Reads the controller's state, and proposes commands to the shards that this node leads.

use super::{Error, Version};
use crate::core::Core;
use crate::core::reserve::Table;
use crate::forward::RequestError;
use flotilla_machine::controller::{Command, Controller, Outcome, Refusal};
use flotilla_machine::{Command as Entry, Outcome as Applied};
use flotilla_raft::{Proposal, ProposeError, Shard};
use flotilla_types::error::Describe;
use flotilla_types::{Failure, FeatureLevel, LogIndex, Reason, ShardId};
use std::sync::Arc;

impl Core {
    /// Proposes to the controller, which must be led here, and migrated.
    pub(crate) async fn command(&self, command: Command) -> Result<Outcome, Error> {
        let controller = self.controller()?;
        if !read_state(&controller, is_migrated)? {
            return Err(Error::ControllerAway("it has not set its feature level yet".to_owned()));
        }
        self.propose_to(&controller, command).await
    }

    /// Like [`Core::command`], for the commands that precede all others.
    pub(crate) async fn propose_to(&self, controller: &Shard, command: Command) -> Result<Outcome, Error> {
        match self.outcome(controller, Entry::Controller(command)).await? {
            Applied::Controller(Outcome::Refused(refusal)) => Err(refused(refusal)),
            Applied::Controller(outcome) => Ok(outcome),
            _ => Err(Error::unexpected("a controller command")),
        }
    }

    /// Like [`Core::command`], for a client's command, which may not use the reserve of a shared table.
    pub(crate) async fn client_command(&self, command: Command) -> Result<Outcome, Error> {
        let admitted = read_state(&*self.controller()?, |state| {
            new_entry(state, &command).map_or(Ok(()), |(table, name)| table.admit(name, &self.reserve()))
        })?;
        admitted.map_err(Error::remote)?;
        self.command(command).await
    }

    /// Proposes a command, and waits up to `forward_timeout` for its outcome.
    pub(crate) async fn outcome(&self, shard: &Shard, command: Entry) -> Result<Applied, Error> {
        self.outcome_of(shard, shard.propose(command, bytes::Bytes::new())).await
    }

    /// An isolated leader may never learn the outcome, so the wait ends while the caller has time to retry elsewhere.
    pub(crate) async fn outcome_of(&self, shard: &Shard, proposal: Proposal) -> Result<Applied, Error> {
        let mut leadership = shard.watch_leadership();
        let is_isolated = async { leadership.wait_for(|now| now.is_isolated).await.is_ok() };
        tokio::select! {
            biased;
            result = tokio::time::timeout(self.config.forward_timeout, proposal) => match result {
                Ok(Ok(outcome)) => Ok(outcome),
                Ok(Err(error)) => Err(self.propose_error(shard.id(), error)),
                Err(_) => Err(Error::outcome_unknown("timed out waiting for the result")),
            },
            true = is_isolated => Err(Error::outcome_unknown("the leader has lost its majority or its disk")),
        }
    }

    pub(super) fn propose_error(&self, shard: ShardId, error: ProposeError) -> Error {
        match error {
            ProposeError::NotLeader { leader } if shard == ShardId::CONTROLLER => {
                Error::NotController(self.routes().hint(leader))
            }
            ProposeError::NotLeader { leader } => {
                let failure =
                    Failure::new(Reason::NotLeader, format!("shard {shard} is led by another node"));
                Error::remote(failure.leader(self.routes().hint(leader)))
            }
            error @ ProposeError::OutcomeUnknown { .. } => Error::outcome_unknown(error.to_string()),
            ProposeError::Broken { why } => Error::Refused(why),
            ProposeError::LevelTooLow(error) => Error::remote(error.describe()),
            ProposeError::Frozen => Error::remote(crate::routes::retired_failure()),
            error => Error::shard_unavailable(shard, error.to_string()),
        }
    }

    pub(crate) fn controller(&self) -> Result<Arc<Shard>, Error> {
        self.led(ShardId::CONTROLLER).ok_or_else(|| {
            let routes = self.routes();
            let other = routes.controller.filter(|(node, _)| *node != self.info.id);
            Error::NotController(routes.hint(other))
        })
    }

    /// For requests that may be refused, validated or found to change nothing by the controller's state alone.
    pub(crate) async fn confirmed_controller(&self) -> Result<Arc<Shard>, Error> {
        self.controller()?
            .confirm_leadership()
            .await
            .map_err(|error| self.propose_error(ShardId::CONTROLLER, error))?;
        self.controller()
    }

    /// Reads this node's replica of the controller, which may lag.
    pub(crate) fn read_controller<T>(&self, read: impl FnOnce(&Controller) -> T) -> Result<T, Error> {
        let stopped = || Error::ControllerAway("it is stopped on this node".to_owned());
        read_state(&*self.shard(ShardId::CONTROLLER).ok_or_else(stopped)?, read)
    }

    pub(crate) fn done(&self) -> Version {
        Version { version: self.version() }
    }

    pub(crate) fn version(&self) -> LogIndex {
        let controller = self.shard(ShardId::CONTROLLER);
        let version = controller.map(|shard| shard.read(|s| s.controller().map(Controller::version)));
        version.flatten().unwrap_or_default()
    }
}

/// The shared table to which a command adds an entry, and that entry's name.
fn new_entry<'a>(state: &'a Controller, command: &'a Command) -> Option<(Table<'a>, &'a str)> {
    match command {
        Command::PutSchedule(put) => {
            let old = state.schedules().get(&put.name).map_or(0, |old| old.definition.weight(state.level()));
            (put.definition.weight(state.level()) > old).then(|| (Table::schedules(state), put.name.as_str()))
        }
        Command::RegisterSchema(new) if state.schemas().registered(new).is_none() => {
            Some((Table::schema_bytes(state), new.subject.as_str()))
        }
        Command::ConfigureSubject { subject: Some(subject), .. }
            if !state.schemas().subjects().contains_key(subject) =>
        {
            Some((Table::schema_bytes(state), subject.as_str()))
        }
        Command::SetGroupConfigs { group, values }
            if !state.group_configs().contains_key(group) && values.values().any(Option::is_some) =>
        {
            Some((Table::group_configs(state), group.as_str()))
        }
        _ => None,
    }
}

/// Whether the controller has a level at which this build serves.
pub(crate) fn is_migrated(state: &Controller) -> bool {
    state.level() >= FeatureLevel::OLDEST
}

pub(crate) fn read_state<T>(controller: &Shard, read: impl FnOnce(&Controller) -> T) -> Result<T, Error> {
    let result = controller.read(|shard| shard.controller().map(read));
    result.ok_or_else(|| Error::Refused("shard 0 is not a controller".to_owned()))
}

pub(crate) fn refused(refusal: Refusal) -> Error {
    match refusal {
        Refusal::TopicExists { name, .. } => Error::Exists(name.to_string()),
        Refusal::TopicUnknown { topic } => Error::NotFound { what: "topic", name: topic.to_wire() },
        Refusal::NodeUnknown { node } => Error::NotFound { what: "node", name: node.to_string() },
        Refusal::TokenUnknown { id } => Error::NotFound { what: "token", name: id.to_string() },
        Refusal::InvalidConfig(error) => Error::Config(error),
        Refusal::NotBootstrapped => Error::ControllerAway(refusal.to_string()),
        other => Error::Rules(Box::new(other)),
    }
}
