//! The highest batch number that each peer has reported as synced, kept across restarts in the file `peer-batches`.
//!
//! A synced batch survives kills and power cuts, so a peer that later starts with a lower number runs on an old copy of
//! its directory. The file has a line `node incarnation batch` for each peer. It may lag, which only delays detection.

use super::files;
use flotilla_types::{Mutant, NodeId, planted};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const FILE: &str = "peer-batches";

/// A synced batch, and the process that reported it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Synced {
    pub(crate) incarnation: u64,
    pub(crate) batch: u64,
}

impl Synced {
    /// Whether a process that found `start_batch` on its disk lacks this batch. It is 0 while the store is not open.
    pub(crate) const fn is_missing_in(self, incarnation: u64, start_batch: u64) -> bool {
        start_batch != 0 && incarnation != self.incarnation && start_batch < self.batch
    }
}

/// Synced batches by node.
#[derive(Debug, Default)]
pub(crate) struct KnownBatches {
    /// `None` = kept in memory only.
    path: Option<PathBuf>,
    reported: Mutex<BTreeMap<NodeId, Synced>>,
    /// The file's content. Locked while it is written, unlike `reported`, which every packet needs.
    saved: Mutex<BTreeMap<NodeId, Synced>>,
}

impl KnownBatches {
    pub(crate) fn open(data_dir: &Path) -> Result<Self, String> {
        let path = data_dir.join(FILE);
        let text = files::read(&path)?.unwrap_or_default();
        let known = text.lines().map(parse).collect::<Option<BTreeMap<_, _>>>();
        let known =
            known.ok_or_else(|| format!("{} is damaged: delete it and start again", path.display()))?;
        Ok(Self { path: Some(path), reported: Mutex::new(known.clone()), saved: Mutex::new(known) })
    }

    /// Writes the file of a new store.
    pub(crate) fn create(data_dir: &Path, known: &BTreeMap<NodeId, Synced>) -> Result<(), String> {
        write(&data_dir.join(FILE), known)
    }

    pub(crate) fn of(&self, node: NodeId) -> Synced {
        let known = self.reported.lock().get(&node).copied();
        known.filter(|_| !planted(Mutant::NodeIdReuse)).unwrap_or_default()
    }

    /// Records the number in a packet of an accepted peer.
    pub(crate) fn record(&self, node: NodeId, synced: Synced) {
        let mut reported = self.reported.lock();
        let known = reported.entry(node).or_default();
        if synced.batch > known.batch {
            *known = synced;
        }
    }

    /// Durably removes the number of a peer whose store was replaced. Blocks.
    pub(crate) fn reset(&self, node: NodeId) -> Result<(), String> {
        self.reported.lock().remove(&node);
        self.save()
    }

    /// Writes the file if anything has changed. Blocks.
    pub(crate) fn save(&self) -> Result<(), String> {
        let mut saved = self.saved.lock();
        let reported = self.reported.lock().clone();
        let Some(path) = self.path.as_ref().filter(|_| reported != *saved) else { return Ok(()) };
        write(path, &reported)?;
        *saved = reported;
        Ok(())
    }
}

fn write(path: &Path, known: &BTreeMap<NodeId, Synced>) -> Result<(), String> {
    let mut text = String::new();
    for (node, Synced { incarnation, batch }) in known {
        text += &format!("{node} {incarnation} {batch}\n");
    }
    files::write(path, &text)
}

fn parse(line: &str) -> Option<(NodeId, Synced)> {
    let (node, rest) = line.split_once(' ')?;
    let (incarnation, batch) = rest.split_once(' ')?;
    let synced = Synced { incarnation: incarnation.parse().ok()?, batch: batch.parse().ok()? };
    Some((NodeId(node.parse().ok()?), synced))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_number_is_known_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let batches = KnownBatches::open(directory.path()).unwrap();
        let highest = Synced { incarnation: 8, batch: 120 };
        batches.record(NodeId(2), highest);
        batches.record(NodeId(2), Synced { incarnation: 7, batch: 100 });
        batches.save().unwrap();
        assert_eq!(KnownBatches::open(directory.path()).unwrap().of(NodeId(2)), highest);
        std::fs::write(directory.path().join("peer-batches"), "2 8").unwrap();
        assert!(KnownBatches::open(directory.path()).unwrap_err().contains("peer-batches is damaged"));
    }
}
