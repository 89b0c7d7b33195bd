//! Which data directory each peer has, kept across restarts in the file `peers`.
//!
//! A node that lost its disk and was set up anew under its old id does not have what it acknowledged. If it
//! could vote, it might elect a leader that lacks records. A node that has met it before knows its store and
//! refuses the new one.
//!
//! The file is text, a line `node store` for each peer, replaced as a whole.

use super::files;
use flotilla_types::{Mutant, NodeId, StoreId, planted};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use uuid::Uuid;

/// Store ids by node, as first heard.
#[derive(Debug, Default)]
pub struct KnownStores {
    /// `None` = kept in memory only.
    path: Option<PathBuf>,
    stores: Mutex<BTreeMap<NodeId, StoreId>>,
}

impl KnownStores {
    /// Reads what was kept at `path`; nothing where there is no such file. `Err` where it is damaged:
    /// without it a peer that lost its records would be believed.
    pub fn open(path: &Path) -> Result<Self, String> {
        let text = files::read(path)?.unwrap_or_default();
        let stores = text.lines().map(parse).collect::<Option<BTreeMap<_, _>>>();
        let stores = stores.ok_or_else(|| format!("{} is damaged", path.display()))?;
        Ok(Self { path: Some(path.to_owned()), stores: Mutex::new(stores) })
    }

    /// Writes the file of a new node, with the other founders of its cluster.
    pub(crate) fn create(path: &Path, founders: &BTreeMap<NodeId, StoreId>) -> Result<(), String> {
        write(path, founders)
    }

    /// The recorded store of `node`.
    pub(crate) fn of(&self, node: NodeId) -> Option<StoreId> {
        self.stores.lock().get(&node).copied().filter(|_| !planted(Mutant::NodeIdReuse))
    }

    /// The store that `node` is known with; `store` is remembered if none is, unless that cannot be written.
    pub fn meet(&self, node: NodeId, store: StoreId) -> Result<Option<StoreId>, String> {
        let mut stores = self.stores.lock();
        if let Some(known) = stores.get(&node).filter(|_| !planted(Mutant::NodeIdReuse)) {
            return Ok(Some(*known));
        }
        stores.insert(node, store);
        // Once in a peer's life: the others may wait for the lock.
        if let Some(path) = &self.path
            && let Err(error) = write(path, &stores)
        {
            stores.remove(&node);
            return Err(error);
        }
        Ok(None)
    }
}

fn parse(line: &str) -> Option<(NodeId, StoreId)> {
    let (node, store) = line.split_once(' ')?;
    Some((NodeId(node.parse().ok()?), StoreId(Uuid::parse_str(store).ok()?)))
}

fn write(path: &Path, stores: &BTreeMap<NodeId, StoreId>) -> Result<(), String> {
    let mut text = String::new();
    for (node, store) in stores {
        text += &format!("{node} {store}\n");
    }
    files::write(path, &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_known_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("peers");
        let store = |number| StoreId(Uuid::from_u128(number));
        let stores = KnownStores::open(&path).unwrap();
        assert_eq!(stores.meet(NodeId(2), store(7)), Ok(None));
        assert_eq!(stores.meet(NodeId(3), store(8)), Ok(None));
        let again = KnownStores::open(&path).unwrap();
        assert_eq!(again.meet(NodeId(2), store(9)), Ok(Some(store(7))), "the lost disk is noticed");
        assert_eq!(again.meet(NodeId(3), store(8)), Ok(Some(store(8))));
    }

    #[test]
    fn a_store_that_could_not_be_recorded_is_recorded_at_the_next_hello() {
        let directory = tempfile::tempdir().unwrap();
        let (path, store) = (directory.path().join("peers"), StoreId(Uuid::from_u128(7)));
        let stores = KnownStores::open(&path).unwrap();
        std::fs::create_dir(path.with_extension("new")).unwrap();
        assert!(stores.meet(NodeId(2), store).is_err());
        std::fs::remove_dir(path.with_extension("new")).unwrap();
        assert_eq!(stores.meet(NodeId(2), store), Ok(None));
        assert_eq!(KnownStores::open(&path).unwrap().meet(NodeId(2), store), Ok(Some(store)));
    }

    #[test]
    fn a_damaged_file_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("peers");
        for damaged in ["2", "x 7f1b6c1e-5d3a-4d0e-9c55-0d8a3f9b7a11", "2 7f1b", "\0"] {
            std::fs::write(&path, damaged).unwrap();
            assert!(KnownStores::open(&path).is_err(), "{damaged}");
        }
    }
}
