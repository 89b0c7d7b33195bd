//! Rebuilds a shard from an [exported](crate::cut) checkpoint and entries: in memory, or as the writes of a new replica.
//!
//! The new replica is the only voter in every membership of its log, so a later member never finds its id in one from the
//! source. The hash chain does not cover memberships.

use crate::applier::remove_superseded;
use crate::encoding::{
    Checkpoint, empty_nodes, encode_log_id, encode_membership, encode_stored_membership, encode_vote,
};
use crate::types::{Membership, StoredMembership, Vote, from_raft, raft_id, to_raft};
use bytes::Bytes;
use flotilla_machine::{self as machine, Applied, Command, Kind};
use flotilla_store::{EntryKind, LogRow, Write};
use flotilla_types::{LogId, LogIndex, NodeId, ReplicaId, ShardId, Term, WriteSet};
use std::collections::BTreeSet;

/// The state in an encoded checkpoint.
pub fn load(kind: Kind, checkpoint: Bytes) -> Result<machine::Shard, String> {
    let checkpoint = Checkpoint::decode(checkpoint).map_err(|error| format!("its checkpoint is {error}"))?;
    let state = machine::Shard::load(kind, &checkpoint.rows).map_err(|broken| broken.to_string())?;
    if state.applied() != Some(from_raft(&checkpoint.at)) {
        return Err(format!("its checkpoint at {} has another state", checkpoint.at));
    }
    Ok(state)
}

/// Applies the next entry, and verifies the checksums of its batches.
pub fn replay(state: &mut machine::Shard, row: &LogRow) -> Result<Applied, String> {
    let applied = if row.kind == EntryKind::Command {
        let command = Command::decode(&row.header).map_err(|error| format!("entry {}: {error}", row.id))?;
        if !command.has_intact_batches(&row.payload) {
            return Err(format!("entry {}: a batch does not match its checksum", row.id));
        }
        state.apply(row.id, &command)
    } else {
        state.skip(row.id)
    };
    applied.map_err(|broken| format!("entry {}: {broken}", row.id))
}

/// The first replica of a restored shard. Submit its writes in the order of the methods.
#[derive(Clone, Copy, Debug)]
pub struct Seed {
    pub shard: ShardId,
    pub node: NodeId,
    /// Above the terms of all restored entries.
    pub term: Term,
}

impl Seed {
    pub fn vote(self) -> Write {
        Write::Vote { shard: self.shard, vote: encode_vote(&Vote::new(self.term.get(), self.raft_id())) }
    }

    /// Installs a state as the snapshot. `None` if it has applied nothing.
    pub fn snapshot(self, state: &machine::Shard) -> Option<Write> {
        let applied = state.applied()?;
        let (at, checkpoint) = (to_raft(applied), self.checkpoint(applied, state));
        Some(Write::Install {
            shard: self.shard,
            applied,
            membership: encode_stored_membership(&checkpoint.membership),
            mark: encode_log_id(&at),
            checkpoint: checkpoint.encode(),
            rows: checkpoint.rows,
        })
    }

    /// Replays exported entries, and returns the writes that store them as applied. openraft would load all unapplied entries
    /// into memory at once.
    pub fn apply(self, state: &mut machine::Shard, rows: Vec<LogRow>) -> Result<Vec<Write>, String> {
        let (mut writes, mut changes) = (Vec::new(), WriteSet::default());
        for (count, row) in (1..).zip(&rows) {
            let applied = replay(state, row)?;
            changes.index.extend(applied.changes.index);
            changes.state.extend(applied.changes.state);
            changes.jobs.extend(applied.changes.jobs);
            if applied.checkpoint || count == rows.len() {
                remove_superseded(&mut changes.state);
                writes.push(Write::Apply {
                    shard: self.shard,
                    changes: std::mem::take(&mut changes),
                    applied: row.id,
                    membership: encode_stored_membership(&self.membership_at(row.id)),
                    checkpoint: applied
                        .checkpoint
                        .then(|| (row.id.index, self.checkpoint(row.id, state).encode())),
                });
            }
        }
        if !rows.is_empty() {
            writes.insert(0, self.entries(rows));
        }
        Ok(writes)
    }

    /// Removes the entries up to a stored checkpoint, which has the given state.
    pub fn purge(self, checkpoint: &machine::Shard) -> Option<Write> {
        let at = checkpoint.applied()?;
        let index_below = checkpoint.partition().map(|partition| partition.next_offset()).unwrap_or_default();
        Some(Write::Purge {
            shard: self.shard,
            upto: at.index,
            mark: encode_log_id(&to_raft(at)),
            index_below,
        })
    }

    /// Appends `commands` after the entry `last`. A log that has an entry of [`Seed::term`] is complete. These entries
    /// stay unapplied, so that a later restore can truncate them and continue.
    pub fn finish(self, last: LogId, commands: &[Command]) -> Write {
        let commands = commands.iter().map(|command| (EntryKind::Command, command.encode()));
        let entries = commands.chain([(EntryKind::Blank, Bytes::new())]).zip(last.index.get() + 1..);
        let rows = entries.map(|((kind, header), index)| LogRow {
            id: LogId { term: self.term, index: LogIndex(index) },
            kind,
            header,
            payload: Bytes::new(),
        });
        self.entries(rows.collect())
    }

    fn entries(self, mut rows: Vec<LogRow>) -> Write {
        for row in rows.iter_mut().filter(|row| row.kind == EntryKind::Membership) {
            row.header = encode_membership(&self.membership());
        }
        Write::Append { shard: self.shard, rows, keep_cached: false }
    }

    fn checkpoint(self, at: LogId, state: &machine::Shard) -> Checkpoint {
        Checkpoint { at: to_raft(at), membership: self.membership_at(at), rows: state.rows() }
    }

    fn membership_at(self, at: LogId) -> StoredMembership {
        StoredMembership::new(Some(to_raft(at)), self.membership())
    }

    fn raft_id(self) -> u64 {
        raft_id(ReplicaId::first(self.node))
    }

    fn membership(self) -> Membership {
        Membership::new(vec![BTreeSet::from([self.raft_id()])], empty_nodes([self.raft_id()]))
            .expect("the voter is among the nodes")
    }
}
