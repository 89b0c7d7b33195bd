//! Determines the node's ids and its peers before the store is opened, and joins a cluster if the directory is empty.
//!
//! A join ends like a heal: the registration is saved in the [`journal`], from which the store is created. After a crash
//! before that, the node is a member without a store, and heals.

pub(super) mod request;

use super::blocking::blocking;
use super::client_ports::ClientPorts;
use super::context::Context;
use super::error::StartError;
use super::heal::journal::{self, Journal};
use super::heal::request::{BACKOFF_MAX, BACKOFF_MIN};
use super::quarantine::Quarantine;
use super::startup::Startup;
use crate::config::Config;
use crate::http::Readiness;
use crate::identity::{Exclusion, Members, files, registration};
use crate::peer::discovery::{DiscoveryService, NodeState};
use crate::peer::seeds::discover;
use flotilla_broker::NodeSpec;
use flotilla_broker::store::Identity;
use flotilla_broker::store::aside::Replaceable;
use flotilla_proto::peer::v1 as wire;
use flotilla_types::{NodeId, StoreId};
use request::{Joiner, Response};
use std::sync::Arc;

/// Sets the ids that the configuration omits to those in the data directory.
pub(super) fn read_ids(config: &mut Config) {
    let data_dir = &config.data_dir;
    let identity = Identity::read(data_dir).map(|identity| (identity.cluster, identity.node));
    let found = identity.or_else(|| journal::owner(data_dir)).or_else(|| Members::owner(data_dir));
    let Some((cluster, node)) = found else { return };
    if config.cluster_id.0.is_nil() {
        config.cluster_id = cluster;
    }
    if config.node_id == NodeId(0) {
        config.node_id = node;
    }
}

/// Completes the ids in the configuration, loads the members, and returns how the start continues.
pub(super) async fn prepare(
    context: &mut Context,
    discovery: &DiscoveryService,
    clients: &ClientPorts,
    own: NodeSpec,
    startup: Startup,
) -> Result<Startup, StartError> {
    // Only an empty directory with --init could create a store.
    let expected = Startup::InitAll.expected(&context.config);
    let is_quarantined = matches!(startup, Startup::Quarantined(_));
    let (members, is_empty, removal) = blocking(move || {
        let is_registered = !is_quarantined && journal::resume(&expected)?;
        let (data_dir, cluster, node) = (&expected.path, expected.cluster, expected.node);
        let members = Members::load(data_dir, cluster, node).map_err(StartError::System)?;
        let epoch = registration::last_epoch(data_dir).unwrap_or_else(|| members.epoch_of(node));
        let removal = members.removal(node, epoch).map(|at| Exclusion::Removed { cluster, node, at });
        if removal.is_some() && !is_quarantined {
            // Fails if another process uses the directory.
            Replaceable::lock(&expected)?;
        }
        let is_empty = !is_registered && expected.makes_store();
        Ok::<_, StartError>((members, is_empty, removal))
    })
    .await?;
    context.members.write().merge(&members);

    let config = &context.config;
    let startup = match removal.filter(|_| !is_quarantined) {
        Some(removal) => {
            Startup::Quarantined(Quarantine::excluded(&config.data_dir, &removal, no_store(), 0))
        }
        None => startup,
    };
    if config.join.is_empty() {
        return Ok(startup);
    }
    let may_create = matches!(startup, Startup::InitAll | Startup::InitMajority | Startup::Dev)
        && config.listed().is_some();
    if is_empty && !may_create && !matches!(startup, Startup::Quarantined(_)) {
        return tokio::select! {
            joined = join(context, discovery, own) => joined,
            never = clients.close_connections() => match never {},
        };
    }
    if config.cluster_id.0.is_nil() || config.node_id == NodeId(0) {
        return Err(StartError::Join(if is_empty {
            "--init requires cluster_id on a node that is listed in initial_nodes".to_owned()
        } else {
            format!("{} has no readable identity: set node_id and cluster_id", config.data_dir.display())
        }));
    }
    // The file of the members is damaged, or an early release did not write it.
    if !is_empty && context.peers().is_empty() && members.is_empty() {
        let discovered = discover(&config.join, &config.peer, context.tls.as_ref()).await;
        context.members.write().merge(&discovered.members_of(config.cluster_id));
    }
    Ok(if may_create || matches!(startup, Startup::Quarantined(_)) { startup } else { Startup::Existing })
}

/// Waits until the cluster has registered a store for this node, or reports that the node must heal.
async fn join(
    context: &mut Context,
    discovery: &DiscoveryService,
    own: NodeSpec,
) -> Result<Startup, StartError> {
    discovery.set(NodeState::Joining);
    check_directory(&context.config).await?;
    let mut joiner = Joiner {
        config: context.config.clone(),
        tls: context.tls.clone(),
        own,
        store: registration::replacement_id(),
        was_removed: false,
        members: Arc::clone(&context.members),
    };
    let mut backoff = BACKOFF_MIN;
    let (node, outcome) = loop {
        match joiner.attempt().await {
            Response::Registered(node, registered) => break (node, Ok(registered)),
            Response::Member { node, peer } => break (node, Err(Exclusion::Replaced { peer })),
            Response::Invalid(why) => return Err(StartError::Join(why)),
            Response::Blocked(why) => {
                let why = format!("waiting to join the cluster: {why}");
                if discovery.set_reason(&why) {
                    tracing::info!("{why}");
                    context.pages.set(Readiness::Not(why));
                }
            }
        }
        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(BACKOFF_MAX);
    };
    let cluster = joiner.config.cluster_id;
    (context.config.cluster_id, context.config.node_id) = (cluster, node);
    let startup = match outcome {
        Ok(registered) => {
            let expected = Startup::Existing.expected(&context.config);
            let members = context.members.read().clone();
            let journal = Journal::new(&expected, joiner.store, registered, members, context.clock.wall());
            blocking(move || {
                let _locked = Replaceable::lock(&expected)?;
                journal.save(&expected.path).map_err(StartError::System)
            })
            .await?;
            tracing::info!(%node, %cluster, "joined the cluster");
            Startup::Existing
        }
        Err(exclusion) => {
            check_not_running(&joiner, node).await?;
            Startup::Quarantined(Quarantine::excluded(&context.config.data_dir, &exclusion, no_store(), 0))
        }
    };
    discovery.identify(cluster, node);
    discovery.set(NodeState::Opening);
    context.pages.set(Readiness::Not("starting".to_owned()));
    Ok(startup)
}

/// The cluster must not gain a member that cannot create its store.
async fn check_directory(config: &Config) -> Result<(), StartError> {
    let expected = Startup::Existing.expected(config);
    blocking(move || {
        if !expected.has_only_own_files() {
            let path = expected.path.display();
            return Err(StartError::Join(format!(
                "{path} contains other files: use an empty data directory"
            )));
        }
        let _locked = Replaceable::lock(&expected)?;
        files::check_writable(&expected.path).map_err(StartError::System)
    })
    .await
}

/// Refuses the id of a member that runs elsewhere. This node would replace its store as soon as it stops.
async fn check_not_running(joiner: &Joiner, node: NodeId) -> Result<(), StartError> {
    let addresses: Vec<String> =
        joiner.members.read().address_of(node).map(str::to_owned).into_iter().collect();
    let discovered = discover(&addresses, &joiner.config.peer, joiner.tls.as_ref()).await;
    let running = discovered.seeds.iter().find(|seed| {
        (seed.cluster, seed.node) == (joiner.config.cluster_id, node)
            && seed.state != wire::NodeState::Joining
    });
    running.map_or(Ok(()), |seed| {
        Err(StartError::Join(format!(
            "node {node} is already running at {}: set an unused node_id or none, or stop that node to replace it",
            seed.address
        )))
    })
}

const fn no_store() -> StoreId {
    StoreId(uuid::Uuid::nil())
}
