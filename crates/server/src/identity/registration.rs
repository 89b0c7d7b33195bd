//! The controller's registration of this node's store, kept in the file `registration`.
//!
//! A node's first store has no such file. A store that replaces another must never start without it, because it would
//! act as the first store. Its id is therefore a UUID of version 8 instead of 4, which outlasts the loss of the file.

use super::files::{self, Checked};
use flotilla_broker::Registration;
use flotilla_broker::store::Identity;
use flotilla_types::{LogIndex, StoreId};
use serde::{Deserialize, Serialize};
use std::path::Path;
use uuid::{Builder, Uuid, Version};

const FILE: &str = "registration";

#[derive(Serialize, Deserialize)]
struct Saved {
    store: StoreId,
    registration: Registration,
}

/// A random id for a store that replaces another.
pub(crate) fn replacement_id() -> StoreId {
    StoreId(Builder::from_bytes(Uuid::new_v4().into_bytes()).with_version(Version::Custom).into_uuid())
}

pub(crate) fn is_replacement(store: StoreId) -> bool {
    store.0.get_version() == Some(Version::Custom)
}

pub(crate) fn save(data_dir: &Path, store: StoreId, registration: Registration) -> Result<(), String> {
    files::write_checked(&data_dir.join(FILE), &Saved { store, registration })
}

/// The registration of `store`. `None` if it was lost and must be requested again.
pub(crate) fn load(data_dir: &Path, store: StoreId) -> Result<Option<Registration>, String> {
    Ok(match files::read_checked::<Saved>(&data_dir.join(FILE))? {
        Checked::Valid(saved) if saved.store == store => Some(saved.registration),
        Checked::Valid(_) | Checked::Missing => (!is_replacement(store)).then(Registration::default),
        Checked::Damaged => None,
    })
}

/// The epoch of the store in `data_dir`, without opening it. `None` if the files do not show it.
pub(crate) fn last_epoch(data_dir: &Path) -> Option<LogIndex> {
    match files::read_checked::<Saved>(&data_dir.join(FILE)).ok()? {
        Checked::Valid(saved) => Some(saved.registration.epoch),
        Checked::Missing => (!is_replacement(Identity::read(data_dir)?.store)).then_some(LogIndex(0)),
        Checked::Damaged => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::{FeatureLevel, Generation};

    #[test]
    fn only_a_first_store_starts_without_a_registration() {
        let directory = tempfile::tempdir().unwrap();
        let (first, second, third) = (StoreId(Uuid::new_v4()), replacement_id(), replacement_id());
        let loaded = || [first, second, third].map(|store| load(directory.path(), store).unwrap());
        assert_eq!(loaded(), [Some(Registration::default()), None, None]);

        let registration = Registration {
            epoch: LogIndex(40),
            controller_generation: Generation(1),
            level: FeatureLevel::OLDEST,
        };
        save(directory.path(), second, registration).unwrap();
        assert_eq!(loaded(), [Some(Registration::default()), Some(registration), None]);

        let path = directory.path().join(FILE);
        let sound = std::fs::read(&path).unwrap();
        for bit in 0..sound.len() * 8 {
            let mut damaged = sound.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            std::fs::write(&path, damaged).unwrap();
            assert_eq!(loaded(), [None; 3], "bit {bit}");
        }
    }
}
