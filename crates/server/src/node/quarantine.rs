//! Why a node stays out of consensus, and how it can heal.

use crate::identity::{Exclusion, Recorded};
use flotilla_types::StoreId;
use std::path::Path;

/// Why a node stays out of consensus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quarantine {
    pub(super) why: String,
    /// `None` if the node must not heal.
    pub(super) loss: Option<Loss>,
}

/// What the data directory of a quarantined node contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// No store.
    Empty,
    /// A damaged store or an old copy, which must be replaced.
    Unusable,
    /// A sound store without a valid registration, which the controller may accept again.
    Unregistered { store: StoreId, last_batch: u64 },
    /// The files of a removed node, which are replaced only after `flotilla node add`.
    Removed,
    /// No store, and the cluster exists without this node. The start continues with a join.
    NotJoined,
}

impl Quarantine {
    /// Logs the reason.
    pub(super) fn new(data_dir: &Path, why: String, loss: Option<Loss>) -> Self {
        tracing::error!(path = %data_dir.display(), why, "the node is quarantined");
        Self { why, loss }
    }

    /// `start_batch` is the store's last batch when it was opened, or 0 if it does not exist.
    pub(super) fn excluded(data_dir: &Path, exclusion: &Exclusion, store: StoreId, start_batch: u64) -> Self {
        let loss = match exclusion {
            Exclusion::NotMember { .. } => None,
            Exclusion::Removed { .. } => Some(Loss::Removed),
            Exclusion::OldCopy { .. } => Some(Loss::Unusable),
            Exclusion::Replaced { .. } => Some(Loss::replaced(store, start_batch)),
        };
        Self::new(data_dir, exclusion.to_string(), loss)
    }

    /// As [`Self::excluded`], and saves the exclusion for later starts. Blocks.
    pub(super) fn record(data_dir: &Path, exclusion: &Exclusion, store: StoreId, start_batch: u64) -> Self {
        exclusion.record(data_dir, store, start_batch);
        Self::excluded(data_dir, exclusion, store, start_batch)
    }

    /// The exclusion that an earlier start saved for this store.
    pub(super) fn recorded(
        data_dir: &Path,
        store: StoreId,
        start_batch: u64,
    ) -> Result<Option<Self>, String> {
        let Some(Recorded { why, is_replaced, start_batch: earlier }) = Exclusion::recorded(data_dir, store)?
        else {
            return Ok(None);
        };
        // Batches that an old copy wrote before its exclusion must not make it look current.
        let last_batch = earlier.filter(|batch| *batch > 0).unwrap_or(start_batch).min(start_batch);
        let loss = if is_replaced { Loss::replaced(store, last_batch) } else { Loss::Unusable };
        Ok(Some(Self::new(data_dir, why, Some(loss))))
    }
}

impl Loss {
    fn replaced(store: StoreId, last_batch: u64) -> Self {
        if last_batch == 0 { Self::Empty } else { Self::Unregistered { store, last_batch } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::NodeId;

    #[test]
    fn an_exclusion_leads_to_the_same_healing_after_a_restart() {
        let (store, peer) = (StoreId(uuid::Uuid::from_u128(1)), NodeId(1));
        // The last batch at the exclusion, and at the next start.
        for (exclusion, batches, loss) in [
            (Exclusion::Replaced { peer }, (0, 0), Some(Loss::Empty)),
            (Exclusion::Replaced { peer }, (5, 8), Some(Loss::Unregistered { store, last_batch: 5 })),
            (Exclusion::OldCopy { peer, found: 5, synced: 7 }, (5, 8), Some(Loss::Unusable)),
            (Exclusion::NotMember { peer }, (0, 0), None),
        ] {
            let directory = tempfile::tempdir().unwrap();
            assert_eq!(Quarantine::record(directory.path(), &exclusion, store, batches.0).loss, loss);
            let recorded = Quarantine::recorded(directory.path(), store, batches.1).unwrap();
            assert_eq!(recorded.and_then(|quarantine| quarantine.loss), loss, "{exclusion}");
        }
    }
}
