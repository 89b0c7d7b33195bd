//! Limits the size of a coordinator's committed offsets. The size is measured periodically, so it can exceed the limit by what
//! is committed in between. Existing offsets can always advance.

use super::lead::precheck;
use super::{Error, GroupCoordinator};
use flotilla_machine::groups::classic::Request;
use flotilla_machine::groups::{Command, Groups, OffsetCommit, Refusal};
use flotilla_raft::Shard;
use flotilla_types::GroupId;

/// The size of an offset in a checkpoint, without its group's name and its metadata.
const OFFSET_BYTES: usize = 48;
/// Metadata may always grow to this length, because clients store numbers in it.
const SHORT_METADATA_BYTES: usize = 64;

pub(crate) fn offsets_bytes(groups: &Groups) -> usize {
    let sizes = groups.iter().flat_map(|(id, group)| {
        group.offsets().values().map(|offset| OFFSET_BYTES + id.as_str().len() + offset.metadata.len())
    });
    sizes.sum()
}

impl GroupCoordinator {
    pub(super) fn check_offsets_budget(
        &self,
        shard: &Shard,
        id: &GroupId,
        command: &Command,
    ) -> Result<(), Error> {
        if !self.notices.full_coordinators.lock().contains(&shard.id()) {
            return Ok(());
        }
        precheck(shard, |groups| {
            let grows = |commit: &OffsetCommit| {
                let before = groups.get(id).and_then(|group| group.offset(commit.topic, commit.partition));
                before.is_none_or(|before| {
                    commit.metadata.len() > before.metadata.len().max(SHORT_METADATA_BYTES)
                })
            };
            if commits(command).iter().any(grows) {
                let what = "the bytes of the coordinator's offsets (broker.groups.offsets_bytes; delete unused groups)";
                return Err(Refusal::LimitReached { what, limit: self.config.groups.offsets_bytes.0 });
            }
            Ok(())
        })
    }
}

fn commits(command: &Command) -> &[OffsetCommit] {
    match command {
        Command::Commit { offsets, .. }
        | Command::CommitPending { offsets, .. }
        | Command::Seek { offsets, .. } => offsets,
        Command::CommitKafkaPending { commit, .. } => &commit.offsets,
        Command::Classic { request, .. } => match &**request {
            Request::Commit(commit) => &commit.offsets,
            _ => &[],
        },
        _ => &[],
    }
}
