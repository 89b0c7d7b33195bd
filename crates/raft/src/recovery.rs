//! Forces a shard without a majority to continue from one replica.
//!
//! This bypasses consensus, and loses the entries that only other replicas have. The caller must ensure that those
//! replicas never take part again, and that no other replica is forced.

use crate::encoding::{Checkpoint, empty_nodes, encode_log_id, encode_stored_membership, encode_vote};
use crate::error::Error;
use crate::host::Host;
use crate::log_store::row_of;
use crate::shard::Shard;
use crate::types::{
    Data, Entry, Membership, StoredMembership, Vote, from_raft, raft_id, replica_id, to_raft,
};
use bytes::Bytes;
use flotilla_machine::controller::Controller;
use flotilla_machine::{self as machine, Command};
use flotilla_store::Write;
use flotilla_types::{IndexRow, LogId, LogIndex, NodeId, ReplicaId, ShardId, StoreId, Term};
use futures::future::BoxFuture;
use openraft::EntryPayload;
use openraft::async_runtime::watch::WatchReceiver;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The state that a replica would have after applying its whole log.
#[derive(Debug)]
pub struct Replayed {
    pub state: machine::Shard,
    /// The index rows of the entries that the replica has not applied.
    pub index: Vec<IndexRow>,
}

/// What is written to a replica without consensus.
#[derive(Clone, Debug)]
pub enum Override {
    /// Appends commands, which are committed once the replica leads.
    Append(Vec<Command>),
    /// Appends commands, and makes the replica the only voter.
    Lead(Vec<Command>),
    /// Replaces the controller's log with a snapshot of its recovered state, in which this replica is the only voter. The
    /// map has a placeholder store for each lost node.
    Controller(BTreeMap<NodeId, StoreId>),
}

impl Shard {
    /// The last entry of the log, committed or not.
    pub fn last_entry(&self) -> Option<LogId> {
        self.log.last().as_ref().map(from_raft)
    }

    /// The sets of voters in the log's last membership. An election needs a majority of each.
    pub fn voter_sets(&self) -> Vec<BTreeSet<ReplicaId>> {
        let membership = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let sets = membership.membership().get_joint_config().iter();
        sets.map(|voters| voters.iter().copied().map(replica_id).collect()).collect()
    }

    /// Whether this replica leads, and a majority of its voters is running. A reachable node does not count if it has lost
    /// its replica.
    pub fn leads_majority(&self) -> bool {
        self.leadership().can_serve() && self.is_majority(|replica| self.is_running(replica))
    }

    /// Applies the rest of the log to a copy of the state. Reads from the disk.
    pub fn replay(&self) -> Result<Replayed, Error> {
        let broken = |why: String| Error::Broken { shard: self.id(), why };
        let mut replayed = Replayed { state: self.read(machine::Shard::clone), index: Vec::new() };
        loop {
            let from = replayed.state.applied().map_or(0, |applied| applied.index.get() + 1);
            let entries = self.log.read(from, u64::MAX, self.links.config.message_max_bytes);
            let entries = entries.map_err(|error| broken(error.to_string()))?;
            if entries.is_empty() {
                return Ok(replayed);
            }
            for entry in entries {
                let at = from_raft(&entry.log_id);
                let applied = match entry.payload {
                    EntryPayload::Normal(data) => {
                        let command =
                            Command::decode(&data.header).map_err(|error| broken(error.to_string()))?;
                        replayed.state.apply(at, &command)
                    }
                    EntryPayload::Blank | EntryPayload::Membership(_) => replayed.state.skip(at),
                };
                replayed.index.extend(applied.map_err(|error| broken(error.to_string()))?.changes.index);
            }
        }
    }

    /// The writes of an override. The vote comes first, because a log must not be ahead of it.
    fn override_writes(&self, term: Term, change: Override) -> Result<(LogId, [Write; 2]), Error> {
        let (shard, own) = (self.id(), raft_id(self.replica_id()));
        let term = term.max(Term(self.log.vote().map_or(0, |vote| vote.leader_id.term) + 1));
        let vote = Write::Vote { shard, vote: encode_vote(&Vote::new(term.get(), own)) };
        let alone = Membership::new(vec![BTreeSet::from([own])], empty_nodes([own]))
            .map_err(|error| Error::Refused { shard, why: error.to_string() })?;
        let (commands, last) = match change {
            Override::Append(commands) => (commands, EntryPayload::Blank),
            Override::Lead(commands) => (commands, EntryPayload::Membership(alone)),
            Override::Controller(lost) => {
                return self
                    .recovered_snapshot(term, alone, &lost)
                    .map(|(at, install)| (at, [vote, install]));
            }
        };
        let first = self.last_entry().map_or(0, |last| last.index.get() + 1);
        let end = LogId { term, index: LogIndex(first + commands.len() as u64) };
        let payloads =
            commands.iter().map(|command| EntryPayload::Normal(Data::new(command.encode(), Bytes::new())));
        let rows = payloads.chain([last]).zip(first..).map(|(payload, index)| {
            row_of(&Entry { log_id: to_raft(LogId { term, index: LogIndex(index) }), payload })
        });
        Ok((end, [vote, Write::Append { shard, rows: rows.collect(), keep_cached: false }]))
    }

    fn recovered_snapshot(
        &self,
        term: Term,
        alone: Membership,
        lost: &BTreeMap<NodeId, StoreId>,
    ) -> Result<(LogId, Write), Error> {
        let shard = self.id();
        let refused = |why: String| Error::Refused { shard, why };
        let mut state = self.replay()?.state;
        let applied = state
            .recover_controller(term, self.replica_id(), lost)
            .map_err(|error| refused(error.to_string()))?;
        let level = state.controller().map(Controller::level).unwrap_or_default();
        self.links.level.raise(level).map_err(|error| refused(error.to_string()))?;
        let at = to_raft(applied);
        let checkpoint =
            Checkpoint { at, membership: StoredMembership::new(Some(at), alone), rows: state.rows() };
        let install = Write::Install {
            shard,
            applied,
            membership: encode_stored_membership(&checkpoint.membership),
            mark: encode_log_id(&at),
            checkpoint: checkpoint.encode(),
            rows: checkpoint.rows,
        };
        Ok((applied, install))
    }
}

impl Host {
    /// Restarts a replica with `change` in `term` or a later one, provided that its log still ends at `last` and it does not
    /// lead a majority. Returns the new end of the log.
    pub fn force(
        self: &Arc<Self>,
        shard: ShardId,
        last: Option<LogId>,
        term: Term,
        change: Override,
    ) -> BoxFuture<'_, Result<LogId, Error>> {
        Box::pin(async move {
            let host = self.clone();
            let forced = self.runtime.spawn(async move {
                let _turn = host.turn.lock().await;
                let replica = host.shard(shard).ok_or(Error::UnknownShard { shard })?;
                if let Some(refusal) = replica.refusal() {
                    return Err(replica.error(refusal));
                }
                let changed =
                    || Error::Refused { shard, why: "the replica has changed since the plan".to_owned() };
                if replica.last_entry() != last || replica.leads_majority() {
                    return Err(changed());
                }
                host.restart_with(&replica, || {
                    // Entries may have arrived before the replica stopped.
                    if replica.last_entry() != last {
                        return Err(changed());
                    }
                    replica.override_writes(term, change).map(|(end, writes)| (end, writes.into()))
                })
                .await
            });
            forced.await.unwrap_or(Err(Error::Stopped { shard }))
        })
    }

    /// The time since the last liveness frame of a peer. `None` if there was none since this node started.
    pub fn last_contact(&self, peer: NodeId) -> Option<Duration> {
        self.links.detector.lock().last_contact(peer).map(|at| self.clock.monotonic().since(at))
    }
}
