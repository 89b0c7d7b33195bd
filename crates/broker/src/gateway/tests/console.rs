//! The console's records, through a node other than their leader.

use super::*;
use crate::admin::{ListAccess, Rule};
use crate::context::Context;
use crate::monitor::NodeFailure;
use crate::testing::administrator;
use flotilla_types::{Principal, Quota};

/// Its key maps to partition 3 of 6.
fn record() -> NewRecord {
    NewRecord { key: Some(b"abc".to_vec()), value: Some(vec![0xff; 100]), ..NewRecord::default() }
}

/// Also returns the only replica of partition 3, and another node.
async fn start() -> (Cluster, NodeId, Arc<Broker>) {
    let cluster = Cluster::start(3, |_| {}).await;
    let first = cluster.broker(NodeId(1));
    first.create_topic(&context(), CreateTopic { partition_count: 6, ..create("orders") }).await.unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    let leader = first.routes().topics[&orders()].partitions[3].replicas[0];
    let other = Arc::clone(cluster.brokers().find(|broker| broker.node() != leader).unwrap());
    (cluster, leader, other)
}

async fn send(broker: &Broker, caller: &Context) -> Result<(u32, u64), (Reason, bool)> {
    match broker.send_record(caller, &orders(), &record()).await {
        Ok(sent) => Ok((sent.partition.get(), sent.offset.get())),
        Err(error) => Err((error.describe().reason, error.is_outcome_unknown())),
    }
}

#[tokio::test(start_paused = true)]
async fn every_node_produces_to_the_partition_of_the_key() {
    let (cluster, ..) = start().await;
    for (offset, broker) in (0..).zip(cluster.brokers()) {
        assert_eq!(send(broker, &context()).await, Ok((3, offset)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_response_is_retried_and_causes_no_duplicate() {
    let (cluster, _, broker) = start().await;
    cluster.lose_next_answer();
    assert_eq!(send(&broker, &context()).await, Ok((3, 0)));
    assert_eq!(send(&broker, &context()).await, Ok((3, 1)));
}

#[tokio::test(start_paused = true)]
async fn the_acls_and_the_quota_of_the_caller_apply() {
    let (_cluster, _, broker) = start().await;
    let alice = Context { principal: Principal::Named("alice".into()), ..context() };
    let grant = async |operations: &str| {
        let (resource, operations) = ("topic:orders".parse().unwrap(), operations.parse().unwrap());
        broker
            .grant(&administrator(), Rule { principal: "alice".to_owned(), resource, operations })
            .await
            .unwrap();
        broker.list_rules(&administrator(), ListAccess::default()).await.unwrap();
    };
    let quota = Quota { produce_bytes: 1, ..Quota::default() };
    broker.set_quota(&administrator(), "alice".to_owned(), quota).await.unwrap();
    grant("read").await;
    assert_eq!(send(&broker, &alice).await, Err((Reason::PermissionDenied, false)));
    grant("write").await;
    assert_eq!(send(&broker, &alice).await, Ok((3, 0)));
    assert_eq!(send(&broker, &alice).await, Err((Reason::QuotaExceeded, false)));
    assert_eq!(send(&broker, &context()).await, Ok((3, 1)));
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_affects_only_its_own_partitions() {
    let (mut cluster, dead, broker) = start().await;
    cluster.kill(dead);
    cluster.until("the node is offline", |_| !broker.routes().nodes[&dead].online).await;
    assert_eq!(send(&broker, &context()).await, Err((Reason::LeaderNotAvailable, false)));
    for _ in 0..20 {
        broker.send_record(&context(), &orders(), &NewRecord::default()).await.unwrap();
    }
    let states = broker.topic_states(&context()).await.unwrap();
    assert_eq!(Vec::from_iter(states.missing), [(dead, NodeFailure::NoResponse)]);
    let ranges = broker.offset_ranges(&context(), &orders(), None).await.unwrap();
    assert_eq!(ranges.iter().flatten().map(|range| range.end).sum::<u64>(), 20);
    for (state, range) in states.topics[0].partitions.iter().zip(ranges) {
        assert_eq!(state.is_leaderless(), state.replicas[0].node == dead);
        assert_eq!(state.known.then_some(state.high_watermark.get()), range.map(|range| range.end));
    }
}
