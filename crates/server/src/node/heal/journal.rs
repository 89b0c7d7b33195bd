//! The file `healing`: a registered store that has not been prepared yet.
//!
//! Every start completes the journal before it opens the store. Each step can be repeated, and the journal is removed
//! before the new store is created, so no step ever touches that store's data.

use super::cooldown;
use super::request::Registered;
use crate::identity::files::{self, Checked};
use crate::identity::{KnownBatches, KnownStore, KnownStores, Members, Synced, registration};
use crate::node::error::StartError;
use flotilla_broker::Registration;
use flotilla_broker::store::aside::Replaceable;
use flotilla_broker::store::{Expected, OpenError};
use flotilla_types::{ClusterId, NodeId, StoreId, TimestampMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;

const FILE: &str = "healing";

#[derive(Serialize, Deserialize)]
pub(in crate::node) struct Journal {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub store: StoreId,
    pub registration: Registration,
    /// Only names the directory for the old store.
    pub time: TimestampMs,
    /// Whether a quarantined store is replaced, and not an empty directory.
    pub had_store: bool,
    /// Taken from a serving peer. The old store's own records may be damaged, outdated or those of another cluster.
    pub peers: BTreeMap<NodeId, (KnownStore, Synced)>,
    #[serde(default)]
    pub members: Members,
    /// Whether the store is replaced because the node was removed, which does not indicate a failing disk.
    #[serde(default)]
    pub was_removed: bool,
}

impl Journal {
    /// The journal for an empty directory.
    pub fn new(
        expected: &Expected,
        store: StoreId,
        registered: Registered,
        members: Members,
        time: TimestampMs,
    ) -> Self {
        let (cluster, node, Registered { registration, peers, .. }) =
            (expected.cluster, expected.node, registered);
        Self {
            cluster,
            node,
            store,
            registration,
            time,
            had_store: false,
            peers,
            members,
            was_removed: false,
        }
    }

    pub fn save(&self, data_dir: &Path) -> Result<(), String> {
        files::write_checked(&data_dir.join(FILE), self)
    }

    fn apply(&self, directory: &Replaceable, expected: &Expected) -> Result<(), StartError> {
        let data_dir = &expected.path;
        if (self.cluster, self.node) != (expected.cluster, expected.node) {
            return Err(StartError::Store(OpenError::WrongIdentity {
                path: data_dir.clone(),
                found: format!("node {} of cluster {}", self.node, self.cluster),
                expected: format!("node {} of cluster {}", expected.node, expected.cluster),
            }));
        }
        // A store that was restored into the empty directory in the meantime may still return.
        let is_restored = !self.had_store && data_dir.join("identity").exists();
        if is_restored || !directory.replace(self.store, self.time)? {
            return Ok(());
        }
        self.write_files(data_dir).map_err(StartError::System)
    }

    fn write_files(&self, data_dir: &Path) -> Result<(), String> {
        let stores = self.peers.iter().map(|(node, (store, _))| (*node, *store)).collect();
        KnownStores::create(&data_dir.join("peers"), &stores)?;
        let batches = self.peers.iter().map(|(node, (_, synced))| (*node, *synced)).collect();
        KnownBatches::create(data_dir, &batches)?;
        self.members.save(data_dir, self.cluster, self.node)?;
        if self.had_store && !self.was_removed {
            cooldown::start(data_dir)?;
        }
        registration::save(data_dir, self.store, self.registration)
    }
}

/// The node that wrote the journal, if there is one.
pub(in crate::node) fn owner(data_dir: &Path) -> Option<(ClusterId, NodeId)> {
    let Ok(Checked::Valid(journal)) = files::read_checked::<Journal>(&data_dir.join(FILE)) else {
        return None;
    };
    Some((journal.cluster, journal.node))
}

/// Completes the journal, if there is one. Returns whether a registered store is ready to be created. Blocks.
pub(in crate::node) fn resume(expected: &Expected) -> Result<bool, StartError> {
    let path = expected.path.join(FILE);
    if path.exists() {
        let directory = Replaceable::lock(expected)?;
        match files::read_checked::<Journal>(&path).map_err(StartError::System)? {
            Checked::Valid(journal) => journal.apply(&directory, expected)?,
            // A store that was partly moved is quarantined again, and the node registers another one.
            Checked::Damaged => tracing::warn!(path = %path.display(), "ignoring a damaged file"),
            Checked::Missing => {}
        }
        files::remove(&path).map_err(StartError::System)?;
    }
    let Some(store) = expected.reserved_store_id().filter(|store| registration::is_replacement(*store))
    else {
        return Ok(false);
    };
    Ok(registration::load(&expected.path, store).map_err(StartError::System)?.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_broker::store::{Identity, OpenMode};
    use flotilla_types::{Generation, LogIndex};
    use std::fs;
    use uuid::Uuid;

    const PEER: NodeId = NodeId(1);
    const RECORD: (KnownStore, Synced) = (
        KnownStore { id: StoreId(Uuid::from_u128(7)), epoch: LogIndex(30) },
        Synced { incarnation: 4, batch: 100 },
    );

    /// Saves a journal in a directory that has the files of an old store.
    fn prepare(data_dir: &Path, had_store: bool) -> (Expected, Journal) {
        let (cluster, node) = (ClusterId(Uuid::from_u128(1)), NodeId(2));
        fs::write(data_dir.join("identity"), Identity::new(cluster, node).encode()).unwrap();
        for name in ["marker", "peers", "quarantine"] {
            fs::write(data_dir.join(name), "old").unwrap();
        }
        let mut members = Members::default();
        members.add(PEER, "node-1:7501", RECORD.0.epoch);
        let journal = Journal {
            cluster,
            node,
            store: registration::replacement_id(),
            registration: Registration {
                epoch: LogIndex(40),
                controller_generation: Generation(1),
                level: flotilla_types::FeatureLevel::OLDEST,
            },
            time: 5,
            had_store,
            peers: BTreeMap::from([(PEER, RECORD)]),
            members,
            was_removed: false,
        };
        journal.save(data_dir).unwrap();
        (Expected { path: data_dir.to_owned(), cluster, node, mode: OpenMode::Existing }, journal)
    }

    /// A directory in place of a file's temporary name fails the step that writes the file.
    #[test]
    fn a_start_continues_after_a_failure_at_each_step() {
        for step in ["identity", "peers", "peer-batches", "members", "heal-cooldown", "registration"] {
            let home = tempfile::tempdir().unwrap();
            let (data_dir, obstacle) = (home.path(), home.path().join(step).with_extension("new"));
            let (expected, journal) = prepare(data_dir, true);
            fs::create_dir(&obstacle).unwrap();
            assert!(resume(&expected).is_err(), "{step}");
            assert!(expected.has_only_own_files(), "{step}");
            fs::remove_dir(&obstacle).unwrap();
            assert!(resume(&expected).unwrap(), "{step}");
            // A crash before the journal is removed, and one before the store is created.
            journal.save(data_dir).unwrap();
            assert!(resume(&expected).unwrap() && !data_dir.join(FILE).exists(), "{step}");
            assert!(resume(&expected).unwrap(), "{step}");

            assert_eq!(expected.reserved_store_id(), Some(journal.store));
            assert_eq!(registration::load(data_dir, journal.store), Ok(Some(journal.registration)));
            assert_eq!(KnownStores::open(&data_dir.join("peers")).unwrap().of(PEER), Some(RECORD.0));
            assert_eq!(KnownBatches::open(data_dir).unwrap().of(PEER), RECORD.1);
            assert_eq!(Members::load(data_dir, journal.cluster, journal.node).unwrap(), journal.members);
            assert_eq!(fs::read_to_string(data_dir.join("quarantined-5/peers")).unwrap(), "old");
            assert!(cooldown::is_active(data_dir) && !data_dir.join("quarantine").exists(), "{step}");
            assert!(expected.has_only_own_files(), "{step}");
        }
    }

    #[test]
    fn a_wipe_starts_no_cooldown() {
        let home = tempfile::tempdir().unwrap();
        let (expected, _) = prepare(home.path(), false);
        for name in ["identity", "marker"] {
            fs::remove_file(home.path().join(name)).unwrap();
        }
        assert!(resume(&expected).unwrap());
        assert!(!cooldown::is_active(home.path()) && !home.path().join("quarantined-5").exists());
    }

    #[test]
    fn a_journal_that_does_not_apply_moves_nothing() {
        for case in ["a restored store", "a damaged journal", "another node"] {
            let home = tempfile::tempdir().unwrap();
            let (expected, journal) = prepare(home.path(), case != "a restored store");
            match case {
                "a damaged journal" => fs::write(home.path().join(FILE), "{}").unwrap(),
                "another node" => Journal { node: NodeId(3), ..journal }.save(home.path()).unwrap(),
                _ => {}
            }
            assert_eq!(resume(&expected).ok(), (case != "another node").then_some(false), "{case}");
            assert!(home.path().join("marker").exists(), "{case}");
        }
    }
}
