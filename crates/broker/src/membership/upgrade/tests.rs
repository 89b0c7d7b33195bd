//! Upgrades of three nodes in one process. A node with the range of an older build stands in for that build.

use super::*;
use crate::health::Status;
use crate::testing::{Cluster, context};
use flotilla_types::{LevelRange, NodeId, NodeSupport, Reason};
use tokio::time::sleep;

const OLD: LevelRange = LevelRange::up_to(OLDEST);
const NEW: LevelRange = LevelRange::SUPPORTED;
const OLDEST: FeatureLevel = FeatureLevel::OLDEST;
const LATEST: FeatureLevel = FeatureLevel::LATEST;
const DELAY: Duration = Duration::from_secs(20);
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

async fn start(builds: &[Option<LevelRange>]) -> Cluster {
    Cluster::start_builds(builds, |config| {
        config.finalize_delay = DELAY;
        config.groups.coordinators = 1;
    })
    .await
}

/// A cluster that was created by the old build, of which these nodes are upgraded.
async fn upgraded(nodes: &[NodeId]) -> Cluster {
    let mut cluster = start(&[Some(OLD); 3]).await;
    for node in nodes {
        cluster.restart(*node, NEW).await;
        controller_leader(&cluster).await;
    }
    cluster
}

fn levels(cluster: &Cluster) -> Vec<FeatureLevel> {
    cluster.brokers().map(|broker| broker.core.serving().unwrap().host.level()).collect()
}

async fn controller_leader(cluster: &Cluster) -> NodeId {
    let leader = |cluster: &Cluster| {
        cluster
            .brokers()
            .find(|broker| broker.core.led(ShardId::CONTROLLER).is_some())
            .map(|broker| broker.node())
    };
    cluster.until("a controller leader", |cluster| leader(cluster).is_some()).await;
    leader(cluster).unwrap()
}

async fn move_controller(cluster: &Cluster, to: NodeId) {
    loop {
        let leader = controller_leader(cluster).await;
        if leader == to {
            return;
        }
        let _ = cluster.broker(leader).core.shard(ShardId::CONTROLLER).unwrap().transfer_leadership(to).await;
        sleep(Duration::from_millis(100)).await;
    }
}

async fn status(cluster: &Cluster, node: NodeId) -> Features {
    cluster.broker(node).get_features(&context()).await.unwrap()
}

async fn update(cluster: &Cluster, node: NodeId, update: FeatureUpdate) -> Result<Features, Error> {
    cluster.broker(node).update_features(&context(), update).await
}

fn finalize(without: &[NodeId]) -> FeatureUpdate {
    FeatureUpdate::Finalize { without: without.to_vec() }
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_starts_at_the_highest_level_that_all_nodes_support() {
    for (third, expected) in [(NEW, LATEST), (OLD, OLDEST)] {
        let cluster = start(&[Some(NEW), Some(NEW), Some(third)]).await;
        assert_eq!(levels(&cluster), [expected; 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_does_not_wait_for_a_missing_node() {
    let mut cluster = start(&[Some(NEW), Some(NEW), None]).await;
    assert_eq!(levels(&cluster), [LATEST; 2]);
    assert!(cluster.brokers().all(|broker| !broker.is_initializing_level()));
    assert!(cluster.brokers().all(|broker| !broker.routes().has_unlabeled_letters));

    cluster.restart(NODES[2], OLD).await;
    sleep(DELAY / 4).await;
    let detail = status(&cluster, NODES[0]).await.detail();
    assert_eq!(detail, format!("feature level {LATEST}; node 3 is refused until it is upgraded"));
    cluster.restart(NODES[2], NEW).await;
    cluster.until("node 3 has the level", |cluster| levels(cluster) == [LATEST; 3]).await;
}

#[tokio::test(start_paused = true)]
async fn the_level_rises_after_the_delay_whichever_node_leads_and_whatever_the_wall_clock_shows() {
    assert_eq!(crate::Config::default().finalize_delay, Duration::from_secs(3600));
    let cluster = upgraded(&NODES).await;
    NODES.iter().for_each(|node| cluster.clock(*node).advance(Duration::from_secs(30 * 86_400)));
    sleep(DELAY / 2).await;
    let scheduled = status(&cluster, NODES[0]).await;
    assert_eq!((scheduled.state(), scheduled.level), (UpgradeState::Scheduled, OLDEST));
    assert!(
        scheduled.detail().starts_with(&format!("feature level {OLDEST}, rises to {LATEST} in ")),
        "{}",
        scheduled.detail()
    );

    let leader = controller_leader(&cluster).await;
    move_controller(&cluster, NODES[leader.get() as usize % 3]).await;
    sleep(DELAY / 2 + 3 * CHECK_INTERVAL).await;
    assert_eq!(levels(&cluster), [LATEST; 3]);
    assert_eq!(status(&cluster, NODES[0]).await.state(), UpgradeState::Finalized);
    assert_eq!(cluster.broker(NODES[0]).metrics().feature_level.get(), i64::from(LATEST.get()));
}

#[tokio::test(start_paused = true)]
async fn a_rollback_or_an_offline_node_restarts_the_delay() {
    for rollback in [true, false] {
        let mut cluster = upgraded(&NODES).await;
        sleep(DELAY / 2).await;
        if rollback {
            cluster.restart(NODES[2], OLD).await;
        } else {
            cluster.kill(NODES[2]);
        }
        sleep(DELAY).await;
        assert_eq!(status(&cluster, NODES[0]).await.state(), UpgradeState::Waiting);
        cluster.restart(NODES[2], NEW).await;
        sleep(DELAY * 3 / 4).await;
        assert_eq!(levels(&cluster), [OLDEST; 3]);
        cluster.until("the new level", |cluster| levels(cluster) == [LATEST; 3]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_hold_survives_restarts_and_lasts_until_finalize() {
    let mut cluster = upgraded(&NODES[..1]).await;
    move_controller(&cluster, NODES[2]).await;
    let held = update(&cluster, NODES[0], FeatureUpdate::Hold).await.unwrap();
    assert_eq!(held.state(), UpgradeState::Held);

    for node in NODES {
        cluster.restart(node, NEW).await;
        controller_leader(&cluster).await;
    }
    sleep(DELAY * 2).await;
    assert_eq!(levels(&cluster), [OLDEST; 3]);
    assert_eq!(cluster.broker(NODES[1]).metrics().feature_level_held.get(), 1);

    move_controller(&cluster, NODES[0]).await;
    let finalized = update(&cluster, NODES[1], finalize(&[])).await.unwrap();
    assert_eq!((finalized.state(), levels(&cluster)), (UpgradeState::Finalized, vec![LATEST; 3]));

    // A hold for the next upgrade ends the same way.
    assert!(update(&cluster, NODES[1], FeatureUpdate::Hold).await.unwrap().held);
    assert_eq!(update(&cluster, NODES[1], finalize(&[])).await.unwrap(), finalized);
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_does_not_overrule_a_hold() {
    let cluster = upgraded(&NODES).await;
    move_controller(&cluster, NODES[2]).await;
    cluster.silence(NODES[2]);
    cluster
        .until("another leader", |c| {
            NODES[..2].iter().any(|n| c.broker(*n).core.led(ShardId::CONTROLLER).is_some())
        })
        .await;
    cluster
        .until("node 1 knows it", |c| {
            c.broker(NODES[0]).routes().controller.is_some_and(|(n, _)| n != NODES[2])
        })
        .await;
    update(&cluster, NODES[0], FeatureUpdate::Hold).await.unwrap();
    sleep(DELAY * 2).await;
    assert_eq!(levels(&cluster), [OLDEST; 3]);
}

#[tokio::test(start_paused = true)]
async fn refusals_name_the_old_node() {
    let cluster = upgraded(&NODES[..2]).await;
    move_controller(&cluster, NODES[2]).await;
    for without in [&[][..], &NODES[2..]] {
        let failure = update(&cluster, NODES[0], finalize(without)).await.unwrap_err().describe();
        assert_eq!(failure.reason, Reason::UnsupportedVersion);
        assert_eq!(
            failure.message,
            format!(
                "cannot raise the feature level to {LATEST}: node 3 supports only level {OLDEST}; upgrade every running node first"
            )
        );
    }
    let unknown = update(&cluster, NODES[0], finalize(&[NodeId(9)])).await.unwrap_err();
    assert_eq!(unknown.to_string(), "node 9 does not exist");

    let refused = cluster.broker(NODES[0]).core.require_level(LATEST).unwrap_err();
    assert!(refused.message.contains(&format!("node 3 supports only level {OLDEST}")), "{refused}");
    assert_eq!(cluster.broker(NODES[0]).core.require_level(OLDEST), Ok(()));
    sleep(DELAY / 4).await;
    let health = cluster.broker(NODES[0]).health(&context()).await.unwrap();
    assert_eq!(health.status, Status::Healthy, "a rolling upgrade waits for this: {health:?}");
}

#[tokio::test(start_paused = true)]
async fn an_excluded_node_returns_only_with_a_newer_build() {
    let mut cluster = upgraded(&NODES[..2]).await;
    cluster.kill(NODES[2]);
    controller_leader(&cluster).await;
    let refused = update(&cluster, NODES[0], finalize(&[])).await.unwrap_err().to_string();
    assert!(refused.contains("node 3 is offline") && refused.contains("--without"), "{refused}");
    assert_eq!(update(&cluster, NODES[0], finalize(&NODES[2..])).await.unwrap().level, LATEST);

    // The same state as a rollback at the moment when the level rises.
    cluster.restart(NODES[2], OLD).await;
    let applied = |cluster: &Cluster| cluster.broker(NODES[2]).routes().version;
    let before = applied(&cluster);
    sleep(DELAY / 2).await;
    assert_eq!((levels(&cluster), applied(&cluster)), (vec![LATEST, LATEST, OLDEST], before));
    let health = cluster.broker(NODES[0]).health(&context()).await.unwrap();
    let check = health.checks.iter().find(|check| check.name == "upgrade").unwrap();
    assert_eq!(check.status, Status::Degraded);
    assert_eq!(check.detail, format!("feature level {LATEST}; node 3 is refused until it is upgraded"));
    assert_eq!(cluster.broker(NODES[0]).metrics().outdated_nodes.get(), 1);

    cluster.restart(NODES[2], NEW).await;
    cluster.until("node 3 has caught up", |cluster| applied(cluster) > before).await;
    assert_eq!(levels(&cluster), [LATEST; 3]);
}

#[test]
fn a_new_cluster_counts_a_node_that_has_stopped_after_its_handshake() {
    // The last handshake of node 3, which is offline, and the level of the new cluster.
    for (third, expected) in [(None, LATEST), (Some(NEW), LATEST), (Some(OLD), OLDEST)] {
        let mut nodes = NODES.map(|node| NodeSupport { node, levels: Some(NEW), online: true });
        nodes[2] = NodeSupport { node: NODES[2], levels: third, online: false };
        let features = Features { level: OLDEST, held: false, finalize_in: None, nodes: nodes.to_vec() };
        assert_eq!(features.initial_level(), expected, "{third:?}");
        assert_eq!(features.common_level(), None, "an upgrade still waits for the node");
    }
}

#[test]
fn finalize_selects_the_highest_level_of_all_counted_nodes() {
    // The number of levels that each node supports, negative if it is offline; the excluded nodes; the result, from 1.
    let cases: [([i32; 3], &[NodeId], Option<u32>); 8] = [
        ([1, 1, 1], &[], Some(1)),
        ([1, 1, -1], &[], Some(1)),
        ([3, 2, 3], &[], Some(2)),
        ([2, 2, 1], &[], None),
        ([2, 2, 1], &NODES[2..], None),
        ([2, 2, -2], &[], None),
        ([3, 3, -1], &NODES[2..], Some(3)),
        ([2, -2, -2], &NODES[2..], None),
    ];
    let nth = |count: u32| FeatureLevel(OLDEST.get() + count - 1);
    for (highest, without, expected) in cases {
        let nodes = NODES.into_iter().zip(highest).map(|(node, max)| NodeSupport {
            node,
            levels: Some(LevelRange::up_to(nth(max.unsigned_abs()))),
            online: max > 0,
        });
        let features = Features { level: OLDEST, held: false, finalize_in: None, nodes: nodes.collect() };
        assert_eq!(features.finalize_level(without).ok(), expected.map(nth), "{highest:?} {without:?}");
    }
}
