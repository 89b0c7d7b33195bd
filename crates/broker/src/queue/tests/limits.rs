//! A queue group at the limits of its state and of the node's memory.

use super::*;
use crate::membership::FeatureUpdate;
use crate::produce::NewRecord;
use crate::testing::{Cluster, create};
use flotilla_machine::queue::DEAD_MAX;
use flotilla_store::DiskUsage;
use flotilla_types::NodeId;

#[tokio::test(start_paused = true)]
async fn a_worker_that_rejects_a_backlog_is_slowed_down_and_not_refused() {
    let node = node_with(&[]).await;
    for _ in 0..3 {
        node.produce(batch(&topic(), &vec!["a"; DEAD_MAX / 2], None)).await.unwrap();
    }
    let mut rejected = 0;
    while rejected < 3 * DEAD_MAX / 2 {
        let rejects: Vec<_> =
            take(&node.broker, 1000).await.iter().map(|one| says(one, Outcome::Reject)).collect();
        rejected += rejects.len();
        let results = node.broker.settle(&context(), &group(), rejects).await.unwrap();
        assert!(results.iter().all(Option::is_none), "after {rejected} records");
    }
}

/// The dead-letter topic cannot be written, so the rejected records stay in the group's state.
#[tokio::test(start_paused = true)]
async fn a_group_from_level_16_accepts_every_result_after_the_upgrade() {
    let mut config = config();
    config.disk.interval = Duration::from_secs(3600);
    let mut cluster =
        Cluster::start_builds(&[Some(LevelRange::up_to(FeatureLevel::V0_3))], |of| *of = config.clone())
            .await;
    let node = NodeId(1);
    cluster.broker(node).create_topic(&context(), create("orders")).await.unwrap();
    configure(cluster.broker(node), Policy::default()).await;
    let record = NewRecord { value: Some(vec![1]), ..NewRecord::default() };
    for count in [DEAD_MAX, 2] {
        cluster.broker(node).send_records(&context(), &topic(), &vec![record.clone(); count]).await.unwrap();
    }
    cluster.restart(node, LevelRange::SUPPORTED).await;
    let broker = cluster.broker(node);
    broker.core.disk.observe(DiskUsage { total: 100 << 30, free: 9 << 30, used: 0, reserved: 0 });
    let mut rejected = 0;
    while rejected < DEAD_MAX {
        let taken = take(broker, 500).await;
        rejected += taken.len();
        let rejects = taken.iter().map(|one| says(one, Outcome::Reject)).collect();
        assert!(broker.settle(&context(), &group(), rejects).await.unwrap().iter().all(Option::is_none));
    }
    let last = says(&take(broker, 1).await[0], Outcome::Reject);
    assert_eq!(settle(broker, last.clone()).await, Some(Reason::QuotaExceeded));

    broker.update_features(&context(), FeatureUpdate::Finalize { without: Vec::new() }).await.unwrap();
    until("an accepted rejection", async || settle(broker, last.clone()).await.is_none()).await;
    let summary = backlogs::summary(broker).await;
    assert_eq!(summary.dead_letters, DEAD_MAX as u64 + 1);
}
