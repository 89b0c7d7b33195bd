//! Opens or creates the store, or determines that the node is quarantined.

use super::admission::{Admission, PeerKnowledge};
use super::blocking::blocking;
use super::context::Context;
use super::error::StartError;
use super::heal::journal;
use super::quarantine::{Loss, Quarantine};
use super::startup::Startup;
use crate::config::Config;
use crate::identity::{Identity, KnownBatches, KnownStores, PeerRegistry, RemovalScope, registration};
use crate::peer::PeerTransport;
use crate::peer::discovery::NodeState;
use crate::permissions;
use flotilla_broker::Registration;
use flotilla_broker::store::aside::Replaceable;
use flotilla_broker::store::{
    Expected, NodeLevel, OpenError, OpenMode, Opened, ReplicaRecord, RocksStore, Store,
};
use flotilla_types::{Clock, FeatureLevel, Generation, LevelRange, LogIndex, ShardId, StoreId};
use std::path::Path;
use std::sync::Arc;

/// A store that may be used.
pub(super) struct OpenStore {
    pub store: Arc<RocksStore>,
    pub registration: Registration,
}

/// The open store, or the reason why the node is quarantined.
pub(super) type Storage = Result<OpenStore, Quarantine>;

/// Opens the store. It creates one only if the controller has registered it, or the other initial nodes have confirmed
/// that the cluster is new.
pub(super) async fn open(
    context: &Context,
    admission: &Admission<'_>,
    startup: Startup,
) -> Result<Storage, StartError> {
    let expected = startup.expected(&context.config);
    match open_or_create(context, admission, startup).await {
        Err(error @ StartError::Store(OpenError::Empty(_))) if expected.has_only_own_files() => {
            match admission.before_refusing(expected.reserved_store_id()).await {
                PeerKnowledge::Nothing => Err(error),
                PeerKnowledge::Excluded(quarantine) => Ok(Err(quarantine)),
                // The cluster already counts the reserved store among its founders.
                PeerKnowledge::Founder => open_or_create(context, admission, Startup::InitAll).await,
            }
        }
        opened => opened,
    }
}

async fn open_or_create(
    context: &Context,
    admission: &Admission<'_>,
    startup: Startup,
) -> Result<Storage, StartError> {
    let mut expected = startup.expected(&context.config);
    if let Startup::Quarantined(quarantine) = startup {
        return Ok(Err(quarantine));
    }
    let directory = expected.clone();
    if blocking(move || journal::resume(&directory)).await? {
        expected.mode = OpenMode::Init;
    } else if expected.makes_store()
        && let Some(quarantine) = admission.before_creating(&expected, &startup).await?
    {
        return Ok(Err(quarantine));
    }
    let (config, clock) = (context.config.clone(), Arc::clone(&context.clock));
    let has_peers = !context.peers().is_empty() || !config.join.is_empty();
    blocking(move || open_store(&config, &expected, has_peers, clock)).await
}

/// Blocks. A store that turns out to be quarantined is closed again.
fn open_store(
    config: &Config,
    expected: &Expected,
    has_peers: bool,
    clock: Arc<dyn Clock>,
) -> Result<Storage, StartError> {
    let on_fatal = Arc::new(|why: &str| -> () { crate::exit::fatal(why) });
    let store = match RocksStore::open(&config.store, expected, on_fatal, clock)? {
        Opened::Sound(store) => store,
        Opened::Quarantined(damage) => {
            return damaged(config, expected, has_peers, damage.to_string()).map(Err);
        }
    };
    let (data_dir, id, last_batch) = (&expected.path, store.identity().store, store.start_batch());
    if let Some(quarantine) = Quarantine::recorded(data_dir, id, last_batch).map_err(StartError::System)? {
        return Ok(Err(quarantine));
    }
    // A first store that has returned can have a later generation of the controller, and then needs its registration.
    let record = store.shard_marks(ShardId::CONTROLLER).ok().and_then(|marks| marks.record);
    let has_returned = record.is_some_and(|record| record != ReplicaRecord::Live(Generation::FIRST));
    let saved = registration::load(data_dir, id).map_err(StartError::System)?;
    Ok(match saved.filter(|saved| !has_returned || saved.epoch > LogIndex(0)) {
        Some(registration) => Ok(OpenStore { store: Arc::new(store), registration }),
        None => {
            let why = format!("{} is missing or damaged", data_dir.join("registration").display());
            Err(Quarantine::new(data_dir, why, Some(Loss::Unregistered { store: id, last_batch })))
        }
    })
}

/// A damaged store may be replaced only if the node has peers, and the store is its own.
fn damaged(
    config: &Config,
    expected: &Expected,
    has_peers: bool,
    why: String,
) -> Result<Quarantine, StartError> {
    if !has_peers {
        return Ok(Quarantine { why, loss: None });
    }
    match Replaceable::lock(expected).and_then(|directory| directory.check_owner(&config.store)) {
        Ok(()) => Ok(Quarantine { why, loss: Some(Loss::Unusable) }),
        Err(error @ (OpenError::WrongIdentity { .. } | OpenError::TooNew { .. })) => {
            Ok(Quarantine::new(&expected.path, format!("{why}; it is not replaced, because {error}"), None))
        }
        Err(error) => Err(error.into()),
    }
}

/// Checks the permissions of the data directory and of the files with secrets or trusted keys.
pub(super) fn check_permissions(config: &Config) {
    for path in
        [&config.data_dir, &config.tls.key, &config.auth.admin_token_file, &config.archive.credentials_file]
    {
        permissions::check(path);
    }
    for path in
        [&config.tls.ca, Path::new(&config.auth.openid.keys), &config.auth.openid.ca, &config.archive.ca]
    {
        permissions::check_trusted(path);
    }
    for listener in config.kafka.listeners.values() {
        permissions::check(&listener.key);
        permissions::check_trusted(&listener.ca);
    }
}

/// Loads this node's identity and its records of the other nodes.
pub(super) fn peer_registry(
    context: &Context,
    storage: &Storage,
    address: String,
) -> Result<PeerRegistry, String> {
    let Config { cluster_id, node_id, data_dir, .. } = &context.config;
    let members = Arc::clone(&context.members);
    let epoch = match storage {
        Ok(open) => open.registration.epoch,
        Err(_) => registration::last_epoch(data_dir).unwrap_or_else(|| members.read().epoch_of(*node_id)),
    };
    let me = Identity {
        cluster: *cluster_id,
        node: *node_id,
        store: storage.as_ref().map_or(StoreId(uuid::Uuid::nil()), |open| open.store.identity().store),
        epoch,
        incarnation: context.random.bits(),
    };
    let Ok(OpenStore { store, .. }) = storage else {
        let level = NodeLevel::in_memory(LevelRange::SUPPORTED, FeatureLevel::OLDEST);
        return Ok(PeerRegistry::new(me, KnownStores::default(), level).with_members(members, address));
    };
    let registry =
        PeerRegistry::new(me, KnownStores::open(&data_dir.join("peers"))?, Arc::clone(store.level()))
            .with_members(members, address);
    Ok(registry.with_batches(KnownBatches::open(data_dir)?, store.start_batch(), store.synced_batch()))
}

/// Waits until the store may take part in consensus. If a peer shows that it must not, closes it.
pub(super) async fn admit(
    storage: Storage,
    admission: &Admission<'_>,
    transport: &Arc<PeerTransport>,
) -> Result<Storage, StartError> {
    let (quarantine, store) = match storage {
        Err(quarantine) => (quarantine, None),
        Ok(open) => match admission.before_consensus(transport).await? {
            None => return Ok(Ok(open)),
            Some(quarantine) => (quarantine, Some(open.store)),
        },
    };
    transport.registry().set_removal_scope(match quarantine.loss {
        Some(Loss::Unusable | Loss::Unregistered { .. }) => RemovalScope::Store,
        Some(Loss::Empty) => RemovalScope::Id,
        Some(Loss::Removed | Loss::NotJoined) | None => RemovalScope::Nothing,
    });
    admission.discovery.set(NodeState::Quarantined(Arc::clone(transport)));
    admission.discovery.set_reason(&quarantine.why);
    if let Some(store) = store {
        blocking(move || store.close()).await.map_err(StartError::system)?;
    }
    Ok(Err(quarantine))
}
