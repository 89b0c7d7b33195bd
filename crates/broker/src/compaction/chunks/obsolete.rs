//! Deletes the files that no later state of a replica can list.
//!
//! A `Seal` adds only chunks of its own term, with ids above all earlier ones. An unlisted file is therefore obsolete once
//! a later term, or an id at least as high, is applied. A file that waits for its `Seal` stays, also if a restart has
//! rolled the applied state back. Such an older state may list deleted files, until the log is applied again.

use super::with_files;
use crate::core::Core;
use flotilla_raft::Shard;
use flotilla_types::{Chunk, ChunkId, LogId, LogIndex, Monotonic, ShardId};
use std::collections::BTreeMap;
use std::time::Duration;

/// An obsolete file stays for this long, for reads and copies that have started with the previous list.
pub(super) const GRACE: Duration = Duration::from_secs(10);

/// A replica's list as of one applied entry.
pub(super) struct AppliedList {
    pub chunks: BTreeMap<ChunkId, Chunk>,
    last_id: Option<ChunkId>,
    applied: LogId,
}

impl AppliedList {
    pub fn of(shard: &Shard) -> Option<Self> {
        shard.read(|state| {
            let list = state.partition()?.chunks();
            let chunks = list.local().map(|chunk| (chunk.id, *chunk)).collect();
            Some(Self { chunks, last_id: list.last_id(), applied: state.applied()? })
        })
    }

    fn is_obsolete(&self, id: ChunkId) -> bool {
        !self.chunks.contains_key(&id) && (id.term < self.applied.term || Some(id) <= self.last_id)
    }
}

/// The obsolete files of a replica, each with the time and the applied entry at which it was found.
#[derive(Default)]
pub(super) struct Obsolete(BTreeMap<ChunkId, (Monotonic, LogIndex)>);

impl Obsolete {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn update(&mut self, list: &AppliedList, stored: &[ChunkId], now: Monotonic) {
        let before = std::mem::take(&mut self.0);
        for id in stored.iter().filter(|id| list.is_obsolete(**id)) {
            self.0.insert(*id, before.get(id).copied().unwrap_or((now, list.applied.index)));
        }
    }

    /// Deletes the files whose grace period has ended.
    pub async fn delete_due(&self, core: &Core, shard: ShardId) -> Result<(), String> {
        let (now, mut due) = (core.clock.monotonic(), self.0.clone());
        due.retain(|_, (found_at, _)| now.since(*found_at) >= GRACE);
        if due.is_empty() || core.serving()?.host.is_pinned() {
            return Ok(());
        }
        let store = core.serving()?.store.clone();
        with_files(core, move |files| {
            // An entry can be applied before it is synced here. Its state is written only afterwards.
            let written =
                store.shard_marks(shard).ok().and_then(|marks| marks.applied).map(|applied| applied.id.index);
            due.retain(|_, (_, index)| Some(*index) <= written);
            due.into_keys().try_for_each(|id| files.delete(shard, id))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::Term;

    #[test]
    fn a_file_is_obsolete_only_if_no_later_seal_can_list_it() {
        let id = |term, number| ChunkId { term: Term(term), number };
        let list = AppliedList {
            chunks: [id(2, 1), id(3, 4)].map(|id| (id, Chunk { id, ..Chunk::default() })).into(),
            last_id: Some(id(3, 5)),
            applied: LogId { term: Term(3), index: LogIndex(9) },
        };
        let files = [id(2, 1), id(2, 9), id(3, 3), id(3, 4), id(3, 5), id(3, 6), id(4, 0)];
        let obsolete =
            |list: &AppliedList| files.into_iter().filter(|id| list.is_obsolete(*id)).collect::<Vec<_>>();
        assert_eq!(obsolete(&list), [id(2, 9), id(3, 3), id(3, 5)]);
        let applied = LogId { term: Term(2), index: LogIndex(1) };
        assert!(obsolete(&AppliedList { chunks: BTreeMap::new(), last_id: None, applied }).is_empty());
    }
}
