//! The records of a member that is gone do not wait for their locks after a leader change.

use super::*;
use crate::tests::metadata::connect_to_cluster;
use flotilla_broker::testing::Cluster;
use flotilla_types::{FeatureLevel, NodeId, PartitionId};

pub(super) async fn connect(cluster: &Cluster, node: NodeId) -> Client {
    Client::connect(service(cluster.broker(node)).await, testing::context())
}

#[tokio::test(start_paused = true)]
async fn a_departure_ends_the_leases_on_the_new_leader() {
    // The event after the leader change, the seconds until the successor fetches, and the delivery count that it sees.
    for (event, seconds, count) in [
        ("leave", 3, Some(2)),
        ("leave during the election", 20, Some(2)),
        ("miss a heartbeat", 8, None),
        ("crash", 18, Some(1)),
        ("expire", 50, Some(1)),
        ("stay", 100, None),
        ("be unknown to the coordinator", 20, Some(1)),
        ("leave and join", 30, None),
        ("leave with a session", 3, None),
    ] {
        let mut cluster = Cluster::start(3, |_| {}).await;
        eventually("the feature level", || {
            cluster.brokers().all(|broker| broker.has_level(FeatureLevel::LATEST))
        })
        .await;
        let (first, mut session) = connect_to_cluster(&cluster, true).await;
        let (name, context) = (testing::create(TOPIC).name, testing::context());
        let coordinator = cluster.coordinator(&group_id()).await;
        let broker = Arc::clone(cluster.broker(coordinator));
        let leader = || broker.routes().topics[TOPIC].partitions[0].leader.map(|(node, _)| node);
        if first == coordinator {
            broker.transfer_leadership(&context, &name, PartitionId(0), None).await.unwrap();
            eventually("another leader", || leader().is_some_and(|node| node != first)).await;
            session = connect(&cluster, leader().unwrap()).await;
        }
        let (old, mut member) = (leader().unwrap(), connect(&cluster, coordinator).await);
        for (key, value) in [EARLIEST, ("share.record.lock.duration.ms", "3600000")] {
            assert_eq!(configure(&mut member, key, value).await, 0);
        }
        assert_eq!(session.produce(&produce_request(0, batch("a"))).await, (0, 0));
        let topic = subscribe(&mut member, &[TOPIC]).await;
        // The member of an earlier coordinator has a session, but sends no heartbeat to this one.
        let holder = Some(if event == "be unknown to the coordinator" { "earlier" } else { "member" }.into());
        assert_eq!(
            read(&session.call(1, &share_fetch(topic, 0, &[]).with_member_id(holder.clone())).await).1,
            [(0, 1)]
        );

        if event == "leave during the election" {
            cluster.kill(old);
        } else {
            broker.transfer_leadership(&context, &name, PartitionId(0), None).await.unwrap();
            eventually("another leader", || leader().is_some_and(|node| node != old)).await;
            assert_eq!(session.call(1, &share_acknowledge(-1).with_member_id(holder)).await.error_code, 0);
        }
        if event == "leave with a session" {
            session = connect(&cluster, leader().unwrap()).await;
            assert_eq!(read(&session.call(1, &share_fetch(topic, 0, &[])).await).1, []);
        }
        if event.starts_with("leave") {
            assert_eq!(member.call(1, &heartbeat(-1)).await.error_code, 0);
        }
        for _ in 0..seconds {
            if matches!(event, "stay" | "leave and join" | "be unknown to the coordinator") {
                assert_eq!(member.call(1, &heartbeat(0)).await.error_code, 0);
            }
            sleep(SECOND).await;
        }
        let request = share_fetch(topic, 0, &[]).with_member_id(Some("successor".into()));
        let acquired = read(&connect(&cluster, leader().unwrap()).await.call(1, &request).await).1;
        assert_eq!(acquired, count.map(|count| (0, count)).as_slice(), "{event}");
        if event == "leave with a session" {
            assert_eq!(read(&session.call(1, &share_fetch(topic, 1, &[(0, 0, &[ACCEPT])])).await).0, 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn records_that_a_member_drops_at_a_leader_change_do_not_block_last_attempts() {
    let cluster = Cluster::start(3, |_| {}).await;
    eventually("the feature level", || {
        cluster.brokers().all(|broker| broker.has_level(FeatureLevel::LATEST))
    })
    .await;
    let (old, mut session) = connect_to_cluster(&cluster, true).await;
    let mut member = connect(&cluster, cluster.coordinator(&group_id()).await).await;
    for (key, value) in [EARLIEST, ("share.delivery.count.limit", "2")] {
        assert_eq!(configure(&mut member, key, value).await, 0);
    }
    assert_eq!(session.produce(&produce_request(0, batch_of(&[(0, "a"), (0, "b")], None))).await, (0, 0));
    let topic = subscribe(&mut member, &[TOPIC]).await;
    assert_eq!(
        read(&session.call(1, &share_fetch(topic, 0, &[]).with_max_bytes(1 << 20)).await).1,
        [(0, 1), (1, 1)]
    );
    assert_eq!(read(&session.call(1, &share_fetch(topic, 1, &[(0, 1, &[RELEASE])])).await).1, [(0, 2)]);

    let (broker, name) = (cluster.broker(old), testing::create(TOPIC).name);
    broker.transfer_leadership(&testing::context(), &name, PartitionId(0), None).await.unwrap();
    let leader = || broker.routes().topics[TOPIC].partitions[0].leader.map(|(node, _)| node);
    eventually("another leader", || leader().is_some_and(|node| node != old)).await;
    sleep(2 * SECOND).await;
    let request = share_fetch(topic, 0, &[]);
    let mut session = connect(&cluster, leader().unwrap()).await;
    assert_eq!(read(&session.call(1, &request).await).1, [(1, 2)]);
}
