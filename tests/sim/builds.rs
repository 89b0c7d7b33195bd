//! Mixed builds: nodes are upgraded and rolled back when they restart, while the feature level rises.
//!
//! An old build is this build with the range of the previous release.

use crate::calls::context;
use crate::cluster::Cluster;
use crate::params::{WITH_RECOVERY, WITH_STALLS};
use flotilla_broker::membership::FeatureUpdate;
use flotilla_tests::dice::Dice;
use flotilla_types::{FeatureLevel, LevelRange, NodeId};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const PREVIOUS: LevelRange = LevelRange::up_to(FeatureLevel::OLDEST);
/// Interval between two attempts to finalize without the offline nodes.
const FINALIZE_INTERVAL: Duration = Duration::from_secs(4);

/// Chooses the build for each start of a node.
#[derive(Debug)]
pub struct Builds {
    /// False in two of three seeds, and once the faults have ended.
    is_mixed: AtomicBool,
    /// Whether nodes start with the feature levels of the previous release.
    is_previous: AtomicBool,
    dice: Mutex<Dice>,
}

impl Builds {
    /// The builds of a seed.
    pub fn new(seed: u64) -> Self {
        Self {
            // A forced recovery requires the current build on all survivors.
            is_mixed: AtomicBool::new(seed.is_multiple_of(3) && seed < WITH_RECOVERY),
            is_previous: AtomicBool::new(seed.is_multiple_of(5) && seed >= WITH_STALLS),
            dice: Mutex::new(Dice::new(seed ^ 0x001e_7e15)),
        }
    }

    /// Upgrades each node at its next start. Returns whether the nodes run the previous release.
    pub fn start_upgrade(&self) -> bool {
        self.is_previous.swap(false, Ordering::Relaxed)
    }

    /// The range of the build that starts on a disk of this level. An old build refuses a raised disk format.
    pub fn choose(&self, disk: FeatureLevel) -> LevelRange {
        if self.is_previous.load(Ordering::Relaxed) {
            return PREVIOUS;
        }
        let may_be_old = self.is_mixed.load(Ordering::Relaxed) && disk <= PREVIOUS.max;
        if may_be_old && self.dice.lock().below(3) == 0 { PREVIOUS } else { LevelRange::SUPPORTED }
    }
}

fn is_old(cluster: &Cluster, id: NodeId) -> bool {
    cluster.running(id).is_some_and(|(_, host)| host.support(id).lacks(FeatureLevel::LATEST))
}

/// An operator who finalizes without the nodes that are offline, until the faults end.
pub async fn finalize_impatiently(cluster: Arc<Cluster>) {
    while cluster.builds.is_mixed.load(Ordering::Relaxed) {
        tokio::time::sleep(FINALIZE_INTERVAL).await;
        let ids = cluster.ids();
        let id = cluster.builds.dice.lock().one_of(&ids);
        let Some((broker, host)) = cluster.running(id).filter(|_| !is_old(&cluster, id)) else { continue };
        if host.level() < FeatureLevel::LATEST {
            let without = ids.into_iter().filter(|node| !host.support(*node).online).collect();
            let result = broker.update_features(&context(), FeatureUpdate::Finalize { without }).await;
            cluster
                .trace
                .note(format_args!("finalize at node {id}: {:?}", result.map(|features| features.level)));
        }
    }
}

/// Upgrades the nodes that still run an old build.
pub async fn upgrade_all(cluster: &Arc<Cluster>) {
    cluster.builds.is_mixed.store(false, Ordering::Relaxed);
    let is_raised = cluster.ids().into_iter().any(|id| cluster.disk(id).level() > PREVIOUS.max);
    for id in cluster.ids() {
        if is_old(cluster, id) {
            cluster
                .trace
                .sometimes("an old build was left behind by the feature level", u64::from(is_raised));
            cluster.stop_in_order(id).await;
            cluster.start_node(id);
            cluster.await_started().await;
        }
    }
}

/// All nodes end at the highest level.
pub fn audit(cluster: &Cluster) {
    for id in cluster.ids() {
        let level = cluster.disk(id).level();
        if level != FeatureLevel::LATEST {
            cluster.find(format!("node {id} ends at feature level {level}"));
        }
    }
}
