//! Work continues while the link between two nodes is cut.

use super::*;
use crate::health::Status;
use flotilla_types::Clock;

#[tokio::test(start_paused = true)]
async fn transactions_and_groups_continue_whichever_link_is_cut() {
    for (a, b) in [(1, 2), (1, 3), (2, 3)].map(|(a, b)| (NodeId(a), NodeId(b))) {
        let cluster = start(3).await;
        let third = NodeId(6 - a.get() - b.get());
        let mut holders = Vec::new();
        for number in 0..6 {
            let holder = hold(&cluster, third, &format!("writer-{number}")).await;
            for partition in 0..3 {
                send(&cluster, request(&holder, partition, 0, &["a"])).await.unwrap();
            }
            holders.push(holder);
        }
        cluster.cut(a, b);
        let cut_at = cluster.clock(third).monotonic();
        let commits =
            holders.iter().map(|holder| async { while end(&cluster, third, holder, true).await.is_err() {} });
        futures::future::join_all(commits).await;
        for partition in 0..3 {
            until_seen(&cluster, partition, 6, 6).await;
        }
        let took = cluster.clock(third).monotonic().since(cut_at);
        assert!(took <= Duration::from_secs(10), "{a}-{b}: {took:?} of simulated time");

        // The planner does not move leaders back, and every node serves every coordinator.
        tokio::time::sleep(Duration::from_secs(30)).await;
        for broker in cluster.brokers() {
            for number in 0..8 {
                let (group, offsets) =
                    (GroupId::new(&format!("g{number}")).unwrap(), vec![offset_commit("orders", 1, 6)]);
                let commit = CommitOffsets { group, member: None, number: 0, transaction: None, offsets };
                assert_eq!(broker.commit_offsets(&context(), commit).await.unwrap(), []);
                hold(&cluster, broker.node(), &format!("later-{number}")).await;
            }
            let health = broker.health(&context()).await.unwrap();
            let links = health.checks.iter().find(|check| check.name == "links").unwrap();
            assert_eq!(links.detail, format!("nodes {a} and {b} cannot reach each other"));
        }

        cluster.end_silence();
        let is_balanced =
            |cluster: &Cluster| cluster.brokers().all(|broker| broker.metrics().leaders.get() == 1);
        cluster.until("the return of the leaders", is_balanced).await;
        let checks = cluster.broker(third).health(&context()).await.unwrap().checks;
        assert!(checks.iter().any(|check| check.name == "links" && check.status == Status::Healthy));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_down_is_not_a_broken_link() {
    let cluster = start(3).await;
    cluster.silence(NodeId(3));
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(cluster.brokers().all(|broker| broker.metrics().cut_links.get() == 0));
}
