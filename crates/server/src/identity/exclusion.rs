//! Why peers keep a node with an intact or empty directory out of consensus.
//!
//! The reason is saved in the file `quarantine`, because the only peer that has the proof may be down at the next start.

use super::files;
use flotilla_types::{NodeId, StoreId};
use std::path::Path;

const FILE: &str = "quarantine";

/// What a peer knows about this node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Exclusion {
    /// The store lacks batches that it had synced.
    #[error(
        "the data directory is an old copy: it ends at batch {found}, but node {peer} knows that batch {synced} was synced; \
         stop this node, put the newer directory back and keep the other nodes running"
    )]
    OldCopy {
        /// The node that has the proof.
        peer: NodeId,
        /// The last batch at this node's start.
        found: u64,
        /// The last batch that the peer knows of.
        synced: u64,
    },
    /// The node had another store.
    #[error(
        "the data directory was lost or replaced: the cluster exists, and node {peer} knows this node with another store; \
         stop this node, mount or put back its original directory and keep the other nodes running"
    )]
    Replaced {
        /// The node that has the proof.
        peer: NodeId,
    },
    /// The cluster was created without this node.
    #[error(
        "the cluster exists, and node {peer} reports that this node is not a member; \
         nodes cannot be added to a cluster: stop this node and remove it from initial_nodes"
    )]
    NotMember {
        /// The node that reported it.
        peer: NodeId,
    },
}

impl Exclusion {
    /// Logs and saves the reason, and returns it. Blocks.
    pub(crate) fn record(&self, data_dir: &Path, store: StoreId) -> String {
        let why = self.to_string();
        tracing::error!(path = %data_dir.display(), why, "the node is quarantined");
        // A wrong node id is corrected in the configuration, and is checked at every start.
        if !matches!(self, Self::NotMember { .. })
            && let Err(error) = files::write(&data_dir.join(FILE), &format!("{store}\n{why}\n"))
        {
            tracing::error!("the quarantine may not survive a restart: {error}");
        }
        why
    }

    /// The reason that an earlier start saved for this store.
    pub(crate) fn recorded(data_dir: &Path, store: StoreId) -> Result<Option<String>, String> {
        let path = data_dir.join(FILE);
        let text = files::read(&path)?.unwrap_or_default();
        let Some(why) = text.strip_prefix(&format!("{store}\n")) else { return Ok(None) };
        let why = format!("{} (recorded in {})", why.trim(), path.display());
        tracing::error!(path = %data_dir.display(), why, "the node is quarantined");
        Ok(Some(why))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_outlasts_a_restart_and_applies_to_its_store_only() {
        let [store, other] = [1, 2].map(|number| StoreId(uuid::Uuid::from_u128(number)));
        let peer = NodeId(1);
        for (exclusion, lasts) in [
            (Exclusion::OldCopy { peer, found: 5, synced: 9 }, true),
            (Exclusion::Replaced { peer }, true),
            (Exclusion::NotMember { peer }, false),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let why = exclusion.record(directory.path(), store);
            let recorded = Exclusion::recorded(directory.path(), store).unwrap();
            assert_eq!(recorded.is_some_and(|recorded| recorded.starts_with(&why)), lasts, "{why}");
            assert_eq!(Exclusion::recorded(directory.path(), other), Ok(None));
        }
    }
}
