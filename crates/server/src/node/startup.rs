//! How a node starts: with its existing store, by creating one, or in quarantine.

use super::quarantine::Quarantine;
use crate::config::Config;
use flotilla_broker::store::{Expected, OpenMode};

/// What a node does with its data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Startup {
    /// Opens its store, and refuses an empty directory unless a peer knows this node.
    Existing,
    /// In an empty directory, creates a store once all initial nodes have confirmed that this is safe.
    InitAll,
    /// The same, but a majority is enough when the other nodes have been unreachable for 30 s.
    InitMajority,
    /// In an empty directory, creates a store at once. The cluster id is new, so no other node can know this one.
    Dev,
    /// Does not open the store, and stays quarantined until it can heal.
    Quarantined(Quarantine),
}

impl From<OpenMode> for Startup {
    fn from(mode: OpenMode) -> Self {
        match mode {
            OpenMode::Existing => Self::Existing,
            OpenMode::Init => Self::InitAll,
        }
    }
}

impl Startup {
    /// The store that the data directory must contain.
    pub(super) fn expected(&self, config: &Config) -> Expected {
        let mode = match self {
            Self::InitAll | Self::InitMajority | Self::Dev => OpenMode::Init,
            Self::Existing | Self::Quarantined(_) => OpenMode::Existing,
        };
        Expected { path: config.data_dir.clone(), cluster: config.cluster_id, node: config.node_id, mode }
    }
}
