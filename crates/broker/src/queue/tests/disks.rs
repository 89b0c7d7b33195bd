//! Workers drain a queue while its followers' disks are full.

use super::*;
use crate::admin::CreateTopic;
use crate::core::disk::DiskState;
use crate::testing::{Cluster, create, create_on};
use flotilla_store::Store;
use flotilla_types::NodeId;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::topic::Retention;

const LIMIT: u64 = 64 << 20;
const LEADER: NodeId = NodeId(1);

async fn append(broker: &Broker) -> Result<(), Reason> {
    let request = batch(&topic(), &[&"x".repeat(64 << 10)], None);
    let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
    broker.produce(&context(), request, permit).await.await.map(drop).map_err(|error| error.describe().reason)
}

/// The disks fill while a producer runs, so a batch is in flight when the leader learns of it.
#[tokio::test(start_paused = true)]
async fn producers_are_refused_and_workers_free_the_space() {
    // The free space of the followers, or `None` for one that is down.
    for followers in [[Some(LIMIT - 1); 2], [Some(0); 2], [None, Some(LIMIT - 1)]] {
        let mut cluster = Cluster::start(3, |config| {
            (config.disk.soft_free_bytes, config.disk.hard_free_bytes) = (ByteSize(LIMIT), ByteSize(LIMIT));
            (config.disk.soft_free_percent, config.disk.hard_free_percent, config.disk.hysteresis_percent) =
                (0, 0, 0);
            config.retention_interval = Duration::from_secs(1);
        })
        .await;
        let broker = Arc::clone(cluster.broker(LEADER));
        let config = TopicSettings {
            retention: Some(Retention::For(Duration::from_secs(1))),
            ..TopicSettings::default()
        };
        let wanted = CreateTopic { partition_count: 1, replication_factor: 3, config, ..create("orders") };
        create_on(&broker, wanted, [1, 2, 3].map(NodeId).to_vec()).await;
        configure(&broker, Policy::default()).await;
        let mut stored = 0;
        while append(&broker).await.is_ok() {
            stored += 1;
            for (node, free) in [2, 3].map(NodeId).into_iter().zip(followers).filter(|_| stored == 100) {
                match free {
                    Some(free) => {
                        cluster.store(node).set_disk_bytes(cluster.store(node).disk().unwrap().used + free);
                    }
                    None => cluster.kill(node),
                }
            }
            assert!(stored < 200, "{followers:?}: the full disks keep filling");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(append(&broker).await, Err(Reason::DiskFull), "{followers:?}");
        for _ in 0..stored {
            let job = take(&broker, 1).await.remove(0);
            assert_eq!(settle(&broker, says(&job, Outcome::Acknowledge)).await, None, "{followers:?}");
        }
        if followers.contains(&Some(LIMIT - 1)) {
            let has_space =
                |cluster: &Cluster| cluster.broker(NodeId(3)).core.disk.state() == DiskState::Normal;
            cluster.until("retention", has_space).await;
            until("a write", async || append(&broker).await.is_ok()).await;
        }
    }
}
