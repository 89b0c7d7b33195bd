//! Stops a replica whose applied entries are missing from the leader's log.
//!
//! That happens only if a majority has lost acknowledged entries, for example through an old copy of a directory. This
//! replica may then hold the only copy of them. openraft assumes that committed entries match, and would continue the
//! log on top of them.

use crate::error::BrokenCause;
use crate::host::Host;
use crate::shard::Shard;
use crate::types::{LogId, Vote, from_raft};
use crate::wire::Refusal;
use flotilla_types as types;
use std::cmp::Ordering;
use std::sync::Arc;

impl Host {
    /// Checks entries of the log of the leader with `vote`, before consensus receives them.
    pub(crate) fn check_divergence(
        &self,
        shard: &Arc<Shard>,
        vote: &Vote,
        entries: impl IntoIterator<Item = LogId>,
    ) -> Result<(), Refusal> {
        let Some(applied) = shard.replica.applied().as_ref().map(from_raft) else { return Ok(()) };
        let conflict = entries.into_iter().map(|id| from_raft(&id)).find(|id| contradicts(*id, applied));
        let Some(conflict) = conflict else { return Ok(()) };
        // A deposed leader may have entries that were never committed; consensus rejects its request.
        let own_term = shard.replica.log.vote().map_or(0, |own| own.leader_id.term);
        if vote.leader_id.term < own_term.max(applied.term.0) {
            return Ok(());
        }
        shard.replica.health.break_down(BrokenCause::Invariant, format!(
            "the leader has entry {conflict}, but this replica has applied {applied}: the other replicas have lost \
             acknowledged entries; this replica has stopped and keeps its data"
        ));
        let shard = Arc::clone(shard);
        self.runtime.spawn(async move {
            let _ = shard.raft.shutdown().await;
        });
        Err(Refusal::Stopped)
    }
}

/// Whether one log cannot contain both entries. Terms never decrease within a log.
fn contradicts(entry: types::LogId, applied: types::LogId) -> bool {
    match entry.index.cmp(&applied.index) {
        Ordering::Less => entry.term > applied.term,
        Ordering::Equal => entry.term != applied.term,
        Ordering::Greater => entry.term < applied.term,
    }
}
