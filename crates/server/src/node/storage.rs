//! Opens or creates the store, or determines that the node is quarantined.

use super::admission::Admission;
use super::blocking::blocking;
use super::context::Context;
use super::error::StartError;
use crate::config::Config;
use crate::identity::{Identity, KnownBatches, KnownStores, PeerRegistry};
use crate::peer::PeerTransport;
use crate::peer::discovery::NodeState;
use crate::permissions;
use flotilla_broker::store::{Expected, NodeLevel, OpenMode, Opened, RocksStore, Store};
use flotilla_types::{FeatureLevel, LevelRange, StoreId};
use std::path::Path;
use std::sync::Arc;

/// What a node does with its data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Startup {
    /// Opens its store, and refuses an empty directory.
    Existing,
    /// In an empty directory, creates a store once all initial nodes have confirmed that this is safe.
    InitAll,
    /// The same, but a majority is enough when the other nodes have been unreachable for 30 s.
    InitMajority,
    /// Does not touch the directory, and stays quarantined for this reason.
    Quarantined(String),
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
            Self::InitAll | Self::InitMajority => OpenMode::Init,
            Self::Existing | Self::Quarantined(_) => OpenMode::Existing,
        };
        Expected { path: config.data_dir.clone(), cluster: config.cluster_id, node: config.node_id, mode }
    }
}

/// The open store, or the reason why the node is quarantined.
pub(super) type Storage = Result<Arc<RocksStore>, String>;

/// Opens the store. Before it creates one, it waits for the other initial nodes to confirm that this is safe.
pub(super) async fn open(
    context: &Context,
    admission: &Admission<'_>,
    startup: Startup,
) -> Result<Storage, StartError> {
    let expected = startup.expected(&context.config);
    let needs_all = startup == Startup::InitAll;
    let quarantined = match startup {
        Startup::Quarantined(why) => Some(why),
        _ if expected.makes_store() => admission.before_creating(&expected, needs_all).await?,
        _ => None,
    };
    if let Some(why) = quarantined {
        return Ok(Err(why));
    }
    let (settings, clock) = (context.config.store.clone(), Arc::clone(&context.clock));
    let on_fatal = Arc::new(|why: &str| -> () { crate::exit::fatal(why) });
    Ok(match blocking(move || RocksStore::open(&settings, &expected, on_fatal, clock)).await? {
        Opened::Sound(store) => Ok(Arc::new(store)),
        Opened::Quarantined(quarantine) => Err(quarantine.to_string()),
    })
}

/// Checks the permissions of the data directory and of the files with secrets or trusted keys.
pub(super) fn check_permissions(config: &Config) {
    for path in [&config.data_dir, &config.tls.key, &config.auth.admin_token_file] {
        permissions::check(path);
    }
    for path in [&config.tls.ca, Path::new(&config.auth.openid.keys), &config.auth.openid.ca] {
        permissions::check_trusted(path);
    }
}

/// Loads this node's identity and its records of the other nodes.
pub(super) fn peer_registry(context: &Context, storage: &Storage) -> Result<PeerRegistry, String> {
    let Config { cluster_id, node_id, data_dir, .. } = &context.config;
    let me = Identity {
        cluster: *cluster_id,
        node: *node_id,
        store: storage.as_ref().map_or(StoreId(uuid::Uuid::nil()), |store| store.identity().store),
        incarnation: context.random.bits(),
    };
    let Ok(store) = storage else {
        let level = NodeLevel::in_memory(LevelRange::SUPPORTED, FeatureLevel::BASE);
        return Ok(PeerRegistry::new(me, KnownStores::default(), level));
    };
    let registry =
        PeerRegistry::new(me, KnownStores::open(&data_dir.join("peers"))?, Arc::clone(store.level()));
    Ok(registry.with_batches(KnownBatches::open(data_dir)?, store.start_batch(), store.synced_batch()))
}

/// Waits until the store may take part in consensus. If a peer shows that it must not, closes it.
pub(super) async fn admit(
    storage: Storage,
    admission: &Admission<'_>,
    transport: &Arc<PeerTransport>,
) -> Result<Storage, StartError> {
    let (why, store) = match storage {
        Err(why) => (why, None),
        Ok(store) => match admission.before_consensus(transport).await? {
            None => return Ok(Ok(store)),
            Some(why) => (why, Some(store as Arc<dyn Store>)),
        },
    };
    admission.discovery.set(NodeState::Quarantined);
    admission.discovery.set_reason(&why);
    if let Some(store) = store {
        blocking(move || store.close()).await.map_err(StartError::system)?;
    }
    Ok(Err(why))
}
