//! The conformance suite for client packages. `conformance/README.md` defines the contract of their drivers.

pub mod behaviors;
mod driver;
pub mod endings;
mod exchange;
mod faults;
mod fleet;
mod mutations;
mod progress;
mod rules;

pub use driver::Driver;
pub use faults::Fault;

use crate::cluster::Cluster;
use crate::workload::{judge_with, scan};
use fleet::{Fleet, TOPIC};
use progress::PARTITIONS;

const NODES: u32 = 3;
/// Short timeouts, so that the partitions of a killed or paused member are reassigned soon.
const SETTINGS: &str =
    "[broker.groups]\nreconnect_timeout = \"2s\"\nsession_timeout = \"8s\"\nheartbeat_interval = \"500ms\"\n";

/// Runs the suite with `faults`, unless `FLOTILLA_TEST_FAULTS` lists others. Panics if the client does not conform.
pub async fn run(driver: &Driver, faults: &[Fault]) {
    let faults = Fault::from_environment().unwrap_or_else(|| faults.to_vec());
    let mut cluster = Cluster::start(NODES, SETTINGS).await;
    exchange::run(driver, &mut cluster).await;

    let mut fleet = Fleet::new(driver, &cluster).await;
    fleet.change_gracefully().await;
    fleet.kill_busy_worker().await;
    for (fault, node) in faults.into_iter().zip((1..=NODES).cycle()) {
        fault.inject(node, &mut cluster, &mut fleet).await;
    }
    let history = fleet.finish().await;

    scan(&cluster, TOPIC, PARTITIONS, &history).await;
    judge_with(&cluster, &history, rules::check);
    cluster.assert_healthy();
    mutations::assert_rejected(&history.events());
    println!("figure: {} records reached every role", history.acknowledged());
}
