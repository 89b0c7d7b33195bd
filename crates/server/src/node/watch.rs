//! What the node learns from its broker: whether it is ready, and where its peers are.

use super::join;
use crate::config::Config;
use crate::grpc::report_health;
use crate::http::{Pages, Readiness};
use crate::peer::PeerTransport;
use crate::peer::discovery::DiscoveryService;
use crate::peer::seeds::discover;
use crate::shutdown::{Phase, Phases};
use flotilla_broker::Broker;
use flotilla_raft::{PeerState, Transport as _};
use flotilla_types::NodeId;
use std::sync::Arc;
use std::time::Duration;
use tonic_health::server::HealthReporter;

/// Readiness is looked at when routes change, which tell also of nodes that come and go, and this often besides.
const LOOK: Duration = Duration::from_secs(1);
/// The same until the node has caught up.
const LOOK_AT_START: Duration = Duration::from_millis(50);
/// Interval between two searches for the members while no peer is connected.
const SEED_INTERVAL: Duration = Duration::from_secs(2);
const NO_CONTROLLER: &str = "the cluster's controller has no leader that is reachable from this node";

/// Keeps the probe's page and the health service true until the node drains.
pub(super) async fn readiness(
    broker: Arc<Broker>,
    discovery: DiscoveryService,
    pages: Pages,
    health: HealthReporter,
    phases: Phases,
) {
    let mut routes = broker.watch_routes();
    while phases.now() < Phase::Draining {
        let can_serve = broker.is_ready();
        // A node that already serves stays ready when the last initial node connects.
        let awaits_level = can_serve && phases.now() < Phase::Serving && broker.is_initializing_level();
        let ready = can_serve && !awaits_level;
        let readiness = match broker.quarantined() {
            // This reason includes the state of healing.
            Some(_) => Readiness::Not(format!("quarantined: {}", discovery.reason())),
            None if awaits_level => Readiness::Not("waiting for the new cluster's feature level".to_owned()),
            None if ready && broker.catching_up() != Some(0) => Readiness::Not(match broker.catching_up() {
                Some(1) => "catching up 1 replica".to_owned(),
                Some(count) => format!("catching up {count} replicas"),
                None => "checking whether the replicas are in sync".to_owned(),
            }),
            None if ready => match (broker.disk_error(), broker.coordinator_error()) {
                (None, None) => Readiness::Ready,
                (Some(why), _) => Readiness::ReadyBut(format!("disk: {why}")),
                (None, Some(why)) => Readiness::ReadyBut(format!("coordinators: {why}")),
            },
            None => Readiness::Not(why_not_ready(&broker)),
        };
        if pages.set(readiness.clone()) {
            report_health(&health, ready).await;
            tracing::info!("readiness: {readiness}");
        }
        if ready {
            phases.reach(Phase::Serving);
        }
        let is_starting = awaits_level || broker.catching_up() != Some(0);
        tokio::select! {
            () = phases.reached(Phase::Draining) => break,
            changed = routes.changed() => if changed.is_err() { break },
            () = tokio::time::sleep(if is_starting { LOOK_AT_START } else { LOOK }) => {}
        }
    }
    pages.set(Readiness::Not("stopping".to_owned()));
    report_health(&health, false).await;
}

fn why_not_ready(broker: &Broker) -> String {
    if let Some(why) = broker.controller_error() {
        return format!("this node's replica of the controller has stopped: {why}");
    }
    if !broker.has_metadata() {
        return "rebuilding the replica of the controller".to_owned();
    }
    let faults = broker.faults();
    if let Some(fault) = faults.get(&broker.node()) {
        return format!("this node {fault}");
    }
    match broker.rebuilding_replicas() {
        _ if broker.is_isolated() && !faults.is_empty() => {
            let links: Vec<String> =
                faults.iter().map(|(node, fault)| format!("node {node} ({})", fault.name())).collect();
            format!("{NO_CONTROLLER}, which is isolated: no contact with {}", links.join(", "))
        }
        _ if broker.routes().controller.is_none() => NO_CONTROLLER.to_owned(),
        0 if broker.routes().cluster.is_none() => "waiting for the cluster's metadata".to_owned(),
        0 => "waiting to compare this node's clock with the other nodes".to_owned(),
        1 => "rebuilding 1 replica".to_owned(),
        count => format!("rebuilding {count} replicas"),
    }
}

/// Tells the transport of every node of the cluster, as the controller names them.
pub(super) async fn peers(broker: Arc<Broker>, transport: Arc<PeerTransport>, phases: Phases) {
    let mut routes = broker.watch_routes();
    loop {
        routes.mark_unchanged();
        apply_routes(&broker, &transport);
        tokio::select! {
            () = phases.reached(Phase::Closing) => return,
            changed = routes.changed() => if changed.is_err() { return },
        }
    }
}

/// Exports the health checks.
pub(super) async fn health(broker: Arc<Broker>, phases: Phases) {
    const INTERVAL: std::time::Duration = std::time::Duration::from_secs(15);
    let export = async {
        loop {
            tokio::time::sleep(INTERVAL).await;
            broker.export_health().await;
        }
    };
    tokio::select! {
        () = phases.reached(Phase::Draining) => {}
        () = export => {}
    }
}

/// Updates the members, unless the routes only repeat the configuration.
pub(super) fn apply_routes(broker: &Broker, transport: &PeerTransport) {
    let routes = broker.routes();
    if routes.cluster.is_some() && broker.quarantined().is_none() {
        transport.update_members(|members| members.apply(&routes));
    }
}

/// Requests the members while no peer or no leader of the controller is known. The known peers may have moved, and they or this node may have been
/// removed.
pub(super) async fn seeds(
    config: Config,
    broker: Arc<Broker>,
    transport: Arc<PeerTransport>,
    phases: Phases,
) {
    let search = async {
        loop {
            tokio::time::sleep(SEED_INTERVAL).await;
            let is_down = |peer: NodeId| transport.state(peer) != PeerState::Up;
            let is_needed =
                transport.peers().into_iter().all(is_down) || broker.routes().controller.is_none();
            if !is_needed {
                continue;
            }
            let addresses = join::request::addresses(&config, transport.registry().members());
            let discovered = discover(&addresses, &config.peer, transport.shared.tls.as_ref()).await;
            transport.update_members(|members| members.merge(&discovered.members_of(config.cluster_id)));
            for seed in &discovered.seeds {
                if seed.cluster == config.cluster_id {
                    transport.set_announced(seed.node, &seed.advertised);
                    for (peer, address) in seed.announced.iter().filter(|(peer, _)| is_down(*peer)) {
                        transport.set_announced(*peer, address);
                    }
                }
            }
        }
    };
    tokio::select! {
        () = search => {}
        () = phases.reached(Phase::Draining) => {}
    }
}
