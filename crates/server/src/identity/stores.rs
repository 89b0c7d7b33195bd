//! The store of each peer, kept across restarts in the file `peers`.
//!
//! A node that has lost its disk does not have what it acknowledged. If it could vote, it might elect a leader that
//! lacks records. Its peers therefore refuse a new store until the controller has registered it with a higher epoch.
//!
//! The file is replaced as a whole. It has a line `node store epoch` for each peer. An epoch of 0 is omitted, because
//! builds that predate epochs must be able to read the file.

use super::files;
use flotilla_types::{LogIndex, Mutant, NodeId, StoreId, planted};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tokio::sync::watch;
use uuid::Uuid;

/// A store, and the epoch of its registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownStore {
    pub(crate) id: StoreId,
    pub(crate) epoch: LogIndex,
}

impl KnownStore {
    /// `None` if the id is not a UUID.
    pub(crate) fn from_wire(id: &str, epoch: u64) -> Option<Self> {
        Some(Self { id: StoreId(Uuid::parse_str(id).ok()?), epoch: LogIndex(epoch) })
    }

    /// Whether a node that was recorded with this store may use `other`.
    pub(crate) fn admits(self, other: Self) -> bool {
        other == self || other.epoch > self.epoch
    }
}

/// The store with the highest epoch for each node. Among equal epochs, the first one that was seen.
#[derive(Debug, Default)]
pub struct KnownStores {
    /// `None` = kept in memory only.
    path: Option<PathBuf>,
    stores: watch::Sender<BTreeMap<NodeId, KnownStore>>,
}

impl KnownStores {
    /// Reads the file at `path`, which may be missing. Fails if it is damaged, because a peer that has lost its records
    /// would then be accepted.
    pub fn open(path: &Path) -> Result<Self, String> {
        let text = files::read(path)?.unwrap_or_default();
        let stores = text.lines().map(parse).collect::<Option<BTreeMap<_, _>>>();
        let stores = stores.ok_or_else(|| format!("{} is damaged", path.display()))?;
        Ok(Self { path: Some(path.to_owned()), stores: watch::Sender::new(stores) })
    }

    /// Writes the file of a new store.
    pub(crate) fn create(path: &Path, stores: &BTreeMap<NodeId, KnownStore>) -> Result<(), String> {
        write(path, stores)
    }

    /// The recorded store of `node`.
    pub(crate) fn of(&self, node: NodeId) -> Option<KnownStore> {
        self.stores.borrow().get(&node).copied().filter(|_| !planted(Mutant::NodeIdReuse))
    }

    /// Whether `store` would become the record of `node`.
    pub(crate) fn is_newer(&self, node: NodeId, store: KnownStore) -> bool {
        self.of(node).is_none_or(|known| store.epoch > known.epoch)
    }

    /// Records `store` durably if it is newer, and returns the record. `before_replacing` runs first, under the same
    /// lock, if it takes the place of another store.
    pub(crate) fn meet(
        &self,
        node: NodeId,
        store: KnownStore,
        before_replacing: impl FnOnce() -> Result<(), String>,
    ) -> Result<KnownStore, String> {
        if let Some(known) = self.of(node).filter(|known| known.epoch >= store.epoch) {
            return Ok(known);
        }
        let mut result = Ok(store);
        // This is rare, so packets may wait for the lock while the files are written.
        self.stores.send_if_modified(|stores| {
            let known = stores.get(&node).copied().filter(|_| !planted(Mutant::NodeIdReuse));
            if let Some(known) = known.filter(|known| known.epoch >= store.epoch) {
                result = Ok(known);
                return false;
            }
            let mut changed = stores.clone();
            changed.insert(node, store);
            let replaces = store.epoch > LogIndex(0) && known.is_none_or(|known| known.id != store.id);
            let prepared = if replaces { before_replacing() } else { Ok(()) };
            match prepared.and_then(|()| self.path.as_ref().map_or(Ok(()), |path| write(path, &changed))) {
                Ok(()) => *stores = changed,
                Err(error) => result = Err(error),
            }
            result.is_ok()
        });
        result
    }

    /// Runs `action` unless `node` has a store with an epoch above `epoch`. The record cannot change meanwhile.
    pub(crate) fn if_current(&self, node: NodeId, epoch: LogIndex, action: impl FnOnce()) -> bool {
        let stores = self.stores.borrow();
        let is_current = !is_superseded(&stores, node, epoch);
        if is_current {
            action();
        }
        is_current
    }

    /// Waits until `node` has a store with an epoch above `epoch`.
    pub(crate) async fn superseded(&self, node: NodeId, epoch: LogIndex) {
        // The sender lives in self, so the wait cannot fail.
        self.stores.subscribe().wait_for(|stores| is_superseded(stores, node, epoch)).await.ok();
    }
}

fn is_superseded(stores: &BTreeMap<NodeId, KnownStore>, node: NodeId, epoch: LogIndex) -> bool {
    stores.get(&node).is_some_and(|known| known.epoch > epoch)
}

fn parse(line: &str) -> Option<(NodeId, KnownStore)> {
    let (node, rest) = line.split_once(' ')?;
    let (store, epoch) = rest.split_once(' ').unwrap_or((rest, "0"));
    Some((NodeId(node.parse().ok()?), KnownStore::from_wire(store, epoch.parse().ok()?)?))
}

fn write(path: &Path, stores: &BTreeMap<NodeId, KnownStore>) -> Result<(), String> {
    let mut text = String::new();
    for (node, KnownStore { id, epoch }) in stores {
        text += &match epoch.get() {
            0 => format!("{node} {id}\n"),
            epoch => format!("{node} {id} {epoch}\n"),
        };
    }
    files::write(path, &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(number: u128, epoch: u64) -> KnownStore {
        KnownStore { id: StoreId(Uuid::from_u128(number)), epoch: LogIndex(epoch) }
    }

    fn meet(stores: &KnownStores, node: u32, store: KnownStore) -> Result<KnownStore, String> {
        stores.meet(NodeId(node), store, || Ok(()))
    }

    #[test]
    fn a_store_is_known_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("peers");
        let stores = KnownStores::open(&path).unwrap();
        assert_eq!(meet(&stores, 2, store(7, 0)), Ok(store(7, 0)));
        let released = "2 00000000-0000-0000-0000-000000000007\n";
        assert_eq!(std::fs::read_to_string(&path).unwrap(), released);
        assert_eq!(meet(&stores, 3, store(8, 40)), Ok(store(8, 40)));
        let again = KnownStores::open(&path).unwrap();
        assert_eq!(meet(&again, 2, store(9, 0)), Ok(store(7, 0)), "the lost disk is noticed");
        assert_eq!(meet(&again, 3, store(9, 39)), Ok(store(8, 40)));
    }

    #[test]
    fn a_store_that_could_not_be_recorded_is_recorded_at_the_next_hello() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("peers");
        let stores = KnownStores::open(&path).unwrap();
        for store in [store(7, 0), store(8, 40)] {
            let before = stores.of(NodeId(2));
            std::fs::create_dir(path.with_extension("new")).unwrap();
            assert!(meet(&stores, 2, store).is_err());
            assert_eq!(stores.of(NodeId(2)), before);
            std::fs::remove_dir(path.with_extension("new")).unwrap();
            assert_eq!(meet(&stores, 2, store), Ok(store));
            assert_eq!(KnownStores::open(&path).unwrap().of(NodeId(2)), Some(store));
        }
    }

    #[test]
    fn a_damaged_file_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("peers");
        let bad_epoch = "2 7f1b6c1e-5d3a-4d0e-9c55-0d8a3f9b7a11 x";
        for damaged in ["2", "x 7f1b6c1e-5d3a-4d0e-9c55-0d8a3f9b7a11", "2 7f1b", "\0", bad_epoch] {
            std::fs::write(&path, damaged).unwrap();
            assert!(KnownStores::open(&path).is_err(), "{damaged}");
        }
    }
}
