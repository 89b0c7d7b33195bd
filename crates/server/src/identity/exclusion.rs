//! Why peers keep a node with an intact or empty directory out of consensus.
//!
//! The reason is saved in the file `quarantine`, because the only peer that has the proof may be down at the next start.
//! Its lines are the store id, the message, and for a replaced store its last batch. A removal is saved in the file
//! `members` instead, because it also applies to a store whose id is unreadable.

use super::{Members, files};
use flotilla_types::{ClusterId, LogIndex, NodeId, StoreId};
use std::path::Path;

const FILE: &str = "quarantine";
/// Starts the message of [`Exclusion::Replaced`] in every release.
const REPLACED: &str = "the data directory was lost or replaced";

/// What a peer knows about this node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Exclusion {
    /// The store lacks batches that it had synced.
    #[error(
        "the data directory is an old copy: it ends at batch {found}, but node {peer} knows that batch {synced} was synced"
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
    #[error("{REPLACED}: the cluster exists, and node {peer} knows this node with another store")]
    Replaced {
        /// The node that has the proof.
        peer: NodeId,
    },
    /// The cluster was created without this node.
    #[error(
        "the cluster exists, and node {peer} reports that this node is not a member; \
         to add it, set `join` to the peer address of a member and start it again"
    )]
    NotMember {
        /// The node that reported it.
        peer: NodeId,
    },
    /// The node was removed after its store was registered.
    #[error("node {node} was removed from the cluster")]
    Removed {
        cluster: ClusterId,
        node: NodeId,
        /// The index of the removal in the controller's log.
        at: LogIndex,
    },
}

/// An exclusion that an earlier start saved.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Recorded {
    pub(crate) why: String,
    pub(crate) is_replaced: bool,
    /// The store's last batch when it was started before the exclusion. Earlier releases did not save it.
    pub(crate) start_batch: Option<u64>,
}

impl Exclusion {
    /// Saves the reason. Blocks.
    pub(crate) fn record(&self, data_dir: &Path, store: StoreId, start_batch: u64) {
        let write = |text: String| files::write(&data_dir.join(FILE), &text);
        let saved = match *self {
            // A wrong node id is corrected in the configuration, and is checked at every start.
            Self::NotMember { .. } => return,
            Self::OldCopy { .. } => write(format!("{store}\n{self}\n")),
            Self::Replaced { .. } => write(format!("{store}\n{self}\n{start_batch}\n")),
            Self::Removed { cluster, node, at } => {
                Members::load(data_dir, cluster, node).and_then(|mut members| {
                    members.remove(node, at);
                    members.save(data_dir, cluster, node)
                })
            }
        };
        if let Err(error) = saved {
            tracing::error!("the quarantine may not survive a restart: {error}");
        }
    }

    /// The reason that an earlier start saved for this store.
    pub(crate) fn recorded(data_dir: &Path, store: StoreId) -> Result<Option<Recorded>, String> {
        let path = data_dir.join(FILE);
        let text = files::read(&path)?.unwrap_or_default();
        let Some(rest) = text.strip_prefix(&format!("{store}\n")) else { return Ok(None) };
        let (message, start_batch) = rest.split_once('\n').unwrap_or((rest, ""));
        // Earlier releases appended advice that no longer applies.
        let why = message.split_once("; ").map_or(message, |(why, _)| why);
        Ok(Some(Recorded {
            why: format!("{why} (recorded in {})", path.display()),
            is_replaced: why.starts_with(REPLACED),
            start_batch: start_batch.trim().parse().ok(),
        }))
    }

    /// Removes the saved reason, once the store has returned.
    pub(crate) fn clear(data_dir: &Path) -> Result<(), String> {
        files::remove(&data_dir.join(FILE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_outlasts_a_restart_and_applies_to_its_store_only() {
        let [store, other] = [1, 2].map(|number| StoreId(uuid::Uuid::from_u128(number)));
        let peer = NodeId(1);
        for (exclusion, expected) in [
            (Exclusion::OldCopy { peer, found: 5, synced: 9 }, Some((false, None))),
            (Exclusion::Replaced { peer }, Some((true, Some(5)))),
            (Exclusion::NotMember { peer }, None),
        ] {
            let directory = tempfile::tempdir().unwrap();
            exclusion.record(directory.path(), store, 5);
            let why = format!("{exclusion} (recorded in {})", directory.path().join(FILE).display());
            let expected =
                expected.map(|(is_replaced, start_batch)| Recorded { why, is_replaced, start_batch });
            assert_eq!(Exclusion::recorded(directory.path(), store), Ok(expected));
            assert_eq!(Exclusion::recorded(directory.path(), other), Ok(None));
            Exclusion::clear(directory.path()).unwrap();
            assert_eq!(Exclusion::recorded(directory.path(), store), Ok(None));
        }
    }

    #[test]
    fn the_file_of_an_earlier_release_is_read_without_its_advice() {
        let (directory, store) = (tempfile::tempdir().unwrap(), StoreId(uuid::Uuid::from_u128(1)));
        for (message, is_replaced) in [
            ("the data directory was lost or replaced: the cluster exists", true),
            ("the data directory is an old copy: it ends at batch 5", false),
        ] {
            let path = directory.path().join(FILE);
            std::fs::write(&path, format!("{store}\n{message}; stop this node\n")).unwrap();
            let why = format!("{message} (recorded in {})", path.display());
            let expected = Recorded { why, is_replaced, start_batch: None };
            assert_eq!(Exclusion::recorded(directory.path(), store), Ok(Some(expected)));
        }
    }
}
