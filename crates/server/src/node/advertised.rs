//! Checks that the addresses that this node advertises lead to it.
//!
//! An unreachable address is not reported, because it may be valid only on the clients' network.

use super::error::StartError;
use crate::config::Config;
use crate::shutdown::{Phase, Phases};
use flotilla_broker::{Broker, NodeSpec};
use flotilla_tls::Port;
use flotilla_tls::probe::{Server, node_port};
use flotilla_types::endpoint::is_loopback;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The interval doubles, because the other nodes often start at about the same time.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Probes per check. A load balancer sends some of them to the right node.
const PROBES: usize = 3;

/// Refuses to create a node with a wrong address. An existing node only logs a warning.
pub(super) async fn check(
    config: &Config,
    own: &NodeSpec,
    bound: SocketAddr,
    is_new: bool,
) -> Result<(), StartError> {
    for problem in config.address_problems() {
        if is_new && problem.is_error {
            return Err(StartError::Address(problem.message));
        }
        tracing::warn!("{}", problem.message);
    }
    // Only a joining node has peers that serve clients already.
    if is_new
        && !config.join.is_empty()
        && let Some(why) = misdirection(own, bound).await
    {
        return Err(StartError::Address(why));
    }
    Ok(())
}

/// Keeps the health check `addresses` up to date until the node drains.
pub(super) async fn run(own: NodeSpec, bound: SocketAddr, broker: Arc<Broker>, phases: Phases) {
    let checks = async {
        let (mut interval, mut was_wrong) = (INTERVAL_MIN, false);
        loop {
            let problem = misdirection(&own, bound).await;
            if let Some(problem) = problem.as_ref().filter(|_| !was_wrong) {
                tracing::warn!("{problem}");
            }
            was_wrong = problem.is_some();
            broker.set_address_error(problem);
            tokio::time::sleep(interval).await;
            interval = (interval * 2).min(INTERVAL_MAX);
        }
    };
    tokio::select! {
        () = checks => {}
        () = phases.reached(Phase::Draining) => {}
    }
}

async fn misdirection(own: &NodeSpec, bound: SocketAddr) -> Option<String> {
    let address = &own.client;
    // In a container, an advertised loopback address refers to the container's host.
    if address.parse() == Ok(bound) || (is_loopback(address) && !bound.ip().is_loopback()) {
        return None;
    }
    for _ in 0..PROBES {
        let found = node_port(address).await?;
        let other = || (found.node != own.id).then(|| format!("{address} belongs to node {}", found.node));
        if let Some(why) = Server::Node(found).mismatch(address, Port::Client).or_else(other) {
            return Some(format!(
                "the advertised address {why}: correct advertise.client or initial_nodes.client"
            ));
        }
    }
    None
}
