//! Writes the first entry of a new shard, which lists its voters.
//!
//! That entry is identical on all founders, so any of them may write it.

use crate::encoding::empty_nodes;
use crate::error::Error;
use crate::host::Host;
use crate::log_store::row_of;
use crate::metrics::Cause;
use crate::shard::Shard;
use crate::types::{Entry, Membership, raft_id, to_raft};
use flotilla_store::Write;
use flotilla_types::{LogId, NodeId, ReplicaId};
use openraft::EntryPayload;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A founder that has voted waits this many election timeouts for the first entry.
const TIMEOUTS_AFTER_VOTE: u32 = 3;

impl Host {
    /// Initializes a founder's empty log, unless a leader replicates to it first.
    pub(crate) fn initialize(self: &Arc<Self>, shard: &Arc<Shard>, founders: &[NodeId]) {
        let config = &self.links.config;
        let delay = if founders.first() == Some(&self.links.node) {
            Duration::ZERO
        } else {
            let spread = config.election_max_ms - config.election_min_ms;
            Duration::from_millis(config.election_max_ms + self.links.random.below(spread.max(1)))
        };
        let delay_after_vote = config.election_max() * TIMEOUTS_AFTER_VOTE;
        let generation = shard.replica_id().generation;
        let voters: BTreeSet<u64> =
            founders.iter().map(|node| raft_id(ReplicaId { node: *node, generation })).collect();
        let (host, shard) = (Arc::downgrade(self), shard.clone());
        self.runtime.spawn(async move {
            tokio::time::sleep(delay).await;
            if !shard.needs_first_entry() {
                return;
            }
            if shard.log.vote().is_none() {
                shard.note_cause(Cause::First);
                match shard.raft.initialize(empty_nodes(voters.iter().copied())).await {
                    Ok(()) => return,
                    Err(error) => {
                        tracing::debug!(shard = %shard.id(), %error, "shard not initialized on this node");
                    }
                }
            }
            tokio::time::sleep(delay_after_vote).await;
            if let Some(host) = host.upgrade()
                && let Err(error) = host.initialize_after_vote(&shard, voters).await
            {
                tracing::warn!(shard = %shard.id(), %error, "cannot initialize the shard");
            }
        });
    }

    /// Restarts a replica with the first entry. Openraft does not initialize a replica that has voted, and a replica
    /// without voters cannot campaign, so the shard would never have a leader if that candidate is lost.
    async fn initialize_after_vote(
        self: &Arc<Self>,
        shard: &Shard,
        voters: BTreeSet<u64>,
    ) -> Result<(), Error> {
        let id = shard.id();
        let membership = Membership::new(vec![voters.clone()], empty_nodes(voters))
            .map_err(|error| Error::Refused { shard: id, why: error.to_string() })?;
        let _turn = self.turn.lock().await;
        if !shard.needs_first_entry() || shard.refusal().is_some() || self.stopping.load(Ordering::Acquire) {
            return Ok(());
        }
        tracing::info!(shard = %id, "restarting a new replica that has voted but received no entries");
        let entry =
            Entry { log_id: to_raft(LogId::default()), payload: EntryPayload::Membership(membership) };
        let append = Write::Append { shard: id, rows: vec![row_of(&entry)], keep_cached: false };
        self.restart_with(shard, || Ok(((), Vec::from_iter(shard.log.last().is_none().then_some(append)))))
            .await
    }
}

impl Shard {
    fn needs_first_entry(&self) -> bool {
        self.log.last().is_none() && !self.is_stopped()
    }
}
